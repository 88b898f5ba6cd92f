//! The Lua scripts on one server.
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Claim, OwnerId};
use lock_redlock::Redis;
use lock_redlock::instance::{Answer, Instance, Request};
use lock_redlock::rules::{Action, Decision, Grant, LockRecord};

use crate::support::{claim, config, now, query, send_action, start};

/// Sends thousands of random requests to both the server and the rules, whose clocks differ slightly.
pub(crate) async fn the_scripts_match_the_rules() {
    let [server] = start().await;
    let redis = Arc::new(Redis::new(config(server.address())));
    let claim = Claim::new("a".parse().unwrap(), Duration::from_secs(60));
    let owners = [(); 3].map(|()| OwnerId::random());
    // In the past, so that a fence that was raised to the current time is above all nearby tokens.
    let recently = || now() - 1_000_000;
    let mut record = LockRecord::default();
    let mut start = recently();
    let seed = fastrand::u64(..);
    let mut random = fastrand::Rng::with_seed(seed);
    // A token may be 10 s off. This stays far from that bound, however slow the machine is.
    let far = 3600 * 1_000_000;
    let mut seen = [0; 4];
    for step in 0..5000 {
        let near = start + random.u64(0..20);
        let token = match random.u8(0..20) {
            0 => near - far,
            1 => near + far,
            _ => near,
        };
        let grant = Grant { owner: owners[random.usize(0..3)], token };
        let action = match random.u8(0..20) {
            0..8 => Action::Acquire(grant),
            8..11 => Action::Extend(record.state.held.unwrap_or(grant)),
            11..13 => Action::Restore(grant),
            13 => Action::Withdraw(record.state.held.unwrap_or(grant)),
            14 => Action::Withdraw(grant),
            15 => Action::End(record.state.held.unwrap_or(grant)),
            16..18 => Action::End(grant),
            18 => Action::TakeAway(None),
            _ => Action::TakeAway(Some(token)),
        };
        if random.u8(0..100) == 0 {
            // Start again, since a token that is far ahead blocks the lock for a while.
            record = LockRecord::default();
            let () = query(&server, "FLUSHALL").await;
            // On a slow machine, all steps together take longer than a token may be off.
            start = recently();
            continue;
        }
        let before = record;
        let expected = record.decide(action, now());
        let answer = send_action(&redis, &claim, action).await;
        let close = |one: u64, other: u64| one.abs_diff(other) < far / 60;
        let agrees = match (&expected, &answer) {
            (Decision::Yes, Answer::Yes(_)) => true,
            (Decision::No, Answer::No(stored)) => {
                let is_release = matches!(action, Action::Withdraw(_) | Action::End(_) | Action::TakeAway(_));
                let holder = stored.as_ref().map(|stored| stored.token().unwrap().as_u64());
                is_release || holder == record.state.held.map(|held| held.token)
            }
            // A fence that was raised to the current time differs slightly between the two.
            (Decision::Below(one), Answer::Below(other)) => one == other || (*one > start + 20 && close(*one, *other)),
            (Decision::OffTime(one), Answer::OffTime(other)) => close(*one, *other),
            _ => false,
        };
        assert!(agrees, "step {step} of seed {seed}: {before:?} and {action:?}: expected {expected:?}, got {answer:?}");
        let kind = match expected {
            Decision::Yes => 0,
            Decision::No => 1,
            Decision::Below(_) => 2,
            Decision::OffTime(_) => 3,
        };
        seen[kind] += 1;
    }
    assert!(seen.iter().all(|times| *times > 20), "seed {seed}: {seen:?}");
}

pub(crate) async fn a_delayed_withdrawal_does_not_delete_the_claims_next_grant() {
    let [server] = start().await;
    let redis = Arc::new(Redis::new(config(server.address())));
    let claim = claim();
    let first = Grant { owner: claim.owner, token: now() };
    let next = Grant { token: first.token + 1, ..first };
    for grant in [first, next] {
        assert!(matches!(send_action(&redis, &claim, Action::Acquire(grant)).await, Answer::Yes(_)));
    }
    assert_eq!(send_action(&redis, &claim, Action::Withdraw(first)).await, Answer::No(None));
    assert!(matches!(send_action(&redis, &claim, Action::Extend(next)).await, Answer::Yes(_)));
}

pub(crate) async fn a_delayed_request_does_not_recreate_a_released_grant() {
    let [server] = start().await;
    let redis = Arc::new(Redis::new(config(server.address())));
    let claim = claim();
    let ends: [fn(Grant) -> Action; 3] =
        [Action::End, |grant| Action::TakeAway(Some(grant.token)), |_| Action::TakeAway(None)];
    for end in ends {
        let grant = Grant { owner: claim.owner, token: now() };
        assert!(matches!(send_action(&redis, &claim, Action::Acquire(grant)).await, Answer::Yes(_)));
        assert!(matches!(send_action(&redis, &claim, end(grant)).await, Answer::Yes(_)));
        for delayed in [Action::Acquire(grant), Action::Restore(grant)] {
            assert_eq!(send_action(&redis, &claim, delayed).await, Answer::Below(grant.token));
        }
        assert_eq!(send_action(&redis, &claim, Action::Extend(grant)).await, Answer::No(None));
    }
    // The same holds if the acquire has not arrived yet.
    for end in [Action::End, Action::Withdraw] {
        let grant = Grant { owner: claim.owner, token: now() };
        assert_eq!(send_action(&redis, &claim, end(grant)).await, Answer::No(None));
        assert_eq!(send_action(&redis, &claim, Action::Acquire(grant)).await, Answer::Below(grant.token));
    }
    // A withdrawn proposal was never a grant, so no client restores it.
    let proposal = Grant { owner: claim.owner, token: now() };
    for action in [Action::Acquire(proposal), Action::Withdraw(proposal)] {
        assert!(matches!(send_action(&redis, &claim, action).await, Answer::Yes(_)));
    }
    assert_eq!(send_action(&redis, &claim, Action::Acquire(proposal)).await, Answer::Below(proposal.token));
    assert_eq!(send_action(&redis, &claim, Action::Extend(proposal)).await, Answer::No(None));
}

pub(crate) async fn a_ttl_above_the_maximum_is_rejected() {
    let [server] = start().await;
    let redis = Arc::new(Redis::new(config(server.address())));
    let claim = Claim::new("a".parse().unwrap(), Duration::from_millis(60_001));
    let action = Action::Acquire(Grant { owner: claim.owner, token: now() });
    let error = redis.ask(Request::new(&claim, action)).await.unwrap_err();
    assert!(error.to_string().contains("expected at most 60 s"), "{error}");
}
