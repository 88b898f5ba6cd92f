//! Every future can be spawned, and every type shared as its docs say.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{
    Election, Lease, LeaseSet, Lock, LockClient, LockGuard, LockSet, Lost, MultiLock, Observer, PeriodicJob, Permit,
    Semaphore,
};
use static_assertions::{assert_impl_all, assert_not_impl_any};

assert_impl_all!(LockClient: Clone, Send, Sync);
assert_impl_all!(Lock: Clone, Send, Sync);
assert_impl_all!(LockGuard: Send, Sync);
assert_impl_all!(Lease: Send, Sync);
assert_impl_all!(Lost: Clone, Send, Sync, Future);
assert_impl_all!(Semaphore: Clone, Send, Sync);
assert_impl_all!(MultiLock: Clone, Send, Sync);
assert_impl_all!(Election: Clone, Send, Sync);
assert_impl_all!(PeriodicJob: Clone, Send, Sync);
assert_impl_all!(LeaseSet: Clone, Send, Sync);
assert_impl_all!(Permit: Send, Sync);
assert_impl_all!(LockSet: Send, Sync);
assert_impl_all!(Observer: Send, Unpin, futures_util::Stream);
// A guard has the methods of its lease. If a lease were `Clone`, `guard.clone()` would compile, but the clone would
// not keep the lock.
assert_not_impl_any!(Lease: Clone);

fn spawnable<F: Future + Send>(_: F) {}

/// The test is that this compiles. It is never run.
#[expect(dead_code, reason = "checked by the compiler")]
fn every_future_is_send(client: &'static LockClient, lock: &'static Lock, guard: &'static LockGuard) {
    spawnable(client.list(""));
    spawnable(client.preflight());
    spawnable(client.check_health(Duration::ZERO));
    spawnable(client.close(Duration::ZERO));
    spawnable(client.drain(Duration::ZERO));
    spawnable(lock.acquire());
    spawnable(lock.try_acquire());
    spawnable(lock.run(async |lease: Arc<Lease>| lease.token()));
    spawnable(lock.inspect());
    spawnable(lock.force_release(None));
    spawnable(guard.extend(Duration::ZERO));
    spawnable(guard.release());
    spawnable(guard.lost());
}

#[expect(dead_code, reason = "checked by the compiler")]
fn every_future_of_a_primitive_is_send(client: &LockClient, set: LockSet, permit: Permit, mut observer: Observer) {
    spawnable(client.semaphore("a", 1).run(async |slot, _| slot));
    spawnable(client.all([client.lock("a")]).run(async |leases| leases.token("a")));
    spawnable(client.election("a").campaign(|lease| async move { lease.token() }));
    spawnable(client.lock("a").run_once_per(Duration::ZERO, async |lease| lease.token()));
    spawnable(client.lock("a").succeed_once_per(Duration::ZERO, async |lease| Ok::<_, ()>(lease.token())));
    spawnable(client.lock("a").every(Duration::ZERO).run_once(async |lease| Ok::<_, ()>(lease.token())));
    let job = client.lock("a").every(Duration::ZERO);
    spawnable(job.run_until_stopped(async |_| Err::<(), Box<dyn std::error::Error>>("not Send".into())));
    spawnable(observer.next());
    spawnable(permit.finish());
    spawnable(set.extend(Duration::ZERO));
    spawnable(set.release());
    spawnable(set.finish());
}
