//! How each family of seeds chooses its scenario. Every family starts from the scenario of `Near`, and adjusts it.
use std::time::Duration;

use fastrand::Rng;
use lock_core::{Notice, Timeouts, TtlPer};
use lock_record::{Properties, TokenSource};

use crate::faults::{Episode, Fault, Schedule};
use crate::random::{chance, pick, skewed, subset, up_to};
use crate::scenario::Kind::{self, Election, Exclusive, Observer, Permit, RunOncePer, Set, Shared, SucceedOncePer};
use crate::scenario::{Behavior, Queue, Scenario};
use crate::seed::Family;

const MILLISECOND: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

pub(crate) fn scenario(family: Family, rng: &mut Rng) -> Scenario {
    let mut scenario = Scenario { family, ..near(rng) };
    match family {
        Family::Near => {}
        Family::Far => far(&mut scenario, rng),
        Family::Record => record(&mut scenario, rng),
        Family::Crowd => crowd(&mut scenario, rng),
        Family::Busy => busy(&mut scenario, rng),
        Family::Takeover => takeover(&mut scenario, rng),
        Family::Chain => chain(&mut scenario, rng),
        Family::Orderly => orderly(&mut scenario, rng),
        Family::Handlers => handlers(&mut scenario, rng),
        Family::Marks => marks(&mut scenario, rng),
        Family::Tickets => tickets(&mut scenario, rng),
    }
    scenario
}

/// Chooses the base scenario. Each seed enables only some kinds of fault and operation, so that the effects of one kind
/// do not always hide those of another.
fn near(rng: &mut Rng) -> Scenario {
    let ttl = Duration::from_millis(pick(rng, &[200, 200, 200, 1000, 1000, 1000, 3000, 3000, 10_000, 30_000]));
    let latency = Duration::from_millis(pick(rng, &[0, 1, 2]));
    let service_count = pick(rng, &[1, 1, 1, 1, 2]);
    let hosts = rng.usize(2..=3);
    let faults = subset(rng, &Fault::EPISODIC);
    let mut kinds = subset(rng, &[Exclusive, Shared, Permit, Set, Election, Observer, RunOncePer, SucceedOncePer]);
    if faults.contains(&Fault::ForceRelease) {
        kinds.push(Kind::ForceRelease);
    }
    let episode_count = pick(rng, &[0, 1, 2, 4, 4, 8, 8, 16]);
    let mut episodes = Vec::from_iter((0..episode_count).map(|_| episode(rng, &faults, ttl, hosts, service_count)));
    episodes.sort_by_key(|episode| episode.start);
    Scenario {
        ttl,
        // `ttl / 6` is the ratio between the default timeout and the default TTL. The lower bound ensures that no
        // response is overdue unless there is a fault.
        op_timeout: pick(rng, &[Duration::from_secs(5), ttl, ttl / 6]).max(latency * 200),
        family: Family::Near,
        jitter: latency,
        distances: vec![Duration::ZERO; hosts + 1],
        time_per_request: Duration::ZERO,
        order_interval: None,
        takeover_delays: Vec::new(),
        services: Vec::from_iter((0..service_count).map(|_| behavior(rng))),
        hosts,
        tasks_per_host: pick(rng, &[1, 2, 2, 3]),
        lock_names: pick(rng, &[1, 2, 2, 3]),
        kinds,
        has_interruptions: rng.bool(),
        faults: Schedule { episodes },
    }
}

fn far(scenario: &mut Scenario, rng: &mut Rng) {
    // The last retry of an extension has only the last eighth of the TTL. Limit the distance so that a call fits into
    // that time.
    let farthest = (scenario.ttl / 100).saturating_sub(scenario.latency()).min(MILLISECOND * 100);
    scenario.distances.fill_with(|| skewed(rng, farthest));
    scenario.distances[0] = farthest;
    scenario.op_timeout = scenario.op_timeout.max(scenario.latency() * 200);
    // Slower calls shorten the longest outage that a holder has to survive, so shorten the episodes to match.
    let excess = scenario.call_time() * 2;
    for episode in scenario.faults.episodes.iter_mut().filter(|episode| episode.end > episode.start + excess) {
        episode.end -= excess;
    }
    for (fault, percent_of_seeds) in [(Fault::Delay, 30), (Fault::Reset, 10), (Fault::LostGrant, 15)] {
        if chance(rng, percent_of_seeds) {
            let episode = Episode {
                percent: pick(rng, &[10, 30]),
                delay: scenario.ttl,
                ..Episode::everywhere(fault, Duration::ZERO..scenario.ttl * 8)
            };
            scenario.faults.episodes.insert(0, episode);
        }
    }
}

fn record(scenario: &mut Scenario, rng: &mut Rng) {
    let index = rng.usize(..scenario.services.len());
    scenario.services[index] = store(rng, scenario.ttl);
    if scenario.ttl >= SECOND && chance(rng, 25) {
        scenario.time_per_request = scenario.ttl / 1000;
    }
    far(scenario, rng);
}

fn crowd(scenario: &mut Scenario, rng: &mut Rng) {
    scenario.services.truncate(1);
    scenario.lock_names = 1;
    scenario.tasks_per_host = 3;
    scenario.kinds = pick(rng, &[&[Shared][..], &[Shared, Shared, Shared, Exclusive], &[Exclusive]]).to_vec();
    scenario.faults.episodes.retain(|episode| episode.service.is_none());
    record(scenario, rng);
    // The release that follows a cancelled call can overtake that call only if the call's batch is delayed. So
    // cancellations are injected only during an episode of delays.
    if let Some(delays) = scenario.faults.episodes.first().filter(|episode| episode.fault == Fault::Delay) {
        let cancellations = Episode { fault: Fault::Cancellation, percent: 30, ..delays.clone() };
        scenario.faults.episodes.insert(0, cancellations);
    } else if chance(rng, 25) {
        // All requests of one host are lost. To the other hosts, its holders and waiters appear to have crashed.
        let start = up_to(rng, scenario.ttl);
        let crash = Episode::everywhere(Fault::LostRequest, start..start + scenario.longest_ttl());
        scenario.faults.episodes = vec![Episode { host: Some(rng.usize(..scenario.hosts)), ..crash }];
    }
}

/// Uses the default settings, and a round trip of about 70 ms.
fn busy(scenario: &mut Scenario, rng: &mut Rng) {
    scenario.ttl = SECOND * 30;
    scenario.op_timeout = Timeouts::default().op_timeout;
    scenario.distances.fill(MILLISECOND * 35);
    scenario.tasks_per_host = 1;
    let millis_per_request = 8;
    scenario.time_per_request = MILLISECOND * millis_per_request;

    let is_store = rng.bool();
    let service =
        if is_store { store(rng, scenario.ttl) } else { Behavior { ttl_per: TtlPer::Claim, ..behavior(rng) } };
    scenario.services = vec![service];

    let requests_per_order = if is_store { 6 } else { 2 };
    let percent_of_capacity = pick(rng, &[70, 80]);
    scenario.order_interval = Some(MILLISECOND * (millis_per_request * requests_per_order * 100 / percent_of_capacity));

    let fault = pick(rng, &[Fault::Partition, Fault::Partition, Fault::LostRequest, Fault::Refusal]);
    let start = SECOND + up_to(rng, SECOND);
    scenario.faults.episodes = vec![Episode::everywhere(fault, start..start + SECOND * rng.u32(20..=25))];
}

fn takeover(scenario: &mut Scenario, rng: &mut Rng) {
    let ttl = scenario.ttl;
    if chance(rng, 30) {
        record(scenario, rng)
    } else {
        far(scenario, rng)
    }
    scenario.takeover_delays = Vec::from_iter((0..scenario.hosts).map(|_| ttl * pick(rng, &[1, 1, 2])));
    scenario.lock_names = scenario.lock_names.min(2);
    scenario.kinds.retain(|kind| *kind != Shared);
    scenario.kinds.push(Exclusive);
    let lost_grants = Episode::everywhere(Fault::LostGrant, Duration::ZERO..ttl * 8);
    scenario.faults.episodes.push(Episode { percent: pick(rng, &[0, 5, 20]), ..lost_grants });
    for _ in 0..rng.usize(1..=6) {
        let at = up_to(rng, ttl * 8);
        scenario.faults.episodes.push(Episode::everywhere(Fault::ForceRelease, at..at));
        if rng.bool() {
            // Also partition one host, so that a holder on that host does not learn of the force-release.
            let partition = Episode::everywhere(Fault::Partition, at..at + up_to(rng, ttl * 2));
            scenario.faults.episodes.push(Episode { host: Some(rng.usize(..scenario.hosts)), ..partition });
        }
    }
    scenario.faults.episodes.sort_by_key(|episode| episode.start);
}

fn chain(scenario: &mut Scenario, rng: &mut Rng) {
    let ttl = scenario.ttl;
    scenario.services = vec![Behavior { notice: Notice::Poll, halves_ttl: false, ..behavior(rng) }];
    scenario.hosts = 3;
    scenario.distances = vec![Duration::ZERO; scenario.hosts + 1];
    scenario.takeover_delays = vec![ttl, ttl, ttl * pick(rng, &[1, 2])];
    scenario.tasks_per_host = 3;
    scenario.lock_names = 1;
    scenario.kinds = vec![Exclusive];
    scenario.faults.episodes.clear();
    let mut at = up_to(rng, ttl);
    for _ in 0..8 {
        let end = at + ttl + up_to(rng, ttl / 2);
        let partition = Episode::everywhere(Fault::Partition, at..end);
        scenario.faults.episodes.push(Episode { host: Some(rng.usize(..scenario.hosts)), ..partition });
        scenario.faults.episodes.push(Episode::everywhere(Fault::ForceRelease, at..at));
        if chance(rng, 20) {
            let during_delay = at + up_to(rng, ttl / 2);
            let close = Episode::everywhere(Fault::Close, during_delay..during_delay);
            scenario.faults.episodes.push(Episode { host: Some(rng.usize(..scenario.hosts)), ..close });
        }
        at = end + up_to(rng, ttl / 8);
    }
}

fn orderly(scenario: &mut Scenario, rng: &mut Rng) {
    takeover(scenario, rng);
    scenario.faults.episodes.clear();
    scenario.time_per_request = Duration::ZERO;
    scenario.tasks_per_host = 1;
    scenario.kinds = subset(rng, &[Exclusive, Permit, Set, Election, RunOncePer, SucceedOncePer]);
}

fn handlers(scenario: &mut Scenario, rng: &mut Rng) {
    let adjustments: [fn(&mut Scenario, &mut Rng); 4] = [far, far, record, takeover];
    let adjust = pick(rng, &adjustments);
    adjust(scenario, rng);
    scenario.has_interruptions = true;
    scenario.kinds.push(pick(rng, &[Exclusive, Permit, Set]));
    if rng.bool() {
        scenario.faults.episodes.clear();
    }
    for _ in 0..rng.usize(1..=4) {
        let at = up_to(rng, scenario.ttl * 8);
        let drain = Episode::everywhere(Fault::Drain, at..at);
        scenario.faults.episodes.push(Episode { host: Some(rng.usize(..scenario.hosts)), ..drain });
    }
    scenario.faults.episodes.sort_by_key(|episode| episode.start);
}

fn marks(scenario: &mut Scenario, rng: &mut Rng) {
    scenario.faults.episodes.clear();
    takeover(scenario, rng);
    scenario.kinds = subset(rng, &[Exclusive, Permit, Set]);
    let start = up_to(rng, scenario.ttl * 4);
    let refusals = Episode::everywhere(Fault::MarkRefusal, start..start + scenario.ttl * 4 + scenario.op_timeout);
    scenario.faults.episodes.push(Episode { percent: pick(rng, &[50, 100, 100]), ..refusals });
    scenario.faults.episodes.sort_by_key(|episode| episode.start);
}

fn tickets(scenario: &mut Scenario, rng: &mut Rng) {
    // A migration excludes tickets, and a grant that belongs to a session cannot outlive its client.
    scenario.services = vec![Behavior { ttl_per: TtlPer::Claim, ..behavior(rng) }];
    scenario.faults.episodes.retain(|episode| episode.service.is_none());
    scenario.kinds = vec![Exclusive];
    scenario.lock_names = 1;
    let adjust = pick(rng, &[far as fn(&mut Scenario, &mut Rng), record]);
    adjust(scenario, rng);
    if rng.bool() {
        // A request of a bearer arrives after its lease has expired, while the next bearer is working.
        let late = Episode::everywhere(pick(rng, &[Fault::Delay, Fault::Reset]), Duration::ZERO..scenario.ttl * 12);
        let host = Some(rng.usize(..scenario.hosts));
        scenario.faults.episodes.insert(0, Episode { host, percent: 50, delay: scenario.ttl * 3, ..late });
    }
}

fn store(rng: &mut Rng, ttl: Duration) -> Behavior {
    let clock_step = pick(rng, &[Duration::from_micros(1), SECOND.min(ttl)]);
    let mut properties = Properties::new("the simulated clocks stay within their skew", clock_step);
    properties.clock_skew = pick(rng, &[Duration::ZERO, ttl / 20, ttl]);
    properties.tokens = pick(rng, &[TokenSource::Revision, TokenSource::Clock]);
    properties.max_holders = pick(rng, &[2, 256, 256, 256]);
    properties.notice = pick(rng, &[Notice::Push, Notice::Poll]);
    properties.can_delete = chance(rng, 70);
    properties.has_cheap_writes = rng.bool();
    // As on MySQL.
    properties.creates_with_holders = properties.tokens == TokenSource::Clock && properties.has_cheap_writes;
    Behavior {
        queue: Queue::None,
        notice: properties.notice,
        ttl_per: TtlPer::Claim,
        halves_ttl: false,
        extension_may_block: false,
        store: Some(properties),
    }
}

fn behavior(rng: &mut Rng) -> Behavior {
    Behavior {
        queue: pick(rng, &[Queue::None, Queue::ByPlace, Queue::ByOwner]),
        notice: pick(rng, &[Notice::Push, Notice::Push, Notice::Poll]),
        ttl_per: pick(rng, &[TtlPer::Claim, TtlPer::Claim, TtlPer::Session]),
        halves_ttl: chance(rng, 15),
        extension_may_block: chance(rng, 15),
        store: None,
    }
}

fn episode(rng: &mut Rng, faults: &[Fault], ttl: Duration, hosts: usize, services: usize) -> Episode {
    let fault = pick(rng, faults);
    let start = up_to(rng, ttl * 4);
    let length = if fault.is_instant() { Duration::ZERO } else { skewed(rng, ttl * 4) };
    let is_per_message = !(fault.is_instant() || fault.is_pause() || fault == Fault::Partition);
    let has_delay = matches!(fault, Fault::Reset | Fault::Delay | Fault::Duplicate | Fault::Refusal);
    let affects_one_host = match fault {
        Fault::Close => true,
        Fault::Suspend | Fault::Stall | Fault::ForceRelease => false,
        _ => chance(rng, 60),
    };
    let host = if affects_one_host { Some(rng.usize(..hosts)) } else { None };

    let is_network_fault = is_per_message || fault == Fault::Partition;
    let affects_one_service = services > 1 && is_network_fault && rng.bool();
    let service = if affects_one_service { Some(rng.usize(..services)) } else { None };

    let episode = Episode {
        fault,
        host,
        service,
        start,
        end: start + length,
        percent: if is_per_message { pick(rng, &[20, 50, 100]) } else { 100 },
        delay: if has_delay { skewed(rng, ttl * 4) } else { Duration::ZERO },
    };
    if !fault.is_instant() && chance(rng, 25) {
        // Make the episode about as long as the longest outage that a holder has to survive.
        let length = ttl * pick(rng, &[1, 2]) / 2 - Duration::from_millis(12);
        return Episode { end: start + length, percent: 100, delay: Duration::ZERO, ..episode };
    }
    episode
}
