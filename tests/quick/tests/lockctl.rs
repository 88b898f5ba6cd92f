//! `lockctl run` from end to end, on file locks. lock-cli has the detailed tests.
#![cfg(test)]

use std::process::Command;

#[test]
fn a_job_holds_its_lock_and_the_next_one_gets_a_higher_token() {
    const LOCKCTL: &str = env!("CARGO_BIN_EXE_quick-lockctl");
    let directory = tempfile::tempdir().unwrap();
    let url = format!("file:{}/locks", directory.path().display());
    // Without the job's environment, the second lockctl is an unrelated client.
    let job = r#"env -i "$0" run --url "$LOCK_URL" -n hello echo ran; echo "token $LOCK_TOKEN, other $?"; exit 3"#;
    for token in 1..=2 {
        let arguments = ["run", "--url", &url, "--nonblock", "hello", "--", "sh", "-c", job, LOCKCTL];
        let output = Command::new(LOCKCTL).args(arguments).env_remove("LOCK_CONFIG").output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), format!("token {token}, other 75\n"), "{output:?}");
        assert_eq!(output.status.code(), Some(3));
    }
}
