//! What `lockctl run -v` reports about its locks.
use std::collections::HashSet;
use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use lock_core::{BootTime, Clock, LockName};
use tokio::time::sleep;

use crate::exit::{is_verbose, log_step};
use crate::run::held_locks::Held;
use crate::run::target::Target;

/// An acquisition that takes longer than this is reported as a wait.
const WAIT_NOTICE: Duration = Duration::from_millis(100);

pub(crate) struct Steps {
    /// When the current step started.
    step_start: BootTime,
    acquired: Vec<LockName>,
    /// What happens to the locks after the command.
    ending: &'static str,
}

impl Steps {
    pub(crate) fn start(target: &Target) -> Self {
        log_step(|| format!("acquiring {}", target.describe()));
        let ending = if matches!(target, Target::Resume(_)) { "detached" } else { "released" };
        Self { step_start: Clock::system().now(), acquired: Vec::new(), ending }
    }

    pub(crate) fn acquired(&mut self, held: &Held) {
        let waited = self.end_step();
        for guard in held.guards() {
            let name = guard.name();
            let token = guard.token();
            log_step(|| format!("acquired lock {name:?} after {waited:.3} s; fencing token {token}"));
            self.acquired.push(name.clone());
        }
    }

    /// Reports the locks whose release the service has confirmed.
    pub(crate) fn released(&mut self, unreleased: &[LockName]) {
        let held_for = self.end_step();
        let unreleased: HashSet<_> = unreleased.iter().collect();
        for name in self.acquired.iter().filter(|name| !unreleased.contains(name)) {
            log_step(|| format!("{} lock {name:?} after {held_for:.3} s", self.ending));
        }
    }

    /// Returns the step's duration in seconds.
    fn end_step(&mut self) -> f64 {
        let started = std::mem::replace(&mut self.step_start, Clock::system().now());
        self.step_start.since(started).as_secs_f64()
    }
}

/// Reports a wait once, with the holder that causes it.
pub(crate) async fn report_wait(target: &Target) -> Infallible {
    if is_verbose() {
        sleep(WAIT_NOTICE).await;
        let holder = target.other_holder().await.ok().flatten();
        log_step(|| target.waiting_notice(holder.as_ref()));
    }
    pending().await
}
