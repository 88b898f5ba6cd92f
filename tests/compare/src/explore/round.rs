//! One run of a schedule, on new servers.
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::{BootTime, Clock};
use tokio::time::{sleep, timeout};

use super::hazard::{self, Assumptions, Hazard, Occurrence, Topology};
use super::incident::{Incident, Injected};
use super::schedule::{Fault, Step, WORKERS};
use super::server_faults::Service;
use super::worker_faults::Workers;
use crate::error::{Played, Trouble};
use crate::profile::Profile;
use crate::trial_log::{Line, TrialLog, history};
use crate::{DEFAULT_TTL, Deployment, client};

/// Longer than any servers take to start, including a first lock delay.
const START_TIMEOUT: Duration = Duration::from_secs(150);

/// Everything that happened in a round.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) ttl: Duration,
    /// The time until one TTL after the last fault.
    pub(super) duration: Duration,
    /// The workers that got no grant after the last fault, within the [`recovery_timeout`].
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
    /// It skips the faults that aim at a hazard for mutual exclusion.
    SearchInsideAssumptions,
    /// It does not wait for the workers to recover.
    Replay,
}

impl Round {
    pub(super) async fn run(subject: Subject, steps: &[Step], purpose: Purpose) -> Played<Self> {
        let starting = subject.deployment.start_with(subject.profile);
        let servers = timeout(START_TIMEOUT, starting).await.map_err(|_| Trouble::Endless(START_TIMEOUT))??;
        let ttl = if subject.profile == Profile::Fast { servers.failover_ttl() } else { DEFAULT_TTL };
        let backend = client(&servers.direct_url()).map_err(std::io::Error::other)?;
        let mut assumptions = Assumptions::declared_by(backend.capabilities());
        if subject.deployment.has_takeover_delay() {
            assumptions.add_takeover_delay();
        }
        let topology = Topology {
            servers: servers.all().len(),
            data_servers: servers.data_servers(),
            waits_for_all_replicas: servers.waits_for_all_replicas(),
        };
        let mut avoided = assumptions.exclusion.clone();
        avoided.retain(|hazard| {
            let is_harmless =
                topology.waits_for_all_replicas && matches!(hazard, Hazard::Failover | Hazard::SplitBrain);
            purpose == Purpose::SearchInsideAssumptions && !is_harmless
        });

        let log = TrialLog::default();
        let service = Service::new(servers, &log).await?;
        let workers = Workers::start(&service, ttl, subject.deployment.url_suffix(ttl), subject.seed, &log).await?;
        let start = now();
        let run = async {
            let steps = steps.iter().map(|step| carry_out(*step, &avoided, &service, &workers, ttl));
            let incidents = try_join_all(steps).await?;
            let healed = now();
            // A recovery can cause violations too.
            sleep(ttl).await;
            let duration = now().since(start);
            let mut stuck = if purpose == Purpose::Replay { Vec::new() } else { workers.numbers() };
            let _ = timeout(recovery_timeout(ttl), wait_for_grants(&mut stuck, &log, healed)).await;
            Played::Ok((incidents, duration, stuck))
        };
        let (incidents, duration, stuck) = tokio::select! {
            result = run => result?,
            () = service.observe_roles() => unreachable!("it never returns"),
        };
        workers.stop()?;
        let end = now();
        // The last lines are still in the pipes.
        sleep(Duration::from_millis(100)).await;

        let mut incidents = Vec::from_iter(incidents.into_iter().flatten());
        let last_migration = incidents.iter_mut().rfind(|incident| incident.step.fault == Fault::SlotMigration);
        last_migration.filter(|_| service.is_migrating()).into_iter().for_each(|unfinished| unfinished.until = end);
        let hazards = hazard::occurrences(&incidents, &service.roles(), topology, ttl);
        Ok(Self { ttl, duration, stuck, topology, assumptions, incidents, hazards, lines: log.lines() })
    }
}

/// Outlasts a failover that Sentinel has to repeat, and the time until a restarted Redlock server votes.
pub(super) fn recovery_timeout(ttl: Duration) -> Duration {
    Duration::from_secs(60) + 4 * ttl
}

/// Removes each of the `workers` once it has been granted a lock that it requested after `since`.
async fn wait_for_grants(workers: &mut Vec<u32>, log: &TrialLog, since: BootTime) {
    loop {
        let history = history(&log.lines());
        let holds = history.holds_by_lock().into_values().flatten().filter(|hold| hold.asked > since);
        holds.for_each(|hold| workers.retain(|worker| u64::from(*worker) != hold.op >> u32::BITS));
        if workers.is_empty() {
            return;
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// Waits for the start of `step`, and then until its fault has ended. Returns `None` if it is skipped.
async fn carry_out(
    step: Step,
    avoided: &[Hazard],
    service: &Service,
    workers: &Workers<'_>,
    ttl: Duration,
) -> Played<Option<Incident>> {
    sleep(ttl.mul_f64(step.start)).await;
    let from = now();
    let time = ttl.mul_f64(step.duration);
    let is_avoided = avoided.iter().any(|hazard| hazard.is_aim_of(step.fault));
    let injected = match step.fault {
        Fault::Server(place, fault) => match service.target(place, fault) {
            Some(target @ (_, is_primary)) if !(is_avoided && is_primary) => {
                service.inject(target, fault, time, ttl).await
            }
            _ => Ok(None),
        },
        _ if is_avoided => Ok(None),
        Fault::Worker(index, fault) => workers.inject(index, fault, time).await,
        Fault::ManualFailover => fail_over(service, workers, None).await,
        Fault::PlannedFailover => fail_over(service, workers, Some(time)).await,
        Fault::SlotMigration => Ok(service.migrate_slots(time).await),
    };
    match injected {
        Err(Trouble::NotApplicable(_)) => Ok(None),
        injected => Ok(injected?.map(|injected| Incident { step, injected, from, until: now() })),
    }
}

/// If the address changes, half of the workers keep using the old primary for `lag`. Without a lag, it crashes.
async fn fail_over(service: &Service, workers: &Workers<'_>, lag: Option<Duration>) -> Played<Option<Injected>> {
    let before = service.addresses();
    let injected = service.fail_over(lag.is_none()).await?;
    if injected.is_some() && service.addresses() != before {
        workers.redirect(WORKERS / 2..WORKERS);
        sleep(lag.unwrap_or_default()).await;
        workers.redirect(0..WORKERS / 2);
    }
    Ok(injected)
}

fn now() -> BootTime {
    Clock::system().now()
}
