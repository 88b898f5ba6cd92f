//! A lock holder in its own process, which increments a counter step by step.
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use lock_lab::soon;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use crate::{locks, resource};

/// The first argument, which makes the test program a holder.
pub(crate) const FLAG: &str = "--holder";

/// The TTL of the holder that is paused. Nothing depends on its lease lasting.
pub(crate) const SHORT_TTL: Duration = Duration::from_secs(1);

pub(crate) struct Holder {
    process: Child,
    output: Lines<BufReader<ChildStdout>>,
    pub(crate) token: u64,
}

pub(crate) struct Settings<'a> {
    pub(crate) locks: &'a str,
    pub(crate) kind: &'a str,
    pub(crate) location: &'a str,
    /// The name of the lock and of the counter.
    pub(crate) name: &'a str,
    pub(crate) is_fenced: bool,
}

impl Holder {
    /// Returns once the holder has acquired the lock and read the counter.
    pub(crate) async fn start(settings: &Settings<'_>, ttl: Duration) -> Self {
        let mut process = Command::new(std::env::current_exe().unwrap())
            .args([FLAG, settings.locks, settings.kind, settings.location, settings.name])
            .args([settings.is_fenced.to_string(), ttl.as_secs().to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let output = BufReader::new(process.stdout.take().unwrap()).lines();
        let mut holder = Self { process, output, token: 0 };
        holder.token = holder.line().await.parse().unwrap();
        holder
    }

    /// Starts the write of the incremented counter.
    pub(crate) async fn start_write(&mut self) {
        self.process.stdin.as_mut().unwrap().write_all(b"\n").await.unwrap();
    }

    /// Returns the result of the write: `written`, or the error.
    pub(crate) async fn result(&mut self) -> String {
        self.line().await
    }

    pub(crate) async fn write(&mut self) -> String {
        self.start_write().await;
        self.result().await
    }

    pub(crate) fn pause(&self) {
        kill_process(self.id(), Signal::STOP).unwrap();
        waitid(WaitId::Pid(self.id()), WaitIdOptions::STOPPED).unwrap();
    }

    pub(crate) fn resume(&self) {
        kill_process(self.id(), Signal::CONT).unwrap();
    }

    fn id(&self) -> Pid {
        Pid::from_raw(self.process.id().unwrap().cast_signed()).unwrap()
    }

    async fn line(&mut self) -> String {
        soon(self.output.next_line()).await.unwrap().expect("the holder has exited")
    }
}

/// Acquires the lock, reads, prints its token, waits for a line of input, writes, and prints the result.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: &[String]) -> ExitCode {
    let [locks, kind, location, name, is_fenced, ttl] = arguments else { panic!("{arguments:?}") };
    let resource = resource::open(kind, location, name).await;
    let lock = locks::connect(locks).unwrap().lock(name).ttl(Duration::from_secs(ttl.parse().unwrap()));
    let guard = lock.acquire().await.unwrap();
    let counter = if is_fenced == "true" { resource.enter(&guard).await.unwrap() } else { resource };
    let value: u64 = counter.read().await.unwrap().parse().unwrap();
    println!("{}", guard.token());

    if tokio::task::spawn_blocking(|| std::io::stdin().lines().next()).await.unwrap().is_some() {
        let result = counter.write(&(value + 1).to_string()).await;
        // What follows a semicolon is advice, which depends on the name of the record.
        let outcome = |error: lock_fence::Error| error.to_string().split(';').next().unwrap().to_owned();
        println!("{}", result.map_or_else(outcome, |()| "written".to_owned()));
    }
    ExitCode::SUCCESS
}
