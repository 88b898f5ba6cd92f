//! Jobs that start together, with the default bcrypt cost.
use super::ensemble::Ensemble;
use crate::support::job::Job;
use crate::support::service::assert_ran;
use crate::support::{Locks, finished};

pub(crate) async fn etcd_serves_40_jobs_with_at_most_3_logins_each() {
    let ensemble = Ensemble::etcd(&[]).await.with_password().await;
    let locks = Locks::at(ensemble.url());
    let holder = Job::start(&locks, "long").await;
    let before = logins(&ensemble).await;
    let jobs = Vec::from_iter((0..40).map(|number| locks.run(&number.to_string(), &[], "echo ran").spawn().unwrap()));
    for job in jobs {
        assert_ran(&finished(job).await);
    }
    let logins = logins(&ensemble).await - before;
    println!("40 jobs sent {logins} logins");
    assert!((40..=120).contains(&logins), "{logins} logins");
    holder.finish().await;
}

async fn logins(ensemble: &Ensemble) -> u64 {
    let mut logins = 0;
    for member in 0..3 {
        let metrics = ensemble.status(member).await;
        let counter = r#"grpc_server_started_total{grpc_method="Authenticate""#;
        let line = metrics.lines().find(|line| line.starts_with(counter)).unwrap();
        logins += line.rsplit(' ').next().unwrap().parse::<u64>().unwrap();
    }
    logins
}
