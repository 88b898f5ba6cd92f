//! Passes new tasks and wake-ups to the client's dedicated thread, in order.
//!
//! tokio makes a system call for each task that another thread spawns or wakes, even if the runtime is awake. The inbox
//! needs a system call only when the task that drains the inbox is idle.
use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};

use super::mutex::lock;

/// How many jobs the inbox's task starts before it yields. Their requests are then sent, and the server works on those
/// while the next jobs run.
const TURN_SIZE: usize = 32;

/// After a burst, the queue's capacity shrinks to at most this many jobs.
const IDLE_CAPACITY: usize = 1024;

pub(crate) type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

#[derive(Default)]
pub(crate) struct Inbox {
    /// `None` unless the dedicated thread is running.
    queue: Mutex<Option<Queue>>,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Job>,
    /// The waker of the inbox's task, while that task is idle.
    idle: Option<Waker>,
}

enum Job {
    Spawn(Task),
    Wake(Waker),
}

/// Closes the inbox when it is dropped. That drops the tasks that have not started, so that their callers get an error.
struct CloseOnDrop(Arc<Inbox>);

impl Inbox {
    /// Opens the inbox, and returns the task that drains it. Dropping that task closes the inbox.
    pub(crate) fn open(self: &Arc<Self>) -> impl Future<Output = ()> + Send + use<> {
        *lock(&self.queue) = Some(Queue::default());
        let inbox = CloseOnDrop(Arc::clone(self));
        let mut turn = Vec::new();
        poll_fn(move |cx| {
            if let Some(Queue { jobs, idle }) = &mut *lock(&inbox.0.queue) {
                turn.extend(jobs.drain(..jobs.len().min(TURN_SIZE)));
                if jobs.is_empty() {
                    jobs.shrink_to(IDLE_CAPACITY);
                    *idle = Some(cx.waker().clone());
                } else {
                    cx.waker().wake_by_ref();
                }
            }
            for job in turn.drain(..) {
                match job {
                    Job::Spawn(task) => {
                        tokio::spawn(task);
                    }
                    Job::Wake(waker) => waker.wake(),
                }
            }
            Poll::Pending
        })
    }

    /// Queues `task`. If the inbox is closed, returns the task as the error.
    pub(crate) fn spawn(&self, task: Task) -> Result<(), Task> {
        self.push(task, Job::Spawn)
    }

    pub(crate) fn wake(&self, waker: Waker) {
        if let Err(waker) = self.push(waker, Job::Wake) {
            waker.wake();
        }
    }

    /// Yields until the tasks that were spawned or woken through the inbox so far have been polled.
    pub(crate) async fn flush(&self) {
        let mut has_yielded = false;
        poll_fn(|cx| {
            if has_yielded {
                return Poll::Ready(());
            }
            has_yielded = true;
            self.wake(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }

    #[cfg(feature = "test-util")]
    pub(crate) fn pending_jobs(&self) -> usize {
        lock(&self.queue).as_ref().map_or(0, |queue| queue.jobs.len())
    }

    fn push<T>(&self, item: T, job: fn(T) -> Job) -> Result<(), T> {
        let mut guard = lock(&self.queue);
        let Some(queue) = &mut *guard else { return Err(item) };
        queue.jobs.push_back(job(item));
        let idle = queue.idle.take();
        drop(guard);
        if let Some(waker) = idle {
            waker.wake();
        }
        Ok(())
    }
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        let queue = lock(&self.0.queue).take();
        // Drop the queue only after the mutex is unlocked. Dropping a keeper wakes other keepers, which locks the mutex
        // again.
        drop(queue);
    }
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inbox").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn a_flush_follows_all_earlier_tasks_in_their_order() {
        let inbox = Arc::<Inbox>::default();
        tokio::spawn(inbox.open());
        for _ in 0..2 {
            let order = Arc::new(Mutex::new(Vec::new()));
            for number in 0..TURN_SIZE * 10 {
                let order = Arc::clone(&order);
                assert!(inbox.spawn(Box::pin(async move { lock(&order).push(number) })).is_ok());
            }
            let inbox = Arc::clone(&inbox);
            let seen = tokio::spawn(async move { inbox.flush().map(|()| lock(&order).clone()).await });
            assert_eq!(seen.await.unwrap(), Vec::from_iter(0..TURN_SIZE * 10));
        }
    }

    #[test]
    fn closing_drops_the_pending_tasks_and_refuses_new_ones() {
        let inbox = Arc::<Inbox>::default();
        let open = inbox.open();
        let (sender, mut receiver) = oneshot::channel::<()>();
        assert!(inbox.spawn(Box::pin(async move { drop(sender) })).is_ok());
        assert_eq!(inbox.pending_jobs(), 1);
        drop(open);
        assert_eq!(inbox.pending_jobs(), 0);
        assert_eq!(receiver.try_recv(), Err(oneshot::error::TryRecvError::Closed));
        assert!(inbox.spawn(Box::pin(async {})).is_err());
    }
}
