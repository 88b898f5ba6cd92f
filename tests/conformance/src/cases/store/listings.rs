//! A listing contains every held lock, or every watermark that is set, whose name starts with the given prefix.
use futures_util::{StreamExt, stream};
use lock_record::{Key, Kind, Record};

use super::keys::SIMILAR_NAMES;
use crate::Trial;
use crate::store::client::{StoreClient, ensure_state, succeeded};
use crate::store::erased::State;
use crate::suite::case::cases;
use crate::suite::failure::ensure;

cases! { "store":
    a_listing_of_many_pages_is_complete since 8,
    a_listing_takes_its_prefix_literally since 8,
    a_listing_has_the_latest_states_of_one_kind since 8,
    a_listing_has_the_unused_locks_to_delete since 8 needs Deletion,
}

/// More than one page of a listing: many services return at most 1,000 items per request.
const RECORDS: usize = 1050;

const CONCURRENT_WRITES: usize = 8;

fn find<'a>(listed: &'a [State], key: &Key) -> Option<&'a State> {
    listed.iter().find(|state| state.record.as_ref().is_ok_and(|record| record.name == key.name))
}

async fn a_listing_of_many_pages_is_complete(t: &Trial) {
    let client = t.store_client().await;
    let keys = Vec::from_iter((0..RECORDS).map(|number| t.key(number)));
    let writes = stream::iter(&keys).map(|key| client.writes(key, None));
    let states: Vec<State> = writes.buffered(CONCURRENT_WRITES).collect().await;
    let (_, listed) = client.list(Kind::Lock, t.name().as_str()).await;
    let records = stream::iter(keys.iter().zip(&states));
    records.for_each_concurrent(CONCURRENT_WRITES, |(key, state)| remove(&client, key, state)).await;
    let missing = keys.iter().filter(|key| find(&listed, key).is_none()).count();
    ensure!(missing == 0, "a listing must be complete, but it lacks {missing} of {RECORDS} held locks");
}

/// Removes a held lock, because the suite's own cleanup would take too long for so many locks. It ignores errors, since
/// they say nothing about the listing.
async fn remove(client: &StoreClient, key: &Key, state: &State) {
    if client.store.properties().can_delete {
        let _ = client.store.delete(key, &state.version).await;
    } else {
        let _ = client.store.write(key, Some(&state.version), &unused(client, key)).await;
    }
}

/// Returns a record without holders.
fn unused(client: &StoreClient, key: &Key) -> Record {
    let mut record = client.record(key);
    record.holders.clear();
    record
}

async fn a_listing_takes_its_prefix_literally(t: &Trial) {
    let client = t.store_client().await;
    for name in SIMILAR_NAMES {
        let prefix = t.key(name).name;
        let key = t.key(format_args!("{name}z"));
        client.writes(&key, None).await;
        let (_, listed) = client.list(Kind::Lock, prefix.as_str()).await;
        ensure!(find(&listed, &key).is_some(), "a listing must be complete, but that of {prefix:?} lacks {key:?}");
    }
}

async fn a_listing_has_the_latest_states_of_one_kind(t: &Trial) {
    const RULE: &str = "a listing must have the latest state of each record of its kind, and no other kind";

    let writer = t.store_client().await;
    let reader = t.store_client().await;
    let lock = t.key("lock");
    let watermark = Kind::Watermark.key(&t.name_with("/watermark"));
    t.uses_watermark(&watermark.name);
    for (key, other) in [(&lock, &watermark), (&watermark, &lock)] {
        let mut state = None;
        for _ in 0..3 {
            state = Some(writer.writes(key, state.as_ref()).await);
            let (_, listed) = reader.list(key.kind, t.name().as_str()).await;
            ensure_state(find(&listed, key), state.as_ref(), RULE);
        }
        let (_, listed) = reader.list(other.kind, t.name().as_str()).await;
        ensure_state(find(&listed, key), None, RULE);
    }
}

async fn a_listing_has_the_unused_locks_to_delete(t: &Trial) {
    let client = t.store_client().await;
    let key = t.key("a");
    let state = succeeded(client.store.write(&key, None, &unused(&client, &key)).await);
    let (_, listed) = client.list(Kind::Lock, t.name().as_str()).await;
    ensure_state(find(&listed, &key), state.as_ref(), "a store that can delete must list locks without holders");
    if let Some(state) = find(&listed, &key) {
        client.delete(&key, state).await;
    }
    client.reads(&key, None, "the version in a listing must be that of the record").await;
}
