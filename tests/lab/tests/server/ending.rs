//! Nothing is left of a server, however the process that started it ends.
use std::collections::HashMap;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;
use std::{env, process};

use lock_lab::{Data, Relay, Server, redis};
use rustix::process::{Signal, kill_process};
use tempfile::TempDir;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use crate::support::{Connection, ProcessWatcher, ROLE, TIMEOUT, assert_response, runtime};

pub(crate) async fn a_server_outlives_the_thread_that_started_it() {
    let starting = std::thread::spawn(|| runtime().block_on(Server::start(redis)).unwrap());
    let server = starting.join().unwrap();
    assert_response(&server, "PING", "+PONG\r\n").await;
    // The kernel would kill the server when the thread exits, which can be shortly after `join` returns.
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_response(&server, "PING", "+PONG\r\n").await;
}

/// A child process that runs this binary in a role. It is killed on drop, even if the test fails.
struct RoleProcess {
    process: Child,
    stdout: BufReader<ChildStdout>,
    /// Holds the files that the process leaves behind if it cannot clean up.
    _directory: TempDir,
}

impl RoleProcess {
    fn new(role: &str) -> Self {
        let directory = TempDir::new().unwrap();
        let mut command = Command::new(env::current_exe().unwrap());
        command.env("TMPDIR", directory.path());
        // The test's output should not show that a role panicked, which is intended.
        command.env(ROLE, role).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = command.spawn().unwrap();
        let stdout = BufReader::new(process.stdout.take().unwrap());
        Self { process, stdout, _directory: directory }
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.stdout.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }
}

impl Drop for RoleProcess {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

pub(crate) async fn run_role(role: &str) {
    if role == "leaves_nothing" {
        return check_for_leaks().await;
    }
    let running = Server::start(redis).await.unwrap();
    let stopped = Server::start(redis).await.unwrap();
    stopped.stop().unwrap();
    println!("{} {}", running.process_id(), stopped.process_id());
    std::io::stdout().flush().unwrap();
    // The test sends a line once it is watching the servers.
    std::io::stdin().read_line(&mut String::new()).unwrap();
    let servers = [running, stopped];
    match role {
        "returns" => {}
        "forgets" => std::mem::forget(servers),
        "exits" => process::exit(0),
        "panics" => panic!("as intended"),
        "panics_and_forgets" => {
            std::mem::forget(servers);
            panic!("as intended");
        }
        "aborts" => process::abort(),
        "is_killed" => kill_process(rustix::process::getpid(), Signal::KILL).unwrap(),
        role => panic!("no role {role:?}"),
    }
}

pub(crate) async fn no_server_outlives_its_process_however_that_ends() {
    for role in ["returns", "forgets", "exits", "panics", "panics_and_forgets", "aborts", "is_killed"] {
        let mut child = RoleProcess::new(role);
        let line = child.line();
        let servers: Vec<_> = line.split(' ').map(|process| ProcessWatcher::new(process.parse().unwrap())).collect();
        assert!(!servers.iter().any(|server| server.exits_within(Duration::ZERO)), "{role}: a server was never there");
        child.process.stdin.take().unwrap().write_all(b"\n").unwrap();
        let status = child.process.wait().unwrap();
        assert_eq!(status.success(), ["returns", "forgets", "exits"].contains(&role), "{role}: {status}");
        assert!(servers.iter().all(|server| server.exits_within(TIMEOUT)), "{role}: a server still lives");
    }
}

/// Runs in a dedicated process, in which no other test opens or closes files.
pub(crate) async fn nothing_is_left_of_what_was_dropped() {
    let mut child = RoleProcess::new("leaves_nothing");
    assert_eq!(child.line(), "nothing");
}

async fn check_for_leaks() {
    // Warm up: the spawner thread and the runtime's own file descriptors are created once and never freed.
    use_everything().await;
    let before = resources_in_use().await;
    for _ in 0..3 {
        use_everything().await;
    }
    // Tasks and their sockets end a little after the relay.
    for _ in 0..1000 {
        if resources_in_use().await == before {
            return println!("nothing");
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    println!("before: {before:?}, after: {:?}", resources_in_use().await);
}

async fn use_everything() {
    let server = Server::start(redis).await.unwrap();
    server.restart(Data::Lost).await.unwrap();
    let relay = Relay::to(server.address()).await.unwrap();
    let mut clients = Vec::new();
    for _ in 0..20 {
        let mut client = Connection(TcpStream::connect(relay.address()).await.unwrap());
        client.send("PING").await;
        client.assert_receives("+PONG\r\n").await;
        clients.push(client);
    }
    relay.black_hole();
    let process = ProcessWatcher::new(server.process_id());
    let directory = server.directory();
    drop((relay, server));
    process.assert_exits();
    assert!(!directory.exists());
    // Dropping the relay closes its connections, including those whose traffic it holds.
    for client in &mut clients {
        assert_eq!(client.0.read(&mut [0]).await.unwrap_or(0), 0);
    }
}

#[derive(Debug, PartialEq)]
struct Resources {
    /// The IDs of the child processes.
    children: String,
    /// The number of open files of each kind.
    files: HashMap<String, usize>,
    tasks: usize,
}

async fn resources_in_use() -> Resources {
    let threads = fs::read_dir("/proc/self/task").unwrap().flatten();
    let children = threads.map(|thread| fs::read_to_string(thread.path().join("children")).unwrap_or_default());
    let mut files = HashMap::new();
    for file in fs::read_dir("/proc/self/fd").unwrap().flatten() {
        let target = fs::read_link(file.path()).map(|target| target.display().to_string()).unwrap_or_default();
        let kind = target.split(':').next().unwrap_or_default().to_owned();
        *files.entry(kind).or_insert(0) += 1;
    }
    let tasks = tokio::runtime::Handle::current().metrics().num_alive_tasks();
    Resources { children: children.collect(), files, tasks }
}
