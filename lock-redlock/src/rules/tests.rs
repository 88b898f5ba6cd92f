//! Tests each rule at its boundary. Other tests, which need a real server, compare the Lua scripts with these rules.
use super::Action::{Acquire, End, Extend, Restore, TakeAway, Withdraw};
use super::Decision::{Below, No, OffTime, Yes};
use super::*;

const NOW: u64 = 1_000_000_000;
const WINDOW: u64 = 10_000_000;
const AHEAD: u64 = 12_000_000;
const TTL: Duration = Duration::from_secs(30);

/// Returns a grant of the first owner.
fn a(token: u64) -> Grant {
    Grant { owner: "a".repeat(32).parse().unwrap(), token }
}

/// Returns a grant of the second owner.
fn b(token: u64) -> Grant {
    Grant { owner: "b".repeat(32).parse().unwrap(), token }
}

#[derive(Clone, Copy, Debug)]
enum Client {
    Writer,
    /// A writer that follows [`LockState::decide`].
    OldestWriter,
    Reader,
}

const ALL: &[Client] = &[Client::Writer, Client::OldestWriter, Client::Reader];
const CURRENT: &[Client] = &[Client::Writer, Client::Reader];
const WRITERS: &[Client] = &[Client::Writer, Client::OldestWriter];

/// Sends the actions to a new server, as each kind of client. A reader's stamp is `NOW`.
#[track_caller]
fn check(clients: &[Client], steps: &[(Action, Decision)]) {
    for client in clients {
        let mut server = SharedRecord::default();
        for (step, &(action, expected)) in steps.iter().enumerate() {
            let decision = match client {
                Client::Writer => server.decide_for_writer(action, TTL, NOW),
                Client::OldestWriter => server.record.state.decide(action, NOW),
                Client::Reader => server.decide_for_reader(action, NOW, TTL, NOW),
            };
            assert_eq!(decision, expected, "{client:?}, step {step}");
        }
    }
}

#[test]
fn only_a_stored_grant_is_extended() {
    let grant = a(NOW);
    check(ALL, &[(Extend(grant), No), (Acquire(grant), Yes), (Extend(grant), Yes), (Extend(a(NOW + 1)), No)]);
    check(ALL, &[(Restore(grant), Yes), (Acquire(grant), Yes), (Restore(grant), Yes)]);
}

#[test]
fn a_grant_is_replaced_only_by_a_later_one_of_its_owner() {
    for request in [Acquire, Restore] {
        check(ALL, &[(Acquire(a(NOW)), Yes), (request(a(NOW - 1)), Below(NOW)), (request(a(NOW + 1)), Yes)]);
        check(WRITERS, &[(Acquire(a(NOW)), Yes), (request(b(NOW + 1)), No)]);
    }
}

#[test]
fn only_a_new_token_has_to_be_within_the_window() {
    for (inside, outside) in [(NOW - WINDOW, NOW - WINDOW - 1), (NOW + WINDOW, NOW + WINDOW + 1)] {
        check(ALL, &[(Acquire(a(outside)), OffTime(NOW)), (Acquire(a(inside)), Yes)]);
        check(ALL, &[(Restore(a(outside)), Yes)]);
    }
}

#[test]
fn a_fence_at_the_end_of_the_window_is_reported_as_a_wrong_time() {
    check(CURRENT, &[(End(a(NOW + WINDOW - 1)), No), (Acquire(b(NOW)), Below(NOW + WINDOW - 1))]);
    check(CURRENT, &[(End(a(NOW + WINDOW)), No), (Acquire(b(NOW)), OffTime(NOW))]);
}

#[test]
fn a_token_that_is_far_ahead_does_not_become_the_fence() {
    let limit = NOW + AHEAD;
    for end in [End, Withdraw, |grant: Grant| TakeAway(Some(grant.token))] {
        check(CURRENT, &[(end(a(limit)), No), (Acquire(b(NOW)), OffTime(NOW))]);
        check(CURRENT, &[(end(a(limit + 1)), No), (Acquire(b(NOW)), Below(NOW))]);
        check(&[Client::OldestWriter], &[(end(a(limit + 1)), No), (Acquire(b(NOW)), Below(limit))]);
    }
}

#[test]
fn a_grant_ends_only_by_its_owner_or_its_token() {
    for other in [End(b(NOW)), Withdraw(b(NOW)), Withdraw(a(NOW - 1)), TakeAway(Some(NOW + 1))] {
        check(ALL, &[(Acquire(a(NOW)), Yes), (other, No), (Extend(a(NOW)), Yes)]);
    }
    for own in [End(a(NOW)), End(a(NOW - 1)), Withdraw(a(NOW)), TakeAway(Some(NOW)), TakeAway(None)] {
        check(ALL, &[(Acquire(a(NOW)), Yes), (own, Yes), (Extend(a(NOW)), No), (Acquire(a(NOW)), Below(NOW))]);
    }
}

#[test]
fn a_grant_is_restored_after_a_failed_proposal_and_not_after_its_end() {
    let grant = a(NOW - 2);
    check(CURRENT, &[(Withdraw(b(NOW - 1)), No), (Restore(grant), Yes)]);
    for end in [TakeAway(Some(grant.token)), TakeAway(None)] {
        check(ALL, &[(Acquire(grant), Yes), (end, Yes), (Restore(grant), Below(grant.token))]);
    }
    check(ALL, &[(End(a(NOW)), No), (Restore(a(NOW)), Below(NOW))]);
}

#[test]
fn readers_share_the_lock_in_any_order_and_exclude_a_writer() {
    check(&[Client::Reader], &[(Acquire(a(NOW)), Yes), (Acquire(b(NOW - 1)), Yes), (Extend(a(NOW)), Yes)]);
    let mut server = SharedRecord::default();
    assert_eq!(server.decide_for_reader(Acquire(a(NOW)), NOW, TTL, NOW), Yes);
    assert_eq!(server.decide_for_writer(Acquire(b(NOW + 1)), TTL, NOW), No);
    assert_eq!(server.record.ended, 0);
    assert_eq!(server.decide_for_reader(End(a(NOW)), NOW, TTL, NOW), Yes);
    assert_eq!(server.decide_for_writer(Acquire(b(NOW + 1)), TTL, NOW), Yes);
    assert_eq!(server.left, TTL);
    assert_eq!(server.decide_for_reader(Acquire(a(NOW + 2)), NOW, TTL, NOW), No);
}

#[test]
fn a_waiting_writer_blocks_only_new_readers_until_its_intent_expires() {
    let mut server = SharedRecord::default();
    let read = |server: &SharedRecord, action| server.clone().decide_for_reader(action, NOW, TTL, NOW);
    server.decide_for_reader(Acquire(a(NOW)), NOW, TTL, NOW);
    server.set_intent(OwnerId::random(), Some(TTL / 2));
    server.set_intent(OwnerId::random(), None);
    server.pass(TTL / 4);
    let actions = [Acquire(b(NOW)), Restore(b(NOW)), Acquire(a(NOW + 1))];
    assert_eq!(actions.map(|action| read(&server, action)), [No, Yes, Yes]);
    server.pass(TTL / 4);
    assert_eq!(read(&server, Acquire(b(NOW))), Yes);
    assert_eq!(server.reader(a(NOW).owner), Some((NOW, TTL / 2)));
    server.pass(TTL / 2);
    assert!(!server.is_shared());
}

#[test]
fn the_actions_that_end_a_grant_are_known_as_such() {
    let grant = a(NOW);
    for action in [Acquire(grant), Extend(grant), Restore(grant), Withdraw(grant), End(grant), TakeAway(None)] {
        let mut record = LockRecord::default();
        record.decide(Acquire(grant), NOW);
        record.decide(action, NOW);
        assert_eq!(action.ends_grant(), record.state.held.is_none(), "{action:?}");
    }
}
