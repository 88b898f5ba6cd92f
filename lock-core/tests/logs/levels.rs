//! The level at which a failed acquisition is logged. Under a paused clock.
use lock_core::{ErrorKind, Op, TestLocks};

use crate::captured::CapturedLog;

#[tokio::test(start_paused = true)]
async fn a_rejection_is_a_warning_but_a_timeout_is_not_and_a_closed_client_is_not_logged() {
    for (kind, levels) in
        [(ErrorKind::Denied, vec!["WARN"]), (ErrorKind::Timeout, vec!["INFO"]), (ErrorKind::Closed, vec![])]
    {
        let log = CapturedLog::default();
        let _logging = tracing::subscriber::set_default(log.subscriber());
        let locks = TestLocks::new();
        locks.fail_next(Op::TryAcquire, kind);
        assert_eq!(locks.client().lock("a").try_acquire().await.unwrap_err().kind(), kind);
        let lines = log.events("lock.not_acquired", "");
        assert_eq!(Vec::from_iter(lines.iter().filter_map(|line| line.split_whitespace().nth(1))), levels);
    }
}
