use std::collections::{BTreeMap, btree_map};
use std::future::poll_fn;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use hashbrown::HashMap;

use crate::base::{Inbox, lock};
use crate::lease::{Command, Signal};
use crate::{Error, Lease, LeaseState, LockName, Mode};

/// How many readers at the front of a queue send requests concurrently.
///
/// If only one reader sent requests, the readers of a name would get only one grant per round trip. When competing with
/// writers, they would also get only one grant between two turns of the writers.
const FRONT_READERS: usize = 16;

/// One in this many hand-offs of a lock is not [pipelined](QueueTicket::pipeline_hand_off). The lock is then free for a
/// round trip, which is the chance for a client that is not in the service's queue.
const HAND_OFFS_PER_GAP: u8 = 8;

/// The claims of one client, in a queue for each name. Only the front of a queue sends requests. The front is the first
/// waiter. If that waiter is a reader, the front also includes the readers directly behind it.
///
/// A thousand waiting writers therefore cause no more load on the service than one writer, and are served in the order
/// of their arrival.
#[derive(Default)]
pub(crate) struct LocalQueues {
    by_name: Mutex<HashMap<LockName, Queue>>,
    last_ticket: AtomicU64,
    inbox: Arc<Inbox>,
}

#[derive(Default)]
struct Queue {
    writer: Option<Writer>,
    /// The shared holders, by the numbers of their tickets.
    readers: BTreeMap<u64, Arc<Lease>>,
    waiting: Waiters,
    /// The error of the last request from the queue's front, if that request has failed.
    outage: Option<Error>,
    /// How many writers have released the lock since the last gap.
    hand_offs: u8,
}

/// The exclusive holder.
struct Writer {
    ticket: u64,
    lease: Arc<Lease>,
    /// Becomes `false` when the next waiter may send its request behind this holder's release.
    blocks_waiters: bool,
}

impl Queue {
    /// Returns the leases that conflict with a claim in this mode.
    fn conflicting(&self, mode: Mode) -> impl Iterator<Item = &Arc<Lease>> {
        let readers = if mode == Mode::Exclusive { self.readers.values() } else { btree_map::Values::default() };
        self.writer.iter().map(|writer| &writer.lease).chain(readers)
    }

    /// Returns the waiters that may send requests. A waiting writer sends requests even while readers of this client
    /// hold the lock, since its requests have to block new readers of other clients.
    fn front(&self) -> impl Iterator<Item = &Waiter> {
        let is_blocked = self.writer.as_ref().is_some_and(|writer| writer.blocks_waiters);
        let head = if is_blocked { None } else { self.waiting.head.as_ref() };
        let max_followers = if head.is_some_and(|head| head.mode == Mode::Shared) { FRONT_READERS - 1 } else { 0 };
        let readers = self.waiting.others.values().take(max_followers).take_while(|waiter| waiter.mode == Mode::Shared);
        head.into_iter().chain(readers)
    }

    fn wake_front(&self) {
        self.front().for_each(|waiter| waiter.signal.notify());
    }
}

/// The waiters, by the numbers of their tickets. Most of the time there is only one waiter, so the first is stored in
/// `head`, which needs no allocation.
#[derive(Default)]
struct Waiters {
    /// The first waiter. If this is `None`, `others` is empty too.
    head: Option<Waiter>,
    others: BTreeMap<u64, Waiter>,
}

struct Waiter {
    ticket: u64,
    mode: Mode,
    signal: Arc<Signal>,
}

impl Waiters {
    fn push(&mut self, waiter: Waiter) {
        if self.head.is_some() {
            self.others.insert(waiter.ticket, waiter);
        } else {
            self.head = Some(waiter);
        }
    }

    fn remove(&mut self, ticket: u64) {
        if self.head.as_ref().is_some_and(|head| head.ticket == ticket) {
            self.head = self.others.pop_first().map(|(_, next)| next);
        } else {
            self.others.remove(&ticket);
        }
    }
}

/// A claim's place in its queue. Dropping the ticket removes the claim from the queue.
pub(crate) struct QueueTicket {
    queues: Arc<LocalQueues>,
    pub(super) name: LockName,
    pub(super) number: u64,
    mode: Mode,
    is_in_queue: bool,
    /// Notified when it may be this ticket's turn.
    pub(super) signal: Arc<Signal>,
}

/// What a waiter reads from its queue.
#[derive(Default)]
pub(super) struct Position {
    pub(super) is_at_front: bool,
    /// The outage that the front has reported.
    pub(super) outage: Option<Error>,
}

impl LocalQueues {
    pub(super) fn new(inbox: &Arc<Inbox>) -> Self {
        Self { inbox: Arc::clone(inbox), ..Self::default() }
    }

    /// Returns a ticket at the end of the queue.
    pub(crate) fn join(self: &Arc<Self>, name: &LockName, mode: Mode) -> QueueTicket {
        let mut names = lock(&self.by_name);
        // Assign the ticket's number while holding the mutex. Otherwise a waiter that joins later could have a lower
        // number, and get ahead of a waiter that is already at the front.
        let mut ticket = self.bypass(name, mode);
        ticket.is_in_queue = true;
        let waiter = Waiter { ticket: ticket.number, mode, signal: Arc::clone(&ticket.signal) };
        names.entry(name.clone()).or_default().waiting.push(waiter);
        ticket
    }

    /// Returns a ticket for a claim that does not wait.
    pub(crate) fn bypass(self: &Arc<Self>, name: &LockName, mode: Mode) -> QueueTicket {
        let number = self.last_ticket.fetch_add(1, Ordering::Relaxed);
        QueueTicket {
            queues: Arc::clone(self),
            name: name.clone(),
            number,
            mode,
            is_in_queue: false,
            signal: Arc::new(Signal::new(&self.inbox)),
        }
    }

    /// Returns whether this client certainly holds the lock in a mode that conflicts with `mode`.
    pub(crate) fn is_held_against(&self, name: &LockName, mode: Mode) -> bool {
        lock(&self.by_name).get(name).is_some_and(|queue| queue.conflicting(mode).any(|lease| lease.is_held()))
    }

    /// Returns the error of the last request from the queue's front, if that failed.
    pub(crate) fn outage(&self, name: &LockName) -> Option<Error> {
        lock(&self.by_name).get(name).and_then(|queue| queue.outage.clone())
    }

    /// Records for the tasks that wait for `name` that the service is unavailable (`Some`) or is responding (`None`).
    pub(crate) fn report_outage(&self, name: &LockName, outage: Option<Error>) {
        if let Some(queue) = lock(&self.by_name).get_mut(name) {
            queue.outage = outage;
        }
    }

    /// Explains why a lock could not be acquired in this mode.
    pub(crate) fn describe_holder(&self, name: &LockName, mode: Mode) -> &'static str {
        let names = lock(&self.by_name);
        let leases = names.get(name).into_iter().flat_map(|queue| queue.conflicting(mode));
        let local_holder =
            leases.map(|lease| (lease.state(), lease.mode())).find(|(state, _)| *state != LeaseState::Lost);
        match local_holder {
            None if mode == Mode::Exclusive => "another client holds it",
            None => "a writer holds it or is waiting for it",
            Some((LeaseState::Released, _)) => "this client has not finished releasing it",
            Some((_, Mode::Exclusive)) => "this or another task of the client holds it; locks are not re-entrant",
            Some((_, Mode::Shared)) => "this client holds it in shared mode, which cannot be upgraded",
        }
    }

    #[cfg(feature = "test-util")]
    pub(super) fn usage(&self) -> super::Usage {
        let Self { by_name, last_ticket: _, inbox: _ } = self;
        vec![("local queues", lock(by_name).len())]
    }

    /// Makes this client's holders of a name check with the service that they still hold it.
    pub(crate) fn verify(&self, name: &LockName) {
        let names = lock(&self.by_name);
        let Some(queue) = names.get(name) else { return };
        for lease in queue.conflicting(Mode::Exclusive) {
            lease.commands.send(Command::Verify);
        }
    }
}

impl QueueTicket {
    /// Returns whether this ticket's claim may send requests.
    pub(crate) fn is_at_front(&self) -> bool {
        self.position().is_at_front
    }

    pub(super) fn position(&self) -> Position {
        let names = lock(&self.queues.by_name);
        let Some(queue) = names.get(&self.name) else { return Position::default() };
        let is_at_front = queue.front().any(|waiter| waiter.ticket == self.number);
        Position { is_at_front, outage: queue.outage.clone() }
    }

    /// Waits until [`is_at_front`](Self::is_at_front) is true. Call this only on a ticket that no keeper uses.
    pub(crate) async fn reach_front(&self) {
        while !self.is_at_front() {
            poll_fn(|cx| self.signal.poll(cx)).await;
        }
    }

    /// Makes this ticket's claim a holder.
    pub(crate) fn hold(&mut self, lease: Arc<Lease>) {
        self.is_in_queue = true;
        let mut names = lock(&self.queues.by_name);
        let queue = names.entry(self.name.clone()).or_default();
        queue.waiting.remove(self.number);
        queue.outage = None;
        match self.mode {
            Mode::Exclusive => queue.writer = Some(Writer { ticket: self.number, lease, blocks_waiters: true }),
            Mode::Shared => {
                queue.readers.insert(self.number, lease);
                queue.wake_front();
            }
        }
    }

    /// Returns the lease of this ticket's claim, or `None` if the claim is not a holder.
    pub(crate) fn lease(&self) -> Option<Arc<Lease>> {
        let names = lock(&self.queues.by_name);
        let queue = names.get(&self.name)?;
        match &queue.writer {
            Some(writer) if writer.ticket == self.number => Some(Arc::clone(&writer.lease)),
            _ => queue.readers.get(&self.number).cloned(),
        }
    }

    /// Lets the next waiter send its request before this writer's release has a response. Call this just before the
    /// release is sent, without yielding in between. The waiter then runs before any task that the backend wakes, so
    /// the backend can combine both requests.
    pub(super) fn pipeline_hand_off(&self) {
        let mut names = lock(&self.queues.by_name);
        let Some(queue) = names.get_mut(&self.name) else { return };
        let Some(writer) = queue.writer.as_mut().filter(|writer| writer.ticket == self.number) else { return };
        queue.hand_offs = (queue.hand_offs + 1) % HAND_OFFS_PER_GAP;
        writer.blocks_waiters = queue.hand_offs == 0;
        queue.front().for_each(|waiter| waiter.signal.notify_directly());
    }

    /// Leaves the queue, so that the next waiter can send requests. If a holder leaves because its last request has
    /// failed, `outage` is that error, which is passed on to the waiters. A waiter's `outage` is ignored.
    pub(super) fn leave(&mut self, outage: Option<Error>) {
        if !self.is_in_queue {
            return;
        }
        self.is_in_queue = false;
        let mut names = lock(&self.queues.by_name);
        let Some(queue) = names.get_mut(&self.name) else { return };
        queue.waiting.remove(self.number);
        let was_writer = queue.writer.take_if(|writer| writer.ticket == self.number).is_some();
        let was_reader = queue.readers.remove(&self.number).is_some();
        let was_holder = was_writer || was_reader;
        if queue.waiting.head.is_some() {
            if was_holder && outage.is_some() {
                queue.outage = outage;
            }
            queue.wake_front();
        } else if queue.writer.is_none() && queue.readers.is_empty() {
            names.remove(&self.name);
        }
    }
}

impl Drop for QueueTicket {
    fn drop(&mut self) {
        self.leave(None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_queue_moves_on_when_its_head_leaves() {
        let queues = Arc::<LocalQueues>::default();
        let name = LockName::new("a").unwrap();
        let [first, second, third] = std::array::from_fn(|_| queues.join(&name, Mode::Exclusive));
        assert_eq!([&first, &second, &third].map(QueueTicket::is_at_front), [true, false, false]);
        drop(second);
        assert!(!third.is_at_front());
        drop(first);
        assert!(third.is_at_front());
        drop(third);
        assert!(lock(&queues.by_name).is_empty());
    }

    #[test]
    fn an_outage_is_visible_to_later_waiters_until_it_is_cleared() {
        let queues = Arc::<LocalQueues>::default();
        let name = LockName::new("a").unwrap();
        let _first = queues.join(&name, Mode::Exclusive);
        let second = queues.join(&name, Mode::Exclusive);
        queues.report_outage(&name, Some(Error::unsupported("fly")));
        assert!(second.position().outage.is_some());
        queues.report_outage(&name, None);
        assert!(second.position().outage.is_none());
    }

    #[test]
    fn the_front_has_a_limited_number_of_readers() {
        let queues = Arc::<LocalQueues>::default();
        let name = LockName::new("a").unwrap();
        let readers = Vec::from_iter((0..=FRONT_READERS).map(|_| queues.join(&name, Mode::Shared)));
        assert_eq!(readers.iter().position(|reader| !reader.is_at_front()), Some(FRONT_READERS));
    }
}
