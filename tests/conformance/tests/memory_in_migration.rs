//! The composite backend of a migration passes the whole suite, with the faults on either one of its services.
mod remote;

use std::process::ExitCode;
use std::task::{Context, Waker};

use lock_conformance::{Need, Service, Suite, cases};
use lock_core::unstable::migration::Migration;
use lock_core::{Backend, Clock, LockClient, LockName, MemoryBackend};

use crate::remote::remote_in;

const TOKEN_OFFSET: u64 = 1000;

/// The record of one switch, with an offset of 2 * 10^12.
const SWITCHED: u64 = 10_002;

const NOT_SWITCHED: u64 = 0;

/// The service of the migration that has the faults.
#[derive(Clone, Copy, PartialEq)]
enum Faulty {
    Old,
    New,
}

fn main() -> ExitCode {
    let suites = [
        ("faulty old service", Faulty::Old, NOT_SWITCHED),
        ("faulty new service", Faulty::New, NOT_SWITCHED),
        ("faulty old service, switched", Faulty::Old, SWITCHED),
        ("faulty new service, switched", Faulty::New, SWITCHED),
    ];
    Suite::run_together(suites.map(|(name, faulty_service, record)| {
        let start = move || Ok::<_, String>(service(faulty_service, record));
        // A migration does not support tickets.
        let skips = cases().filter(|case| case.needs().contains(&Need::Detach)).map(|case| case.name());
        Suite::starting(name, start).with_paused_time().with_expected_skips(skips).with_version(Suite::VERSION)
    }))
}

fn service(faulty_service: Faulty, record: u64) -> Service {
    let stores = [(); 2].map(|()| MemoryBackend::with_clock(Clock::tokio()));
    let [healthy, faulty] = stores.clone();
    let name = LockName::new(format!("lockctl/migration/memory/{TOKEN_OFFSET}")).expect("the name is valid");
    let raised = healthy.raise_watermark(&name, record).as_mut().poll(&mut Context::from_waker(Waker::noop()));
    assert!(raised.is_ready());
    let combine = move |faulty| {
        let mut services = [LockClient::builder(faulty), LockClient::builder(healthy.clone())];
        if faulty_service == Faulty::New {
            services.reverse();
        }
        Migration::builder(services, "memory", TOKEN_OFFSET).expect("both have watermarks").into_backend()
    };
    remote_in(faulty, combine, Some).with_evict(move |name| {
        let stores = stores.clone();
        async move {
            for store in stores {
                store.force_release(&name, None).await.expect("the memory backend does not fail");
            }
        }
    })
}
