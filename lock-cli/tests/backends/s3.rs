//! lockctl on MinIO.
use lock_lab::{MINIO_KEYS, Server, minio, minio_url};

use super::record_stores::migrates_tokens_and_jobs_in_both_directions;
use crate::support::job::{Job, assert_holders};
use crate::support::{Locks, assert_refused, done};

pub(crate) async fn lockctl_shows_holders_and_permits_and_migrates() {
    let server = Server::start(minio).await.unwrap();
    let secret = server.directory().join("secret");
    std::fs::write(&secret, MINIO_KEYS.1).unwrap();
    let url = minio_url(server.address(), "ci").replace(&format!(":{}", MINIO_KEYS.1), "");
    let locks = Locks::at(format!("{url}&password_file={}", secret.display()));
    let (job, permit) = tokio::join!(Job::start(&locks, "a"), Job::start_with(&locks, "b", &["--permits", "2"]));
    assert_holders(&locks, &[&job.holder, &permit.holder]).await;
    assert!(done(&mut locks.lockctl(&["inspect", "b"])).await.stdout.contains("b/permit/"));
    assert_refused(&locks, &["--wait", "0"]).await;
    tokio::join!(job.finish(), permit.finish());
    assert_eq!(locks.diagnosis("conditions").await.1, 0);
    migrates_tokens_and_jobs_in_both_directions(&locks).await;
}
