//! The shell completions, man pages and help that lockctl generates.

use std::process::Stdio;

use tokio::process::Command;

use crate::support::{done, lockctl};

#[tokio::test]
async fn bash_completes_commands_and_options() {
    let complete = r#"
        source <("$LOCKCTL" completions bash)
        COMP_WORDS=(lockctl insp) COMP_CWORD=1
        _lockctl lockctl insp lockctl
        echo "${COMPREPLY[@]}"
        COMP_WORDS=(lockctl run --nonb) COMP_CWORD=2
        _lockctl lockctl --nonb run
        echo "${COMPREPLY[@]}"
    "#;
    let mut bash = Command::new("bash");
    bash.args(["-c", complete]).env("LOCKCTL", env!("CARGO_BIN_EXE_lockctl"));
    bash.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let done = done(&mut bash).await;
    assert_eq!((done.stdout.as_str(), done.stderr.as_str()), ("inspect\n--nonblock\n", ""));
}

#[tokio::test]
async fn every_command_has_its_page_in_the_manual() {
    let all = done(lockctl().arg("man")).await.stdout;
    let pages: Vec<_> = all.lines().filter_map(|line| line.strip_prefix("lockctl\\-")?.strip_suffix("(1)")).collect();
    assert!(pages.contains(&"run") && pages.contains(&"token\\-offset"), "{all}");
    for name in pages {
        let page = done(lockctl().args(["man", &name.replace('\\', "")])).await;
        assert!(page.stdout.contains(&format!("\nlockctl\\-{name} \\- ")), "{page:?}");
    }
    let run = done(lockctl().args(["man", "run"])).await.stdout;
    for section in ["SYNOPSIS", "DESCRIPTION", "OPTIONS", "\"EXIT STATUS\"", "EXAMPLES"] {
        assert!(run.contains(&format!("\n.SH {section}\n")), "{section}: {run}");
    }
    assert_eq!(done(lockctl().args(["man", "nonsense"])).await.status, Some(64));
}

#[tokio::test]
async fn the_help_subcommand_prints_the_same_as_the_flag() {
    for command in [None, Some("run"), Some("inspect")] {
        let help = done(lockctl().arg("help").args(command)).await;
        assert!(help.status == Some(0) && help.stdout.contains("Usage: lockctl"), "{help:?}");
        assert_eq!(help.stdout, done(lockctl().args(command).arg("--help")).await.stdout);
    }
    assert_eq!(done(lockctl().args(["help", "nonsense"])).await.status, Some(64));
}
