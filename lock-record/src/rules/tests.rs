//! Tests what a client cannot observe: when a decision needs a write, and what it stores. All times are in seconds.
use std::time::Duration;

use super::*;
use crate::record::ForeignHolder;

const SECOND: Duration = Duration::from_secs(1);

fn at(seconds: u32) -> ServerTime {
    ServerTime(0) + SECOND * seconds
}

/// Returns a claim with a TTL of 30 s. With the margin of 2 s, its deadline is 32 s after its request.
fn claim(mode: Mode) -> Claim {
    let mut claim = Claim::new("a".parse().unwrap(), SECOND * 30);
    claim.mode = mode;
    claim.may_queue = true;
    claim
}

/// Whether a decision has needed a write.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Effect {
    Write,
    NoWrite,
}
use Effect::{NoWrite, Write};

/// Runs `decide` on `record` at the time `now`. Returns its result, and whether the record was written.
fn run<T>(record: &mut Record, now: u32, decide: impl FnOnce(&mut Transaction) -> T) -> (T, Effect) {
    let properties = Properties { clock_skew: SECOND, ..Properties::new("nothing", SECOND) };
    let mut transaction = Transaction::new(properties, Client::default(), at(now), None, record);
    let result = decide(&mut transaction);
    let Some(written) = transaction.finish() else { return (result, NoWrite) };
    *record = written;
    (result, Write)
}

/// Returns a record that is held from 100 to 132, and its holder.
fn held(mode: Mode) -> (Record, Claim) {
    let holder = claim(mode);
    let mut record = Record::new(holder.name.clone());
    run(&mut record, 100, |rules| rules.acquire(&holder).unwrap());
    (record, holder)
}

fn held_record(mode: Mode) -> Record {
    let (record, _) = held(mode);
    record
}

/// Returns the time until the retry, and whether the refusal has needed a write.
fn refuse(record: &mut Record, now: u32, claim: &Claim) -> (Option<u64>, Effect) {
    match run(record, now, |rules| rules.acquire(claim).unwrap()) {
        (Attempt::Contended(contention), effect) => (contention.retry_after.map(|delay| delay.as_secs()), effect),
        (granted, _) => panic!("{granted:?}"),
    }
}

fn foreign(observe_at: Option<u32>) -> Option<ForeignHolder> {
    Some(ForeignHolder { identity: "other".to_owned(), deadline: Some(at(200)), observe_at: observe_at.map(at) })
}

#[test]
fn an_extension_writes_only_a_later_deadline() {
    for (now, ttl, effect, deadline) in [(99, 31, NoWrite, 132), (100, 30, NoWrite, 132), (101, 30, Write, 133)] {
        let (mut record, holder) = held(Mode::Exclusive);
        let expected = (Extension::extended(SECOND * ttl), effect);
        assert_eq!(run(&mut record, now, |rules| rules.extend(&holder)), expected, "{now}");
        assert_eq!(record.holders[0].deadline, at(deadline));
    }
}

#[test]
fn a_call_without_a_grant_writes_only_to_remove_an_expired_one() {
    let record = held_record(Mode::Exclusive);
    let other = claim(Mode::Exclusive);
    for (now, effect) in [(131, NoWrite), (132, Write)] {
        assert_eq!(run(&mut record.clone(), now, |rules| rules.extend(&other)), (Extension::Lost, effect));
        assert_eq!(run(&mut record.clone(), now, |rules| rules.release(&other)), (Release::NotHeld, effect));
    }
}

#[test]
fn only_a_writer_that_may_queue_waits_for_readers() {
    let mut single = claim(Mode::Exclusive);
    single.may_queue = false;
    assert_eq!(refuse(&mut held_record(Mode::Shared), 110, &single), (Some(22), NoWrite));
    for mode in [Mode::Exclusive, Mode::Shared] {
        assert_eq!(refuse(&mut held_record(Mode::Exclusive), 110, &claim(mode)), (Some(22), NoWrite));
    }
}

#[test]
fn a_waiting_writer_renews_its_entry_after_a_third_of_its_ttl() {
    let mut record = held_record(Mode::Shared);
    let writer = claim(Mode::Exclusive);
    assert_eq!(refuse(&mut record, 105, &writer), (Some(27), Write));
    assert_eq!(refuse(&mut record, 114, &writer), (Some(18), NoWrite));
    assert_eq!(refuse(&mut record, 115, &claim(Mode::Exclusive)), (Some(17), NoWrite));
    assert_eq!(refuse(&mut record, 115, &writer), (Some(17), Write));
    assert_eq!(refuse(&mut record, 116, &claim(Mode::Shared)), (Some(31), NoWrite));
    assert_eq!(run(&mut record, 117, |rules| rules.release(&writer)), (Release::NotHeld, Write));
    assert_eq!(record.waiter, None);
}

#[test]
fn a_foreign_holder_is_observed_once_that_is_due() {
    for (observe_at, expected) in
        [(Some(111), (Some(1), NoWrite)), (Some(110), (None, Write)), (None, (Some(90), NoWrite))]
    {
        let mut record = held_record(Mode::Shared);
        record.foreign = foreign(observe_at);
        assert_eq!(refuse(&mut record, 110, &claim(Mode::Shared)), expected);
    }
}

#[test]
fn a_foreign_holder_ends_a_grant_at_its_extension() {
    let (mut record, holder) = held(Mode::Exclusive);
    record.foreign = foreign(None);
    assert_eq!(run(&mut record, 110, |rules| rules.extend(&holder)), (Extension::Lost, Write));
    assert_eq!(record.holders, []);
}

#[test]
fn a_holders_watch_ends_if_its_grant_is_gone_or_overwritten() {
    let (mut record, holder) = held(Mode::Exclusive);
    assert!(!ends_watch(&record, &holder, Client::default(), Watching::Grant));
    assert!(ends_watch(&record, &claim(Mode::Exclusive), Client::default(), Watching::Grant));
    record.is_overwritten = true;
    assert!(ends_watch(&record, &holder, Client::default(), Watching::Grant));
}

#[test]
fn a_waiters_watch_ends_if_it_can_hold_the_lock_or_has_lost_its_place() {
    let (record, holder) = held(Mode::Exclusive);
    assert!(ends_watch(&record, &holder, Client::default(), Watching::Turn));

    let mut record = held_record(Mode::Shared);
    let mut writer = claim(Mode::Exclusive);
    assert!(ends_watch(&record, &claim(Mode::Shared), Client::default(), Watching::Turn));
    assert!(!ends_watch(&record, &writer, Client::default(), Watching::Turn));
    writer.place = Some(WaiterState { ticket: 0, is_stored: true }.into_place());
    assert!(ends_watch(&record, &writer, Client::default(), Watching::Turn));
    refuse(&mut record, 110, &writer);
    assert!(!ends_watch(&record, &writer, Client::default(), Watching::Turn));
}

#[test]
fn a_record_is_abandoned_only_long_after_its_write_its_grant_and_its_token() {
    for (written, token, tokens, last_use) in [
        (100, 100, TokenSource::Clock, 132),
        (140, 100, TokenSource::Clock, 140),
        (100, 150, TokenSource::Clock, 151),
        (100, 150, TokenSource::Revision, 132),
    ] {
        let mut record = held_record(Mode::Exclusive);
        record.written = at(written);
        record.highest = at(token).as_micros();
        let is_abandoned_since = |time| is_abandoned(record.clone(), at(time) + RETENTION, tokens);
        assert!(!is_abandoned_since(last_use - 1), "{written}, {token}, {tokens:?}");
        assert!(is_abandoned_since(last_use), "{written}, {token}, {tokens:?}");
    }
}

/// Sends a request for a claim that has been overtaken since it got `ticket`. Returns whether the record was written.
fn queue(record: &mut Record, now: u32, claim: &mut Claim, ticket: u64) -> bool {
    claim.place = Some(WaiterState { ticket, is_stored: false }.into_place());
    let (_, effect) = refuse(record, now, claim);
    effect == Write
}

fn is_granted(record: &mut Record, now: u32, claim: &Claim) -> bool {
    let (attempt, _) = run(record, now, |rules| rules.acquire(claim).unwrap());
    matches!(attempt, Attempt::Granted(_))
}

#[test]
fn a_full_queue_keeps_the_oldest_tickets() {
    let mut record = held_record(Mode::Exclusive);
    for ticket in (1..=20).rev() {
        assert!(queue(&mut record, 101, &mut claim(Mode::Exclusive), ticket));
    }
    assert!(!queue(&mut record, 101, &mut claim(Mode::Exclusive), 16));
    assert!(record.queue.waiters.iter().map(|waiter| waiter.ticket).eq(1..=16));
}

#[test]
fn the_queue_is_not_written_while_that_could_harm_a_holder() {
    let record = held_record(Mode::Exclusive);
    let writes = |mut record: Record, now: u32| queue(&mut record, now, &mut claim(Mode::Exclusive), 1);
    assert!(writes(record.clone(), 114));
    assert!(!writes(record.clone(), 115));

    let mut of_old_client = record.clone();
    of_old_client.holders[0].due = None;
    assert!(!writes(of_old_client, 101));

    let mut of_other_library = record;
    of_other_library.foreign = foreign(None);
    assert!(!writes(of_other_library, 101));
}

#[test]
fn a_waiting_writer_admits_only_the_readers_that_have_queued_before_it() {
    let (mut record, holder) = held(Mode::Exclusive);
    let mut first = claim(Mode::Shared);
    let mut second = claim(Mode::Shared);
    let mut late = claim(Mode::Shared);
    let mut writer = claim(Mode::Exclusive);
    for waiter in [&mut first, &mut second, &mut writer] {
        queue(&mut record, 101, waiter, 2);
    }
    run(&mut record, 102, |rules| rules.release(&holder));
    assert!(!is_granted(&mut record, 102, &writer));
    assert!(is_granted(&mut record, 102, &first));
    assert!(!is_granted(&mut record, 102, &writer));
    assert!(queue(&mut record, 102, &mut late, 1));
    assert!(is_granted(&mut record, 102, &second));
    assert!(!is_granted(&mut record, 102, &late));
    // The write of an old client drops the queue.
    record.queue.waiters.clear();
    assert!(!queue(&mut record, 103, &mut late, 1));
}

#[test]
fn the_queue_expires_one_turn_after_the_lock_has_become_free() {
    for (is_released, free_at) in [(true, 114), (false, 132)] {
        let (mut record, holder) = held(Mode::Exclusive);
        queue(&mut record, 114, &mut claim(Mode::Exclusive), 1);
        if is_released {
            run(&mut record, 114, |rules| rules.release(&holder));
        }
        assert!(queue(&mut record, free_at + 3, &mut claim(Mode::Exclusive), 2));
        assert_eq!(refuse(&mut record, free_at + 4, &claim(Mode::Exclusive)), (Some(1), NoWrite));
        assert!(is_granted(&mut record, free_at + 5, &claim(Mode::Exclusive)));
    }
}

#[test]
fn a_queue_entry_lasts_for_at_most_30_seconds() {
    let mut record = held_record(Mode::Exclusive);
    let mut waiter = claim(Mode::Exclusive);
    waiter.ttl = SECOND * 600;
    queue(&mut record, 101, &mut waiter, 1);
    assert_eq!(record.queue.waiters[0].deadline, at(133));
}

#[test]
fn a_new_reader_leaves_room_for_those_in_the_queue() {
    let (mut record, holder) = held(Mode::Exclusive);
    let slow = |id: u32| Client { id, attempt_time: SECOND * 2 };
    for id in 0..8 {
        queue(&mut record, 101, &mut claim(Mode::Shared), 1);
        record.queue.waiters[id as usize].load = Some(Load::new(slow(id), SECOND * 30));
    }
    run(&mut record, 102, |rules| rules.release(&holder));
    assert!(!is_available(&record, &claim(Mode::Shared), slow(8)));
    record.queue.waiters.pop();
    assert!(is_available(&record, &claim(Mode::Shared), slow(8)));
}

#[test]
fn the_stored_loads_of_its_readers_fill_a_lock() {
    let mut record = Record::new("a".parse().unwrap());
    let mut granted = 0;
    for id in 0..10 {
        let slow = Client { id, attempt_time: SECOND * 2 };
        let mut transaction = Transaction::new(Properties::new("nothing", SECOND), slow, at(100), None, &record);
        if let Attempt::Granted(_) = transaction.acquire(&claim(Mode::Shared)).unwrap() {
            granted += 1;
            record = transaction.finish().unwrap();
        }
    }
    assert_eq!(granted, 8);
}

#[test]
fn an_extension_keeps_the_mode_and_description_of_its_grant() {
    let (mut record, mut holder) = held(Mode::Shared);
    record.holders[0].about = "report".to_owned();
    holder.mode = Mode::Exclusive;
    assert_eq!(run(&mut record, 101, |rules| rules.extend(&holder)), (Extension::extended(SECOND * 30), Write));
    assert!(record.holders[0].shared);
    assert_eq!(record.holders[0].about, "report");
}
