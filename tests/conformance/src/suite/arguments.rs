//! The suite's own command-line options. The test runner parses the others.
use std::ffi::OsString;
use std::path::PathBuf;

use crate::Suite;

/// What `--help` prints before the test runner's help.
pub(super) const HELP: &str = "\
Runs the conformance suite against a lock backend.

      --suite <N|latest>  Run this suite version
      --strict            Fail a case instead of retrying it
      --fail-if-empty     Fail if no case ran
      --report <FILE>     Write the outcome of each case to FILE, as JSON
      --junit <FILE>      Write the outcome of each case to FILE, as JUnit XML
";

#[derive(Debug, Default)]
pub(super) struct Options {
    pub(super) version: Option<u32>,
    pub(super) is_strict: bool,
    pub(super) fails_if_empty: bool,
    pub(super) report: Option<PathBuf>,
    pub(super) junit: Option<PathBuf>,
    /// The program name, and the arguments for the test runner.
    pub(super) rest: Vec<OsString>,
}

impl Options {
    pub(super) fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<Self, String> {
        let mut options = Self::default();
        let mut arguments = arguments.into_iter();
        while let Some(argument) = arguments.next() {
            let text = argument.to_str().unwrap_or_default();
            let (name, inline_value) = match text.split_once('=') {
                Some((name, value)) => (name, Some(OsString::from(value))),
                None => (text, None),
            };
            let mut read_value = || match &inline_value {
                Some(value) => Ok(value.clone()),
                None => arguments.next().ok_or(format!("{name} requires a value")),
            };
            match name {
                "--suite" => options.version = Some(parse_version(&read_value()?)?),
                "--report" => options.report = Some(read_value()?.into()),
                "--junit" => options.junit = Some(read_value()?.into()),
                // These flags take no value, so compare the whole argument instead of the part before `=`.
                _ if text == "--strict" => options.is_strict = true,
                _ if text == "--fail-if-empty" => options.fails_if_empty = true,
                _ => options.rest.push(argument),
            }
        }
        Ok(options)
    }
}

fn parse_version(text: &OsString) -> Result<u32, String> {
    if text == "latest" {
        return Ok(Suite::VERSION);
    }
    let number = text.to_str().and_then(|text| text.parse().ok());
    match number {
        Some(version @ 1..=Suite::VERSION) => Ok(version),
        _ => Err(format!("invalid --suite: expected 1 to {}, or latest", Suite::VERSION)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Options, String> {
        Options::parse(line.split(' ').map(OsString::from))
    }

    #[test]
    fn the_suites_own_options_are_removed() {
        let options = parse("test --exact a --report x.json --strict --suite=latest --junit=a=b.xml --list").unwrap();
        assert_eq!(options.rest, ["test", "--exact", "a", "--list"]);
        assert_eq!((options.report, options.junit), (Some("x.json".into()), Some("a=b.xml".into())));
        assert_eq!((options.version, options.is_strict), (Some(Suite::VERSION), true));
    }

    #[test]
    fn a_missing_or_invalid_value_is_an_error() {
        for line in ["test --report", "test --junit", "test --suite 0", "test --suite 99", "test --suite newest"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
