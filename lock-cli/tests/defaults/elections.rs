//! Holders with the default TTL keep their locks when the leader fails.
use std::process::Stdio;
use std::time::Duration;

use lock_config::LockConfig;
use lock_core::internal::stop_margin;
use lock_core::unstable::with_stop_margin;
use lock_core::{Clock, LockGuard};
use lock_lab::{Data, USUAL_TTL, soon};
use lock_matrix::Kind;
use tokio::process::Child;
use tokio::time::{sleep, timeout};

use super::ensemble::Ensemble;
use crate::support::{Locks, Output, finished};

/// The holders' extensions are random, so with less than this, a holder with a worse schedule could have been stopped.
const MIN_MARGIN: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Killed,
    Frozen,
    Partitioned,
}

struct Holders {
    jobs: Vec<Child>,
    guards: Vec<WatchedGuard>,
}

/// A guard with its own client.
struct WatchedGuard {
    guard: LockGuard,
    /// Whether it extends as lockctl does, with a stop margin. Half of the guards do, because a job's lease cannot be
    /// observed.
    stops_early: bool,
}

/// The least time that a holder of each type had left.
struct Margins {
    library: Duration,
    lockctl: Duration,
}

impl Holders {
    async fn start(url: &str) -> Self {
        let locks = Locks::at(url);
        let mut holders = Self { jobs: Vec::new(), guards: Vec::new() };
        for number in 0..20 {
            let mut run = locks.run(&format!("job {number}"), &[], "echo held; cat");
            let mut job = run.stdin(Stdio::piped()).spawn().unwrap();
            Output::of(&mut job).line().await;
            holders.jobs.push(job);

            let stops_early = number % 2 == 0;
            let builder = LockConfig::from(url).builder().unwrap();
            let client = if stops_early { with_stop_margin(builder) } else { builder }.build();
            let guard = soon(client.lock(format!("guard {number}")).acquire()).await.unwrap();
            holders.guards.push(WatchedGuard { guard, stops_early });
        }
        holders
    }

    /// Watches the leases for `duration`.
    async fn margins(&self, duration: Duration) -> Margins {
        let mut margins = Margins { library: Duration::MAX, lockctl: Duration::MAX };
        let _ = timeout(duration, async {
            loop {
                for WatchedGuard { guard, stops_early } in &self.guards {
                    if *stops_early {
                        let until_stop = guard.remaining().saturating_sub(stop_margin(guard.ttl()));
                        margins.lockctl = margins.lockctl.min(until_stop);
                    } else {
                        margins.library = margins.library.min(guard.remaining());
                    }
                }
                sleep(Duration::from_millis(5)).await;
            }
        })
        .await;
        margins
    }
}

pub(crate) async fn etcd_holders_survive_each_failure_of_the_leader() {
    fail_leaders(Ensemble::etcd(&[]).await).await;
}

/// Each member expires the auth tokens that it has not seen for a while, so a holder has to log in as it fails over.
pub(crate) async fn etcd_holders_survive_if_their_auth_tokens_have_expired_elsewhere() {
    fail_leaders(Ensemble::etcd(&["--auth-token-ttl", "13"]).await.with_password().await).await;
}

pub(crate) async fn zookeeper_holders_survive_each_failure_of_the_leader() {
    fail_leaders(Ensemble::zookeeper().await).await;
}

async fn fail_leaders(ensemble: Ensemble) {
    let clock = Clock::system();
    let mut holders = Holders::start(&ensemble.url()).await;
    for fault in [Fault::Killed, Fault::Frozen, Fault::Partitioned] {
        // Lets the first extensions pass, which come early, and the last leader rejoin.
        sleep(USUAL_TTL / 2).await;
        let leader = ensemble.leader(None).await;
        let server = &ensemble.servers[leader];
        let began = clock.now();
        match fault {
            Fault::Killed => server.kill().unwrap(),
            Fault::Frozen => server.stop().unwrap(),
            Fault::Partitioned => ensemble.network.partition(leader),
        }
        let election = async {
            ensemble.leader(Some(leader)).await;
            clock.now().since(began)
        };
        let (election, Margins { library, lockctl }) = tokio::join!(election, holders.margins(USUAL_TTL));
        let stopped = holders.jobs.iter_mut().filter_map(|job| job.try_wait().unwrap()).count();
        let result = format!(
            "{:?}, leader {fault:?}: election {election:.1?}, smallest margin {library:.1?} in the library and \
             {lockctl:.1?} under lockctl, {stopped} jobs stopped",
            ensemble.kind,
        );
        println!("{result}");
        assert!(stopped == 0 && library.min(lockctl) > MIN_MARGIN, "{result}");
        match (fault, ensemble.kind) {
            (Fault::Partitioned, _) => ensemble.network.heal(),
            (Fault::Frozen, Kind::ZooKeeper) => server.continue_().unwrap(),
            // An etcd leader must not resume: see `paused_leader`.
            _ => server.restart(Data::Kept).await.unwrap(),
        }
    }
    sleep(USUAL_TTL / 2).await;
    for WatchedGuard { guard, .. } in holders.guards {
        guard.finish().await.unwrap();
    }
    for job in holders.jobs {
        let done = finished(job).await;
        assert_eq!(done.status, Some(0), "{done:?}");
    }
}
