//! A detached lock is an ordinary grant to every release, and a ticket's stored form does not change.
use std::time::Duration;

use lock_core::{Backend, Claim};
use lock_matrix::{Deployment, Kind};

use super::mixed::start;
use crate::support::job::Job;
use crate::support::version::Version;
use crate::support::{Locks, assert_refused, done, finished};
use crate::tickets::pipeline::Pipeline;

pub(crate) async fn a_detached_lock_excludes(kind: Kind, release: Version) {
    let (_deployment, old, new) = start(kind, release).await;
    Job::start(&old, "a").await.finish().await;
    let pipeline = Pipeline::acquire(&new, "1m").await;
    assert_refused(&old, &["-n"]).await;
    assert_eq!(old.inspect("a").await["token"], pipeline.token);

    let mut waiter = old.run("a", &[], "echo $LOCK_TOKEN").spawn().unwrap();
    let step = pipeline.start_step(&[]).await;
    assert_refused(&old, &["-w", "1"]).await;
    step.finish().await;
    assert_refused(&old, &["-w", "1"]).await;
    assert!(waiter.try_wait().unwrap().is_none());

    assert_eq!(done(&mut pipeline.release_command()).await.status, Some(0));
    let next = finished(waiter).await;
    assert!(next.stdout.trim().parse::<u64>().is_ok_and(|token| token > pipeline.token), "{next:?}");
}

/// Format 1 consists of the ticket's text, the name and owner of its marker, and the name of its bearer lock.
pub(crate) async fn format_1_is_read_and_written() {
    const OWNER: &str = "0123456789abcdef0123456789abcdef";
    const MARKER_OWNER: &str = "fedcba9876543210fedcba9876543210";
    let service = Deployment::start(Kind::Redis).await;
    let locks = Locks::at(service.url());
    let backend = lock_config::Schemes::builtin().builder(&service.url()).unwrap().into_backend();
    let acquire = async |name: &str, owner: &str| {
        let mut claim = Claim::new(name.parse().unwrap(), Duration::from_secs(600));
        claim.owner = owner.parse().unwrap();
        let lock_core::Attempt::Granted(grant) = backend.try_acquire(&claim).await.unwrap() else { panic!("{name}") };
        grant.token
    };
    let token = acquire("b", OWNER).await;
    let marker = format!("@ticket:{OWNER}.{token}");
    let ticket = format!("1.{OWNER}.{token}.600000.{}", acquire(&marker, MARKER_OWNER).await);
    let bearer = Job::start(&locks, &format!("{marker}/bearer")).await;
    assert_eq!(done(&mut locks.run("b", &["-n", "--ticket", &ticket], "true")).await.status, Some(75));
    bearer.finish().await;
    assert_eq!(locks.json(&["release", "--json", "--ticket", &ticket, "b"]).await["released"], true);

    let pipeline = Pipeline::acquire(&locks, "10m").await;
    let owner = locks.inspect("a").await["owner"].as_str().unwrap().to_owned();
    let marker = locks.inspect(&format!("@ticket:{owner}.{}", pipeline.token)).await;
    assert_eq!(pipeline.ticket, format!("1.{owner}.{}.600000.{}", pipeline.token, marker["token"]));
    assert_eq!(marker["owner"], format!("{:032x}", !u128::from_str_radix(&owner, 16).unwrap()));
}
