use std::fmt::Debug;
use std::time::Duration;

use lock_core::{Error, ErrorKind, Result};
use lock_lab::soon;

/// Polls `condition` until it holds, and fails after the timeout of [`soon`].
#[track_caller]
pub fn until(mut condition: impl AsyncFnMut() -> bool) -> impl Future<Output = ()> {
    soon(async move {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
}

/// Asserts that `result` is an error of the given `kind`, and that its message contains `text`. Returns the error.
#[track_caller]
pub fn assert_fails(result: Result<impl Debug>, kind: ErrorKind, text: &str) -> Error {
    let error = result.unwrap_err();
    assert!(error.kind() == kind && error.to_string().contains(text), "expected {kind} with {text:?}: {error:?}");
    error
}
