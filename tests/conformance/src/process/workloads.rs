//! Workloads for child processes: semaphores, sets of locks and periodic jobs.
pub(crate) mod stress;

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use lock_core::{Clock, ErrorKind, LockClient, LockName, Result};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::Seed;
use crate::history::{Event, Line, What};
use crate::trial::watermarks::PERIOD;

/// A directory for the files of a case's processes. Dropping this value removes the directory.
pub(crate) struct TempDir(PathBuf);

impl TempDir {
    pub(crate) fn create(case: &LockName) -> Self {
        let path = std::env::temp_dir().join(case.as_str());
        fs::create_dir(&path).expect("failed to create a temporary directory");
        Self(path)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Acquires a permit, holds it and releases it, in a loop.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PermitCycles {
    pub(crate) process: u32,
    pub(crate) name: LockName,
    pub(crate) permits: usize,
    pub(crate) ttl: Duration,
    pub(crate) hold: Duration,
}

impl PermitCycles {
    /// Runs the loop, and returns only on an error. Each of the semaphore's slots is a lock, so a permit is recorded as
    /// a hold of that lock.
    pub(crate) async fn run(&self, client: &LockClient, record: impl Fn(Line)) -> Result<()> {
        let clock = Clock::system();
        let semaphore = client.semaphore(self.name.as_str(), self.permits).ttl(self.ttl);
        let first_op = u64::from(self.process) << u32::BITS;
        for op in first_op.. {
            let requested = clock.now();
            let permit = match semaphore.acquire().await {
                // The permit can be lost already if the process was paused after the grant. Try again.
                Err(error) if error.kind() == ErrorKind::Lost => continue,
                acquired => acquired?,
            };
            let record_event = |at, what| record(Event::new(at, op, permit.name().clone(), what).into());
            record_event(requested, What::Asks);
            record_event(clock.now(), What::Granted { token: permit.token(), until: permit.deadline() });
            sleep(self.hold).await;
            record_event(clock.now(), What::Extended { until: permit.deadline() });
            record_event(clock.now(), What::Releases);
        }
        Ok(())
    }
}

/// Bank accounts that are stored in files. Only an account's lock protects it from concurrent updates.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Bank {
    pub(crate) name: LockName,
    pub(crate) directory: PathBuf,
    pub(crate) accounts: usize,
    pub(crate) ttl: Duration,
    pub(crate) wait: Duration,
}

/// The contents of an account's file.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Account {
    pub(crate) balance: i64,
    pub(crate) transfers: usize,
}

impl Bank {
    /// Makes `count` transfers between random accounts.
    pub(crate) async fn transfer(&self, client: &LockClient, seed: Seed, process: usize, count: usize) -> Result<()> {
        let mut rng = seed.rng(process);
        for _ in 0..count {
            let from = rng.usize(..self.accounts);
            let to = (from + rng.usize(1..self.accounts)) % self.accounts;
            let amount = rng.i64(1..100);
            let locks = [from, to].map(|account| client.lock(format!("{}/{account}", self.name)));
            let transfer = |_| async move {
                let payer = self.read(from);
                let payee = self.read(to);
                // Wait between the reads and the writes, so that broken mutual exclusion causes a lost update.
                sleep(Duration::from_millis(2)).await;
                self.write(from, Account { balance: payer.balance - amount, transfers: payer.transfers + 1 });
                self.write(to, Account { balance: payee.balance + amount, transfers: payee.transfers + 1 });
            };
            client.all(locks).ttl(self.ttl).wait(self.wait).run(transfer).await?;
        }
        Ok(())
    }

    /// Reads an account. A missing or half-written file counts as an empty account.
    pub(crate) fn read(&self, number: usize) -> Account {
        let Ok(json) = fs::read(self.file(number)) else { return Account::default() };
        serde_json::from_slice(&json).unwrap_or_default()
    }

    pub(crate) fn write(&self, number: usize, account: Account) {
        let json = serde_json::to_vec(&account).expect("an account is plain data");
        fs::write(self.file(number), json).expect("failed to write a temporary file");
    }

    fn file(&self, number: usize) -> PathBuf {
        self.directory.join(number.to_string())
    }
}

/// A job that appends a line to a log when it starts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PeriodicJob {
    pub(crate) name: LockName,
    pub(crate) ttl: Duration,
    pub(crate) duration: Duration,
    pub(crate) log: PathBuf,
}

impl PeriodicJob {
    pub(crate) async fn run(&self, client: &LockClient, period: u32, host: usize) -> Result<()> {
        let job = async |_| {
            let log = File::options().append(true).create(true).open(&self.log);
            let line = format!("{period} {host}\n");
            log.and_then(|mut log| log.write_all(line.as_bytes())).expect("failed to write a temporary file");
            sleep(self.duration).await;
        };
        client.lock(self.name.as_str()).ttl(self.ttl).run_once_per(PERIOD, job).await.map(drop)
    }

    /// Returns the period and the host of each run so far.
    pub(crate) fn runs(&self) -> Vec<(u32, usize)> {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let mut runs = Vec::new();
        for line in log.lines() {
            if let Some((period, host)) = line.split_once(' ')
                && let Ok(period) = period.parse()
                && let Ok(host) = host.parse()
            {
                runs.push((period, host));
            }
        }
        runs
    }
}
