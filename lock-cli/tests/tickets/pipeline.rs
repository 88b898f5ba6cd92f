//! A pipeline that holds the lock "a" by a ticket.
use std::process::Stdio;
use std::time::Duration;

use lock_matrix::{Deployment, Kind, Options};
use rustix::process::Pid;
use tokio::process::{Child, Command};

use crate::support::{Done, Locks, Output, done, finished};

pub(super) async fn start(kind: Kind, round_trip: Duration) -> (Deployment, Locks) {
    let round_trip = if round_trip.is_zero() { None } else { Some(round_trip) };
    let service = Deployment::start_with(kind, Options { round_trip, ..Options::default() }).await.unwrap();
    let locks = Locks::at(service.url());
    (service, locks)
}

pub(crate) struct Pipeline<'a> {
    locks: &'a Locks,
    pub(crate) ticket: String,
    pub(crate) token: u64,
}

/// A step that runs until its standard input is closed.
pub(crate) struct Step {
    pub(crate) lockctl: Child,
    pub(crate) command: Pid,
}

impl<'a> Pipeline<'a> {
    pub(crate) async fn acquire(locks: &'a Locks, gap: &str) -> Self {
        let acquired = done(&mut locks.lockctl(&["acquire", "--for", gap, "a"])).await;
        assert_eq!((acquired.status, acquired.stderr.as_str()), (Some(0), ""), "{acquired:?}");
        let ticket = acquired.stdout.strip_suffix('\n').unwrap().to_owned();
        let token = ticket.split('.').nth(2).unwrap().parse().unwrap();
        Self { locks, ticket, token }
    }

    /// Returns a step that runs `script`, after checking that it has the pipeline's token.
    pub(crate) fn step(&self, options: &[&str], script: &str) -> Command {
        let script = format!("[ $LOCK_TOKEN = {} ] || exit 99; {script}", self.token);
        let mut step = self.locks.run("a", &[&["--ticket", &self.ticket], options].concat(), &script);
        step.current_dir(self.locks.path(""));
        step
    }

    pub(crate) async fn run_step(&self, script: &str) {
        let step = done(&mut self.step(&[], script)).await;
        assert_eq!((step.status, step.stderr.as_str()), (Some(0), ""), "{step:?}");
    }

    /// Returns once the step's command has started.
    pub(crate) async fn start_step(&self, options: &[&str]) -> Step {
        let mut lockctl = self.step(options, "echo $$; exec cat").stdin(Stdio::piped()).spawn().unwrap();
        let command = Output::of(&mut lockctl).pids().await[0];
        Step { lockctl, command }
    }

    pub(crate) fn release_command(&self) -> Command {
        self.locks.lockctl(&["release", "--ticket", &self.ticket, "a"])
    }

    /// Releases the lock, and asserts that the next holder gets it immediately, with a higher token.
    pub(crate) async fn release(&self) {
        let released = done(&mut self.release_command()).await;
        assert_eq!((released.status, released.stdout.as_str()), (Some(0), "\"a\" was released\n"), "{released:?}");
        let next = done(&mut self.locks.run("a", &["-n"], "echo $LOCK_TOKEN")).await;
        assert!(next.stdout.trim().parse::<u64>().is_ok_and(|token| token > self.token), "{next:?}");
    }
}

impl Step {
    pub(crate) async fn finish(mut self) {
        drop(self.lockctl.stdin.take());
        let done = finished(self.lockctl).await;
        assert_eq!(done.status, Some(0), "{done:?}");
    }

    /// Waits until lockctl exits by itself.
    pub(super) async fn stopped(mut self) -> Done {
        let _keeps_it_running = self.lockctl.stdin.take();
        finished(self.lockctl).await
    }
}
