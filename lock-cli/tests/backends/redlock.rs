//! lockctl over several real Redis servers, which die and come back empty one after the other.

use std::cell::Cell;
use std::time::Duration;

use lock_core::{LockUrl, Result};
use lock_lab::Data;
use lock_matrix::{Deployment, Kind};
use lock_redis::RedisConfig;
use lock_redlock::{Redis, RedlockBackend};
use tokio::time::sleep;

use crate::support::Locks;
use crate::support::counter::{PROCESSES, ROUNDS, count};

/// With the default of a minute, each server would have to be up for that long before the next one may die.
const LONGEST_LEASE: Duration = Duration::from_secs(3);

pub(super) fn with_short_leases(url: &LockUrl) -> Result<RedlockBackend> {
    let mut settings = url.settings();
    let servers = RedisConfig::at_hosts(&mut settings, false)?;
    settings.finish()?;
    Ok(RedlockBackend::over(servers.into_iter().map(Redis::new), LONGEST_LEASE))
}

pub(super) async fn the_count_comes_out_right_while_one_server_after_the_other_dies() {
    let service = Deployment::start(Kind::Redlock).await;
    let locks = Locks::at(service.url()).by(std::env::current_exe().unwrap());
    let deaths = Cell::new(0);
    let dying = async {
        for server in service.servers().iter().cycle() {
            // A server's age may be wrong by a second.
            sleep(LONGEST_LEASE + Duration::from_millis(1100)).await;
            server.kill().unwrap();
            sleep(Duration::from_millis(300)).await;
            server.restart(Data::Lost).await.unwrap();
            deaths.set(deaths.get() + 1);
        }
    };
    let counting = async {
        while deaths.get() < 2 {
            count(&locks, "2s", |_| false).await.assert_exclusive(PROCESSES * ROUNDS);
        }
    };
    tokio::select! {
        () = counting => {}
        () = dying => unreachable!("they die for ever"),
    }
}
