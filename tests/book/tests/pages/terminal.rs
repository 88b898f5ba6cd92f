//! Runs the code of the manual's pages as a reader would, in a temporary directory with test services.
use std::fs;
use std::io::Write;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use lock_lab::{Port, Program, Server, Setup, python_package};
use lock_matrix::{Deployment, Kind, Options};
use tempfile::TempDir;
use tokio::process::Command;
use tokio::time::timeout;

/// The variable that makes this program act as lockctl or lock-compare.
pub(crate) const ACTS_AS: &str = "BOOK_TEST_ACTS_AS";

/// Longer than any script takes on a busy machine.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) const AWS_CLI: Program = Program { name: "aws", package: "awscli" };

pub(crate) const CONSUL: Program = Program { name: "consul", package: "consul" };

/// The JDK, which runs a single Java file. Curator is in a separate package.
pub(crate) const JAVAC: Program = Program { name: "javac", package: "default-jdk-headless libcurator-recipes-java" };

const JARS: [&str; 8] = [
    "curator-client",
    "curator-framework",
    "curator-recipes",
    "guava",
    "netty-all",
    "slf4j-api",
    "zookeeper",
    "zookeeper-jute",
];

/// The imports and the start of the class, which the manual's Java example omits.
const JAVA_START: &str = "\
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;

class Reindex {
    public static void main(String[] arguments) throws Exception {
";

/// Stands in for every job of the manual. It logs its lock to `runs`, and a concurrent job to `overlaps`.
const JOB: &str = r#"#!/bin/sh
mkdir busy 2>/dev/null || echo "$0 was not alone" >> overlaps
sleep 0.2
rmdir busy 2>/dev/null
echo "${LOCK_NAME:-no lock}" >> runs
"#;

/// A directory with the jobs of the book, and the services that its code names.
pub(crate) struct Terminal {
    pub(crate) directory: TempDir,
    /// Each address or path on the pages, and its replacement in the test.
    substitutions: Vec<(&'static str, String)>,
    env: Vec<(&'static str, String)>,
    deployments: Vec<Deployment>,
    consul: Option<Server>,
}

/// The exit status and the output of a script.
#[derive(Debug)]
pub(crate) struct Done {
    pub(crate) status: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Terminal {
    /// Returns a terminal with the services that `code` needs.
    pub(crate) async fn for_code(code: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        fs::create_dir(path.join("bin")).unwrap();
        let mut terminal = Self {
            env: vec![
                ("LOCK_URL", format!("file:{}", path.join("locks").display())),
                ("PATH", format!("{}:{}", path.join("bin").display(), std::env::var("PATH").unwrap())),
            ],
            directory,
            substitutions: vec![("/usr/local/bin/", String::new())],
            deployments: Vec::new(),
            consul: None,
        };
        terminal.substitute("/srv/locks", terminal.directory.path().join("shared").display().to_string());
        for program in ["lockctl", "lock-compare"] {
            let this = std::env::current_exe().unwrap();
            terminal.write(
                &format!("bin/{program}"),
                &format!("#!/bin/sh\n{ACTS_AS}={program} exec '{}' \"$@\"\n", this.display()),
            );
        }
        let job = terminal.write("bin/reindex", JOB);
        for name in ["reindex", "serve", "migrate", "restart"] {
            symlink(&job, terminal.directory.path().join(name)).unwrap();
        }
        if code.contains("redis") {
            let address = terminal.start(Kind::Redis, Options::default()).await.addresses()[0];
            terminal.substitutions.push(("redis://localhost", format!("redis://{address}")));
            terminal.substitutions.push(("redis-cli ", format!("redis-cli -p {} ", address.port())));
        }
        if code.contains("etcd") {
            // Without compaction, doctor prints a warning.
            let options = Options { settings: &["--auto-compaction-retention=1"], ..Options::default() };
            let address = terminal.start(Kind::Etcd, options).await.addresses()[0];
            terminal.substitutions.push(("etcd://localhost", format!("etcd://{address}")));
            terminal.env.extend([("ETCDCTL_API", "3".to_owned()), ("ETCDCTL_ENDPOINTS", address.to_string())]);
        }
        if code.contains("zookeeper") {
            let address = terminal.start(Kind::ZooKeeper, Options::default()).await.addresses()[0];
            terminal.substitutions.push(("zookeeper://localhost", format!("zookeeper://{address}")));
            terminal.substitutions.push(("localhost:2181", address.to_string()));
        }
        if code.contains("consul") {
            let [server] = Server::start_together(consul).await.unwrap();
            let address = terminal.consul.insert(server).address();
            terminal.env.push(("CONSUL_HTTP_ADDR", address.to_string()));
        }
        terminal
    }

    /// Starts a service, which runs until the terminal is dropped.
    pub(crate) async fn start(&mut self, kind: Kind, options: Options<'_>) -> Deployment {
        let deployment = Deployment::start_with(kind, options).await.unwrap();
        self.deployments.push(deployment.clone());
        deployment
    }

    /// Replaces an address or a path of the pages in all code that runs here.
    pub(crate) fn substitute(&mut self, written: &'static str, real: impl Into<String>) {
        self.substitutions.push((written, real.into()));
    }

    /// Applies the substitutions.
    pub(crate) fn localize(&self, code: &str) -> String {
        let mut code = code.to_owned();
        for (written, real) in &self.substitutions {
            code = code.replace(written, real);
        }
        code
    }

    /// Writes a program.
    ///
    /// A separate process writes the file. A file cannot be executed while any process has it open for writing, and the
    /// programs that other tests start briefly inherit this process's open files.
    pub(crate) fn write(&self, name: &str, text: &str) -> PathBuf {
        let file = self.directory.path().join(name);
        let mut install = std::process::Command::new("install");
        let mut install = install.args(["-m", "755", "/dev/stdin"]).arg(&file).stdin(Stdio::piped()).spawn().unwrap();
        install.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
        assert!(install.wait().unwrap().success());
        file
    }

    /// Runs code as it stands on a page, except that the services are elsewhere.
    pub(crate) async fn run(&self, language: &str, code: &str) -> Done {
        let code = self.localize(code);
        let name = format!("script-{:x}", fastrand::u64(..));
        let mut command = match language {
            "sh" => {
                let start = if code.starts_with("#!") { "" } else { "#!/bin/bash\nset -euo pipefail\n" };
                Command::new(self.write(&name, &format!("{start}{code}")))
            }
            "python" => {
                let mut python = Command::new("python3");
                python.arg(self.write(&name, &code));
                python
            }
            "java" => {
                let code = format!("{JAVA_START}{code}}}}}");
                let mut java = Command::new("java");
                java.args(["-cp", &JARS.map(|jar| format!("/usr/share/java/{jar}.jar")).join(":")]);
                java.arg(self.write(&format!("{name}.java"), &code));
                java
            }
            _ => panic!("no test can run {language}"),
        };
        // Some scripts have a parameter, such as a version.
        command.arg("1.4").current_dir(self.directory.path()).envs(self.env.iter().map(|(name, value)| (name, value)));
        self.run_command(command).await
    }

    /// Runs a program to its end.
    pub(crate) async fn run_command(&self, mut command: Command) -> Done {
        command.current_dir(self.directory.path()).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = command.kill_on_drop(true).spawn().unwrap();
        let output = timeout(SCRIPT_TIMEOUT, child.wait_with_output()).await.expect("it ends").unwrap();
        let [stdout, stderr] = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
        Done { status: output.status.code(), stdout, stderr }
    }

    /// Makes a package available to Python. Returns false if it is missing, and the test has to be skipped.
    pub(crate) fn has_python_package(&mut self, package: &str, version: &str) -> bool {
        match python_package(package, version, env!("CARGO_TARGET_TMPDIR")) {
            Ok(place) => self.env.push(("PYTHONPATH", place.display().to_string())),
            // As with a server that is missing.
            Err(reason) if std::env::var_os("CI").is_some() => panic!("{reason}"),
            Err(reason) => {
                eprintln!("skipped: {reason}");
                return false;
            }
        }
        true
    }

    /// Returns the lines that the jobs have written to `file`.
    pub(crate) fn lines_of(&self, file: &str) -> Vec<String> {
        fs::read_to_string(self.directory.path().join(file)).unwrap_or_default().lines().map(str::to_owned).collect()
    }
}

impl Done {
    /// Asserts that the script succeeded, and returns its standard output.
    #[track_caller]
    pub(crate) fn expect_success(self) -> String {
        assert_eq!(self.status, Some(0), "{self:#?}");
        self.stdout
    }
}

/// A single server, with a port for clients and two for other servers.
fn consul([clients, peers, gossip]: [Port; 3]) -> [Setup; 1] {
    let ports = [("http", clients.number()), ("server", peers.number()), ("serf-lan", gossip.number())];
    let ports = ports.map(|(kind, port)| format!("-{kind}-port={port}"));
    let setup = Setup::new(CONSUL, clients).with_port(peers).with_port(gossip);
    let none = ["-serf-wan-port=-1", "-dns-port=-1", "-grpc-port=-1"];
    [setup.with_args(["agent", "-dev", "-bind=127.0.0.1"]).with_args(ports).with_args(none)]
}
