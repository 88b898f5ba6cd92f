//! The server times from which deadlines count.
use std::sync::{Arc, Mutex};

use lock_core::{Attempt, Backend};
use lock_kubernetes::KubernetesBackend;
use lock_lab::{acquires, is_refused};
use lock_matrix::interceptor::{Log, response};
use serde_json::{Value, json};

use crate::support::{DATE, Namespace, claim, intercept};

/// A simulated server with a Lease whose Go leader has a duration of 30 s. Its last renewal was stamped at second 0.
struct GoLease {
    backend: KubernetesBackend,
    second: Arc<Mutex<u32>>,
    log: Log,
}

impl GoLease {
    async fn serve(namespace: &Namespace) -> Self {
        let lease = Mutex::new(json!({
            "kind": "Lease",
            "metadata": { "name": "a", "uid": "1", "resourceVersion": "7" },
            "spec": { "holderIdentity": "go", "leaseDurationSeconds": 30, "renewTime": "2026-01-01T00:00:00.000000Z" },
        }));
        let second = Arc::new(Mutex::new(0));
        let clock = Arc::clone(&second);
        let (backend, log) = intercept(namespace, move |request| {
            let mut lease = lease.lock().unwrap();
            if let Ok(written) = request.body.parse::<Value>() {
                *lease = written;
            }
            let second = *clock.lock().unwrap();
            let time = format!("00:{:02}:{:02}", second / 60, second % 60);
            lease["metadata"]["managedFields"] = json!([
                { "time": "2026-01-01T00:00:00Z", "fieldsV1": { "f:spec": { "f:renewTime": {} } } },
            ]);
            Some(response(&format!("200 OK\r\n{}", DATE.replace("00:00:00", &time)), &lease.to_string()))
        })
        .await;
        Self { backend, second, log }
    }

    /// Makes one attempt per second, and returns the second of the grant.
    async fn acquire_from(&self, first: u32) -> u32 {
        for second in first..200 {
            *self.second.lock().unwrap() = second;
            if let Attempt::Granted(_) = self.backend.try_acquire(&claim("a")).await.unwrap() {
                return second;
            }
            let writes = self.log.lock().unwrap().iter().filter(|request| request.head.starts_with("PUT")).count();
            // The client observes the Lease with one write, after the leader's duration and the margin.
            let expected_writes = if second >= 32 { 1 } else { 0 };
            assert_eq!(writes, expected_writes, "a write conflicts with the leader's next renewal");
        }
        panic!("the Go leader never expired");
    }
}

/// The server stamps a renewal before admission, and the leader counts from the response. The margin is 2 s.
pub(crate) async fn a_go_leader_keeps_its_whole_duration_after_a_slow_renewal() {
    let namespace = Namespace::new("slow-renewal").await;
    for (first_read, granted) in [(0, 64), (10, 64), (40, 72), (80, 92), (100, 100)] {
        assert_eq!(GoLease::serve(&namespace).await.acquire_from(first_read).await, granted, "from {first_read}");
    }
}

pub(crate) async fn the_first_grant_of_a_name_does_not_count_from_the_date_of_its_404() {
    let namespace = Namespace::new("lag").await;
    let missing = response(&format!("404 X\r\n{DATE}"), r#"{"details": {"kind": "leases"}}"#);
    let (lagging, _) =
        intercept(&namespace, move |request| request.head.starts_with("GET").then(|| missing.clone())).await;
    acquires(&lagging, &mut claim("a")).await;
    is_refused(&namespace.backend(), &mut claim("a")).await;
}
