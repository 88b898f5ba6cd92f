//! Takeover marks, whose sequence numbers on the two services need not be related.
use lock_core::unstable::migration::Migration;
use lock_core::unstable::takeover_status;
use lock_core::{Backend, LockClient};
use tokio::time::sleep;

use super::services::{BACK, COPY_WATERMARKS, FORWARD, SECOND, Services, Side, name};
use crate::takeover::{DELAY, assert_takes, read_mark};

const MARK: &str = "@takeover:a";

/// Returns services whose marks of the lock `a` have these values.
async fn with_marks(old: u64, new: u64) -> Services {
    let services = Services::new().await;
    set_marks(&services, old, new).await;
    services
}

async fn set_marks(services: &Services, old: u64, new: u64) {
    services.old.raise_watermark(&name(MARK), old).await.unwrap();
    services.new.raise_watermark(&name(MARK), new).await.unwrap();
}

fn migrating(services: &Services) -> LockClient {
    Migration::builder(services.builders(), "memory", 0).unwrap().takeover_delay(DELAY).unwrap().build()
}

fn only_on(services: &Services, side: Side) -> LockClient {
    let [old, new] = services.builders();
    let builder = if side == Side::Old { old } else { new };
    builder.takeover_delay(DELAY).unwrap().build()
}

/// The marks of the two services, and for how many seconds a successor has to wait. A mark that ends in 310 has a delay
/// of 10 s, and one that ends in 320 of 20 s.
const CASES: [(u64, u64, u64); 7] = [
    (1310, 2310, 10),
    (1320, 8310, 20),
    (1320, 9310, 20),
    (1310, 8320, 10),
    (1310, 0, 10),
    (2310, 8310, 0),
    (2310, 0, 0),
];

#[tokio::test(start_paused = true)]
async fn a_mark_is_open_if_either_copy_is() {
    for (one, other, seconds) in CASES {
        for (old, new) in [(one, other), (other, one)] {
            let services = with_marks(old, new).await;
            let locks = migrating(&services);
            assert_eq!(takeover_status(&locks, "a").await.unwrap().unwrap().was_released, seconds == 0);
            assert_takes(seconds, locks.lock("a").run(async |_| ())).await;
            for side in Side::BOTH {
                assert_takes(0, only_on(&services, side).lock("a").run(async |_| ())).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_switch_in_either_direction_keeps_an_open_mark() {
    for (one, other, seconds) in CASES {
        for (old, new) in [(one, other), (other, one)] {
            let services = with_marks(old, new).await;
            services.switch().await;
            assert_takes(seconds, only_on(&services, Side::New).lock("a").run(async |_| ())).await;

            let services = Services::new().await;
            services.switch().await;
            set_marks(&services, old, new).await;
            services.operator().switch(BACK, COPY_WATERMARKS).await.unwrap();
            assert_takes(seconds, only_on(&services, Side::Old).lock("a").run(async |_| ())).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_switch_does_not_reopen_a_mark() {
    let services = with_marks(1310, 0).await;
    for seconds in [10, 0] {
        services.switch().await;
        assert_takes(seconds, only_on(&services, Side::New).lock("a").run(async |_| ())).await;
    }
}

#[tokio::test(start_paused = true)]
async fn reading_a_mark_does_not_delay_the_successor_of_a_holder_on_one_service() {
    for earlier_use in [0, 8310] {
        let services = with_marks(0, earlier_use).await;
        let guard = only_on(&services, Side::Old).lock("a").await.unwrap();
        let locks = migrating(&services);
        assert!(!takeover_status(&locks, "a").await.unwrap().unwrap().was_released);
        guard.finish().await.unwrap();
        assert_takes(0, locks.lock("a").run(async |_| ())).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_switch_does_not_reopen_a_mark_that_its_holder_is_closing() {
    let services = with_marks(1310, 2310).await;
    let close = async {
        sleep(SECOND / 2).await;
        services.old.raise_watermark(&name(MARK), 2310).await.unwrap();
    };
    tokio::join!(services.switch(), close);
    assert_eq!(read_mark(&services.new, "a").await, 2310);
}

#[tokio::test(start_paused = true)]
async fn a_switch_waits_only_for_a_mark_that_may_be_closing() {
    for (old, new, seconds) in [(1310, 2310, 1), (1310, 1310, 0), (1310, 0, 0)] {
        let operator = with_marks(old, new).await.operator();
        assert_takes(seconds, operator.switch(FORWARD, COPY_WATERMARKS)).await;
    }
}
