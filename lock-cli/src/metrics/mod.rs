//! `lockctl run --metrics-file`: records the client's metrics, and writes them periodically.
mod connecting;
mod escaping;
mod file;

use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use lock_core::internal::show_path;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle, PrometheusRecorder};
use tokio::sync::oneshot;
use tokio::time::timeout;

pub(crate) use self::connecting::Connecting;
use self::escaping::Escaping;
use self::file::MetricsFile;
use crate::exit::{Failure, log_message};

const WRITE_INTERVAL: Duration = Duration::from_secs(5);

/// How long lockctl waits for the last write.
const FINISH_TIMEOUT: Duration = Duration::from_secs(2);

/// The histogram buckets, in seconds. They range from a fast request to a long job.
const BUCKETS: [f64; 10] = [0.001, 0.01, 0.1, 1.0, 10.0, 60.0, 300.0, 900.0, 3600.0, 14400.0];

/// Runs `work`, which builds a lock client, and writes that client's metrics to `path`.
///
/// A dedicated thread writes the file, since a slow disk must not delay the lease extensions on the calling thread.
pub(crate) async fn record<T>(path: &Path, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let recorder = recorder();
    // Neither channel carries a message: dropping its sender is the signal.
    let (stop, stopped) = mpsc::channel::<()>();
    let (finish, finished) = oneshot::channel::<()>();
    let writer = {
        let file = MetricsFile::new(path);
        let handle = recorder.handle();
        move || {
            write_until_stopped(file, &handle, &stopped);
            drop(finish);
        }
    };
    let spawned = thread::Builder::new().name("metrics-file".to_owned()).spawn(writer);
    spawned.map_err(|error| Failure::system("cannot start the thread for --metrics-file", &error))?;
    // A thread-local recorder is enough, since the runtime has only this thread.
    let recorder = Escaping(recorder);
    let _recording = metrics::set_default_local_recorder(&recorder);
    let result = work.await;
    drop(stop);
    if timeout(FINISH_TIMEOUT, finished).await.is_err() {
        log_message(format_args!(
            "cannot write the metrics file {}: timed out after {FINISH_TIMEOUT:?}",
            show_path(path)
        ));
    }
    result
}

fn recorder() -> PrometheusRecorder {
    PrometheusBuilder::new().set_buckets(&BUCKETS).expect("there are buckets").build_recorder()
}

fn write_until_stopped(mut file: MetricsFile, handle: &PrometheusHandle, stopped: &mpsc::Receiver<()>) {
    let mut has_warned = false;
    loop {
        let is_last = stopped.recv_timeout(WRITE_INTERVAL) != Err(RecvTimeoutError::Timeout);
        let updated = file.update(&handle.render());
        if let Err(error) = updated
            && !has_warned
        {
            has_warned = true;
            log_message(format_args!("cannot write the metrics file {}: {error}", show_path(file.path())));
        }
        if is_last {
            return;
        }
    }
}
