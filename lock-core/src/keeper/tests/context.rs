//! The decisions that depend on the client as a whole.
use std::sync::Arc;

use tokio::sync::oneshot;
use tokio::time::sleep;

use super::{context, ms, name};
use crate::{MemoryBackend, Mode, TestLocks};

#[tokio::test(start_paused = true)]
async fn a_backlog_that_has_been_full_for_a_tenth_of_a_calls_wait_sheds_that_call() {
    let context = context(MemoryBackend::new());
    let metrics = context.metrics.for_lock(None);
    let is_accepted = |wait: Option<u64>| {
        let deadline = wait.map(|wait| context.clock.now() + ms(wait));
        context.check_backlog(&name(), deadline, &metrics).is_ok()
    };
    (0..20_000).for_each(|_| context.admission.backlog.add());
    assert!(is_accepted(Some(0)));
    sleep(ms(500)).await;
    assert_eq!([None, Some(5000), Some(4999)].map(is_accepted), [true, true, false]);
    sleep(ms(1)).await;
    assert!(!is_accepted(None));
}

#[tokio::test(start_paused = true)]
async fn replies_are_batched_only_for_many_claims_on_a_dedicated_thread() {
    for (is_external, claims, is_batched) in [(false, 32, false), (false, 33, true), (true, 33, false)] {
        let mut context = context(MemoryBackend::new());
        context.is_on_external_runtime = is_external;
        let register = |_| context.keepers.register(&name(), &context.queues.bypass(&name(), Mode::Exclusive));
        let _keepers = Vec::from_iter((0..claims).map(register));
        let (sender, receiver) = oneshot::channel();
        assert!(context.reply(sender, ()));
        assert_eq!(receiver.is_empty(), is_batched, "{is_external} {claims}");
        receiver.await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_dropped_client_leaves_no_task_behind() {
    let client = TestLocks::new().client();
    let context = Arc::downgrade(client.context());
    client.lock("a").await.unwrap().finish().await.unwrap();
    drop(client);
    sleep(ms(1)).await;
    assert_eq!(context.strong_count(), 0);
}

#[tokio::test(start_paused = true)]
async fn the_leak_check_sees_each_part_that_is_in_use() {
    let context = context(MemoryBackend::new());
    let tickets = Vec::from_iter((0..33).map(|_| context.queues.join(&name(), Mode::Exclusive)));
    let _keepers = Vec::from_iter(tickets.iter().map(|ticket| context.keepers.register(&name(), ticket)));
    let _takeover = context.takeovers.count();
    let _release = context.release_limit.acquire().await;
    context.reply(oneshot::channel().0, ());
    let in_use = context.usage().into_iter().filter(|(_, size)| *size > 0).map(|(what, _)| what);
    assert_eq!(
        Vec::from_iter(in_use),
        ["keepers", "takeovers", "local queues", "releases in flight", "batches of replies"]
    );
}
