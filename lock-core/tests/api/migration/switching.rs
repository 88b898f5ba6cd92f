//! Guarantees between the clients of successive steps.
use std::time::Duration;

use lock_core::unstable::migration::Phase;
use lock_core::{Backend, ErrorKind, LockClient, Op, Release};

use super::services::{BACK, COPY_WATERMARKS, FORWARD, SECOND, SKIP_COPY, Services, name, token};

async fn check_exclusion(one: &LockClient, other: &LockClient) {
    for (holder, contender) in [(one, other), (other, one)] {
        let writer = holder.lock("a").await.unwrap();
        assert!(contender.lock("a").try_acquire().await.unwrap().is_none());
        assert!(contender.lock("a").shared().try_acquire().await.unwrap().is_none());
        let written = writer.token();
        writer.finish().await.unwrap();

        let readers = [holder.lock("a").shared().await.unwrap(), contender.lock("a").shared().await.unwrap()];
        for reader in readers {
            assert!(reader.token() > written);
            assert!(contender.lock("a").try_acquire().await.unwrap().is_none());
            reader.finish().await.unwrap();
        }

        let [first, second] = [holder, contender].map(|locks| locks.semaphore("s", 2));
        let permits = [first.acquire().await.unwrap(), second.acquire().await.unwrap()];
        assert!(first.try_acquire().await.unwrap().is_none() && second.try_acquire().await.unwrap().is_none());
        for permit in permits {
            permit.finish().await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn locks_and_semaphores_hold_between_the_clients_of_adjacent_steps() {
    let services = Services::new().await;
    check_exclusion(&services.old_only(0), &services.both()).await;
    let forward = services.switch().await;
    check_exclusion(&services.both(), &services.new_only(forward.token_offset)).await;
    let back = services.operator().switch(BACK, COPY_WATERMARKS).await.unwrap();
    check_exclusion(&services.both(), &services.old_only(back.token_offset)).await;
}

#[tokio::test(start_paused = true)]
async fn tokens_increase_through_switches_in_both_directions() {
    let services = Services::new().await;
    let both = services.both();
    let mut tokens = vec![token(&services.old_only(0)).await, token(&both).await];
    for is_back in [FORWARD, BACK, FORWARD, BACK] {
        let status = services.operator().switch(is_back, COPY_WATERMARKS).await.unwrap();
        assert_eq!(status.phase, if is_back { Phase::SwitchedBack } else { Phase::Switched });
        let offset = status.token_offset;
        let single = if is_back { services.old_only(offset) } else { services.new_only(offset) };
        tokens.extend([token(&both).await, token(&single).await, token(&both).await]);
        assert_eq!(services.operator().switch(is_back, COPY_WATERMARKS).await.unwrap().token_offset, offset);
    }
    assert!(tokens.is_sorted_by(|earlier, later| earlier < later), "{tokens:?}");
}

#[tokio::test(start_paused = true)]
async fn a_holder_keeps_its_lease_and_token_through_the_switch() {
    let services = Services::new().await;
    let holder = services.both().lock("a").label("job").await.unwrap();
    services.switch().await;
    tokio::time::sleep(100 * SECOND).await;
    assert!(holder.is_held());
    let lock = services.both().lock("a");
    assert_eq!(lock.inspect().await.unwrap().unwrap().label.as_deref(), Some("job"));
    assert_eq!(lock.force_release(Some(holder.token())).await.unwrap(), Release::Released);
    assert_eq!(services.held().await, [false; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_job_runs_once_per_period_through_the_move() {
    let services = Services::new().await;
    let runs = async |locks: LockClient, job: &str| {
        locks.lock(job).run_once_per(Duration::from_secs(86_400), async |_| ()).await.unwrap().is_some()
    };
    assert!(runs(services.old_only(0), "early").await);
    assert!(runs(services.old_only(0), "idle").await);
    assert!(!runs(services.both(), "early").await);
    assert!(runs(services.both(), "during").await);
    assert!(!runs(services.old_only(0), "during").await);
    let offset = services.switch().await.token_offset;
    for job in ["early", "idle", "during"] {
        assert!(!runs(services.new_only(offset), job).await, "{job}");
    }
    assert!(runs(services.new_only(offset), "late").await);
    let offset = services.operator().switch(BACK, COPY_WATERMARKS).await.unwrap().token_offset;
    assert!(!runs(services.old_only(offset), "late").await);
}

#[tokio::test(start_paused = true)]
async fn a_failed_copy_of_the_watermarks_does_not_switch() {
    let services = Services::new().await;
    services.old.fail_next(Op::List, ErrorKind::Unsupported);
    assert_eq!(services.operator().switch(FORWARD, COPY_WATERMARKS).await.unwrap_err().kind(), ErrorKind::Unsupported);
    assert_eq!(services.operator().status().await.unwrap().phase, Phase::NotSwitched);
    services.old.fail_next(Op::List, ErrorKind::Unsupported);
    assert_eq!(services.operator().switch(FORWARD, SKIP_COPY).await.unwrap().phase, Phase::Switched);
}

#[tokio::test(start_paused = true)]
async fn an_offset_from_which_a_migration_began_is_not_used_again() {
    let expected = Services::new().await.switch().await.token_offset;
    let services = Services::new().await;
    let earlier = name(&format!("lockctl/migration/other/{expected}"));
    services.old.raise_watermark(&earlier, 10_000).await.unwrap();
    assert!(services.switch().await.token_offset > expected);
}

#[tokio::test(start_paused = true)]
async fn only_holders_of_other_configurations_are_reported() {
    let services = Services::new().await;
    let both = services.both();
    let _guards = [
        both.lock("migrating").await.unwrap(),
        both.lock("shared").shared().await.unwrap(),
        services.old_only(0).lock("shared").shared().await.unwrap(),
        services.new_only(0).lock("a").await.unwrap(),
    ];
    // This client has the old service's lock while it waits.
    let _waiter = tokio::spawn(both.lock("a").acquire());
    tokio::time::sleep(SECOND).await;
    assert_eq!(services.held().await, [true; 2]);
    assert_eq!(services.outsiders().await, ["Holds 0 shared", "Holds 1 a"]);
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_migrates_to_another_service_is_reported_but_a_slow_acquire_is_not() {
    let services = Services::new().await;
    let mistaken = Services::new().await.with_old(&services);
    let _guard = mistaken.both().lock("a").await.unwrap();
    let _forgotten = services.old.hold_elsewhere("b").await;
    services.new.hang(Op::TryAcquire);
    let _slow = tokio::spawn(services.both().lock("slow").acquire());
    tokio::time::sleep(SECOND / 10).await;
    let (outsiders, ()) = tokio::join!(services.outsiders(), async {
        tokio::time::sleep(SECOND / 2).await;
        services.new.heal();
    });
    assert_eq!(outsiders, ["Holds 0 a", "Holds 0 b"]);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_switch_copies_the_watermarks_again() {
    let services = Services::new().await;
    services.switch().await;
    services.old.raise_watermark(&name("job"), 7).await.unwrap();
    services.switch().await;
    assert_eq!(services.new.raise_watermark(&name("job"), 0).await.unwrap(), 7);
}
