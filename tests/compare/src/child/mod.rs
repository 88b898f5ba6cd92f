//! The code that runs in child processes. A trial spawns the current executable for the resource and for each worker.
pub(crate) mod protocol;
mod resource;
mod scripted_worker;
mod workload;

use std::io;
use std::process::ExitCode;

use lock_core::{LockClient, Result};
use rustix::process::{Signal, set_parent_process_death_signal};
use tokio::runtime::Builder;

use self::protocol::{ROLE_VARIABLE, Role};
use self::resource::ResourceClient;
use self::scripted_worker::ScriptedWorker;
use self::workload::Workload;

/// Runs this process as a worker or as the resource if it was spawned by a trial. Returns `None` otherwise.
///
/// `client` creates a client from a lock URL. It is called inside the worker's Tokio runtime.
///
/// A program that runs trials must call this first in `main`, because trials spawn the current executable.
pub fn run_if_child_process(client: impl Fn(&str) -> Result<LockClient>) -> Option<ExitCode> {
    let role_json = std::env::var(ROLE_VARIABLE).ok()?;
    match run_role(&role_json, &client) {
        Ok(()) => Some(ExitCode::SUCCESS),
        Err(error) => {
            eprintln!("error: {role_json}: {error}");
            Some(ExitCode::FAILURE)
        }
    }
}

fn run_role(role_json: &str, create_client: impl Fn(&str) -> Result<LockClient>) -> io::Result<()> {
    // Have the kernel kill this process when its parent dies. The parent's death also closes standard input, but a
    // paused process would not notice that.
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let runtime = Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        match serde_json::from_str(role_json)? {
            Role::Resource => resource::serve().await,
            Role::Worker { number, url, resource, ttl } => {
                let client = create_client(&url).map_err(io::Error::other)?;
                let resource = ResourceClient::connect(resource).await?;
                ScriptedWorker::new(number, client, resource, ttl).serve().await
            }
            Role::Workload { number, url, resource, ttl, seed } => {
                let client = create_client(&url).map_err(io::Error::other)?;
                let resource = ResourceClient::connect(resource).await?;
                Workload::new(number, client, resource, ttl).run(seed).await
            }
        }
    })
}
