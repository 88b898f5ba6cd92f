//! Inspecting, listing and force-releasing agree with what an acquire finds.
use std::time::Duration;

use lock_core::unstable::migration::Migration;
use lock_core::{Backend, FencingToken, Leader, LockGuard, Op, Release};
use tokio::time::{sleep, timeout};

use super::services::{COPY_WATERMARKS, MARGIN, RECORD, SECOND, Services, Side, name, token, waiter};
use super::spy::{Spy, migrate};

/// Performs the switches with these numbers, and returns the last offset. Even numbers switch forward, odd ones back.
async fn switch(services: &Services, switches: std::ops::Range<u32>) -> u64 {
    let mut offset = 0;
    for switch in switches {
        let is_back = switch % 2 == 1;
        offset = services.operator().switch(is_back, COPY_WATERMARKS).await.unwrap().token_offset;
    }
    offset
}

async fn assert_shown(services: &Services, holder: &LockGuard) -> Option<FencingToken> {
    let both = services.both();
    assert!(both.lock("a").try_acquire().await.unwrap().is_none());
    let [shown] = &both.lock("a").holders().await.unwrap()[..] else { panic!("expected exactly one holder") };
    let listed = both.list("").await.unwrap();
    for found in [shown, &both.lock("a").inspect().await.unwrap().unwrap(), &listed[0]] {
        assert_eq!((&found.owner, found.token), (&holder.owner().to_string(), shown.token));
    }
    shown.token
}

async fn assert_released(services: &Services, token: FencingToken) {
    assert_eq!(services.both().lock("a").force_release(Some(token)).await.unwrap(), Release::Released);
    assert_eq!(services.held().await, [false; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_holder_is_released_by_its_own_token_and_by_the_shown_one_in_every_later_phase() {
    // The number of switches before the acquire, and before the release.
    for (acquired, now) in [(0, 0), (0, 1), (0, 2), (1, 1), (1, 2), (2, 2)] {
        for (is_migrating, uses_own_token) in [(true, true), (true, false), (false, true)] {
            let services = Services::new().await;
            let offset = switch(&services, 0..acquired).await;
            let single = if acquired == 1 { services.new_only(offset) } else { services.old_only(offset) };
            let client = if is_migrating { services.both() } else { single };
            let holder = client.lock("a").await.unwrap();
            switch(&services, acquired..now).await;
            let shown = assert_shown(&services, &holder).await;
            assert_released(&services, if uses_own_token { holder.token() } else { shown.unwrap() }).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_that_a_switch_overtakes_shows_the_token_of_the_next_holder() {
    let services = Services::new().await;
    let slow = |side| Spy { locks: services.side(side).clone(), read_delay: SECOND, ..Spy::default() };
    let (backend, _) = migrate(Side::BOTH.map(slow));
    let next_holder = async {
        sleep(SECOND / 2).await;
        services.switch().await;
        let client = services.both();
        (client.lock("a").await.unwrap(), client)
    };
    let name = name("a");
    let (inspected, listed, (holder, _client)) =
        tokio::join!(backend.inspect(&name), backend.list("", None), next_holder);
    assert_eq!(inspected.unwrap().unwrap().token, Some(holder.token()));
    assert_eq!(listed.unwrap().items[0].token, Some(holder.token()));
}

/// Both services count from 1, so an earlier holder has had the number of each of the current grants.
#[tokio::test(start_paused = true)]
async fn no_token_of_an_earlier_holder_releases_the_current_one() {
    for head_start in [0, 8] {
        let mut services = Services::new().await;
        services.old = lock_core::TestLocks::new();
        let mut earlier = Vec::new();
        for _ in 0..head_start {
            earlier.push(token(&services.old_only(0)).await);
        }
        for switches in 0..3 {
            for _ in 0..10 {
                earlier.push(token(&services.both()).await);
            }
            if switches < 2 {
                switch(&services, switches..switches + 1).await;
            }
        }
        for holder in [services.both(), services.new_only(0)] {
            let holder = holder.lock("a").await.unwrap();
            for token in &earlier {
                assert_eq!(services.both().lock("a").force_release(Some(*token)).await.unwrap(), Release::NotHeld);
            }
            holder.finish().await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_grant_that_remains_on_one_service_is_shown() {
    for switches in 0..3 {
        for side in Side::BOTH {
            let services = Services::new().await;
            switch(&services, 0..switches).await;
            // The holder does not notice the loss, as if it had crashed.
            services.old.hang(Op::Watch);
            services.new.hang(Op::Watch);
            let holder = services.both().lock("a").auto_extend(false).await.unwrap();
            services.side(side).force_release(&name("a"), None).await.unwrap();
            assert_shown(&services, &holder).await;
            assert_eq!(services.both().lock("a").force_release(None).await.unwrap(), Release::Released);
            assert_eq!(services.held().await, [false; 2]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiter_that_has_the_old_lock_is_not_shown_as_the_holder() {
    for switches in 0..3 {
        let services = Services::new().await;
        switch(&services, 0..switches).await;
        let holder = services.new_only(0).lock("a").await.unwrap();
        let _waiter = tokio::spawn(services.both().lock("a").acquire());
        sleep(SECOND).await;
        assert_shown(&services, &holder).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_observer_sees_one_change_when_the_second_release_is_slow() {
    let services = Services::new().await;
    let holder = services.both().lock("a").await.unwrap();
    let mut leaders = services.both().lock("a").observe();
    assert!(matches!(leaders.next().await, Some(Leader::Is(_))));
    services.new.hang(Op::Release);
    drop(holder);
    assert!(timeout(SECOND / 2, leaders.next()).await.is_err());
    services.new.force_release(&name("a"), None).await.unwrap();
    assert!(matches!(timeout(Duration::from_millis(200), leaders.next()).await, Ok(Some(Leader::Nobody))));
}

#[tokio::test(start_paused = true)]
async fn after_a_rollback_an_offset_near_that_of_the_old_service_releases_no_holder_on_the_new_one() {
    for (old_offset, expected) in [(MARGIN / 2 - 1, Release::Released), (MARGIN / 2, Release::NotHeld)] {
        let services = Services::new().await;
        let both = Migration::builder(services.builders(), "memory", old_offset).unwrap().build();
        services.old.raise_watermark(&name(&format!("lockctl/migration/memory/{old_offset}")), 20_005).await.unwrap();
        let holder = services.new_only(MARGIN).lock("a").await.unwrap();
        assert_eq!(both.lock("a").force_release(Some(holder.token())).await.unwrap(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_holder_that_may_lack_the_configuration_is_shown_as_being_on_one_service() {
    let claim = |label: String| {
        let mut claim = waiter();
        claim.about.label = Some(label);
        claim
    };
    let [x, y] = ["x", "y"].map(|label| claim(label.to_owned()));
    let [marked_x, marked_y] = ["x", "y"].map(|label| claim(format!("[{RECORD}] {label}")));
    // The holders on the old and on the new service, before a switch.
    for (old, new, expected) in [
        (&x, Some(&x), vec![("x", None)]),
        (&x, None, vec![("x", Some("old service"))]),
        (&x, Some(&y), vec![("x", Some("old service")), ("y", Some("new service"))]),
        (&marked_x, None, vec![("x", None)]),
        (&marked_x, Some(&marked_y), vec![("x", None)]),
    ] {
        let services = Services::new().await;
        services.old.try_acquire(old).await.unwrap();
        if let Some(new) = new {
            services.new.try_acquire(new).await.unwrap();
        }
        let holders = services.both().lock("a").holders().await.unwrap();
        let shown = holders.iter().map(|holder| (holder.label.as_deref().unwrap(), holder.only_on));
        assert_eq!(Vec::from_iter(shown), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_token_of_a_holder_on_the_inactive_service_is_shown_only_if_its_offset_is_known() {
    for (switches, inactive, is_known) in [(0, Side::New, false), (1, Side::Old, true), (3, Side::Old, false)] {
        let services = Services::new().await;
        switch(&services, 0..switches).await;
        let holder = services.side(inactive).hold_elsewhere("a").await;
        assert_eq!(assert_shown(&services, &holder).await, is_known.then(|| holder.token()), "{switches}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_observer_distinguishes_holders_that_show_no_token() {
    let services = Services::new().await;
    let mut leaders = services.both().lock("a").observe();
    for _ in 0..2 {
        let holder = services.new.hold_elsewhere("a").await;
        let Ok(Some(Leader::Is(seen))) = timeout(SECOND, leaders.next()).await else { panic!("expected a leader") };
        assert_eq!((seen.owner, seen.token), (holder.owner().to_string(), None));
        holder.finish().await.unwrap();
    }
}
