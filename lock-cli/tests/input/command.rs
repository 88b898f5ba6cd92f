//! What the operating system cannot pass to the command is refused before anything is acquired.
use serde_json::json;

use crate::support::shell::Shell;

/// Asserts that lockctl has refused the command, and has acquired nothing.
fn assert_refused(shell: &Shell, (status, output): &(i32, String), part: &str) {
    assert!(*status == 126 && output.contains(part), "{status}: {output}");
    assert!(!shell.directory().join("locks/job").exists());
}

/// A variable can have 32 pages, and each owner needs 33 bytes.
pub(crate) async fn a_variable_that_is_too_long_is_refused() {
    let shell = Shell::new();
    let script = "lockctl run --url $LOCAL $(seq -f --also=%g $(getconf PAGESIZE)) job true";
    assert_refused(&shell, &shell.run(script, "").await, "LOCK_OUTER_OWNERS needs");
}

/// Every size either runs the command or is refused early, and the refusal starts close to the kernel's limit.
pub(crate) async fn an_environment_that_is_too_large_is_refused() {
    // This stack limit leaves 1 MiB. lockctl starts with less, since the file's contents become `LOCK_CONFIG`.
    let script =
        r#"ulimit -s 4096; lockctl run --config c.json --once-per 1h job true $(printf '%0100000d ' $(seq 10))"#;
    let shell = Shell::new();
    for spaces in (44_000..48_500).rev().step_by(200) {
        let ttl = format!("30{}s", " ".repeat(spaces));
        shell.write("c.json", json!({ "url": shell.local_url(), "ttl": ttl }).to_string());
        let result = shell.run(script, "").await;
        if result.0 == 0 {
            return assert!(spaces < 48_499, "the first size has to exceed the limit");
        }
        assert_refused(&shell, &result, "and the limit is 1048576");
    }
    panic!("every size was refused");
}
