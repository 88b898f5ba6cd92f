use super::harness::{Harness, TTL, UNLIMITED, at, granted, ms, outage};
use crate::lease::HoldOptions;
use crate::lease::{CommandKind, LeaseStatus};
use crate::lifecycle::Event::{Hint, Wakeup};
use crate::{Extension, Notice, Place, Result};

fn extended(ttl: u64) -> Result<Extension> {
    Ok(Extension::extended(ms(ttl)))
}

fn holder() -> Harness {
    Harness::holder(HoldOptions::default())
}

fn manual_holder() -> Harness {
    Harness::holder(HoldOptions { auto_extend: false, ..HoldOptions::default() })
}

fn extend(holder: &mut Harness, now: u64, ttl: u64) -> &mut Harness {
    holder.command = Some(CommandKind::Extend(Some(ms(ttl))));
    holder.send(now, Wakeup).does("TakeCommand, SendExtend")
}

#[test]
fn an_extension_is_due_after_a_third_of_the_ttl_and_counts_from_its_request() {
    let mut holder = holder();
    // The two extensions are due at 6,000 ms and 15,888 ms, and each time is rounded down to a multiple of 256 ms.
    holder.waits_until(5888).send(5887, Wakeup).does("").wake().does("SendExtend").waits_until(10_888);
    assert_eq!(holder.extensions[0].timeout, ms(TTL / 2));
    holder.send(6000, Wakeup).does("");
    holder.respond(7000, extended(TTL)).does("valid until 35826, ReportExtension").waits_until(15_872);
}

#[test]
fn a_short_ttl_shortens_the_alignment_the_timeout_and_the_interval() {
    for (ttl, due, timeout, next) in [(450, 88, 200, 236), (20, 5, 10, 14)] {
        let mut holder = Harness::waiter(UNLIMITED);
        holder.lifecycle.remote.claim.ttl = ms(ttl);
        holder.wake().send(0, granted(ttl)).waits_until(due).wake().waits_until(timeout);
        holder.respond(timeout - 1, extended(ttl)).waits_until(next);
    }
}

#[test]
fn the_last_retry_leaves_an_eighth_of_the_ttl_and_the_stop_margin() {
    for (has_stop_margin, last_retry) in [(false, 26_250), (true, 21_250)] {
        let mut holder = holder();
        holder.settings.has_stop_margin = has_stop_margin;
        holder.send(last_retry - 1000, Wakeup).waits_until(last_retry).wake().does("ReportExtension, SendExtend");
        holder.waits_until(29_938.min(last_retry + 5000));
        assert_eq!([0, 1].map(|index| holder.extensions[index].is_last_retry), [false, true]);
    }
    extend(&mut manual_holder(), 26_000, TTL).waits_until(29_938);
}

#[test]
fn a_failed_extension_is_retried_within_three_quarters_of_the_rest() {
    holder().wake().respond(5888, Err(outage())).does("ReportExtension").waits_until(7388);
    holder().wake().respond(9938, Err(outage().with_retry_after(ms(TTL)))).waits_until(24_938);
    extend(&mut holder(), 5000, TTL).respond(5000, Err(outage())).waits_until(5888);
}

#[test]
fn an_overtaken_response_changes_nothing() {
    let mut holder = holder();
    extend(&mut holder, 1000, TTL * 2).wake().does("ReportExtension").wake().does("SendExtend");
    holder.respond(7500, extended(TTL)).does("valid until 37438, ReportExtension, Watch");
    holder.respond(8000, extended(TTL * 2)).does("");
}

#[test]
fn only_the_awaited_response_sets_the_ttl_of_later_extensions() {
    for (is_late, ttl) in [(false, TTL * 2), (true, TTL)] {
        let mut holder = manual_holder();
        extend(&mut holder, 1000, TTL * 2).send(if is_late { 6000 } else { 5999 }, Wakeup);
        holder.respond(6000, extended(TTL * 2)).waits_until(60_878);
        assert_eq!(holder.lifecycle.remote.claim.ttl, ms(ttl));
    }
}

#[test]
fn a_lease_ends_with_its_cause() {
    let cleanup = "ReportExtension, StopWatch, BeginCleanup, SendRelease";
    holder().wake().respond(29_938, extended(TTL)).does(&format!("Expired, {cleanup}"));
    for (response, cause) in [(Ok(Extension::Lost), "Gone"), (extended(TTL), "Expired in an outage")] {
        let mut holder = holder();
        holder.wake().respond(6000, Err(outage())).wake();
        holder.respond(29_938, response).does(&format!("{cause}, {cleanup}"));
    }
}

#[test]
fn max_hold_limits_the_grant_and_each_extension() {
    let options = HoldOptions { max_hold: Some(ms(8000)), ..HoldOptions::default() };
    Harness::new(Notice::Push, UNLIMITED, options).wake().send(10, granted(TTL)).does("valid until 8010");
    Harness::holder(options).wake().respond(6000, extended(TTL)).does("valid until 8000, ReportExtension");
}

#[test]
fn a_released_lease_refuses_commands_and_stays_for_min_hold() {
    let mut holder = Harness::holder(HoldOptions { min_hold: ms(2000), ..HoldOptions::default() });
    holder.lease = LeaseStatus::Released;
    holder.command = Some(CommandKind::Extend(Some(ms(TTL))));
    holder.send(200, Wakeup).does("TakeCommand, ReportExtension").waits_until(200);
    holder.wake().waits_until(2000).wake().does("StopWatch, BeginCleanup, SendRelease");
}

#[test]
fn a_release_waits_briefly_for_extensions_and_then_allows_for_the_longest() {
    let mut holder = manual_holder();
    extend(&mut holder, 500, TTL * 9).respond(500, Err(outage().without_effect()));
    extend(&mut holder, 1000, TTL * 3).wake();
    extend(&mut holder, 7000, TTL * 2).lease = LeaseStatus::Released;
    holder.send(8000, Wakeup).waits_until(8500).send(8499, Wakeup).does("");
    holder.wake().does("CancelExtensions, SendRelease");
    assert!(holder.lifecycle.remote.claim.unsure);
    assert_eq!(holder.lifecycle.remote.expires_by(&holder.settings.capabilities), at(8500 + TTL * 3));
}

#[test]
fn wrong_hints_delay_the_next_watch_until_one_has_lasted() {
    let mut holder = manual_holder();
    let mut now = 100;
    extend(&mut holder, now, TTL).respond(now, extended(600));
    for (lasted, backoff) in [(0, 50), (0, 100), (0, 200), (9999, 200), (10_000, 50)] {
        now += lasted;
        holder.send(now, Hint).does("SendExtend").respond(now, extended(TTL)).does("");
        now += backoff;
        holder.waits_until(now).wake().does("Watch");
    }
}

#[test]
fn a_watch_follows_the_place_of_its_grant() {
    let moved = Extension::extended_at(ms(TTL), Place::new("new"));
    holder().wake().respond(6000, Ok(moved)).does("valid until 35826, ReportExtension, Watch");
}
