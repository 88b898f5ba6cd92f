//! Each kind of operation as an application would write it, with checks of what the API returns.
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use futures_util::FutureExt;
use futures_util::future::join;
use lock_core::{Election, ErrorKind, Leader, Lease, LeaseSet, LockGuard, LockSet, Mode, Permit, Result};
use tokio::time::{sleep, timeout};

use crate::host::Client;
use crate::jobs::Job;
use crate::ledger::label;
use crate::operation::Operation;
use crate::plan::{Ending, Wait};
use crate::random::{chance, pick, skewed};
use crate::scenario::Kind;
use crate::spawned;

/// Applies the plan's options to a lock, a semaphore or a lock set. This is a macro because those types have the same
/// methods, but no common trait.
macro_rules! configure {
    ($op:expr, $target:expr) => {{
        let plan = &$op.plan;
        let target = $target.ttl(plan.ttl).label(label($op.number));
        let target = target.auto_extend(plan.auto_extend).min_hold(plan.min_hold);
        let target = if let Some(max_hold) = plan.max_hold { target.max_hold(max_hold) } else { target };
        match plan.wait {
            Wait::None => target.wait(Duration::ZERO),
            Wait::For(wait) => target.wait(wait),
            Wait::Unlimited => target,
        }
    }};
}

/// Acquires, holds and releases `target`.
///
/// If the plan uses `target.run`, then `body` is the closure that `run` receives. Otherwise the macro acquires a guard,
/// and calls `leases` to get the guard's leases.
macro_rules! acquire_and_hold {
    ($op:expr, $rng:expr, $target:expr, $body:expr, $leases:expr) => {{
        let target = configure!($op, $target);
        let guard = match ($op.plan.ending, $op.plan.wait) {
            (Ending::Run, _) => return target.run($body).await,
            (_, Wait::None) => target.try_acquire().await?,
            (_, Wait::For(wait)) => target.try_acquire_for(wait).await?,
            (_, Wait::Unlimited) => Some(target.acquire().await?),
        };
        let Some(guard) = guard else { return Ok(()) };
        let leases: Vec<Arc<Lease>> = $leases(&guard);
        if $op.plan.ending == Ending::Spawn {
            let (body, has_returned) = spawned::body($op, leases);
            return spawned::check_result($op, &has_returned, guard.spawn(|_| body).await);
        }
        hold($op, $rng, &leases, async |ttl| guard.extend(ttl).await).await;
        let was_held = guard.is_held();
        match $op.plan.ending {
            Ending::Release => guard.release().await.map(drop),
            Ending::Finish => check_finish($op, was_held, guard.finish().await),
            Ending::Drop | Ending::Run | Ending::Spawn => Ok(()),
        }
    }};
}

pub(crate) async fn perform(op: &Operation, Client { locks, clock, .. }: &Client, mut rng: Rng) -> Result<()> {
    let lock = locks.lock(op.name());
    match op.plan.kind {
        Kind::Exclusive | Kind::Shared => {
            let lock = if op.plan.kind == Kind::Shared { lock.shared() } else { lock };
            acquire_and_hold!(op, rng, lock, |lease| op.work(vec![lease]), |guard: &LockGuard| vec![guard.lease()])
        }
        Kind::Permit => {
            let semaphore = locks.semaphore(op.name(), op.plan.permits);
            let leases = |permit: &Permit| vec![permit.lease()];
            acquire_and_hold!(op, rng, semaphore, |_, lease| op.work(vec![lease]), leases)
        }
        Kind::Set => {
            let can_share = locks.capabilities().can_share;
            let mut members = Vec::new();
            for name in &op.plan.names {
                let member = locks.lock(*name);
                let is_shared = can_share && chance(&mut rng, 30);
                members.push(if is_shared { member.shared() } else { member });
            }
            let set = locks.all(members);
            let leases = |set: &LockSet| leases_of(op, set);
            acquire_and_hold!(op, rng, set, |set| op.work(leases_of(op, &set)), leases)
        }
        Kind::Election => campaign(op, locks.election(op.name()), rng).await,
        Kind::Observer => {
            observe(op, &locks.election(op.name())).await;
            Ok(())
        }
        Kind::RunOncePer | Kind::SucceedOncePer => {
            let job = Job::new(op, configure!(op, lock), clock);
            if op.plan.is_loop {
                job.run_loop(rng).await
            } else {
                let succeeds = rng.bool();
                job.run_once(succeeds).await
            }
        }
        Kind::ForceRelease => {
            let only_token = if rng.bool() { lock.inspect().await?.and_then(|holder| holder.token) } else { None };
            lock.force_release(only_token).await.map(drop)
        }
    }
}

fn leases_of(op: &Operation, set: &LeaseSet) -> Vec<Arc<Lease>> {
    op.check(op.plan.names.iter().all(|name| set.token(name).is_some()), "has received only a part of its set");
    set.iter().cloned().collect()
}

/// Holds a guard for the planned time, and performs the planned manual extensions. Continues even if a lease is lost.
async fn hold(op: &Operation, mut rng: Rng, leases: &[Arc<Lease>], extend: impl AsyncFn(Duration) -> Result<()>) {
    let world = &op.world;
    op.receive(leases);
    let step = op.plan.work / (op.plan.manual_extensions + 1);
    for _ in 0..op.plan.manual_extensions {
        sleep(step).await;
        let chosen_ttl = op.plan.ttl * pick(&mut rng, &[1, 2]);
        let longest_remaining = leases.iter().map(|lease| lease.remaining()).max().unwrap_or_default();
        let ttl = chosen_ttl.max(longest_remaining).min(world.scenario.ttl_limit(op.host));
        let started_at = world.now();
        let result = extend(ttl).await;
        op.log(format_args!("extend({ttl:?}) returns {:?}", result.as_ref().map_err(|error| error.kind())));

        let granted_ttl = if world.scenario.services.iter().any(|service| service.halves_ttl) { ttl / 2 } else { ttl };
        // The client subtracts a margin for clock drift from the granted TTL.
        let earliest_deadline = started_at + granted_ttl * 99 / 100 - Duration::from_millis(2);
        let mut held = leases.iter().filter(|lease| lease.is_held());
        let is_correct = match result {
            Ok(()) => {
                op.plan.max_hold.is_some() || held.all(|lease| world.now() + lease.remaining() >= earliest_deadline)
            }
            Err(error) if error.kind() == ErrorKind::Lost => held.count() < leases.len(),
            Err(_) => !world.is_healthy(op.host, started_at),
        };
        op.check(is_correct, "has received a wrong result from extend");
    }
    if !step.is_zero() {
        sleep(step).await;
    }
}

fn check_finish(op: &Operation, was_held: bool, result: Result<()>) -> Result<()> {
    if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Lost) {
        op.check(!was_held || op.was_force_released(), "has not lost its lease, and finish reports a loss");
    } else {
        op.check(was_held, "has lost its lease, and finish does not report that");
    }
    result
}

async fn campaign(op: &Operation, election: Election, mut rng: Rng) -> Result<()> {
    let election = election.ttl(op.plan.ttl).label(label(op.number));
    let work = |lease| async {
        op.check(election.is_leader(), "works, and is not the leader");
        op.work(vec![lease]).await;
    };
    let campaign = if op.uses_alternate_api() {
        election.campaign_with(work).left_future()
    } else {
        election.campaign(work).right_future()
    };
    let campaign = campaign.inspect(|result| {
        op.end_wait_without_lease(result);
        op.check(!election.is_leader(), "still leads after its campaign");
    });
    let resign = async {
        if rng.bool() {
            sleep(skewed(&mut rng, op.plan.ttl * 2)).await;
            election.resign();
        }
    };
    let (result, ()) = join(campaign, resign).await;
    result.map(drop)
}

async fn observe(op: &Operation, election: &Election) {
    let world = &op.world;
    let mut observer = election.observe();
    let mut last_reported = None;
    let mut highest_token = None;
    let follow = async {
        while let Some(leader) = observer.next().await {
            if let Leader::Is(holder) = &leader
                && holder.token.is_some()
            {
                op.check(holder.token >= highest_token, "observes an earlier term after a later one");
                // If the servers' clocks differ, an earlier shared holder can have expired by one clock and still be
                // live by another. The observer may then see its lower token later, so a shared holder's token does not
                // count as the highest.
                if holder.mode == Mode::Exclusive || world.scenario.clock_margin().is_zero() {
                    highest_token = holder.token;
                }
            }
            last_reported = Some(leader);
        }
    };
    // An observer reads the lock at least once a second.
    let lag = Duration::from_secs(1) + world.scenario.slack();
    // `follow` completes only if the client is closed.
    let is_closed = timeout(op.plan.work + lag, follow).await.is_ok();
    let since = world.now().saturating_sub(lag);
    if is_closed || op.plan.is_starved() || !world.is_healthy(op.host, since) {
        return;
    }
    check_last_observation(op, last_reported, since);
}

/// Checks that an observer's latest report, `last`, reflects every change of the leader before the time `since`.
fn check_last_observation(op: &Operation, last: Option<Leader>, since: Duration) {
    let ledger = op.world.ledger();
    let actual_leader = ledger.claims.iter().find(|record| {
        let Some(lease) = record.protected_lease() else { return false };
        lease.name().as_str() == op.name()
            && lease.mode() == Mode::Exclusive
            && record.lease.as_ref().is_some_and(|received| received.received_at < since)
    });
    let is_current = match (actual_leader, last) {
        (Some(leader), Some(Leader::Is(holder))) => holder.owner == leader.claim.owner.to_string(),
        (Some(_), _) => false,
        (None, last) => matches!(last, Some(Leader::Nobody)) || ledger.busy_until(op.name()) >= since,
    };
    op.check(is_current, "has missed a change of the leader");
}
