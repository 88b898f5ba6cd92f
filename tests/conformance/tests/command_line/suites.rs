//! The suites whose command lines are tested, and their backend.
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::{Service, Suite, cases};
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Clock, Error, ErrorKind, Extension, Holder, LockName, MemoryBackend,
    Release, Result, Scope, Timeouts, async_trait,
};

/// Runs the named suite with the arguments of this process.
pub(crate) fn run(name: &str) -> ExitCode {
    match name {
        "memory" => memory().run(),
        "unordered" => unordered().run(),
        "unordered with expected skips" => unordered().with_expected_skips(skips_of_unordered()).run(),
        "memory and unordered" => Suite::run_together([memory(), unordered()]),
        "unavailable once" => unavailable(1).run(),
        "slow and unavailable once" => slow_and_unavailable_once().run(),
        "connects slowly" => connects_slowly().run(),
        "always unavailable" => unavailable(usize::MAX).run(),
        "unordered with released skips" => {
            let skips = skips_of_unordered().into_iter().filter(|case| !case.contains("an_idle_watch"));
            unordered().with_expected_skips(skips).run()
        }
        "with processes" => {
            let service = Service::new(MemoryBackend::new).with_address("none");
            let connect = |_: &str| Unordered::new(MemoryBackend::new());
            Suite::new("with processes", service).with_processes(connect).with_time_scale(3.0).run()
        }
        "printing" => printing().run(),
        "absent" => Suite::starting("absent", || Err::<fn() -> MemoryBackend, _>("no server")).run(),
        other => panic!("there is no suite {other}"),
    }
}

fn memory() -> Suite {
    let store = MemoryBackend::new();
    Suite::new("memory", move || store.clone())
}

fn unordered() -> Suite {
    let store = MemoryBackend::new();
    Suite::new("unordered", move || Unordered::new(store.clone()))
}

fn unavailable(failures: usize) -> Suite {
    let store = MemoryBackend::new();
    let failures = Arc::new(Mutex::new(failures));
    Suite::new("a<b>", move || Unordered { failures: Arc::clone(&failures), ..Unordered::new(store.clone()) })
}

fn slow_and_unavailable_once() -> Suite {
    let mut backend = Unordered::new(MemoryBackend::new());
    backend.failures = Arc::new(Mutex::new(1));
    // A third of the shortest TTL.
    backend.latency = Duration::from_millis(100);
    Suite::new("slow", move || backend.clone())
}

fn connects_slowly() -> Suite {
    let store = MemoryBackend::new();
    let failures = Arc::new(Mutex::new(1));
    Suite::new("slow", move || {
        // Half of the shortest TTL.
        let connect_time = Arc::new(Mutex::new(Duration::from_millis(150)));
        Unordered { failures: Arc::clone(&failures), connect_time, ..Unordered::new(store.clone()) }
    })
}

fn printing() -> Suite {
    let start = || {
        let clock = Clock::tokio();
        let store = MemoryBackend::with_clock(clock.clone());
        Ok::<_, String>(move || Unordered { clock: Some(clock.clone()), ..Unordered::new(store.clone()) })
    };
    Suite::starting("printing", start).with_paused_time()
}

fn skips_of_unordered() -> Vec<String> {
    let needs_more = |need: &lock_conformance::Need| need.is_of_the_backend();
    cases().filter(|case| case.needs().iter().any(needs_more)).map(lock_conformance::Case::name).collect()
}

/// An in-memory backend with the minimum of capabilities.
#[derive(Clone, Debug)]
struct Unordered {
    store: MemoryBackend,
    /// The number of `inspect` calls that will still fail.
    failures: Arc<Mutex<usize>>,
    /// If set, each acquire prints the time of this clock.
    clock: Option<Clock>,
    /// How long each release takes.
    latency: Duration,
    /// How much longer the first release takes.
    connect_time: Arc<Mutex<Duration>>,
}

impl Unordered {
    fn new(store: MemoryBackend) -> Self {
        Self { store, failures: Arc::default(), clock: None, latency: Duration::ZERO, connect_time: Arc::default() }
    }
}

#[async_trait]
impl Backend for Unordered {
    fn capabilities(&self) -> Capabilities {
        let mut minimal = Capabilities::new(Scope::Process, "nothing else fails");
        minimal.ttl_change = lock_core::TtlChange::Fixed;
        minimal
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        if let Some(clock) = &self.clock {
            println!("acquire at {:?}", clock.now());
        }
        if lock_conformance::is_asked_by_a_case() {
            eprintln!("child acquires: {} for {:?}", claim.name, claim.ttl);
        }
        self.store.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.store.extend(claim).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        let connect_time = std::mem::take(&mut *self.connect_time.lock().unwrap());
        tokio::time::sleep(connect_time + self.latency).await;
        self.store.release(claim).await
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        if lock_conformance::is_asked_by_a_case() {
            eprintln!("child: {timeouts:?}");
        }
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        let holder = self.store.inspect(name).await;
        let mut failures = self.failures.lock().unwrap();
        if *failures == 0 {
            return holder;
        }
        *failures -= 1;
        Err(Error::new(ErrorKind::Unavailable, "<busy> & \"\u{ffff}\""))
    }
}
