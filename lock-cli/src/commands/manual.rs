//! `lockctl completions`, `man` and `help`, which are generated from the definition of the command line.

use std::io;

use clap::{Command, CommandFactory};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use lock_core::internal::excerpt;

use crate::args::{CompletionsArgs, HelpArgs, Lockctl, ManArgs};
use crate::exit::{Failure, Status};
use crate::output::print;

/// Prints the completion script for a shell.
pub(crate) fn completions(args: &CompletionsArgs) -> Result<Status, Failure> {
    let mut completions = Vec::new();
    clap_complete::generate(args.shell, &mut Lockctl::command(), "lockctl", &mut completions);
    print_bytes(&completions)
}

/// Prints a page of the manual.
pub(crate) fn man(args: &ManArgs) -> Result<Status, Failure> {
    let page = definition(args.command.as_deref())?;
    let text = render_page(&page).map_err(|error| Failure::system("cannot render the man page", &error))?;
    print_bytes(&text)
}

/// Prints the same text as `--help`.
pub(crate) fn help(args: &HelpArgs) -> Result<Status, Failure> {
    print(&definition(args.command.as_deref())?.render_help().to_string())?;
    Ok(Status::DONE)
}

/// Returns the definition of a subcommand, or of lockctl itself.
fn definition(subcommand: Option<&str>) -> Result<Command, Failure> {
    let mut lockctl = Lockctl::command();
    lockctl.build();
    let Some(name) = subcommand else { return Ok(lockctl) };
    lockctl.find_subcommand(name).cloned().ok_or_else(|| {
        let message = format!("unknown subcommand \"{}\"; see lockctl --help", excerpt(name));
        Failure::new(Status::USAGE, message)
    })
}

/// Renders a man page. The exit statuses and examples keep their line breaks, which roff would otherwise remove.
fn render_page(command: &Command) -> io::Result<Vec<u8>> {
    let man = Man::new(command.clone());
    let mut text = Vec::new();
    man.render_title(&mut text)?;
    man.render_name_section(&mut text)?;
    man.render_synopsis_section(&mut text)?;
    man.render_description_section(&mut text)?;
    man.render_options_section(&mut text)?;
    if command.has_subcommands() {
        man.render_subcommands_section(&mut text)?;
    }
    for (title, lines) in [("EXIT STATUS", command.get_after_long_help()), ("EXAMPLES", command.get_after_help())] {
        if let Some(lines) = lines {
            let mut section = Roff::new();
            section.control("SH", [title]).control("nf", []).text([roman(lines.to_string())]).control("fi", []);
            section.to_writer(&mut text)?;
        }
    }
    Ok(text)
}

fn print_bytes(text: &[u8]) -> Result<Status, Failure> {
    print(&String::from_utf8_lossy(text))?;
    Ok(Status::DONE)
}
