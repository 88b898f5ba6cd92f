//! Deprecated functions and methods of the released API. Each forwards to the one that replaces it.
use std::ops::Range;
use std::process::ExitCode;
use std::time::Duration;

use lock_core::LockClient;

use crate::{
    Line, Network, Pending, Testbed, Trial, TrialResult, Verdict, Worker, WorkerCommand, run_if_child_process,
};

/// Alias of [`run_if_child_process`].
#[deprecated(note = "use `run_if_child_process`")]
pub fn plays_a_part(client: impl Fn(&str) -> lock_core::Result<LockClient>) -> Option<ExitCode> {
    run_if_child_process(client)
}

impl Network {
    /// Alias of [`partition`](Self::partition).
    #[deprecated(note = "use `partition`")]
    pub fn breaks(&self) -> TrialResult {
        self.partition()
    }

    /// Alias of [`allow_only`](Self::allow_only).
    #[deprecated(note = "use `allow_only`")]
    pub fn reaches_only(&self, servers: Range<usize>) -> TrialResult {
        self.allow_only(servers)
    }

    /// Alias of [`delay_responses`](Self::delay_responses).
    #[deprecated(note = "use `delay_responses`")]
    pub fn holds_replies(&self) -> TrialResult {
        self.delay_responses()
    }

    /// Alias of [`drop_next_response`](Self::drop_next_response).
    #[deprecated(note = "use `drop_next_response`")]
    pub fn loses_the_next_reply(&self) -> TrialResult {
        self.drop_next_response()
    }

    /// Alias of [`stall_connections`](Self::stall_connections).
    #[deprecated(note = "use `stall_connections`")]
    pub fn forgets_its_connections(&self) -> TrialResult {
        self.stall_connections()
    }

    /// Alias of [`heal`](Self::heal).
    #[deprecated(note = "use `heal`")]
    pub fn heals(&self) {
        self.heal();
    }
}

impl Testbed {
    /// Alias of [`sleep`](Self::sleep).
    #[deprecated(note = "use `sleep`")]
    pub async fn passes(&self, time: Duration) {
        self.sleep(time).await;
    }

    /// Alias of [`sleep_up_to`](Self::sleep_up_to).
    #[deprecated(note = "use `sleep_up_to`")]
    pub async fn passes_up_to(&self, longest: Duration) {
        self.sleep_up_to(longest).await;
    }

    /// Alias of [`kill_server`](Self::kill_server).
    #[deprecated(note = "use `kill_server`")]
    pub fn kills_server(&self, server: usize) -> TrialResult {
        self.kill_server(server)
    }

    /// Alias of [`restart_servers`](Self::restart_servers).
    #[deprecated(note = "use `restart_servers`")]
    pub async fn restarts_servers(&self, servers: &[usize]) -> TrialResult {
        self.restart_servers(servers).await
    }

    /// Alias of [`set_clock_forward`](Self::set_clock_forward).
    #[deprecated(note = "use `set_clock_forward`")]
    pub async fn sets_clock_forward(&self, server: usize, by: Duration) -> TrialResult {
        self.set_clock_forward(server, by).await
    }

    /// Alias of [`stop_replication`](Self::stop_replication).
    #[deprecated(note = "use `stop_replication`")]
    pub async fn stops_replication(&self) -> TrialResult {
        self.stop_replication().await
    }

    /// Alias of [`fail_over`](Self::fail_over).
    #[deprecated(note = "use `fail_over`")]
    pub async fn fails_over(&self) -> TrialResult {
        self.fail_over().await
    }

    /// Alias of [`hand_over`](Self::hand_over).
    #[deprecated(note = "use `hand_over`")]
    pub async fn hands_over(&self, follower: &Worker) -> TrialResult {
        self.hand_over(follower).await
    }

    /// Alias of [`partition_during_recovery`](Self::partition_during_recovery).
    #[deprecated(note = "use `partition_during_recovery`")]
    pub fn partitions_during_recovery(&self, holder: &Worker) -> TrialResult {
        self.partition_during_recovery(holder)
    }
}

impl Trial {
    /// Alias of [`run`](Self::run).
    #[deprecated(note = "use `run`")]
    pub async fn play(&self) -> TrialResult<(Verdict, Vec<Line>)> {
        self.run().await
    }
}

impl Worker {
    /// Alias of [`acquire`](Self::acquire).
    #[deprecated(note = "use `acquire`")]
    pub async fn acquires(&self) -> TrialResult {
        self.acquire().await
    }

    /// Alias of [`start_acquire`](Self::start_acquire).
    #[deprecated(note = "use `start_acquire`")]
    pub async fn begins_to_acquire(&self) -> TrialResult<Pending> {
        self.start_acquire().await
    }

    /// Alias of [`read`](Self::read).
    #[deprecated(note = "use `read`")]
    pub async fn reads(&self) -> TrialResult {
        self.read().await
    }

    /// Alias of [`write`](Self::write).
    #[deprecated(note = "use `write`")]
    pub async fn writes(&self) -> TrialResult {
        self.write().await
    }

    /// Alias of [`release`](Self::release).
    #[deprecated(note = "use `release`")]
    pub async fn releases(&self) -> TrialResult {
        self.release().await
    }

    /// Alias of [`run`](Self::run).
    #[deprecated(note = "use `run`")]
    pub async fn does(&self, command: WorkerCommand) -> TrialResult {
        self.run(command).await
    }

    /// Alias of [`send`](Self::send).
    #[deprecated(note = "use `send`")]
    pub async fn begins(&self, command: WorkerCommand) -> TrialResult<Pending> {
        self.send(command).await
    }

    /// Alias of [`pause`](Self::pause).
    #[deprecated(note = "use `pause`")]
    pub fn stops(&self) -> TrialResult {
        self.pause()
    }

    /// Alias of [`resume`](Self::resume).
    #[deprecated(note = "use `resume`")]
    pub fn goes_on(&self) -> TrialResult {
        self.resume()
    }

    /// Alias of [`kill`](Self::kill).
    #[deprecated(note = "use `kill`")]
    pub fn is_killed(&self) -> TrialResult {
        self.kill()
    }

    /// Alias of [`delay_writes`](Self::delay_writes).
    #[deprecated(note = "use `delay_writes`")]
    pub fn writes_are_delayed(&self) {
        self.delay_writes();
    }

    /// Alias of [`deliver_writes`](Self::deliver_writes).
    #[deprecated(note = "use `deliver_writes`")]
    pub fn writes_arrive(&self) {
        self.deliver_writes();
    }
}

impl Pending {
    /// Alias of [`wait`](Self::wait).
    #[deprecated(note = "use `wait`")]
    pub async fn is_done(self) -> TrialResult {
        self.wait().await
    }

    /// Alias of [`completes_within`](Self::completes_within).
    #[deprecated(note = "use `completes_within`")]
    pub async fn is_done_within(&mut self, time: Duration) -> TrialResult<bool> {
        self.completes_within(time).await
    }
}
