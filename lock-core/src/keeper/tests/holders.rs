//! What a holder passes on to the waiters of its client, and to its own caller.
use std::sync::Arc;

use tokio::sync::oneshot;

use super::{context, ms, name};
use crate::keeper::outcome::HeldLease;
use crate::keeper::{ClientContext, QueueTicket};
use crate::lease::{End, Validity};
use crate::{Claim, Error, ErrorKind, FencingToken, Lease, LossReason, MemoryBackend, Mode};

fn claim(mode: Mode) -> Claim {
    Claim { mode, token: Some(FencingToken::MAX), ..Claim::new(name(), ms(30_000)) }
}

fn holder(context: &ClientContext, mode: Mode) -> QueueTicket {
    let ClientContext { clock, process, queues, metrics, .. } = context;
    let mut ticket = queues.join(&name(), mode);
    let claim = claim(mode);
    let validity = Validity::new(clock.now(), claim.ttl);
    ticket.hold(Arc::new(Lease::new(&claim, validity, clock, process, &ticket.signal, metrics.for_lock(None))));
    ticket
}

#[tokio::test(start_paused = true)]
async fn only_the_holder_has_the_lease_and_it_conflicts_unless_both_are_readers() {
    for (mode, blocks_readers) in [(Mode::Exclusive, true), (Mode::Shared, false)] {
        let context = context(MemoryBackend::new());
        let holder = holder(&context, mode);
        let waiter = context.queues.join(&name(), Mode::Exclusive);
        assert!(holder.lease().is_some() && waiter.lease().is_none());
        assert!(context.queues.is_held_against(&name(), Mode::Exclusive));
        assert_eq!(context.queues.is_held_against(&name(), Mode::Shared), blocks_readers);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_holder_leaves_its_outage_to_the_waiters() {
    let outage = || Some(Error::new(ErrorKind::Unavailable, "no response"));
    for mode in [Mode::Exclusive, Mode::Shared] {
        let context = context(MemoryBackend::new());
        let mut holder = holder(&context, mode);
        let [mut first, second] = [(); 2].map(|()| context.queues.join(&name(), Mode::Exclusive));
        first.leave(outage());
        assert!(second.position().outage.is_none());
        holder.leave(outage());
        assert!(second.position().outage.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn a_successful_extension_of_a_lease_that_was_lost_meanwhile_is_an_error() {
    let context = context(MemoryBackend::new());
    let lease = holder(&context, Mode::Exclusive).lease().unwrap();
    lease.end(End::Lost(LossReason::Expired));
    let (sender, reply) = oneshot::channel();
    let mut held = HeldLease { lease, extension: Some(sender), _count: context.keepers.count_hold() };
    held.report_extension(&context, &claim(Mode::Exclusive), Some(Ok(())));
    assert_eq!(reply.await.unwrap().unwrap_err().loss_reason(), Some(LossReason::Expired));
}
