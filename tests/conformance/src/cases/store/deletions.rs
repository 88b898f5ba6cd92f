//! A deletion is conditional and atomic. The versions that a record had before its deletion never become valid again.
use crate::Trial;
use crate::store::client::describe;
use crate::suite::case::cases;
use crate::suite::failure::ensure;

cases! { "store":
    a_delete_with_a_stale_version_has_no_effect since 8 needs Deletion,
    a_racing_delete_does_not_remove_a_new_state since 8 needs Deletion,
    versions_do_not_recur_after_a_deletion since 8 needs Deletion,
}

async fn a_delete_with_a_stale_version_has_no_effect(t: &Trial) {
    let deleter = t.store_client().await;
    let writer = t.store_client().await;
    let key = t.key("a");
    let stale = deleter.writes(&key, None).await;
    let read = writer.read(&key).await.stored;
    let current = writer.writes(&key, read.as_ref()).await;
    deleter.delete(&key, &stale).await;
    writer.reads(&key, Some(&current), "a delete with the version of an earlier state must have no effect").await;
    writer.delete(&key, &current).await;
    deleter.reads(&key, None, "a delete with the current version must remove the record").await;
}

/// This case exposes a store that compares the version in one request and deletes in a second. Such a store also
/// deletes a state that was written between the two requests.
async fn a_racing_delete_does_not_remove_a_new_state(t: &Trial) {
    let deleter = t.store_client().await;
    let writer = t.store_client().await;
    for number in 0..40 {
        let key = t.key(number);
        let created = deleter.writes(&key, None).await;
        let read = writer.read(&key).await.stored;
        let write = async {
            // In every second round, an extra read delays the write by one request.
            if number % 2 == 1 {
                writer.read(&key).await;
            }
            writer.races_to_write(&key, read.as_ref()).await
        };
        let (_, write_result) = tokio::join!(deleter.races_to_delete(&key, &created), write);
        if let Ok(Some(written)) = write_result {
            writer.reads(&key, Some(&written), "a delete must compare the version atomically").await;
        }
    }
}

async fn versions_do_not_recur_after_a_deletion(t: &Trial) {
    const RULE: &str = "a version must not match a later state, even after a deletion";

    let client = t.store_client().await;
    let key = t.key("a");
    let mut history = Vec::new();
    for _ in 0..3 {
        let written = client.writes(&key, history.last()).await;
        history.push(written);
    }
    let latest = history.last().expect("there were three writes");
    client.delete(&key, latest).await;
    let mut current = None;
    for _ in 0..=history.len() {
        for stale in &history {
            let written = client.tries_to_write(&key, Some(stale)).await;
            ensure!(written.is_none(), "{RULE}, but a write over {} succeeded", describe(Some(stale)));
            client.delete(&key, stale).await;
        }
        client.reads(&key, current.as_ref(), RULE).await;
        current = Some(client.writes(&key, current.as_ref()).await);
    }
}
