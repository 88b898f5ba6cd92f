//! A client refuses a directory that a client for the other platform uses.
use std::fs;

use lock_core::{Backend, ErrorKind, Mode};

use crate::lab::{IS_PORTABLE, Lab, TEMPORARIES, claim, files, granted, name};

fn mark_as_foreign(lab: &Lab) {
    if IS_PORTABLE {
        fs::create_dir(lab.path(".tmp")).unwrap();
    } else {
        fs::write(lab.path(".tmp"), "").unwrap();
    }
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: lock_core::Result<T>) {
    let error = result.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains("cannot share"), "{error}");
}

#[tokio::test]
async fn nothing_is_read_or_written_in_a_directory_of_the_other_platform() {
    let lab = Lab::new();
    let early = lab.backend();
    assert!(early.inspect(&name("a")).await.unwrap().is_none());
    mark_as_foreign(&lab);
    assert_refused(lab.backend().inspect(&name("a")).await);
    assert_refused(lab.backend().clear_watermark(&name("a")).await);
    for backend in [early, lab.backend()] {
        assert_refused(backend.try_acquire(&claim("a")).await);
        assert_refused(backend.raise_watermark(&name("a"), 1).await);
    }
    assert_eq!(files(&lab.path("")), [lab.path(".tmp")]);
}

#[tokio::test]
async fn a_reader_of_the_other_platform_is_not_taken_for_dead() {
    let lab = Lab::new();
    let backend = lab.backend();
    let mut reader = claim("a");
    reader.mode = Mode::Shared;
    granted(backend.try_acquire_shared(&reader).await);
    fs::rename(lab.path(TEMPORARIES), lab.path(".elsewhere")).unwrap();
    let _ = fs::remove_file(lab.path(".tmp"));
    mark_as_foreign(&lab);
    assert_refused(backend.inspect(&name("a")).await);
    assert_eq!(files(&lab.path("a/.claims")).len(), 1);
}
