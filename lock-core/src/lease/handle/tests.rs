use futures_util::FutureExt;
use tokio::sync::oneshot;

use super::*;
use crate::lease::{Command, CommandKind};
use crate::telemetry::ClientMetrics;

const TTL: Duration = Duration::from_secs(30);

fn lease(clock: &Clock) -> Lease {
    let mut claim = Claim::new(LockName::new("a").unwrap(), TTL);
    claim.token = Some(FencingToken::MAX);
    let metrics = ClientMetrics::new(clock, false).for_lock(None);
    Lease::new(&claim, Validity::new(clock.now(), TTL), clock, &Process::current(), &Arc::default(), metrics)
}

#[test]
#[cfg(unix)]
fn a_fork_has_a_copy_that_is_lost() {
    let lease = lease(&Clock::system());
    let in_parent = || assert!(lease.is_held() && lease.remaining() > Duration::ZERO);
    crate::base::in_a_fork::check("a_fork_has_a_copy_that_is_lost", in_parent, || {
        assert!(!lease.is_held() && lease.remaining().is_zero());
        assert_eq!((lease.state(), lease.loss()), (LeaseState::Lost, Some(LossReason::Abandoned)));
    });
}

#[test]
fn a_child_that_ran_no_fork_handlers_does_not_hold_the_lease() {
    let mut lease = lease(&Clock::system());
    lease.process.id += 1;
    assert!(!lease.is_held() && lease.remaining().is_zero());
    assert_eq!(lease.state(), LeaseState::Lost);
}

#[test]
#[cfg(unix)]
fn a_fork_can_drop_a_guard_whose_lease_was_in_use() {
    let client = crate::LockClient::new(crate::MemoryBackend::new());
    let guard = client.lock("a").acquire_blocking().unwrap();
    let lease = guard.lease();
    crate::base::in_a_fork::check("whose_lease_was_in_use", || lock(&lease.progress), || drop((guard, client)));
}

#[test]
fn a_lease_that_expires_just_before_its_extension_stays_lost() {
    let clock = Clock::system();
    let lease = lease(&clock);
    let extended = Validity::new(clock.now() + TTL / 2, TTL);
    clock.jump(TTL);
    lease.extend(extended);
    assert_eq!((lease.status(), lease.loss()), (LeaseStatus::Lost, Some(LossReason::Expired)));
}

#[tokio::test(start_paused = true)]
async fn a_lease_is_at_risk_after_a_failure_in_the_second_half_of_its_ttl() {
    let clock = Clock::tokio();
    let [failed, other] = [(); 2].map(|()| lease(&clock));
    clock.jump(failed.remaining() - TTL / 2);
    assert!(!failed.record_failed_extension(Error::new(ErrorKind::Unavailable, "down")));
    clock.jump(Duration::from_nanos(1));
    assert_eq!([failed.state(), other.state()], [LeaseState::AtRisk, LeaseState::Held]);
    assert_eq!(
        [(); 2].map(|()| failed.record_failed_extension(Error::new(ErrorKind::Unavailable, "down"))),
        [true, false]
    );
    clock.jump(failed.remaining());
    assert_eq!(failed.state(), LeaseState::Lost);
    assert!(!failed.record_received());
}

#[tokio::test(start_paused = true)]
async fn a_missing_grant_is_a_loss_only_at_the_holders_first_release_in_time() {
    let clock = Clock::tokio();
    let was_gone = |before: &dyn Fn(&Lease)| {
        let lease = lease(&clock);
        assert!(lease.record_received());
        assert_eq!(lease.end(End::Released), None);
        before(&lease);
        lease.record_release(&Ok(Release::NotHeld));
        lease.was_gone_at_release()
    };
    assert!(was_gone(&|_| ()));
    assert!(!was_gone(&|lease| lease.record_release(&Ok(Release::Released))));
    assert!(!was_gone(&|lease| clock.jump(lease.deadline().since(clock.now()))));
}

#[test]
fn only_an_extension_or_the_end_moves_the_deadline() {
    let clock = Clock::system();
    let lease = lease(&clock);
    let has_moved = |known| lease.deadline_moved(known).now_or_never().is_some();
    let first = lease.deadline();
    assert!(!has_moved(first));
    lease.extend(Validity::new(clock.now(), TTL * 2));
    assert!(has_moved(first));
    assert_eq!([End::Lost(LossReason::Gone), End::Released].map(|end| lease.end(end)), [Some(LossReason::Gone); 2]);
    assert!(has_moved(lease.deadline()));
}

#[test]
fn a_cancelled_extension_is_dropped_and_a_closed_queue_refuses_commands() {
    let commands = lease(&Clock::system()).commands;
    let (reply, receiver) = oneshot::channel();
    commands.send(Command::Extend { ttl: Some(TTL), reply });
    assert_eq!((commands.peek(), commands.has_release()), (Some(CommandKind::Extend(Some(TTL))), false));
    assert!(commands.push(Command::Release { reply: oneshot::channel().0 }));
    drop(receiver);
    assert_eq!((commands.peek(), commands.has_release()), (Some(CommandKind::Release), true));
    commands.close();
    assert!(!commands.push(Command::Verify));
}

#[test]
fn debug_output_shows_the_state() {
    let lease = Arc::new(lease(&Clock::system()));
    assert!(format!("{lease:?}").contains("state: Held"), "{lease:?}");
    assert_eq!(format!("{:?}", lease.lost()), "Lost(None)");
}
