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
            let (name, inline) = text.split_once('=').map_or((text, None), |(name, value)| (name, Some(value.into())));
            let mut value = || inline.clone().or_else(|| arguments.next()).ok_or(format!("{name} requires a value"));
            match name {
                "--suite" => options.version = Some(parse_version(&value()?)?),
                "--report" => options.report = Some(value()?.into()),
                "--junit" => options.junit = Some(value()?.into()),
                _ if text == "--strict" => options.is_strict = true,
                _ if text == "--fail-if-empty" => options.fails_if_empty = true,
                _ => options.rest.push(argument),
            }
        }
        Ok(options)
    }
}

fn parse_version(text: &OsString) -> Result<u32, String> {
    let version =
        if text == "latest" { Some(Suite::VERSION) } else { text.to_str().and_then(|text| text.parse().ok()) };
    let version = version.filter(|version| (1..=Suite::VERSION).contains(version));
    version.ok_or_else(|| format!("invalid --suite: expected 1 to {}, or latest", Suite::VERSION))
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
