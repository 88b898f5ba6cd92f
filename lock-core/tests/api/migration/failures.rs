//! Outages, lost locks and lost records.
use lock_core::{Backend, ErrorKind, Op, TestLocks};
use tokio::time::sleep;

use super::services::{SECOND, Services, Side, TTL, name, token};

const REQUESTS: [Op; 5] = [Op::TryAcquire, Op::Extend, Op::Release, Op::ReadWatermark, Op::RaiseWatermark];

fn hang_requests(service: &TestLocks) {
    for op in REQUESTS {
        service.hang(op);
    }
}

#[tokio::test(start_paused = true)]
async fn an_acquire_during_an_outage_is_unavailable_and_leaves_no_lock() {
    for side in Side::BOTH {
        for op in [Op::TryAcquire, Op::ReadWatermark, Op::Extend] {
            let services = Services::new().await;
            services.side(side).hang(op);
            let error = services.both().lock("a").wait(20 * SECOND).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Unavailable, "{side:?} {op:?}");
            sleep(6 * SECOND).await;
            assert_eq!(services.held().await, [false; 2], "{side:?} {op:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiter_does_not_keep_the_old_lock_while_the_new_service_is_down() {
    let services = Services::new().await;
    hang_requests(&services.new);
    let waiter = tokio::spawn(services.both().lock("a").acquire());
    sleep(SECOND).await;
    services.old_only(0).lock("a").wait(6 * SECOND).run(async |_| ()).await.unwrap();
    services.new.heal();
    assert!(waiter.await.unwrap().unwrap().is_held());
}

#[tokio::test(start_paused = true)]
async fn a_rejection_by_the_new_service_releases_the_old_lock_and_names_the_service() {
    let services = Services::new().await;
    services.new.fail_next(Op::TryAcquire, ErrorKind::Denied);
    let error = services.both().lock("a").await.unwrap_err();
    assert!(error.kind() == ErrorKind::Denied && error.to_string().contains("new service"), "{error}");
    assert_eq!(services.held().await, [false; 2]);
}

#[tokio::test(start_paused = true)]
async fn in_an_outage_the_reachable_grant_is_released_and_the_other_expires() {
    for side in Side::BOTH {
        let services = Services::new().await;
        let holder = services.both().lock("a").await.unwrap();
        hang_requests(services.side(side));
        assert_eq!(holder.release().await.unwrap_err().kind(), ErrorKind::Unavailable);
        assert_eq!(services.held().await, [side == Side::Old, side == Side::New]);
        sleep(TTL).await;
        assert_eq!(services.held().await, [false; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn losing_either_lock_ends_the_lease_and_releases_the_other() {
    for side in Side::BOTH {
        let services = Services::new().await;
        let holder = services.both().lock("a").await.unwrap();
        services.side(side).force_release(&name("a"), None).await.unwrap();
        sleep(SECOND).await;
        assert!(!holder.is_held());
        assert_eq!(services.held().await, [false; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiter_that_loses_the_old_lock_does_not_deadlock_with_the_next() {
    let services = Services::new().await;
    let holder = services.new_only(0).lock("a").await.unwrap();
    let clients = [services.both(), services.both()];
    let waiters = clients.map(|locks| tokio::spawn(locks.lock("a").wait(TTL / 2).run(async |_| ())));
    sleep(SECOND).await;
    services.old.force_release(&name("a"), None).await.unwrap();
    holder.finish().await.unwrap();
    for waiter in waiters {
        waiter.await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_lock_that_is_lost_before_its_confirmation_is_not_granted() {
    for side in Side::BOTH {
        let services = Services::new().await;
        services.new.delay_next(Op::ReadWatermark, SECOND);
        let attempt = tokio::spawn(services.both().lock("a").try_acquire());
        sleep(SECOND / 2).await;
        services.side(side).force_release(&name("a"), None).await.unwrap();
        assert_eq!(attempt.await.unwrap().unwrap_err().kind(), ErrorKind::Unavailable);
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiter_from_before_the_switch_gets_a_token_of_the_new_service() {
    let services = Services::new().await;
    let holder = services.both().lock("a").await.unwrap();
    let waiter = tokio::spawn(services.both().lock("a").acquire());
    sleep(SECOND).await;
    let offset = services.switch().await.token_offset;
    holder.finish().await.unwrap();
    assert!(waiter.await.unwrap().unwrap().token().as_u64() > offset);
}

#[tokio::test(start_paused = true)]
async fn each_acquire_restores_a_lost_copy_of_the_record() {
    let services = Services::new().await;
    services.switch().await;
    let mut last = token(&services.both()).await;
    for side in [Side::Old, Side::New, Side::Old] {
        services.side(side).clear_watermark(services.operator().record_name()).await.unwrap();
        let next = token(&services.both()).await;
        assert!(next > last, "{next} after {last}");
        last = next;
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_switch_is_completed_with_its_own_offset() {
    let services = Services::new().await;
    let record = services.operator().record_name().clone();
    services.old.raise_watermark(&record, 11_900).await.unwrap();
    assert_eq!(services.switch().await.token_offset, 1_900_000_000_000_000);
    assert_eq!(services.new.raise_watermark(&record, 0).await.unwrap(), 11_900);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_closes_while_the_new_service_hangs_releases_the_old_lock() {
    let services = Services::new().await;
    hang_requests(&services.new);
    let locks = services.both();
    let waiter = tokio::spawn(locks.lock("a").acquire());
    sleep(SECOND / 10).await;
    assert_eq!(services.held().await, [true, false]);
    locks.close(SECOND).await;
    assert_eq!(services.held().await, [false; 2]);
    assert_eq!(waiter.await.unwrap().unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test(start_paused = true)]
async fn a_waiter_retries_only_one_release_during_an_outage() {
    let services = Services::new().await;
    hang_requests(&services.new);
    let waiter = tokio::spawn(services.both().lock("a").ttl(TTL * 10).acquire());
    sleep(TTL * 5).await;
    let before = services.old.calls(Op::Release);
    sleep(TTL).await;
    // Each attempt takes the timeout of 5 s.
    let releases = services.old.calls(Op::Release) - before;
    assert!((1..=6).contains(&releases), "{releases} releases on the healthy service");
    services.new.heal();
    assert!(waiter.await.unwrap().unwrap().is_held());
}
