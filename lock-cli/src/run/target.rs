//! What `lockctl run` acquires: a lock, a set of locks, a permit of a semaphore, the lock of a periodic job, or a
//! detached lock.
use std::collections::HashSet;
use std::time::Duration;

use lock_core::internal::quoted;
use lock_core::unstable::{self, FirstAttempt, PeriodicRun};
use lock_core::{Error, Holder, Lock, LockClient, LockName, Mode, MultiLock, Result, Semaphore};
use rustix::system::uname;

use crate::exit::warn;
use crate::holder::describe;
use crate::job::with_job;
use crate::run::args::RunArgs;
use crate::run::held_locks::Held;
use crate::run::resume::{Purpose, Resume};

pub(crate) enum Target {
    Lock(Lock),
    /// A set of locks. The second field lists the same locks in the order of the command line.
    Set(MultiLock, Vec<Lock>),
    Semaphore(Semaphore),
    Periodic(PeriodicRun),
    Resume(Resume),
}

/// Applies the options of the command line to a lock or a semaphore.
macro_rules! configure {
    ($target:expr, $args:expr) => {{
        let mut target = $target.finish_first_attempt().retry_short_lived_errors();
        if let Some(ttl) = $args.ttl {
            target = target.ttl(ttl);
        }
        if let Some(label) = &$args.label {
            target = target.label(label);
        }
        target
    }};
}

/// The lowest limit on readers of any backend. With this many readers, MySQL, Kubernetes and S3 can make a new reader
/// wait.
const LOWEST_READER_LIMIT: usize = 8;

/// A holder that blocks the acquisition.
pub(crate) struct Obstacle {
    name: LockName,
    description: String,
}

impl Target {
    pub(crate) fn new(client: &LockClient, args: &RunArgs) -> Result<Self> {
        if let Some(permits) = args.permits {
            return Ok(Self::Semaphore(configure!(client.semaphore(&args.name, permits), args)));
        }
        let lock = |name| configure!(if args.shared { client.lock(name).shared() } else { client.lock(name) }, args);
        if let Some(period) = args.once_per {
            return PeriodicRun::new(with_job(lock(args.name.as_str()), args.job.as_deref()), period)
                .map(Self::Periodic);
        }
        if let Some(ticket) = args.ticket.clone() {
            return Ok(Self::Resume(Resume { lock: lock(args.name.as_str()), ticket, purpose: Purpose::Step }));
        }
        if args.also.is_empty() {
            return Ok(Self::Lock(lock(args.name.as_str())));
        }
        let locks = Vec::from_iter(args.names().map(lock));
        Ok(Self::Set(client.all(locks.clone()), locks))
    }

    pub(crate) fn periodic_run(&self) -> Option<&PeriodicRun> {
        if let Self::Periodic(run) = self { Some(run) } else { None }
    }

    pub(crate) fn wait(self, wait: Duration) -> Self {
        match self {
            Self::Lock(lock) => Self::Lock(lock.wait(wait)),
            Self::Set(set, locks) => Self::Set(set.wait(wait), locks),
            Self::Semaphore(semaphore) => Self::Semaphore(semaphore.wait(wait)),
            Self::Periodic(run) => Self::Periodic(run.wait(wait)),
            Self::Resume(resume) => Self::Resume(Resume { lock: resume.lock.wait(wait), ..resume }),
        }
    }

    /// Returns why the last request of the running [`acquire`](Self::acquire) has failed, if it has.
    pub(crate) fn wait_error(&self) -> Option<Error> {
        self.awaited_locks().iter().find_map(unstable::wait_error)
    }

    /// Waits for the target and acquires it. Returns `None` if a periodic job is to be skipped.
    pub(crate) async fn acquire(&self) -> Result<Option<Held>> {
        Ok(match self {
            Self::Lock(lock) => Some(lock.acquire().await?.into()),
            Self::Set(set, _) => Some(set.acquire().await?.into()),
            Self::Semaphore(semaphore) => Some(semaphore.acquire().await?.into()),
            Self::Periodic(run) => run.acquire(warn).await?.map(Held::from),
            Self::Resume(resume) => Some(resume.acquire().await?.into()),
        })
    }

    /// Makes a single attempt. Contention is either `None` or a `Timeout`.
    pub(crate) async fn try_acquire(&self) -> Result<Option<Held>> {
        Ok(match self {
            Self::Lock(lock) => lock.try_acquire().await?.map(Held::from),
            Self::Set(set, _) => set.try_acquire().await?.map(Held::from),
            Self::Semaphore(semaphore) => semaphore.try_acquire().await?.map(Held::from),
            Self::Periodic(run) => run.clone().wait(Duration::ZERO).acquire(warn).await?.map(Held::from),
            Self::Resume(resume) => Self::Resume(resume.clone()).wait(Duration::ZERO).acquire().await?,
        })
    }

    /// Releases `held` after the command, or detaches it again. Returns the name of a lock that turns out to be lost.
    pub(crate) async fn end_hold(&self, held: &Held) -> Option<LockName> {
        let Self::Resume(resume) = self else { return held.release().await };
        let was_held = resume.end_step(held.first()).await;
        if was_held { None } else { Some(held.first().name().clone()) }
    }

    /// Returns the target's name for messages, such as `lock "a"`.
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Lock(lock) => format!("lock {}", quoted(lock.name())),
            Self::Periodic(run) => format!("lock {}", quoted(run.lock().name())),
            Self::Resume(resume) => format!("lock {}", quoted(resume.lock.name())),
            Self::Set(_, locks) => {
                format!("locks {}", Vec::from_iter(locks.iter().map(|lock| quoted(lock.name()))).join(", "))
            }
            Self::Semaphore(semaphore) => format!("semaphore {}", quoted(semaphore.name())),
        }
    }

    /// Returns a holder in another process that might be blocking this process. For a semaphore, it inspects only the
    /// first slot.
    pub(crate) async fn other_holder(&self) -> Result<Option<Obstacle>> {
        let count = if matches!(self, Self::Semaphore(_)) { 1 } else { usize::MAX };
        // A reader does not conflict with another reader. It explains the contention only if the target is a single
        // lock, since otherwise a different lock may be the cause.
        let is_single = matches!(self, Self::Lock(_));
        for lock in self.awaited_locks().into_iter().take(count) {
            if let Some(holder) = lock.inspect().await?
                && !is_this_process(&holder)
                && (is_single || lock.mode().conflicts_with(holder.mode))
            {
                return Ok(Some(self.obstacle(&lock, holder).await));
            }
        }
        Ok(None)
    }

    /// Returns the notice to show while waiting. `holder` is the result of [`other_holder`](Self::other_holder).
    pub(crate) fn waiting_notice(&self, holder: Option<&Obstacle>) -> String {
        let is_semaphore = matches!(self, Self::Semaphore(_));
        match holder {
            Some(holder) if !is_semaphore => {
                format!("waiting for lock {:?}, held by {}", holder.name, holder.description)
            }
            _ => format!("waiting for {}", self.describe()),
        }
    }

    /// Explains why the target was not granted. If `may_inspect` is set, this reads the holder from the service and
    /// names it in the message.
    pub(crate) async fn contention_message(&self, may_inspect: bool) -> String {
        if let Self::Semaphore(semaphore) = self {
            return format!("{} has no free permit (of {})", self.describe(), semaphore.permits());
        }
        let holder = if may_inspect { self.other_holder().await.ok().flatten() } else { None };
        if let Some(holder) = holder {
            return format!("lock {:?} is held by {}", holder.name, holder.description);
        }
        if matches!(self, Self::Resume(_)) {
            return format!("{} is held by another step with this ticket", self.describe());
        }
        if matches!(self, Self::Set(..)) {
            return format!("one of the {} is held by another client", self.describe());
        }
        let is_reader = !self.conflicts_with(Mode::Shared);
        if may_inspect && is_reader {
            format!("{} is held by a writer, or reserved for one that is waiting", self.describe())
        } else {
            format!("{} is held by another client, or reserved for one that is waiting", self.describe())
        }
    }

    /// Describes a holder. If the holder and this process are both readers, the description also says why this process
    /// still has to wait.
    async fn obstacle(&self, lock: &Lock, holder: Holder) -> Obstacle {
        let mut description = describe(&holder);
        if let Self::Resume(resume) = self
            && let Ok(name) = resume.lock.name().parse()
        {
            return Obstacle { name, description: description + ", another step with this ticket" };
        }
        if !self.conflicts_with(holder.mode) {
            description += ", and a writer is waiting";
            if lock.holders().await.is_ok_and(|readers| readers.len() >= LOWEST_READER_LIMIT) {
                description += " or the lock has too many readers";
            }
        }
        Obstacle { name: holder.name, description }
    }

    pub(crate) fn conflicts_with(&self, mode: Mode) -> bool {
        self.locks().iter().any(|lock| lock.mode().conflicts_with(mode))
    }

    /// Finds a part of the target that is held by one of `owners`, a space-separated list. Returns a description of
    /// that part, and the mode in which it is held. A semaphore counts only if the owners hold all of its permits.
    pub(crate) async fn held_by(&self, owners: &str) -> Option<(String, Mode)> {
        let owners = &HashSet::from_iter(owners.split(' '));
        if matches!(self, Self::Semaphore(_)) {
            for slot in self.locks() {
                // `?` returns `None` at the first permit that none of the owners holds.
                holder_among(&slot, owners).await?;
            }
            return Some((format!("all permits of {}", self.describe()), Mode::Exclusive));
        }
        for lock in self.locks() {
            if let Some(holder) = holder_among(&lock, owners).await {
                return Some((format!("lock {}", quoted(lock.name())), holder.mode));
            }
        }
        None
    }

    /// Returns the target's lock named `name`, which must be the name of one of the target's guards.
    pub(crate) fn lock(&self, name: &LockName) -> Lock {
        self.locks().into_iter().find(|lock| lock.name() == name.as_str()).expect("the target has this lock")
    }

    /// Returns the locks for which the acquisition waits.
    fn awaited_locks(&self) -> Vec<Lock> {
        if let Self::Resume(resume) = self { vec![resume.bearer_lock()] } else { self.locks() }
    }

    fn locks(&self) -> Vec<Lock> {
        match self {
            Self::Lock(lock) => vec![lock.clone()],
            Self::Periodic(run) => vec![run.lock().clone()],
            Self::Resume(resume) => vec![resume.lock.clone()],
            Self::Set(_, locks) => locks.clone(),
            Self::Semaphore(semaphore) => (0..semaphore.permits()).map(|slot| semaphore.slot(slot)).collect(),
        }
    }
}

/// Returns a holder of `lock` that is one of `owners`.
async fn holder_among(lock: &Lock, owners: &HashSet<&str>) -> Option<Holder> {
    // If the request fails, the acquisition will report the error.
    let holders = lock.holders().await.unwrap_or_default();
    holders.into_iter().find(|holder| owners.contains(holder.owner.as_str()))
}

fn is_this_process(holder: &Holder) -> bool {
    holder.pid == Some(std::process::id()) && holder.host.as_deref() == uname().nodename().to_str().ok()
}
