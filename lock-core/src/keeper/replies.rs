//! Sends the results of many claims to their callers together.
//!
//! Without batching, each result would wake a thread of the application, which would handle that result and go back to
//! sleep before the next one arrives.
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokio::sync::oneshot;

use crate::base::lock;

/// The results that the client's thread has not sent yet.
#[derive(Default)]
pub(crate) struct Replies(Mutex<Weak<Batch>>);

/// Sends its results when it is dropped.
#[derive(Default)]
struct Batch(Mutex<Vec<Box<dyn FnOnce() + Send>>>);

impl Replies {
    #[cfg(feature = "test-util")]
    pub(super) fn usage(&self) -> super::Usage {
        let Self(batch) = self;
        vec![("batches of replies", lock(batch).strong_count())]
    }

    /// Sends `value` after all tasks that are currently ready have run. If the receiver has gone by then, `value` is
    /// dropped.
    pub(crate) fn send_later<T: Send + 'static>(&self, sender: oneshot::Sender<T>, value: T) {
        let mut current = lock(&self.0);
        let batch = match current.upgrade() {
            Some(batch) => batch,
            None => {
                let batch = Arc::new(Batch::default());
                *current = Arc::downgrade(&batch);
                // The spawned task runs after the tasks that are already ready. It sends the batch by dropping it.
                let owned = Arc::clone(&batch);
                tokio::spawn(async move { drop(owned) });
                batch
            }
        };
        lock(&batch.0).push(Box::new(|| {
            let _ = sender.send(value);
        }));
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        let sends = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        for send in sends.drain(..) {
            send();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_sent_after_the_ready_tasks_or_when_the_runtime_ends() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let replies = Replies::default();
        let send = |value: u8| {
            let _context = runtime.enter();
            let (sender, receiver) = oneshot::channel();
            replies.send_later(sender, value);
            receiver
        };
        let [first, mut second] = [1, 2].map(send);
        assert!(second.try_recv().is_err());
        assert_eq!((runtime.block_on(first), second.try_recv()), (Ok(1), Ok(2)));
        let mut third = send(3);
        drop(runtime);
        assert_eq!(third.try_recv(), Ok(3));
    }
}
