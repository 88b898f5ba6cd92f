//! A refused blocking call does not run the panic hook. It is a program of its own, since the hook is global.
use std::sync::atomic::{AtomicBool, Ordering};

use lock_core::{ErrorKind, LockClient, MemoryBackend};
use tokio::runtime::Builder;
use tokio::task::{LocalSet, coop};

static HAS_PANICKED: AtomicBool = AtomicBool::new(false);

#[test]
fn a_refusal_in_main_or_in_a_task_does_not_panic() {
    let lock = LockClient::new(MemoryBackend::new()).lock("a");
    let call = || {
        let lock = lock.clone();
        async move { assert_eq!(lock.acquire_blocking().unwrap_err().kind(), ErrorKind::Unsupported) }
    };
    std::panic::set_hook(Box::new(|_| HAS_PANICKED.store(true, Ordering::Relaxed)));
    for mut builder in [Builder::new_current_thread(), Builder::new_multi_thread()] {
        builder.build().unwrap().block_on(async {
            call().await;
            LocalSet::new().run_until(call()).await;
            tokio::spawn(call()).await.unwrap();
            tokio::spawn(coop::unconstrained(call())).await.unwrap();
        });
    }
    drop(std::panic::take_hook());
    assert!(!HAS_PANICKED.load(Ordering::Relaxed));
}
