//! The jobs of `docs/guide/recipes.md`, as far as they run without cron, systemd and Kubernetes.
use std::fs;
use std::process::Stdio;
use std::time::UNIX_EPOCH;

use lock_core::Clock;
use lock_lab::WallClocks;
use serde_json::Value;
use tokio::process::Command;

use crate::markdown::{blocks, only};
use crate::terminal::Terminal;

/// Starts a job on three hosts in turn, just after midnight.
async fn assert_runs_once(line: &str) {
    let terminal = Terminal::for_code("").await;
    let clocks = WallClocks::new(1).unwrap();
    let now = Clock::wall().duration_since(UNIX_EPOCH).unwrap().as_secs().cast_signed();
    clocks.set_offset(0, -(now % 86_400)).unwrap();
    let exports = clocks.variables(0).map(|(name, value)| format!("export {name}='{}'\n", value.display())).concat();
    for _ in 0..3 {
        let done = terminal.run("sh", &format!("{exports}{line}")).await;
        // Cron would send a mail otherwise.
        assert_eq!((done.status, done.stdout.as_str(), done.stderr.as_str()), (Some(0), "", ""));
        assert_eq!(terminal.lines_of("runs"), ["reindex"]);
    }
}

pub(crate) async fn the_line_for_cron_runs() {
    let crontab = only("guide/recipes.md", "cron", "crontab");
    let line = crontab.lines().last().unwrap();
    // The schedule has five fields.
    let (end_of_schedule, _) = line.match_indices(' ').nth(4).unwrap();
    let (schedule, job) = line.split_at(end_of_schedule);
    assert!(schedule.chars().all(|sign| "*/ ".contains(sign) || sign.is_ascii_digit()), "{schedule}");
    // Cron would end the line there.
    assert!(!job.contains('%'), "{job}");
    assert_runs_once(job).await;
}

pub(crate) async fn the_systemd_unit_runs_a_short_job_on_one_host_only() {
    let service = blocks("guide/recipes.md", "systemd", "ini").remove(0);
    assert_runs_once(service.lines().find_map(|line| line.strip_prefix("ExecStart=")).unwrap()).await;
}

pub(crate) async fn systemd_accepts_the_units() {
    let directory = tempfile::tempdir().unwrap();
    let files = ["reindex.service", "reindex.timer"].map(|name| directory.path().join(name));
    let units: [String; 2] = blocks("guide/recipes.md", "systemd", "ini").try_into().unwrap();
    for (file, unit) in files.iter().zip(units) {
        // systemd requires the program to exist.
        fs::write(file, unit.replace("/usr/local/bin/lockctl", "/bin/sh")).unwrap();
    }
    let mut verify = Command::new("systemd-analyze");
    verify
        .args(["verify", "--man=no", "--recursive-errors=no"])
        .args(files)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    match verify.output().await {
        Ok(verified) => {
            let stderr = String::from_utf8_lossy(&verified.stderr);
            assert!(!stderr.contains("reindex."), "{stderr}");
        }
        Err(error) => println!("the unit was not checked: systemd-analyze: {error}"),
    }
}

pub(crate) async fn the_command_of_the_kubernetes_job_runs() {
    let job: Value = serde_saphyr::from_str(&only("guide/recipes.md", "Kubernetes", "yaml")).unwrap();
    let container = &job["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"][0];
    let words = ["command", "args"].into_iter().flat_map(|key| container[key].as_array().unwrap());
    assert_runs_once(&Vec::from_iter(words.map(|word| word.as_str().unwrap())).join(" ")).await;
    assert_eq!(container["env"][0]["name"], "LOCK_URL");
}
