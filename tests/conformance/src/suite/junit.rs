//! The report that `--junit FILE` writes. Retries are reported with the XML elements that Maven Surefire defines, as in
//! cargo-nextest's reports.
use std::io;
use std::time::Duration;

use quick_xml::events::{BytesDecl, BytesText, Event};
use quick_xml::{ElementWriter, Writer};

use crate::Suite;
use crate::suite::failure::{Failure, Outcome};
use crate::suite::results::{CaseResult, Results, in_ci};

type Xml = Writer<Vec<u8>>;

/// Returns an XML document with one `testsuite` element per suite. Each element contains the suite's selected cases.
pub(super) fn render(runs: &[(&Suite, &Results)]) -> String {
    let mut xml = Writer::new_with_indent(Vec::new(), ' ', 2);
    write_document(&mut xml, runs).expect("writing to memory cannot fail");
    String::from_utf8_lossy(&xml.into_inner()).into_owned() + "\n"
}

fn write_document(xml: &mut Xml, runs: &[(&Suite, &Results)]) -> io::Result<()> {
    xml.write_event(Event::Decl(BytesDecl::new("1.0", Some("UTF-8"), None)))?;
    let suites = |xml: &mut Xml| runs.iter().try_for_each(|(suite, results)| write_suite(xml, suite, results));
    xml.create_element("testsuites").with_attribute(("name", "conformance")).write_inner_content(suites)?;
    Ok(())
}

fn write_suite(xml: &mut Xml, suite: &Suite, results: &Results) -> io::Result<()> {
    let mut cases = results.cases();
    cases.sort_by(|a, b| a.name.cmp(&b.name));
    let count = |tag| cases.iter().filter(|case| outcome_tag(&case.outcome) == Some(tag)).count().to_string();
    let time: Duration = cases.iter().map(|case| case.duration).sum();
    // CI systems identify a test by these names, so an older suite version keeps the ones that they know.
    let stable_name = suite.stable_name.as_ref().filter(|_| suite.version >= 9);
    let name = sanitize(stable_name.unwrap_or(&suite.name));
    let element = xml.create_element("testsuite").with_attributes([
        ("name", name.as_str()),
        ("tests", &cases.len().to_string()),
        ("failures", &count("failure")),
        ("errors", &count("error")),
        ("skipped", &count("skipped")),
        ("time", &format!("{:.3}", time.as_secs_f64())),
    ]);
    element.write_inner_content(|xml| cases.iter().try_for_each(|case| write_case(xml, &name, case))).map(drop)
}

fn write_case(xml: &mut Xml, suite: &str, case: &CaseResult) -> io::Result<()> {
    // Use the suite's name as the class name. Some CI systems ignore the name of the `testsuite`, and would merge cases
    // from different suites if they had the same class name and case name.
    let time = format!("{:.3}", case.duration.as_secs_f64());
    let attributes = [("classname", suite), ("name", &case.name), ("time", &time)];
    let content = |xml: &mut Xml| {
        match (&case.outcome, outcome_tag(&case.outcome)) {
            (Outcome::Failed(failure), Some(tag)) => {
                let details = sanitize(&failure.to_string());
                failure_element(xml, tag, failure).write_text_content(BytesText::new(&details))?;
            }
            (Outcome::Skipped(reason) | Outcome::Unavailable(reason), Some(tag)) => {
                xml.create_element(tag).with_attribute(("message", sanitize(reason).as_str())).write_empty()?;
            }
            _ => {}
        }
        let tag = if matches!(case.outcome, Outcome::Passed) { "flakyFailure" } else { "rerunFailure" };
        for retry in &case.retries {
            let details = sanitize(&retry.to_string());
            failure_element(xml, tag, retry).write_inner_content(|xml| {
                xml.create_element("stackTrace").write_text_content(BytesText::new(&details)).map(drop)
            })?;
        }
        Ok(())
    };
    xml.create_element("testcase").with_attributes(attributes).write_inner_content(content).map(drop)
}

fn outcome_tag(outcome: &Outcome) -> Option<&'static str> {
    match outcome {
        Outcome::Passed => None,
        Outcome::Failed(_) => Some("failure"),
        Outcome::Unavailable(_) if in_ci() => Some("error"),
        Outcome::Unavailable(_) | Outcome::Skipped(_) => Some("skipped"),
    }
}

fn failure_element<'a>(xml: &'a mut Xml, tag: &'a str, failure: &Failure) -> ElementWriter<'a, Vec<u8>> {
    let message = sanitize(failure.message.lines().next().unwrap_or_default());
    xml.create_element(tag)
        .with_attributes([("message", message.as_str()), ("type", &format!("{:?}", failure.evidence))])
}

/// Replaces the characters that XML cannot represent, not even as character references.
fn sanitize(text: &str) -> String {
    text.replace(|c: char| (c < ' ' && c != '\n' && c != '\t') || matches!(c, '\u{fffe}' | '\u{ffff}'), "\u{fffd}")
}
