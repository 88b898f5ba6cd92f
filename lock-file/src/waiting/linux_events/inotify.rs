use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

use futures_util::StreamExt;
use inotify::{EventMask, EventStream, Inotify, WatchDescriptor, WatchMask, Watches};
use lock_core::internal::lock;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The events in a lock's directory that matter: a record is linked, replaced, freed or removed, or the directory
/// itself goes away.
const CHANGES: WatchMask = WatchMask::CREATE
    .union(WatchMask::MOVED_TO)
    .union(WatchMask::MODIFY)
    .union(WatchMask::DELETE)
    .union(WatchMask::DELETE_SELF)
    .union(WatchMask::MOVE_SELF)
    .union(WatchMask::ONLYDIR)
    .union(WatchMask::DONT_FOLLOW);

/// The size of the read buffer, which has room for a few hundred events. Further events wait in the kernel's queue.
const BUFFER_BYTES: usize = 4096;

/// Reports changes in directories. One inotify instance serves all directories, since by default a user can have only
/// 128 instances on the whole machine.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    stream: Mutex<Option<Arc<Stream>>>,
}

/// An inotify instance. It lives as long as its backend, since the kernel takes milliseconds to close an instance.
#[derive(Debug)]
struct Stream {
    watches: Watches,
    watched: Arc<Watched>,
    reader: JoinHandle<()>,
}

/// The directories that have subscribers.
type Watched = Mutex<HashMap<WatchDescriptor, Watch>>;

/// The subscribers of one directory. The kernel returns the same descriptor each time that a directory is added.
#[derive(Debug)]
struct Watch {
    changed: watch::Sender<()>,
    subscribers: usize,
}

/// A subscription to the changes of one directory. It ends on drop.
#[derive(Debug)]
pub(crate) struct Subscription {
    stream: Arc<Stream>,
    descriptor: WatchDescriptor,
    changed: watch::Receiver<()>,
}

impl Changes {
    /// Watches a directory from now on. Must be called within a runtime that has I/O enabled.
    pub(crate) fn subscribe(&self, directory: &Path) -> io::Result<Subscription> {
        let mut current = lock(&self.stream);
        // The reader task ends when its runtime shuts down. In that case, discard the instance and open a new one.
        current.take_if(|stream| stream.reader.is_finished());
        let stream = match &*current {
            Some(stream) => Arc::clone(stream),
            None => {
                let opened = Arc::new(Stream::open()?);
                *current = Some(Arc::clone(&opened));
                opened
            }
        };

        // Other subscribers may share the descriptor. So hold the `watched` mutex while changing both the kernel's
        // watch and the subscriber count. `Subscription::drop` does the same.
        let mut watched = lock(&stream.watched);
        let descriptor = stream.watches.clone().add(directory, CHANGES)?;
        let watch = watched
            .entry(descriptor.clone())
            .or_insert_with(|| Watch { changed: watch::Sender::new(()), subscribers: 0 });
        watch.subscribers += 1;
        let changed = watch.changed.subscribe();
        drop(watched);
        Ok(Subscription { stream, descriptor, changed })
    }

    pub(crate) fn close(&self) {
        lock(&self.stream).take();
    }
}

impl Stream {
    fn open() -> io::Result<Self> {
        let inotify = Inotify::init()?;
        let watches = inotify.watches();
        let watched = Arc::<Watched>::default();
        let events = inotify.into_event_stream([0; BUFFER_BYTES])?;
        let reader = tokio::spawn(forward_events(events, ReaderGuard { watched: Arc::clone(&watched) }));
        Ok(Self { watches, watched, reader })
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

/// Forwards events to their subscribers, until a read fails or the task is dropped.
async fn forward_events(mut events: EventStream<[u8; BUFFER_BYTES]>, guard: ReaderGuard) {
    while let Some(Ok(event)) = events.next().await {
        let watched = lock(&guard.watched);
        if event.mask.contains(EventMask::Q_OVERFLOW) {
            // Events were lost, so any directory may have changed.
            for watch in watched.values() {
                watch.changed.send_replace(());
            }
        } else if let Some(watch) = watched.get(&event.wd) {
            watch.changed.send_replace(());
        }
    }
}

/// Ends all subscriptions when the reader task ends.
struct ReaderGuard {
    watched: Arc<Watched>,
}

impl Drop for ReaderGuard {
    fn drop(&mut self) {
        lock(&self.watched).clear();
    }
}

impl Subscription {
    /// Returns when the directory has changed since the last call, or when the subscription has ended.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future loses no change.
    pub(crate) async fn changed(&mut self) {
        let _ = self.changed.changed().await;
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut watched = lock(&self.stream.watched);
        let Some(watch) = watched.get_mut(&self.descriptor) else { return };
        watch.subscribers -= 1;
        if watch.subscribers == 0 {
            watched.remove(&self.descriptor);
            // This fails if the directory was removed, but then the kernel has already removed the watch.
            let _ = self.stream.watches.clone().remove(self.descriptor.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write;

    use super::*;

    #[tokio::test]
    async fn every_kind_of_change_is_reported() {
        let temporary = tempfile::tempdir().unwrap();
        let watched = temporary.path().join("watched");
        let one = temporary.path().join("one");
        let other = temporary.path().join("other");
        fs::create_dir(&watched).unwrap();
        fs::write(&one, "x").unwrap();
        fs::write(&other, "x").unwrap();
        let changes = Changes::default();
        let kinds: [&dyn Fn() -> io::Result<()>; 5] = [
            &|| fs::hard_link(&one, watched.join("1")),
            &|| fs::OpenOptions::new().write(true).open(watched.join("1"))?.write_all(b"y"),
            &|| fs::rename(&other, watched.join("1")),
            &|| fs::remove_file(watched.join("1")),
            &|| fs::remove_dir(&watched),
        ];
        for change in kinds {
            let mut subscription = changes.subscribe(&watched).unwrap();
            change().unwrap();
            subscription.changed().await;
        }
    }

    #[tokio::test]
    async fn watches_of_one_directory_share_a_descriptor_and_leave_none() {
        let directory = tempfile::tempdir().unwrap();
        let changes = Changes::default();
        let first = changes.subscribe(directory.path()).unwrap();
        let mut second = changes.subscribe(directory.path()).unwrap();
        assert_eq!(first.descriptor, second.descriptor);
        drop(first);
        fs::write(directory.path().join("1"), "").unwrap();
        second.changed().await;
        let stream = Arc::clone(&second.stream);
        drop(second);
        assert!(lock(&stream.watched).is_empty());
    }

    #[tokio::test]
    async fn a_missing_directory_is_reported_immediately() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(
            Changes::default().subscribe(&directory.path().join("none")).unwrap_err().kind(),
            io::ErrorKind::NotFound
        );
    }

    #[test]
    fn a_watch_outlives_its_runtime_as_a_broken_one() {
        let directory = tempfile::tempdir().unwrap();
        let changes = Changes::default();
        let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let mut subscription = runtime().block_on(async { changes.subscribe(directory.path()).unwrap() });
        runtime().block_on(async {
            subscription.changed().await;
            let mut again = changes.subscribe(directory.path()).unwrap();
            fs::write(directory.path().join("1"), "").unwrap();
            again.changed().await;
        });
    }
}
