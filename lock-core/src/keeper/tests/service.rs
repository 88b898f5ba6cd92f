//! The timeouts of calls, and when slow calls stop the watches.
use std::future::pending;
use std::ops::Range;
use std::sync::Arc;

use futures_util::future::join;
use tokio::time::{Instant, sleep};

use super::{Stub, context, ms};
use crate::keeper::service::Service;
use crate::{Clock, Error, ErrorKind, Timeouts};

fn service(op_timeout: u64) -> Service {
    Service::new(Arc::new(Stub::default()), &Clock::tokio(), Timeouts::new(Some(ms(op_timeout)), None))
}

/// Returns the periods, in milliseconds, for which `calls` stop the watches.
async fn stops(service: &Service, calls: impl Future) -> Vec<Range<u128>> {
    let started = Instant::now();
    let mut stops = Vec::new();
    let watch = async {
        loop {
            service.watch(pending()).await;
            let stopped_at = started.elapsed().as_millis();
            service.wait_for_no_slow_calls().await;
            stops.push(stopped_at..started.elapsed().as_millis());
        }
    };
    tokio::select! {
        () = watch => {}
        _ = join(calls, sleep(ms(60_000))) => {}
    }
    stops
}

#[tokio::test(start_paused = true)]
async fn a_slow_extension_stops_the_watches_for_at_most_the_op_timeout() {
    let service = service(5000);
    for (limit, stop) in [(1000, 100..1000), (20_000, 2000..7000)] {
        assert_eq!(stops(&service, service.call::<()>(ms(limit), pending())).await, [stop]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_admin_call_interrupts_the_watches_briefly_at_doubling_intervals() {
    for (op_timeout, expected) in
        [(5000, [500..520, 1000..1020, 2000..2020, 4000..4020]), (200, [20..30, 40..50, 80..90, 160..170])]
    {
        let service = service(op_timeout);
        assert_eq!(stops(&service, service.admin_call::<()>(pending())).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn admin_calls_that_start_close_together_share_their_interruptions() {
    for (offset, interruptions) in [(249, 4), (250, 8)] {
        let service = service(5000);
        let call_after = async |delay| {
            sleep(ms(delay)).await;
            service.admin_call::<()>(pending()).await
        };
        assert_eq!(stops(&service, join(call_after(0), call_after(offset))).await.len(), interruptions);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_has_to_connect_gets_the_connect_timeout_too() {
    for (needs_connection, timeout) in [(false, 5000), (true, 15_000)] {
        let service = context(Stub { needs_connection, ..Stub::default() }).service;
        let started = Instant::now();
        service.admin_call::<()>(pending()).await.unwrap_err();
        assert_eq!(started.elapsed(), ms(timeout));
    }
}

#[test]
fn an_error_names_the_servers_unless_it_already_names_one() {
    for (servers, message, expected) in [
        (vec![], "refused", "refused"),
        (vec!["one:1", "two:2"], "refused", "one:1, two:2: refused"),
        (vec!["one:1", "two:2"], "refused by two:2", "refused by two:2"),
    ] {
        let servers = servers.into_iter().map(String::from).collect();
        let service = context(Stub { servers, ..Stub::default() }).service;
        assert_eq!(service.with_server(Error::new(ErrorKind::Unavailable, message)).to_string(), expected);
    }
}
