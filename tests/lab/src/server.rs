use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus};
use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::internal::lock;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::server_directory::{Data, ServerDirectory};
use crate::{Port, ServerError, Setup, listener, parent_death, worker_processes};

/// The maximum number of attempts to start a server. An attempt is repeated if another process has taken the server's
/// port. Ports are reserved, so that is rare.
const MAX_START_ATTEMPTS: usize = 5;

/// How often to check whether a server is ready.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A server running as a child process, with dedicated ports and a temporary directory.
///
/// ```no_run
/// # use lock_lab::{REDIS_DURABLE, Data, Server, ServerError, redis};
/// # async fn example() -> Result<(), ServerError> {
/// let server = Server::start(|port| redis(port).with_args(REDIS_DURABLE)).await?;
/// server.stop()?; // connections are accepted, but get no response
/// server.continue_()?;
/// server.restart(Data::Kept).await?;
/// # Ok(())
/// # }
/// ```
///
/// The server is killed when this value is dropped or when the current process exits, even through a panic or SIGKILL.
/// The directory is removed on drop, so it is left behind if the current process is killed.
///
/// A `Server` is not tied to a runtime: it can be started on one and used on another.
#[derive(Debug)]
pub struct Server {
    setup: Setup,
    directory: ServerDirectory,
    child: Mutex<Child>,
}

impl Server {
    /// Starts a server on a free port and waits until it is ready.
    ///
    /// If another process takes the port, `describe` is called again with a new one, for up to five attempts in total.
    ///
    /// # Errors
    ///
    /// Returns any [`ServerError`] except [`NotRunning`](ServerError::NotRunning).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future kills the server.
    pub async fn start(describe: impl Fn(Port) -> Setup) -> Result<Self, ServerError> {
        let [server] = Self::start_together(|[port]| [describe(port)]).await?;
        Ok(server)
    }

    /// Starts servers that need to know each other's ports, and waits until all of them are ready.
    ///
    /// ```no_run
    /// # use lock_lab::{Server, ServerError, redis};
    /// # async fn example() -> Result<(), ServerError> {
    /// let [primary, replica] = Server::start_together(|[first, second]| {
    ///     let of_first = ["--replicaof".to_owned(), "127.0.0.1".to_owned(), first.number().to_string()];
    ///     [redis(first), redis(second).with_args(of_first)]
    /// })
    /// .await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`start`](Self::start). If one server fails to start, all of them are killed.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future kills the servers.
    pub async fn start_together<const PORTS: usize, const SERVERS: usize>(
        describe: impl Fn([Port; PORTS]) -> [Setup; SERVERS],
    ) -> Result<[Self; SERVERS], ServerError> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let mut reserved = Vec::with_capacity(PORTS);
            for _ in 0..PORTS {
                let no_port = |source| ServerError::System { program: "a server", task: "find a port for", source };
                reserved.push(Port::reserve().map_err(no_port)?);
            }
            let ports = reserved.try_into().expect("the loop reserved PORTS ports");
            match Self::start_all(describe(ports)).await {
                Err(ServerError::PortTaken { .. }) if attempts < MAX_START_ATTEMPTS => {}
                result => return result,
            }
        }
    }

    async fn start_all<const SERVERS: usize>(setups: [Setup; SERVERS]) -> Result<[Self; SERVERS], ServerError> {
        let mut servers = Vec::with_capacity(SERVERS);
        for setup in setups {
            servers.push(Self::spawn(setup)?);
        }
        // Wait for all servers concurrently, so that the failure of any one ends the wait. The others might never
        // become ready without it.
        try_join_all(servers.iter().map(Self::wait_until_ready)).await?;
        Ok(servers.try_into().expect("each setup has a server"))
    }

    /// Returns the address that clients connect to.
    pub fn address(&self) -> SocketAddr {
        self.setup.ports[0].address()
    }

    /// Returns the server's working directory.
    pub fn directory(&self) -> PathBuf {
        self.directory.path()
    }

    /// Returns the server's process ID, even after it has exited.
    pub fn process_id(&self) -> u32 {
        lock(&self.child).id()
    }

    /// Returns everything that the server has written to stdout and stderr, across restarts.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::System`] if the output cannot be read.
    pub fn output(&self) -> Result<String, ServerError> {
        self.directory.output().map_err(|source| self.error("read the output of", source))
    }

    /// Stops the server with SIGSTOP and blocks until it has stopped.
    ///
    /// The kernel still accepts connections and buffers requests, which the server handles when it resumes.
    ///
    /// # Errors
    ///
    /// - [`ServerError::NotRunning`] if the server has exited.
    /// - [`ServerError::System`] if a system call fails.
    pub fn stop(&self) -> Result<(), ServerError> {
        // Hold the mutex throughout. If another thread resumed the server, the wait for it to stop would never end.
        self.stop_and_signal_workers(&mut lock(&self.child), Signal::STOP)
    }

    /// Stops the server, waits until it has stopped, and then sends `signal` to its worker processes, if it has any.
    fn stop_and_signal_workers(&self, child: &mut Child, signal: Signal) -> Result<(), ServerError> {
        let process = self.signal(child, Signal::STOP)?;
        // `NOWAIT` does not reap the child: if it exits first, `Child` can still collect its status.
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        let change = waitid(WaitId::Pid(process), options).map_err(|error| self.error("wait for", error.into()))?;
        if !change.is_some_and(|status| status.stopped()) {
            return Err(self.not_running());
        }
        if self.setup.has_workers {
            worker_processes::signal(process, signal);
        }
        Ok(())
    }

    /// Resumes the server with SIGCONT after [`stop`](Self::stop).
    ///
    /// # Errors
    ///
    /// - [`ServerError::NotRunning`] if the server has exited.
    /// - [`ServerError::System`] if a system call fails.
    pub fn continue_(&self) -> Result<(), ServerError> {
        let mut child = lock(&self.child);
        if self.setup.has_workers {
            // The workers can be signaled safely only while the server is stopped, so make sure that it is.
            self.stop_and_signal_workers(&mut child, Signal::CONT)?;
        }
        self.signal(&mut child, Signal::CONT).map(drop)
    }

    /// Kills the server with SIGKILL and blocks until it has exited. Also succeeds if the server is stopped or has
    /// already exited.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::System`] if a system call fails.
    pub fn kill(&self) -> Result<(), ServerError> {
        self.kill_and_reap(&mut lock(&self.child)).map_err(|source| self.error("kill", source))
    }

    /// Restarts the server on the same ports and waits until it is ready. A running server is killed first.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`start`](Self::start). [`ServerError::PortTaken`] is returned without a retry,
    /// because clients already use this port.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves the server running, but possibly not yet ready.
    pub async fn restart(&self, data: Data) -> Result<(), ServerError> {
        {
            let mut child = lock(&self.child);
            self.kill_and_reap(&mut child).map_err(|source| self.error("kill", source))?;
            *child = launch(&self.setup, &self.directory, data)?;
        }
        self.wait_until_ready().await
    }

    fn spawn(setup: Setup) -> Result<Self, ServerError> {
        let directory =
            ServerDirectory::new().map_err(|source| system_error(&setup, "create a directory for", source))?;
        let child = Mutex::new(launch(&setup, &directory, Data::Lost)?);
        Ok(Self { setup, directory, child })
    }

    /// Waits until the server is ready, for at most its startup timeout.
    async fn wait_until_ready(&self) -> Result<(), ServerError> {
        if let Ok(result) = timeout(self.setup.startup_timeout, self.poll_until_ready()).await {
            return result;
        }
        let port = self.address().port();
        Err(ServerError::NotReady {
            program: self.setup.program.name,
            port,
            said: self.directory.last_lines(),
            listens: listener::is_listening(self.process_id(), port),
            patience: self.setup.startup_timeout,
        })
    }

    async fn poll_until_ready(&self) -> Result<(), ServerError> {
        // Each check has a timeout, because ZooKeeper never responds on a connection that it accepts too early.
        let mut check_timeout = Duration::from_millis(500);
        loop {
            match timeout(check_timeout, self.is_ready()).await {
                Ok(readiness) => {
                    let is_ready = readiness?;
                    if is_ready {
                        return Ok(());
                    }
                }
                Err(_elapsed) => check_timeout *= 2,
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn is_ready(&self) -> Result<bool, ServerError> {
        let program = self.setup.program.name;
        let port_is_open = TcpStream::connect(self.address()).await.is_ok();
        let owns_port = port_is_open && listener::is_listening(self.process_id(), self.address().port());

        // Check for an exit only after checking the port. In the opposite order, a server that exits between the two
        // checks would seem to have lost its port to another process.
        if let Some(status) = self.status(&mut lock(&self.child))? {
            let is_taken = |port: &&Port| port.listen().is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse);
            return Err(match self.setup.ports.iter().find(is_taken) {
                Some(port) => ServerError::PortTaken { program, port: port.number() },
                None => ServerError::Ended { program, status, said: self.directory.last_lines() },
            });
        }

        if !port_is_open {
            return Ok(false);
        }
        if !owns_port {
            return Err(ServerError::PortTaken { program, port: self.address().port() });
        }
        match &self.setup.probe {
            None => Ok(true),
            // A server that is about to exit may refuse or reset the connection. The next check reports the exit.
            Some(probe) => Ok(probe.succeeds(self.address()).await),
        }
    }

    /// Returns the exit status, or `None` if the server is still running.
    fn status(&self, child: &mut Child) -> Result<Option<ExitStatus>, ServerError> {
        child.try_wait().map_err(|source| self.error("check the status of", source))
    }

    fn signal(&self, child: &mut Child, signal: Signal) -> Result<Pid, ServerError> {
        // The signal cannot reach an unrelated process: the process ID is not reused until the child is reaped, and no
        // other thread can reap `child` while it is borrowed here.
        if self.status(child)?.is_some() {
            return Err(self.not_running());
        }
        let process = Pid::from_raw(child.id().cast_signed()).expect("no child has the id 0");
        kill_process(process, signal).map_err(|error| self.error("send a signal to", error.into()))?;
        Ok(process)
    }

    /// Kills the server and reaps it.
    fn kill_and_reap(&self, child: &mut Child) -> io::Result<()> {
        let was_running = child.try_wait()?.is_none();
        if self.setup.has_workers {
            let _ = self.stop_and_signal_workers(child, Signal::KILL);
        }
        child.kill()?;
        child.wait()?;
        if was_running && let Some(cleanup) = self.setup.cleanup {
            cleanup(&self.directory());
        }
        Ok(())
    }

    fn not_running(&self) -> ServerError {
        ServerError::NotRunning { program: self.setup.program.name }
    }

    fn error(&self, task: &'static str, source: io::Error) -> ServerError {
        system_error(&self.setup, task, source)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // An error cannot be reported here. At the latest, the kernel kills the server when this process exits.
        let _ = self.kill_and_reap(&mut lock(&self.child));
    }
}

/// Starts the program in its directory.
fn launch(setup: &Setup, directory: &ServerDirectory, data: Data) -> Result<Child, ServerError> {
    let program = setup.program.find()?;
    let mut command = parent_death::command(if setup.launcher.is_some() { Path::new("sh") } else { &program })?;
    if let Some(launcher) = &setup.launcher {
        command.args(["-c", launcher]).arg(program);
    }

    let files = if setup.keeps_files && data == Data::Kept { &[] } else { setup.files.as_slice() };
    let prepare_error = |source| system_error(setup, "prepare the directory of", source);
    let stderr = directory.prepare(data, files).map_err(prepare_error)?;
    let stdout = stderr.try_clone().map_err(prepare_error)?;

    command.args(&setup.args).envs(setup.env.iter().cloned());
    command.current_dir(directory.path()).stdout(stdout).stderr(stderr);
    parent_death::spawn(command).map_err(|source| system_error(setup, "start", source))
}

fn system_error(setup: &Setup, task: &'static str, source: io::Error) -> ServerError {
    ServerError::System { program: setup.program.name, task, source }
}
