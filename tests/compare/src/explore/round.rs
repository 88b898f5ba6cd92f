//! One run of a schedule, on new servers.
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::{BootTime, Clock};
use tokio::time::{sleep, timeout};

use super::incident::{Incident, Injected};
use super::occurrences::{Occurrence, Topology, occurrences};
use super::schedule::{Fault, Step, WORKERS};
use super::server_faults::{Failover, Service};
use super::worker_faults::Workers;
use crate::error::{TrialError, TrialResult};
use crate::hazard::{Assumptions, Hazard};
use crate::profile::Profile;
use crate::span::Span;
use crate::trial_log::{Line, TrialLog, history, worker_of};
use crate::{DEFAULT_TTL, Deployment, client};

/// Long enough for any deployment's servers to start, and for the lock delay that follows their start to end.
const START_TIMEOUT: Duration = Duration::from_secs(150);

/// Everything that happened in a round.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) ttl: Duration,
    /// The time from the start of the schedule until one TTL after the last fault has ended.
    pub(super) duration: Duration,
    /// The workers that were not granted any lock within the [`recovery_timeout`] after the last fault.
    pub(super) stuck: Vec<u32>,
    pub(super) topology: Topology,
    pub(super) assumptions: Assumptions,
    pub(super) incidents: Vec<Incident>,
    pub(super) hazards: Vec<Occurrence>,
    pub(super) lines: Vec<Line>,
}

/// What a round runs on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Subject {
    pub(crate) deployment: Deployment,
    pub(crate) profile: Profile,
    pub(crate) seed: u64,
}

/// Why a round is run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Search,
    /// A search that skips each fault that is meant to cause a hazard under which the backend does not guarantee mutual
    /// exclusion.
    SearchInsideAssumptions,
    /// A replay during a reduction. A replay does not wait for the workers to recover.
    Replay,
}

/// The fields of a [`Round`] that [`run_schedule`] determines.
struct ScheduleResult {
    incidents: Vec<Incident>,
    duration: Duration,
    stuck: Vec<u32>,
}

impl Round {
    pub(super) async fn run(subject: Subject, steps: &[Step], purpose: Purpose) -> TrialResult<Self> {
        let starting = subject.deployment.start_with(subject.profile);
        let servers = timeout(START_TIMEOUT, starting).await.map_err(|_| TrialError::timed_out(START_TIMEOUT))??;
        let ttl = if subject.profile == Profile::Fast { servers.failover_ttl() } else { DEFAULT_TTL };
        let url_suffix = subject.deployment.url_suffix(ttl);
        let url = servers.direct_url() + &url_suffix;
        let client = client(&url).map_err(std::io::Error::other)?;
        let assumptions = Assumptions::of(&url, client.capabilities());
        let topology = Topology {
            servers: servers.all().len(),
            data_servers: servers.data_servers(),
            waits_for_all_replicas: servers.waits_for_all_replicas(),
        };
        let avoided = avoided_hazards(purpose, &assumptions, topology);

        let log = TrialLog::default();
        let service = Service::new(servers, &log).await?;
        let workers = Workers::start(&service, ttl, url_suffix, subject.seed, &log).await?;
        let ScheduleResult { mut incidents, duration, stuck } = tokio::select! {
            result = run_schedule(steps, purpose, &avoided, &service, &workers, ttl, &log) => result?,
            () = service.observe_roles() => unreachable!("it never returns"),
        };
        workers.stop()?;
        let end = now();
        // Wait for the workers' last log lines, which are still in the pipes.
        sleep(Duration::from_millis(100)).await;

        // A slot migration that never finished lasts until the end of the round.
        let last_migration = incidents.iter_mut().rfind(|incident| incident.step.fault == Fault::SlotMigration);
        if let Some(migration) = last_migration
            && service.is_migrating()
        {
            migration.span.end = end;
        }
        let hazards = occurrences(&incidents, &service.roles(), topology, ttl);
        Ok(Self { ttl, duration, stuck, topology, assumptions, incidents, hazards, lines: log.lines() })
    }
}

/// Returns the hazards whose faults a round skips.
fn avoided_hazards(purpose: Purpose, assumptions: &Assumptions, topology: Topology) -> Vec<Hazard> {
    if purpose != Purpose::SearchInsideAssumptions {
        return Vec::new();
    }
    let mut avoided = assumptions.exclusion.clone();
    if topology.waits_for_all_replicas {
        // Every replica has every grant, so a failover is harmless.
        avoided.retain(|hazard| !matches!(hazard, Hazard::Failover | Hazard::SplitBrain));
    }
    avoided
}

/// Injects the faults of all `steps`, and then waits for the workers to recover.
async fn run_schedule(
    steps: &[Step],
    purpose: Purpose,
    avoided: &[Hazard],
    service: &Service,
    workers: &Workers<'_>,
    ttl: Duration,
    log: &TrialLog,
) -> TrialResult<ScheduleResult> {
    let start = now();
    let injections = steps.iter().map(|step| run_step(*step, avoided, service, workers, ttl));
    let incidents = try_join_all(injections).await?.into_iter().flatten().collect();
    let healed = now();
    // Keep the workers running for another TTL, because the recovery from a fault can cause violations too.
    sleep(ttl).await;
    let duration = now().since(start);

    // Every worker counts as stuck until it is granted a lock. Those that remain after the timeout are reported.
    let mut stuck = if purpose == Purpose::Replay { Vec::new() } else { workers.numbers() };
    let _ = timeout(recovery_timeout(ttl), wait_for_grants(&mut stuck, log, healed)).await;
    Ok(ScheduleResult { incidents, duration, stuck })
}

/// Returns how long the workers may take to get a grant after the last fault. That is long enough for Sentinel to
/// repeat a failover, and for a restarted Redlock server to be allowed to vote again.
pub(super) fn recovery_timeout(ttl: Duration) -> Duration {
    Duration::from_secs(60) + 4 * ttl
}

/// Removes each worker from `workers` once it has been granted a lock that it requested after `since`. Returns when
/// `workers` is empty.
async fn wait_for_grants(workers: &mut Vec<u32>, log: &TrialLog, since: BootTime) {
    loop {
        let history = history(&log.lines());
        let holds = history.holds_by_lock().into_values().flatten().filter(|hold| hold.asked > since);
        for hold in holds {
            workers.retain(|worker| *worker != worker_of(hold.op));
        }
        if workers.is_empty() {
            return;
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// Waits until `step` is due, injects its fault, and waits until the fault has ended. Returns `None` if the step is
/// skipped.
async fn run_step(
    step: Step,
    avoided: &[Hazard],
    service: &Service,
    workers: &Workers<'_>,
    ttl: Duration,
) -> TrialResult<Option<Incident>> {
    sleep(ttl.mul_f64(step.start)).await;
    let start = now();
    let time = ttl.mul_f64(step.duration);
    let is_avoided = avoided.iter().any(|hazard| step.fault.aims_at(*hazard));
    let result = match step.fault {
        Fault::Server(offset, fault) => {
            let Some(target) = service.target(offset, fault) else { return Ok(None) };
            if is_avoided && target.is_primary {
                return Ok(None);
            }
            service.inject(target, fault, time, ttl).await
        }
        _ if is_avoided => return Ok(None),
        Fault::Worker(index, fault) => workers.inject(index, fault, time).await,
        Fault::ManualFailover => fail_over(service, workers, Failover::AfterCrash, Duration::ZERO).await,
        Fault::PlannedFailover => fail_over(service, workers, Failover::Planned, time).await,
        Fault::SlotMigration => Ok(service.migrate_slots(time).await),
    };
    match result {
        Ok(Some(injected)) => Ok(Some(Incident { step, injected, span: Span::new(start, now()) })),
        Ok(None) | Err(TrialError::NotApplicable(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Promotes another server. If that changes the service's address, half of the workers are redirected immediately, and
/// the other half keep using the old primary for the duration `lag`.
async fn fail_over(
    service: &Service,
    workers: &Workers<'_>,
    failover: Failover,
    lag: Duration,
) -> TrialResult<Option<Injected>> {
    let before = service.addresses();
    let injected = service.fail_over(failover).await?;
    if injected.is_some() && service.addresses() != before {
        workers.redirect(WORKERS / 2..WORKERS);
        sleep(lag).await;
        workers.redirect(0..WORKERS / 2);
    }
    Ok(injected)
}

fn now() -> BootTime {
    Clock::system().now()
}
