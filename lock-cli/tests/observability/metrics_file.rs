//! `lockctl run --metrics-file`.
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::Path;

use lock_lab::Port;
use lock_matrix::{Deployment, Kind};
use rustix::process::Signal;

use crate::logs::take_down;
use crate::scrape::Scrape;
use crate::support::{Done, Locks, done, finished, pid, send, until};

fn read(path: &Path) -> Scrape {
    Scrape::parse(&fs::read_to_string(path).unwrap())
}

async fn run(locks: &Locks, path: &Path, script: &str) -> Done {
    done(&mut locks.run("a", &["-n", "--metrics-file", path.to_str().unwrap()], script)).await
}

pub(crate) async fn counters_continue_over_runs() {
    let locks = Locks::new();
    let path = locks.path("job.prom");
    for _ in 0..2 {
        let done = run(&locks, &path, "exit 3").await;
        assert_eq!((done.status, done.stderr.as_str()), (Some(3), ""));
    }
    fs::set_permissions(&path, fs::Permissions::from_mode(0o604)).unwrap();
    let (_holder, _) = locks.holder("a", &[]).await;
    assert_eq!(run(&locks, &path, "true").await.status, Some(75));
    assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o604);

    let scraped = read(&path);
    assert!(
        scraped.0.keys().all(|series| series.starts_with("lock_") && series.contains("lock=\"a\"")),
        "{scraped:#?}"
    );
    assert_eq!(["acquired", "contended"].map(|outcome| scraped.get("lock_acquisitions_total", outcome)), [2.0, 1.0]);
    assert_eq!(scraped.get("lock_releases_total", "released"), 2.0);
    assert_eq!(scraped.get("lock_hold_duration_seconds_bucket", "+Inf"), 2.0);
    assert_eq!(scraped.get("lock_held", ""), 0.0);
}

pub(crate) async fn the_file_is_updated_atomically_while_the_command_runs() {
    let locks = Locks::new();
    let directory = locks.path("textfile");
    fs::create_dir(&directory).unwrap();
    let path = directory.join("job.prom");
    let (holder, _) = locks.holder("a", &["--metrics-file", path.to_str().unwrap()]).await;
    until(|| path.exists() && read(&path).get("lock_oldest_held_age_seconds", "") > 0.0).await;
    assert_eq!(read(&path).get("lock_held", ""), 1.0);
    let reader = fs::File::open(&path).unwrap();

    done(&mut locks.lockctl(&["release", "a", "--force"])).await;
    assert_eq!(finished(holder).await.status, Some(70));
    assert_eq!([read(&path).get("lock_losses_total", "gone"), read(&path).get("lock_held", "")], [1.0, 0.0]);
    assert_ne!(reader.metadata().unwrap().ino(), path.metadata().unwrap().ino());
    assert_eq!(fs::read_dir(directory).unwrap().count(), 1);
}

pub(crate) async fn an_unreachable_service_counts_as_a_failed_acquisition() {
    let port = Port::reserve().unwrap();
    let locks = Locks::at(format!("redis://:hunter2@{}", port.address()));
    let path = locks.path("job.prom");
    for count in [1.0, 2.0] {
        assert_eq!(run(&locks, &path, "true").await.status, Some(69));
        let scraped = read(&path);
        assert_eq!(["unavailable", ""].map(|outcome| scraped.get("lock_acquisitions_total", outcome)), [count; 2]);
        assert_eq!(scraped.get("lock_losses_total", ""), 0.0);
    }

    let waiter = locks.run("a", &["-w", "1h", "--metrics-file", path.to_str().unwrap()], "true").spawn().unwrap();
    until(|| read(&path).get("lock_backend_errors_total", "acquire") >= 5.0).await;
    assert_eq!(read(&path).get("lock_waiters", ""), 1.0);
    send(Signal::TERM, pid(&waiter));
    finished(waiter).await;
    assert_eq!(
        [read(&path).get("lock_acquisitions_total", "cancelled"), read(&path).get("lock_waiters", "")],
        [1.0, 0.0]
    );
}

pub(crate) async fn a_command_that_an_outage_ends_counts_as_one_loss() {
    let service = Deployment::relayed(Kind::Redis).await;
    let locks = Locks::at(service.url());
    let path = locks.path("job.prom");
    let (holder, _) = locks.holder("a", &["--ttl", "3s", "--metrics-file", path.to_str().unwrap()]).await;
    service.each_relay(take_down);
    assert_eq!(finished(holder).await.status, Some(70));
    let scraped = read(&path);
    assert_eq!(["expired", ""].map(|reason| scraped.get("lock_losses_total", reason)), [1.0; 2]);
    assert_eq!(scraped.get("lock_releases_total", ""), 0.0);
    assert!(scraped.get("lock_extensions_total", "failed") > 0.0);
}

pub(crate) async fn a_bad_path_is_reported_and_destroys_nothing() {
    let locks = Locks::new();
    fs::write(locks.path("notes"), "important\n").unwrap();
    symlink(locks.path("notes"), locks.path("link")).unwrap();
    for (name, reason) in
        [("missing/job.prom", "No such file"), ("notes", "other than lock metrics"), ("link", "regular file")]
    {
        let done = run(&locks, &locks.path(name), "echo ran").await;
        assert_eq!((done.status, done.stdout.as_str(), done.stderr.lines().count()), (Some(0), "ran\n", 1), "{done:?}");
        assert!(done.stderr.contains("cannot write the metrics file") && done.stderr.contains(reason), "{done:?}");
    }
    assert_eq!(fs::read_to_string(locks.path("link")).unwrap(), "important\n");
}

pub(crate) async fn permits_and_sets_have_their_series() {
    let locks = Locks::new();
    let path = locks.path("set.prom");
    for _ in 0..2 {
        let done = done(&mut locks.run("a", &["--also=b", "--metrics-file", path.to_str().unwrap()], "true")).await;
        assert_eq!((done.status, done.stderr.as_str()), (Some(0), ""));
    }
    assert_eq!(read(&path).get("lock_set_acquisitions_total", "acquired"), 2.0);
    assert_eq!(["a", "b"].map(|name| read(&path).get("lock_acquisitions_total", name)), [2.0, 2.0]);

    let path = locks.path("permit.prom");
    let (holder, _) = locks.holder("a", &["--permits=1", "--metrics-file", path.to_str().unwrap()]).await;
    done(&mut locks.lockctl(&["release", "a/permit/0", "--force"])).await;
    assert_eq!(finished(holder).await.status, Some(70));
    let scraped = read(&path);
    assert!(scraped.0.keys().all(|series| series.contains("lock=\"a\"")), "{scraped:#?}");
    assert_eq!([scraped.get("lock_losses_total", "a"), scraped.get("lock_permits_held", "a")], [1.0, 0.0]);
}
