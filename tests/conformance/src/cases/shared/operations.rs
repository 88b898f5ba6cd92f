//! Inspecting, listing and force-releasing a lock with several holders.
use lock_core::{Backend, ErrorKind, Holder, Release};
use tokio::time::sleep;

use crate::suite::case::cases;
use crate::suite::failure::ensure;
use crate::trial::client_checks::ResultChecks;
use crate::{Contender, Trial};

cases! { "shared_operations":
    shared_claims_are_unsupported_unless_declared since 4,
    all_holders_are_shown_and_no_waiter since 4 needs Shared,
    a_shared_lock_is_listed_once since 4 needs Shared List,
    force_release_ends_all_readers_and_no_waiter since 4 needs Shared ForceRelease,
    force_release_with_a_token_ends_one_reader since 4 needs Shared ForceRelease,
    a_force_released_reader_is_notified since 4 needs Shared ForceRelease PushedLoss,
}

/// Returns three readers that hold the lock, in the order of their tokens.
async fn readers(t: &Trial) -> Vec<Contender> {
    let (one, other) = (t.contender(), t.contender());
    let mut readers: Vec<Contender> = Vec::new();
    for client in [&one, &other, &one] {
        let mut reader = client.sibling().shared();
        if let Some(token) = readers.last().and_then(|last| last.claim().token) {
            reader = reader.with_token_above(token);
        }
        reader.acquires().await;
        readers.push(reader);
    }
    readers
}

/// Checks that the holders that `call` has returned match the `expected` contenders, in the same order.
#[track_caller]
fn check_shown(call: &str, shown: &[Holder], expected: &[Contender]) {
    let matches = |(shown, expected): (&Holder, &Contender)| {
        let claim = expected.claim();
        shown.mode == claim.mode && shown.token.is_none_or(|token| Some(token) == claim.token)
    };
    let claims = Vec::from_iter(expected.iter().map(Contender::claim).map(|claim| (claim.mode, claim.token)));
    let is_correct = shown.len() == expected.len() && shown.iter().zip(expected).all(matches);
    ensure!(is_correct, "expected {call} to report {claims:?}, got {shown:?}");
}

async fn shared_claims_are_unsupported_unless_declared(t: &Trial) {
    let mut reader = t.contender().shared();
    if t.capabilities().can_share {
        reader.acquires().await;
        return;
    }
    reader.tries_allowing_errors().await.fails_with(ErrorKind::Unsupported);
    t.contender().acquires().await;
}

async fn all_holders_are_shown_and_no_waiter(t: &Trial) {
    let backend = t.open();
    let check = async |expected: &[Contender]| {
        check_shown("holders", &backend.holders(t.name()).await.succeeds(), expected);
        // `inspect` reports only the first holder, if there is one.
        check_shown("inspect", t.holder().await.as_slice(), &expected[..expected.len().min(1)]);
    };
    check(&[]).await;
    let mut readers = readers(t).await;
    let mut writer = t.contender().queueing();
    let mut later = t.contender().shared().queueing();
    writer.is_refused().await;
    later.is_refused().await;
    while !readers.is_empty() {
        check(&readers).await;
        writer.is_refused().await;
        readers.remove(0).releases().await;
    }
    writer.acquires().await;
    check(&[writer]).await;
}

async fn a_shared_lock_is_listed_once(t: &Trial) {
    let readers = readers(t).await;
    check_shown("list", &t.client().list(t.name().as_str()).await.succeeds(), &readers[..1]);
}

async fn force_release_ends_all_readers_and_no_waiter(t: &Trial) {
    let readers = readers(t).await;
    let mut writer = t.contender().queueing();
    writer.is_refused().await;
    let release = t.force_releases(None).await;
    ensure!(release == Release::Released, "force_release of a shared lock returned {release:?}");
    writer.acquires().await;
    for mut reader in readers {
        reader.extend_reports_lost().await;
    }
}

async fn force_release_with_a_token_ends_one_reader(t: &Trial) {
    let mut readers = readers(t).await;
    let mut writer = t.contender();
    // Force-release the middle reader, then the first, then the last. Each index refers to the readers that remain.
    for index in [1, 0, 0] {
        writer.is_refused().await;
        let mut reader = readers.remove(index);
        for expected in [Release::Released, Release::NotHeld] {
            let release = t.force_releases(reader.claim().token).await;
            ensure!(release == expected, "expected {expected:?} from force_release of {reader}, got {release:?}");
        }
        reader.extend_reports_lost().await;
        for other in &mut readers {
            other.extends().await;
        }
    }
    writer.acquires().await;
}

async fn a_force_released_reader_is_notified(t: &Trial) {
    let readers = readers(t).await;
    let last_token = readers.last().and_then(|last| last.claim().token);
    let watch = |mut reader: Contender| tokio::spawn(async move { reader.is_notified_of_loss().await });
    let mut watching = Vec::from_iter(readers.into_iter().map(watch));
    sleep(t.ttl() / 10).await;
    t.force_releases(last_token).await;
    t.join_all(watching.pop()).await;
    t.force_releases(None).await;
    t.join_all(watching).await;
}
