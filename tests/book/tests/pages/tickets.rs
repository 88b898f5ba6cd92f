//! The workflow that passes a ticket between three jobs.
use std::process::Command;

use lock_lab::Program;
use serde_json::Value;

use crate::markdown::only;
use crate::terminal::Terminal;

pub(crate) const ACTIONLINT: Program = Program { name: "actionlint", package: "actionlint, from conda-forge" };

fn workflow() -> String {
    only("guide/tickets.md", "GitHub Actions", "yaml")
}

pub(crate) async fn actionlint_accepts_the_workflow() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("deploy.yml");
    std::fs::write(&file, workflow()).unwrap();
    let linted = Command::new(ACTIONLINT.name).arg(file).output().unwrap();
    assert!(linted.status.success(), "{}", String::from_utf8_lossy(&linted.stdout));
}

/// Runs each step in a new shell, and passes the output of the first job on as the runner does.
async fn run_workflow(terminal: &Terminal, number: u32) {
    let workflow: Value = serde_saphyr::from_str(&workflow()).unwrap();
    let output = terminal.directory.path().join(format!("output-{number}"));
    for name in ["lock", "deploy", "unlock"] {
        let job = &workflow["jobs"][name];
        let mut variables = format!("LOCK_URL=redis://localhost GITHUB_RUN_ID={number} GITHUB_OUTPUT={output:?}");
        if job["env"]["TICKET"] == "${{ needs.lock.outputs.ticket }}" {
            let line = std::fs::read_to_string(&output).unwrap();
            variables += &format!(" TICKET={}", line.trim_end().strip_prefix("ticket=").unwrap());
        }
        for command in job["steps"].as_array().unwrap().iter().filter_map(|step| step["run"].as_str()) {
            // Each run has its own workspace, and its jobs log their token.
            let command = command.replace("-- ./", "-- sh -c 'echo $LOCK_TOKEN >>../tokens; cd ..; $0' ./");
            let script = format!("mkdir -p run-{number}; cd run-{number}; export {variables}\n{command}");
            terminal.run("sh", &script).await.expect_success();
        }
    }
}

pub(crate) async fn two_runs_of_the_workflow_do_not_interleave() {
    let terminal = Terminal::for_code("redis").await;
    tokio::join!(run_workflow(&terminal, 1), run_workflow(&terminal, 2));
    let [first, second, third, fourth]: [String; 4] = terminal.lines_of("tokens").try_into().unwrap();
    assert!(first == second && second != third && third == fourth, "{first} {second} {third} {fourth}");
    assert_eq!(terminal.lines_of("runs"), ["deploy"; 4]);
    let listed = terminal.run("sh", "lockctl list --json --url redis://localhost").await.expect_success();
    assert_eq!(listed.trim(), "[]");
}
