use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;
use lock_fence::{Error, FileFence};
use lock_lab::soon;
use tokio::time::timeout;

use crate::locks::{permit, reader, stale, writer};

pub(crate) async fn the_token_is_where_other_programs_store_it() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("order.txt");
    let token = directory.path().join("order.txt.token");
    fs::write(&token, "00000000000000000007").unwrap();
    assert_eq!(stale(FileFence::enter(&path, &*writer(6).await).await), [6, 7]);
    assert_eq!(FileFence::enter(&path, &*writer(8).await).await.unwrap().read().await.unwrap(), None);
    assert_eq!(fs::read_to_string(&token).unwrap(), "00000000000000000008");

    // A writer that knows nothing of readers is rejected after them, and a later one makes them stale.
    let shared = FileFence::enter(&path, &*reader(9).await).await.unwrap();
    assert_eq!(fs::read_to_string(&token).unwrap(), "00000000000000000009");
    FileFence::enter(&path, &*permit(3).await).await.unwrap();
    let all = fs::read_to_string(directory.path().join("order.txt.token.all")).unwrap();
    assert_eq!(all, "00000000000000000009 00000000000000000008 0:00000000000000000003");
    fs::write(&token, "00000000000000000010").unwrap();
    assert_eq!(stale(shared.read().await), [9, 10]);

    // A file with almost the same name may belong to another lock.
    FileFence::enter(directory.path().join("order.csv"), &*writer(1).await).await.unwrap();
}

pub(crate) async fn other_data_in_the_token_file_is_kept() {
    let directory = tempfile::tempdir().unwrap();
    let lease = writer(1).await;
    fs::write(directory.path().join("api.token"), "secret").unwrap();
    let error = FileFence::enter(directory.path().join("api"), &lease).await.unwrap_err();
    assert!(matches!(error, Error::InvalidRecord(_)) && !error.to_string().contains("secret"), "{error}");
    assert_eq!(fs::read_to_string(directory.path().join("api.token")).unwrap(), "secret");

    symlink("loop", directory.path().join("loop")).unwrap();
    for path in [directory.path().to_owned(), directory.path().join("loop")] {
        assert!(matches!(FileFence::enter(path, &lease).await, Err(Error::Unsupported(_))));
    }
    let error = FileFence::enter(directory.path().join("missing/file"), &lease).await.unwrap_err();
    assert!(matches!(error, Error::Store(_)) && error.to_string().contains("missing/file"), "{error}");
}

pub(crate) async fn a_write_keeps_permissions_and_links_and_leaves_no_temporary_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("data");
    let link = directory.path().join("link");
    let leftover = directory.path().join("data.token.new");
    fs::write(&path, "old").unwrap();
    fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
    symlink("data", &link).unwrap();
    fs::write(leftover, "left by a crash").unwrap();

    let old = FileFence::enter(&path, &*writer(1).await).await.unwrap();
    FileFence::enter(&link, &*writer(2).await).await.unwrap().write("new").await.unwrap();
    assert_eq!(stale(old.write("stale").await), [1, 2]);
    assert_eq!(fs::read_to_string(&path).unwrap(), "new");
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o640);
    assert!(link.is_symlink());
    let mut names = Vec::from_iter(fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().file_name()));
    names.sort();
    assert_eq!(names, ["data", "data.token", "link"]);
}

pub(crate) async fn a_write_waits_for_the_os_lock_and_can_be_cancelled() {
    let directory = tempfile::tempdir().unwrap();
    let fence = FileFence::enter(directory.path().join("data"), &*writer(1).await).await.unwrap();
    let other = File::open(directory.path().join("data.token")).unwrap();
    other.lock().unwrap();
    assert!(timeout(Duration::from_millis(200), fence.write("cancelled")).await.is_err());
    assert!(!directory.path().join("data").exists());
    other.unlock().unwrap();
    soon(fence.read()).await.unwrap();
}

pub(crate) async fn a_future_that_is_not_polled_blocks_no_holder() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("data");
    let fence = FileFence::enter(&path, &*writer(1).await).await.unwrap();
    let mut write = pin!(fence.write("old"));
    let result = write.as_mut().now_or_never();
    soon(FileFence::enter(&path, &*writer(2).await)).await.unwrap();
    let was_written = path.exists();
    assert_eq!(if let Some(result) = result { result } else { write.await }.is_ok(), was_written);
}

pub(crate) async fn the_name_of_a_lock_is_refused_unless_all_its_files_fit() {
    let directory = tempfile::tempdir().unwrap();
    let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    let enter =
        async |length| FileFence::enter_for_lock(&directory, &locks.lock("a".repeat(length)).await.unwrap()).await;
    enter(245).await.unwrap().write("fits").await.unwrap();
    assert!(matches!(enter(246).await, Err(Error::Unsupported(_))));
}
