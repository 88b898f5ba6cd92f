use super::harness::{Harness, TTL, at, ms, outage};
use crate::lease::{CommandKind, LeaseStatus};
use crate::lifecycle::Event::{self, Panicked, ReleaseResponse, Wakeup};
use crate::lifecycle::{Admission, HoldOptions};
use crate::{Error, ErrorKind, Release};

/// Returns a holder that has sent its release at 1,000 ms.
fn releasing() -> Harness {
    let mut holder = Harness::holder(HoldOptions::default());
    holder.lease = LeaseStatus::Released;
    holder.send(1000, Wakeup).does("StopWatch, BeginCleanup, SendRelease");
    holder
}

fn failed() -> Event {
    ReleaseResponse(Err(outage()))
}

#[test]
fn a_release_is_retried_until_its_grant_has_expired() {
    let mut holder = releasing();
    holder.send(1000, failed()).does("LeaveQueue in an outage, ReportRelease").waits_until(1037);
    holder.send(1036, Wakeup).does("").wake().does("SendRelease");
    holder.send(2000, ReleaseResponse(Err(outage().with_retry_after(ms(1))))).waits_until(2025);
    holder.wake().send(TTL, failed()).has_ended();
}

#[test]
fn a_confirmed_or_rejected_release_is_not_retried() {
    for (response, remains) in [(Ok(Release::Released), false), (Err(Error::new(ErrorKind::Denied, "denied")), true)] {
        let mut holder = releasing();
        holder.send(1000, ReleaseResponse(response)).does("LeaveQueue, ReportRelease").has_ended();
        assert_eq!(holder.lifecycle.remote.needs_release(), remains);
    }
}

#[test]
fn a_retry_waits_for_admission_unless_a_caller_waits_for_it() {
    for (command, actions) in [(None, "ShedRelease"), (Some(CommandKind::Release), "SendRelease")] {
        let mut holder = releasing();
        holder.admission = Admission::Delayed;
        holder.send(1000, failed()).wake().does("").send(2000, Wakeup).does("").waits_until(TTL);
        holder.command = command;
        holder.wake().does(actions);
    }
}

#[test]
fn after_a_panic_the_release_waits_for_the_end_of_the_lease_or_a_close() {
    for (now, is_closing) in [(2000, false), (2001, false), (1500, true)] {
        let mut early = Harness::holder(HoldOptions::default());
        early.send(1000, Panicked(Some(at(2000)))).does("LeaveQueue").send(1001, Wakeup).waits_until(2000);
        early.is_closing = is_closing;
        early.send(now, Wakeup).does("SendRelease");

        let mut late = Harness::holder(HoldOptions::default());
        late.is_closing = is_closing;
        late.send(now, Panicked(Some(at(2000)))).does("LeaveQueue, SendRelease");
    }
}
