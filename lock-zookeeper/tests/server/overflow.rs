//! A lock whose znode has had 2^31 children.
use futures_util::future::join_all;
use lock_core::{Backend, Watching};
use lock_lab::{Data, acquires, is_refused, soon};

use crate::support::{Ensemble, claim};

/// Returns a server snapshot in which the next child of `/lock/a` gets the number `sequence`.
fn snapshot(sequence: i32) -> Vec<u8> {
    let string = |text: &str| [&(text.len() as i32).to_be_bytes(), text.as_bytes()].concat();
    // Magic, version and database ID; no sessions and no ACLs.
    let mut bytes = [&b"ZKSN"[..], &2_i32.to_be_bytes(), &[0xff; 8], &[0; 8]].concat();
    for (path, cversion) in [("", 0), ("/zookeeper", 0), ("/lock", 0), ("/lock/a", sequence)] {
        // Path, data, the open ACL, and a stat that is zero except for `cversion`.
        bytes
            .extend([&string(path)[..], &string(""), &[0xff; 8], &[0; 36], &cversion.to_be_bytes(), &[0; 20]].concat());
    }
    bytes.extend(string("/"));
    bytes.extend(u64::from(adler2::adler32_slice(&bytes)).to_be_bytes());
    bytes.extend(string("/"));
    bytes
}

/// Field case A33.
pub(crate) async fn there_is_one_holder_when_the_sequence_number_repeats() {
    let Ensemble { servers, .. } = Ensemble::start().await;
    servers[0].kill().unwrap();
    let data = servers[0].directory().join("data/version-2");
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::create_dir(&data).unwrap();
    std::fs::write(data.join("snapshot.0"), snapshot(i32::MAX - 1)).unwrap();
    servers[0].restart(Data::Kept).await.unwrap();
    let ensemble = Ensemble::of(servers).await;
    let backend = ensemble.backend();

    let mut claims = Vec::from_iter((0..16).map(|_| claim("a")));
    claims.iter_mut().for_each(|claim| claim.may_queue = true);
    acquires(&backend, &mut claims[0]).await;
    for claim in &mut claims[1..8] {
        is_refused(&backend, claim).await;
    }
    // Overlapping creates can get negative numbers.
    join_all(claims[8..].iter_mut().map(|claim| is_refused(&backend, claim))).await;
    let znodes = ensemble.znodes("a").await;
    assert!(znodes.iter().filter(|znode| znode.ends_with("lock-2147483647")).count() >= 7, "{znodes:?}");

    for next in 1..claims.len() {
        let (released, ()) =
            tokio::join!(backend.release(&claims[next - 1]), soon(backend.watch(&claims[next], Watching::Turn)));
        released.unwrap();
        for waiter in &mut claims[next + 1..] {
            is_refused(&backend, waiter).await;
        }
        acquires(&backend, &mut claims[next]).await;
        assert!(claims[next].token > claims[next - 1].token);
        assert_eq!(backend.inspect(&claims[next].name).await.unwrap().unwrap().token, claims[next].token);
    }
}
