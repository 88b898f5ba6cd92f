//! What shared locks leave on disk, and how they recover.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use futures_util::future::join_all;
use lock_core::{Backend, Claim, Extension, Mode, Release};
use lock_file::{FileBackend, FileConfig};

use crate::lab::{IS_PORTABLE, Lab, TTL, claim, files, for_ttl, granted, is_contended, name};

async fn acquire_reader(backend: &FileBackend) -> Claim {
    let mut reader = claim("a");
    reader.mode = Mode::Shared;
    reader.token = Some(granted(backend.try_acquire_shared(&reader).await).token);
    reader
}

fn highest_record(lab: &Lab) -> String {
    fs::read_to_string(files(&lab.path("a")).into_iter().max().unwrap()).unwrap()
}

#[tokio::test]
async fn a_crowd_of_readers_is_granted_and_leaves_one_free_record() {
    // The portable code refuses a shared directory.
    for is_shared in [false, !IS_PORTABLE] {
        let lab = Lab::new();
        if is_shared {
            fs::set_permissions(lab.path(""), fs::Permissions::from_mode(0o1777)).unwrap();
        }
        let backend = FileBackend::new(FileConfig::new(lab.path("")).with_shared(is_shared));
        let readers = join_all((0..32).map(|_| acquire_reader(&backend))).await;
        let holders = backend.holders(&name("a")).await.unwrap();
        assert!(holders.len() == 32 && holders.is_sorted_by(|one, next| one.token < next.token), "{holders:?}");
        join_all(readers.iter().map(async |reader| {
            assert_eq!(backend.extend(&for_ttl(reader, TTL * 2)).await.unwrap(), Extension::extended(TTL * 2));
            assert_eq!(backend.release(reader).await.unwrap(), Release::Released);
        }))
        .await;
        assert!(highest_record(&lab).contains("\nheld 0\n") && files(&lab.path("a/.claims")).is_empty());
    }
}

#[tokio::test]
async fn one_cover_serves_the_extensions_of_all_readers() {
    let lab = Lab::new();
    let backend = lab.backend();
    let readers = [acquire_reader(&backend).await, acquire_reader(&backend).await, acquire_reader(&backend).await];
    let mut group_leases = Vec::new();
    for reader in &readers {
        assert_eq!(backend.extend(&for_ttl(reader, TTL * 2)).await.unwrap(), Extension::extended(TTL * 2));
        group_leases.push(highest_record(&lab));
    }
    assert!(
        group_leases[0].contains("\ngeneration 4\n") && group_leases.iter().all(|lease| *lease == group_leases[0]),
        "{group_leases:?}"
    );
}

#[tokio::test]
async fn a_reader_that_is_still_joining_blocks_writers_and_is_not_shown() {
    let lab = Lab::new();
    let backend = lab.backend();
    acquire_reader(&backend).await;
    let entry = files(&lab.path("a/.claims")).remove(0);
    fs::write(&entry, fs::read_to_string(&entry).unwrap().replace("\nlasts 1\n", "\nlasts 0\n")).unwrap();
    assert_eq!(backend.holders(&name("a")).await.unwrap(), []);
    assert!(is_contended(&backend.try_acquire(&claim("a")).await));
}

#[tokio::test]
async fn a_damaged_entry_holds_the_lock_as_long_as_its_cover() {
    let lab = Lab::new();
    let backend = lab.backend();
    acquire_reader(&backend).await;
    let damaged = files(&lab.path("a/.claims")).remove(0);
    let other = acquire_reader(&backend).await;
    fs::write(&damaged, "").unwrap();
    assert_eq!(backend.extend(&for_ttl(&other, TTL * 2)).await.unwrap(), Extension::extended(TTL * 2));
    assert_eq!(backend.release(&other).await.unwrap(), Release::Released);
    assert!(is_contended(&backend.try_acquire(&claim("a")).await));
    assert!(backend.inspect(&name("a")).await.unwrap().is_some());

    assert_eq!(backend.force_release(&name("a"), None).await.unwrap(), Release::Released);
    backend.release(&acquire_reader(&backend).await).await.unwrap();
    assert!(!damaged.exists());
}

#[tokio::test]
async fn readers_that_were_force_released_and_have_ended_leave_the_cover() {
    let lab = Lab::new();
    let backend = lab.backend();
    acquire_reader(&backend).await;
    for _ in 0..3 {
        let reader = acquire_reader(&backend).await;
        assert_eq!(backend.force_release(&reader.name, reader.token).await.unwrap(), Release::Released);
        assert!(
            highest_record(&lab).contains(&format!("\nlabel shared 1 {}\n", reader.token.unwrap())),
            "{}",
            highest_record(&lab)
        );
        assert_eq!(backend.release(&reader).await.unwrap(), Release::NotHeld);
    }
}
