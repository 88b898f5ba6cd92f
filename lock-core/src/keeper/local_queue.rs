use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use hashbrown::HashMap;

use super::{Bell, Command};
use crate::{Error, Lease, LeaseState, LockName};

/// The claims of one client, in a queue for each name: one may hold the lock, the others wait, and only the first of them asks the service.
///
/// So a thousand waiting tasks cost the service no more than one, and are served in the order in which they came.
#[derive(Default)]
pub(crate) struct LocalQueues {
    by_name: Mutex<HashMap<LockName, Queue>>,
    last_ticket: AtomicU64,
}

#[derive(Default)]
struct Queue {
    holder: Option<LocalHolder>,
    waiting: Waiters,
    /// The last error that the head got instead of an answer.
    trouble: Option<Error>,
}

/// The waiters, by the numbers of their tickets. Most of the time there is only one, which needs no allocation.
#[derive(Default)]
struct Waiters {
    /// The head, if there is anybody.
    head: Option<(u64, Arc<Bell>)>,
    others: BTreeMap<u64, Arc<Bell>>,
}

impl Waiters {
    fn push(&mut self, ticket: u64, bell: Arc<Bell>) {
        match self.head {
            Some(_) => _ = self.others.insert(ticket, bell),
            None => self.head = Some((ticket, bell)),
        }
    }

    fn remove(&mut self, ticket: u64) {
        if self.head.take_if(|(head, _)| *head == ticket).is_some() {
            self.head = self.others.pop_first();
        } else {
            self.others.remove(&ticket);
        }
    }

    fn len(&self) -> usize {
        usize::from(self.head.is_some()) + self.others.len()
    }
}

struct LocalHolder {
    ticket: u64,
    lease: Arc<Lease>,
}

/// A claim's place in its queue, given up by dropping it.
pub(crate) struct Ticket {
    queues: Arc<LocalQueues>,
    name: LockName,
    number: u64,
    /// Rung when it may be this ticket's turn.
    pub(crate) bell: Arc<Bell>,
}

impl LocalQueues {
    fn by_name(&self) -> MutexGuard<'_, HashMap<LockName, Queue>> {
        self.by_name.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A ticket at the end of the queue.
    pub(crate) fn join(self: &Arc<Self>, name: &LockName) -> Ticket {
        let ticket = self.beside(name);
        self.by_name().entry(name.clone()).or_default().waiting.push(ticket.number, Arc::clone(&ticket.bell));
        ticket
    }

    /// A ticket for a claim that asks once and does not wait.
    pub(crate) fn beside(self: &Arc<Self>, name: &LockName) -> Ticket {
        let number = self.last_ticket.fetch_add(1, Ordering::Relaxed);
        Ticket { queues: Arc::clone(self), name: name.clone(), number, bell: Arc::default() }
    }

    /// Whether this client holds the lock for certain.
    pub(crate) fn is_held(&self, name: &LockName) -> bool {
        self.by_name().get(name).and_then(|queue| queue.holder.as_ref()).is_some_and(|holder| holder.lease.is_held())
    }

    /// Returns the error of the last request of the queue's head, if that failed.
    pub(crate) fn trouble(&self, name: &LockName) -> Option<Error> {
        self.by_name().get(name).and_then(|queue| queue.trouble.clone())
    }

    /// Records whether the service responds, for the tasks that wait for `name`.
    pub(crate) fn report(&self, name: &LockName, trouble: Option<Error>) {
        if let Some(queue) = self.by_name().get_mut(name) {
            queue.trouble = trouble;
        }
    }

    /// Says who holds a lock that could not be acquired.
    pub(crate) fn describe_holder(&self, name: &LockName) -> &'static str {
        match self.by_name().get(name).and_then(|queue| queue.holder.as_ref()).map(|holder| holder.lease.state()) {
            None | Some(LeaseState::Lost) => "another client holds it",
            Some(LeaseState::Released) => "this client has not finished releasing it",
            Some(_) => "this client already holds it, and locks are not re-entrant",
        }
    }

    /// Lets this client's holder of a name, if there is one, check with the service that it still is the holder.
    pub(crate) fn verify(&self, name: &LockName) {
        if let Some(holder) = self.by_name().get(name).and_then(|queue| queue.holder.as_ref()) {
            // A keeper that has ended has nothing to check.
            let _ = holder.lease.commands.send(Command::Verify);
        }
    }
}

impl Ticket {
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Whether it is this ticket's turn: nobody in this client holds the lock or is ahead in the queue.
    pub(crate) fn is_head(&self) -> bool {
        self.queues.by_name().get(&self.name).is_some_and(|queue| {
            queue.holder.is_none() && queue.waiting.head.as_ref().is_some_and(|(head, _)| *head == self.number)
        })
    }

    /// Makes this ticket's claim the holder.
    pub(crate) fn hold(&self, lease: Arc<Lease>) {
        let mut names = self.queues.by_name();
        let queue = names.entry(self.name.clone()).or_default();
        queue.waiting.remove(self.number);
        queue.trouble = None;
        queue.holder = Some(LocalHolder { ticket: self.number, lease });
    }

    /// Leaves the queue, so that the next one can ask.
    pub(crate) fn leave(&self) {
        let mut names = self.queues.by_name();
        let Some(queue) = names.get_mut(&self.name) else { return };
        queue.waiting.remove(self.number);
        queue.holder.take_if(|holder| holder.ticket == self.number);
        match &queue.waiting.head {
            Some((_, head)) if queue.holder.is_none() => head.ring(),
            None if queue.holder.is_none() => {
                names.remove(&self.name);
            }
            _ => {}
        }
    }

    /// Tells those behind whether the service answers.
    pub(crate) fn report(&self, trouble: Option<Error>) {
        self.queues.report(&self.name, trouble);
    }

    /// The last error that the head got instead of an answer.
    pub(crate) fn trouble(&self) -> Option<Error> {
        self.queues.trouble(&self.name)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.leave();
    }
}

impl fmt::Debug for LocalQueues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.by_name().iter().map(|(name, queue)| (name, queue.waiting.len()))).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_queue_moves_on_when_its_head_leaves() {
        let (queues, name) = (Arc::<LocalQueues>::default(), LockName::new("a").unwrap());
        let [first, second, third] = std::array::from_fn(|_| queues.join(&name));
        assert_eq!([&first, &second, &third].map(Ticket::is_head), [true, false, false]);
        drop(second);
        assert!(!third.is_head());
        drop(first);
        assert!(third.is_head());
        drop(third);
        assert!(queues.by_name().is_empty());
    }

    #[test]
    fn trouble_is_told_to_those_behind_and_forgotten_with_the_queue() {
        let (queues, name) = (Arc::<LocalQueues>::default(), LockName::new("a").unwrap());
        let (first, second) = (queues.join(&name), queues.join(&name));
        first.report(Some(Error::unsupported("fly")));
        assert!(second.trouble().is_some());
        first.report(None);
        assert!(second.trouble().is_none());
    }
}
