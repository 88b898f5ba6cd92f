//! What `inspect` and `release` show during an incident.
use std::time::Duration;

use futures_util::TryFutureExt;
use lock_config::LockConfig;
use lock_core::{LockClient, Order};
use lock_matrix::{Deployment, Kind};
use serde_json::{Value, json};

use crate::support::service::lists_waiters;
use crate::support::{Locks, TEST_TIMEOUT, WITHOUT_NAMESPACE, done, within};

pub(crate) async fn holders_permits_and_waiters_are_shown(kind: Kind) {
    let deployment = Deployment::start(kind).await;
    let locks = Locks::at(deployment.url());
    let client = || LockConfig::from(locks.url()).builder().unwrap().wait(TEST_TIMEOUT * 3).build();
    shows_waiters(&locks, kind, client).await;
    shows_permits(&locks, kind, client).await;
    names_holders_in_a_release(&locks, &client()).await;
}

async fn text(locks: &Locks, args: &[&str]) -> String {
    let output = done(&mut locks.lockctl(args)).await;
    assert_eq!(output.status, Some(0), "{output:?}");
    // The tests in `swap` check these messages, which depend on the backend.
    let caveats = ["there may be other waiters", "does not notify", WITHOUT_NAMESPACE];
    let is_caveat = |line: &&str| caveats.iter().any(|caveat| line.contains(caveat));
    output.stdout + &String::from_iter(output.stderr.split_inclusive('\n').filter(|line| !is_caveat(line)))
}

/// Returns the JSON of `inspect` once it has this many waiters.
async fn with_waiters(locks: &Locks, args: &[&str], count: usize) -> Value {
    within(TEST_TIMEOUT, async {
        loop {
            let shown = locks.json(&[&["inspect", "--json"], args].concat()).await;
            if shown["waiters"].as_array().unwrap().len() == count {
                return shown;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await
}

async fn shows_waiters(locks: &Locks, kind: Kind, client: impl Fn() -> LockClient) {
    let guard = client().lock("job").await.unwrap();
    if !lists_waiters(kind, locks.url()).await {
        assert_eq!(locks.inspect("job").await["waiters"], Value::Null);
        return;
    }
    assert_eq!(locks.inspect("job").await["waiters"], json!([]));
    let first = tokio::spawn(client().lock("job").label("first").acquire());
    with_waiters(locks, &["job"], 1).await;
    // Readers do not queue on Redlock.
    let second = if matches!(kind, Kind::Redlock) { client().lock("job") } else { client().lock("job").shared() };
    // Where the order is best effort, it may overtake the first waiter, and then has to release the lock.
    let is_fifo = client().capabilities().order == Order::Fifo;
    let _second = tokio::spawn(second.acquire().map_ok(move |guard| if is_fifo { Some(guard) } else { None }));
    let waiters = with_waiters(locks, &["job"], 2).await["waiters"].take();
    assert_eq!((&waiters[0]["token"], &waiters[1]["mode"]), (&Value::Null, &json!(second.mode().as_str())));
    let shown = text(locks, &["inspect", "job"]).await;
    let is_anonymous = matches!(kind, Kind::Redis | Kind::Redlock);
    let name = if is_anonymous { waiters[0]["owner"].as_str().unwrap() } else { "(\"first\")" };
    let lines = Vec::from_iter(shown.lines());
    assert!(lines.len() == 4 && lines[1] == "2 waiters:" && lines[2].contains(name), "{shown}");
    guard.release().await.unwrap();
    assert_eq!(waiters[0]["owner"], first.await.unwrap().unwrap().owner().to_string());
}

async fn shows_permits(locks: &Locks, kind: Kind, client: impl Fn() -> LockClient) {
    let semaphore = || client().semaphore("gpu", 2);
    let _permits = [semaphore().await.unwrap(), semaphore().await.unwrap()];
    let _last = client().semaphore("gpu", 256).slot(255).await.unwrap();
    let _waiters = ["a", "b"].map(|label| tokio::spawn(semaphore().label(label).acquire()));
    let waiters = if lists_waiters(kind, locks.url()).await { 2 } else { 1 };
    let json = with_waiters(locks, &["gpu", "--semaphore"], waiters).await;
    let names = Vec::from_iter(json["permits"].as_array().unwrap().iter().map(|permit| &permit["name"]));
    assert_eq!(names, ["gpu/permit/0", "gpu/permit/1", "gpu/permit/255"]);
    let shown = text(locks, &["inspect", "gpu"]).await;
    assert!(shown.starts_with("semaphore \"gpu\" has 3 held permits\n\"gpu/permit/0\" is held by pid "), "{shown}");
    assert!(shown.contains(&format!("\n{waiters} waiter")) && !shown.contains("free"), "{shown}");
    assert_eq!(locks.inspect("gpu").await, Value::Null, "the lock of that name is free");
    let released = text(locks, &["release", "--force", "gpu"]).await;
    assert!(released.contains("is a semaphore") && released.ends_with("such as gpu/permit/0\n"), "{released}");
    // It has no room for the name of a permit.
    assert!(text(locks, &["inspect", &"x".repeat(512)]).await.ends_with("\" is free\n"));
}

async fn names_holders_in_a_release(locks: &Locks, client: &LockClient) {
    let release = async |options: &[&str]| text(locks, &[&["release", "--force", "db"], options].concat()).await;
    assert_eq!(release(&["--if-token", "999999"]).await, "\"db\" was not held\n");
    let guard = client.lock("db").label("stuck").await.unwrap();
    let refused = release(&["--if-token", "999999"]).await;
    let token = format!("; fencing token {}\n", guard.token());
    assert!(refused.contains("was not released") && refused.ends_with(&token), "{refused}");
    let released = release(&[]).await;
    assert!(released.starts_with("\"db\" was force-released\n\"db\" was held by pid "), "{released}");
    assert!(released.contains("(\"stuck\")") && released.ends_with(&token), "{released}");
    within(TEST_TIMEOUT, guard.lost()).await;

    let reader = async || client.lock("db").shared().await.unwrap();
    let readers = [reader().await, reader().await, reader().await];
    let tokens =
        |holders: &Value| Vec::from_iter(holders.as_array().unwrap().iter().map(|it| it["token"].as_u64().unwrap()));
    let [first, second, third] = readers.each_ref().map(|reader| reader.token().as_u64());
    let one = locks.json(&["release", "--force", "db", "--json", "--if-token", &second.to_string()]).await;
    assert_eq!((tokens(&one["removed"]), tokens(&one["holders"])), (vec![second], vec![first, third]));
    let all = locks.json(&["release", "--force", "db", "--json"]).await;
    assert_eq!((tokens(&all["removed"]), tokens(&all["holders"])), (vec![first, third], vec![]));
}
