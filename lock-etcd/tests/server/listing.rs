//! `list` pages in the order of the names, which differs from the order of the keys.
use std::collections::BTreeSet;

use etcd_client::{PutOptions, Txn, TxnOp};
use lock_core::Backend;
use lock_lab::acquires;

use crate::support::{Etcd, claim};

/// Writes a claim for each pair of a name and an owner, as the backend would.
async fn put_claims(etcd: &Etcd, claims: impl IntoIterator<Item = (&str, u32)>) {
    let lease = etcd.plain.lease_client().grant(600, None).await.unwrap().id();
    let puts = Vec::from_iter(claims.into_iter().map(|(name, owner)| {
        let key = format!("lock/{}/{owner:032x}", name.replace('/', "\t"));
        TxnOp::put(key, "1700000000000 1 host", Some(PutOptions::new().with_lease(lease)))
    }));
    for batch in puts.chunks(128) {
        etcd.plain.kv_client().txn(Txn::new().and_then(batch)).await.unwrap();
    }
}

async fn assert_lists(etcd: &Etcd, prefix: &str, names: &BTreeSet<String>) {
    let listed = etcd.client().list(prefix).await.unwrap();
    let expected = names.iter().filter(|name| name.starts_with(prefix));
    assert!(listed.iter().map(|holder| holder.name.as_str()).eq(expected), "{prefix:?}: {} listed", listed.len());
}

pub(crate) async fn pages_contain_each_lock_once_in_name_order() {
    let etcd = Etcd::start().await;
    let mut random = fastrand::Rng::with_seed(1);
    let mut names = BTreeSet::new();
    while names.len() < 3000 {
        names.insert(String::from_iter((0..random.u8(1..7)).flat_map(|_| random.choice([' ', '.', '/', '0', 'é']))));
    }
    put_claims(&etcd, names.iter().map(|name| (name.as_str(), 1))).await;
    let first = etcd.backend().list("", None).await.unwrap();
    assert!(first.items.len() <= 1000 && first.next.is_some(), "{} in the first page", first.items.len());
    for prefix in ["", "/", "é.", "none"] {
        assert_lists(&etcd, prefix, &names).await;
    }
}

pub(crate) async fn a_queue_longer_than_a_page_is_listed_with_its_holder() {
    let etcd = Etcd::start().await;
    let backend = etcd.backend();
    let mut tokens = Vec::new();
    for name in ["a", "b", "c"] {
        tokens.push(Some(acquires(&backend, &mut claim(name)).await.token));
    }
    // These keys sort before the holder's.
    put_claims(&etcd, (0..2500).map(|owner| ("b", owner))).await;
    assert_eq!(Vec::from_iter(etcd.client().list("").await.unwrap().iter().map(|holder| holder.token)), tokens);
}

pub(crate) async fn fifty_thousand_locks_are_listed_with_the_default_timeout() {
    let etcd = Etcd::start().await;
    let names = BTreeSet::from_iter((0..50_000).map(|number| format!("orders/eu-{number}")));
    put_claims(&etcd, names.iter().map(|name| (name.as_str(), 1))).await;
    assert_lists(&etcd, "", &names).await;
}
