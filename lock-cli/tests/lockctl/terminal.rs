//! `lockctl run` at a terminal, which `script` (util-linux) provides.

use std::process::Stdio;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};
use tokio::time::sleep;

use crate::support::{Locks, TEST_TIMEOUT, done, pid, reset_ignored_signals, send, until, within};

/// Starts a shell command on a new terminal.
pub(crate) fn at_terminal(locks: &Locks, command: &str) -> Child {
    reset_ignored_signals();
    let mut script = Command::new("script");
    script.args(["-q", "-e", "-c", command, "/dev/null"]).env("LOCK_URL", locks.url()).env("SHELL", "/bin/sh");
    script
        .env("LOCKCTL", env!("CARGO_BIN_EXE_lockctl"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true);
    script.spawn().expect("script of util-linux is installed")
}

/// Reads what the terminal shows until it shows `text`.
async fn wait_for_text(terminal: &mut Child, text: &str) -> String {
    let mut shown = String::new();
    let output = terminal.stdout.as_mut().unwrap();
    within(TEST_TIMEOUT, async {
        while !shown.contains(text) {
            let byte = output.read_u8().await.unwrap_or_else(|_| panic!("no {text:?} in {shown:?}"));
            shown.push(byte.into());
        }
    })
    .await;
    shown
}

async fn type_keys(terminal: &mut Child, keys: &str) {
    terminal.stdin.as_mut().unwrap().write_all(keys.as_bytes()).await.unwrap();
}

/// Types Ctrl-Z until the terminal shows `text`. The SIGCONT that follows a hand-over of the terminal undoes a Ctrl-Z
/// that is typed at the same moment.
async fn suspend(terminal: &mut Child, text: &str) -> String {
    let mut keyboard = terminal.stdin.take().unwrap();
    let typing = async {
        loop {
            keyboard.write_all(b"\x1a").await.unwrap();
            sleep(Duration::from_secs(5)).await;
        }
    };
    let shown = tokio::select! {
        shown = wait_for_text(terminal, text) => shown,
        never = typing => never,
    };
    terminal.stdin = Some(keyboard);
    shown
}

/// Waits until the terminal closes, and returns its exit status and its remaining output.
pub(crate) async fn rest(mut terminal: Child) -> (Option<i32>, String) {
    let mut shown = String::new();
    within(TEST_TIMEOUT, terminal.stdout.as_mut().unwrap().read_to_string(&mut shown)).await.unwrap();
    (within(TEST_TIMEOUT, terminal.wait()).await.unwrap().code(), shown)
}

/// Types a word when the terminal shows `ready`, and asserts that the command echoes it and succeeds.
async fn assert_reads_input(mut terminal: Child) {
    wait_for_text(&mut terminal, "ready").await;
    type_keys(&mut terminal, "word\n").await;
    let (status, shown) = rest(terminal).await;
    assert!(status == Some(0) && shown.contains("got word"), "{status:?}: {shown}");
}

#[tokio::test]
async fn a_command_reads_from_the_terminal() {
    let locks = Locks::new();
    let command = r#"$LOCKCTL run a sh -c 'echo ready; read -r x </dev/tty; echo "got $x"'"#;
    assert_reads_input(at_terminal(&locks, command)).await;
}

#[tokio::test]
async fn the_terminal_comes_back_after_the_command() {
    let locks = Locks::new();
    let command = r#"$LOCKCTL run a true; echo ready; read -r x </dev/tty; echo "got $x""#;
    assert_reads_input(at_terminal(&locks, command)).await;
}

/// A bash script goes on after a command that exits, whatever its status. It ends if SIGINT has ended the command.
const SCRIPT: &str = r#"exec bash -c "echo ready; $LOCKCTL run a sh -c 'sleep 1000 & echo runs; wait'; echo went on""#;

#[tokio::test]
async fn control_c_ends_the_command_and_the_script_around_lockctl() {
    let locks = Locks::new();
    let mut terminal = at_terminal(&locks, SCRIPT);
    wait_for_text(&mut terminal, "runs").await;
    type_keys(&mut terminal, "\u{3}").await;
    let (status, shown) = rest(terminal).await;
    assert!(status == Some(130) && !shown.contains("went on"), "{status:?}: {shown}");
    assert_eq!(locks.inspect("a").await, Value::Null);
}

#[tokio::test]
async fn control_c_ends_the_waiting_and_the_script_around_lockctl() {
    let locks = Locks::new();
    let _holder = locks.holder("a", &[]).await;
    let mut terminal = at_terminal(&locks, SCRIPT);
    wait_for_text(&mut terminal, "ready").await;
    // Not before lockctl catches the signal, nor before its first notice.
    wait_for_text(&mut terminal, "waiting for lock").await;
    type_keys(&mut terminal, "\u{3}").await;
    let (status, shown) = rest(terminal).await;
    assert!(status == Some(130) && !shown.contains("went on"), "{status:?}: {shown}");
}

#[tokio::test]
async fn control_z_and_fg_work_as_with_any_command() {
    let locks = Locks::new();
    // In a pipeline the command is not in the foreground, but Ctrl-Z is meant for it too. If one lockctl runs in
    // another, both are suspended.
    for (before, after, number) in [("", "", 3), ("", " | cat", 4), ("$LOCKCTL run b ", "", 5)] {
        let command = r#"sh -c "echo ready; read -r x </dev/tty; echo got \$x; exit"#;
        let job = format!(r#"{before}$LOCKCTL run a {command} {number}"{after}"#);
        let script = format!(
            "exec bash -c 'set -m; {job}; echo back; read -r y; echo and \"$y\"; fg >/dev/null; echo status $?'"
        );
        let mut terminal = at_terminal(&locks, &script);
        wait_for_text(&mut terminal, "ready").await;
        let shown = suspend(&mut terminal, "back").await;
        assert!(shown.contains("suspended: lock \"a\" stays held for "), "{shown}");
        type_keys(&mut terminal, "other\n").await;
        wait_for_text(&mut terminal, "and other").await;
        type_keys(&mut terminal, "word\n").await;
        let (_, shown) = rest(terminal).await;
        let status = if after.is_empty() { number } else { 0 };
        assert!(shown.contains("got word") && shown.contains(&format!("status {status}")), "{shown}");
    }
}

/// The wrapper exits at the first Ctrl-C, and the server needs a word from the terminal to shut down.
#[tokio::test]
async fn a_server_that_shuts_down_after_control_c_keeps_the_terminal_and_can_be_suspended() {
    let locks = Locks::new();
    let server = "trap 'while kill -0 $PPID; do sleep 0.05; done 2>&-; echo stopping; read -r x; echo got $x; exit' INT
                  echo ready; while :; do sleep 0.05; done";
    std::fs::write(locks.path("server"), server).unwrap();
    let wrapper = r#"sh -c "trap \"exit 130\" INT; env --default-signal sh server <&7 & wait" 7<&0"#;
    let job = format!("trap : INT; set -m; $LOCKCTL run --linger 0 a {wrapper}; echo back; read -r y; fg");
    let mut terminal = at_terminal(&locks, &format!("cd {}; exec bash -c '{job}'", locks.path("").display()));
    wait_for_text(&mut terminal, "ready").await;
    type_keys(&mut terminal, "\u{3}").await;
    wait_for_text(&mut terminal, "stopping").await;
    suspend(&mut terminal, "back").await;
    type_keys(&mut terminal, "\nword\n").await;
    let (_, shown) = rest(terminal).await;
    assert!(shown.contains("got word") && !shown.contains("left behind"), "{shown}");
}

#[tokio::test]
async fn control_c_ends_a_long_linger_time() {
    let locks = Locks::new();
    // The fields are the process group and the terminal's foreground group.
    let leftover =
        "while read -r _ _ _ _ own _ _ foreground _ </proc/self/stat; [ $own = $foreground ]; do sleep 0.01; done
                    echo lingering; exec sleep 1000";
    std::fs::write(locks.path("leftover"), leftover).unwrap();
    let job = "exec $LOCKCTL run --linger 1h a sh -c 'read -r x; sh leftover & exit 3'";
    let mut terminal = at_terminal(&locks, &format!("cd {}; {job}", locks.path("").display()));
    type_keys(&mut terminal, "\n").await;
    wait_for_text(&mut terminal, "lingering").await;
    type_keys(&mut terminal, "\u{3}").await;
    let (status, shown) = rest(terminal).await;
    assert!(status == Some(3) && shown.contains("left behind"), "{status:?}: {shown}");
}

#[tokio::test]
async fn a_command_that_stays_suspended_is_ended_in_time() {
    let locks = Locks::new();
    let job =
        r#"set -m; $LOCKCTL run --ttl 2 a sh -c "echo ready \$\$; exec sleep 1000"; read -r x; fg; echo status $?"#;
    let mut terminal = at_terminal(&locks, &format!("exec bash -c '{job}'"));
    wait_for_text(&mut terminal, "ready ").await;
    suspend(&mut terminal, "suspended").await;
    assert_eq!(done(&mut locks.run("a", &[], "echo mine")).await.stdout, "mine\n");
    type_keys(&mut terminal, "\n").await;
    let (_, shown) = rest(terminal).await;
    assert!(shown.contains("lockctl: ") && shown.contains("status 70"), "{shown}");
}

#[tokio::test]
async fn a_long_wait_shows_the_holder_in_one_line() {
    let locks = Locks::new();
    let (holder, _) = locks.holder("a", &["--label", "nightly report"]).await;
    let mut terminal = at_terminal(&locks, "$LOCKCTL run a echo mine");
    wait_for_text(
        &mut terminal,
        &format!("\r\u{1b}[Klockctl: waiting for lock \"a\", held by pid {} on ", pid(&holder)),
    )
    .await;
    wait_for_text(&mut terminal, "(\"nightly report\") for ").await;
    wait_for_text(&mut terminal, "\r\u{1b}[Klockctl: waiting for lock \"a\"").await;
    send(Signal::TERM, pid(&holder));
    let (status, shown) = rest(terminal).await;
    assert!(status == Some(0) && shown.ends_with("\r\u{1b}[Kmine\r\n"), "{status:?}: {shown:?}");
}

#[tokio::test]
async fn a_terminal_shows_the_default_location_if_none_is_configured() {
    let mut terminal = at_terminal(&Locks::new(), "unset LOCK_URL; $LOCKCTL inspect lockctl-test/nobody");
    wait_for_text(&mut terminal, "lockctl: using this user's local file locks; ").await;
    let (status, _) = rest(terminal).await;
    assert_eq!(status, Some(0));
}

#[tokio::test]
async fn what_nohup_has_started_outlives_its_terminal() {
    let locks = Locks::new();
    let over = locks.path("over");
    let job = "sh -c \"echo \\$\\$ >pid; until [ -e over ]; do sleep 0.01; done; echo >ended\"";
    let shell = format!(
        "cd {}; set -m; nohup $LOCKCTL run a -- {job} & until [ -s pid ]; do sleep 0.01; done",
        locks.path("").display()
    );
    let terminal = at_terminal(&locks, &format!("exec bash -c '{shell}'"));
    // When the shell ends, so does the terminal, and all its processes get SIGHUP.
    let (status, _) = rest(terminal).await;
    assert_eq!(status, Some(0));
    assert_ne!(locks.inspect("a").await, Value::Null);
    std::fs::write(over, "").unwrap();
    until(|| locks.path("ended").exists()).await;
}

/// Otherwise the command would stay suspended forever.
#[tokio::test]
async fn control_z_has_no_effect_where_no_shell_could_continue_the_command() {
    let locks = Locks::new();
    let mut terminal = at_terminal(&locks, "$LOCKCTL run a sh -c 'echo ready; read -r x </dev/tty; exit 3'");
    wait_for_text(&mut terminal, "ready").await;
    type_keys(&mut terminal, "\u{1a}").await;
    type_keys(&mut terminal, "word\n").await;
    let (status, _) = rest(terminal).await;
    assert_eq!(status, Some(3));
}

#[tokio::test]
async fn in_a_pipeline_the_terminal_is_for_the_last() {
    let locks = Locks::new();
    let command = "$LOCKCTL run a sh -c 'echo ready; until [ -e got ]; do sleep 0.05; done'";
    let pager = r#"{ read -r x; echo "$x"; read -r x </dev/tty; echo "got $x"; >got; cat; }"#;
    assert_reads_input(at_terminal(&locks, &format!("cd {}; {command} | {pager}", locks.path("").display()))).await;
}

#[tokio::test]
async fn a_job_that_comes_to_the_foreground_gives_its_command_the_terminal() {
    let locks = Locks::new();
    let job = r#"set -m; $LOCKCTL run a sh -c "echo ready; read -r x; echo got \$x" & sleep 1; fg"#;
    assert_reads_input(at_terminal(&locks, &format!("exec bash -c '{job}'"))).await;
}
