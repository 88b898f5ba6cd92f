//! lock-conformance.
use std::collections::HashMap;
use std::ffi::OsString;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::io;
use std::io::BufRead;
use std::panic::Location;
use std::process::ExitCode;
use std::time::Duration;

use lock_conformance::{
    Acquisition, Became, Case, Entry, Event, Evidence, Failure, History, Hold, Limits, Line, Need, Network, Oracle,
    Outcome, Probe, ProcessEvent, Recorder, Service, Suite, Violation, What,
};
use lock_core::{Backend, BootTime, Capabilities, Clock, ErrorKind, FencingToken, LockName};
use serde::Serialize;
use serde::de::DeserializeOwned;
use static_assertions::assert_impl_all;

use super::is;

fn cases() -> impl Iterator<Item = &'static Case> {
    lock_conformance::cases()
}

assert_impl_all!(Limits: Copy, Debug, Eq, Send, Sync, Unpin);
const _: fn(Limits) -> Duration = |value| value.lives;
const _: fn(Limits) -> Duration = |value| value.late;

const fn limits_new(lives: Duration, late: Duration) -> Limits {
    Limits::new(lives, late)
}

const _: fn(&History, &Limits) -> Vec<Violation> = History::ghosts;

assert_impl_all!(Hold: Copy, Debug, Eq, Send, Sync, Unpin);
const _: fn(Hold) -> u64 = |value| value.op;
const _: fn(Hold) -> FencingToken = |value| value.token;
const _: fn(Hold) -> BootTime = |value| value.asked;
const _: fn(Hold) -> BootTime = |value| value.granted;
const _: fn(Hold) -> BootTime = |value| value.end;
const _: fn(&History) -> HashMap<&LockName, Vec<Hold>> = History::holds_by_lock;

assert_impl_all!(History: Clone, Debug, Default, Send, Sync, Unpin);

assert_impl_all!(Line: Clone, Debug, DeserializeOwned, Display, Eq, From<Event>);
assert_impl_all!(Line: From<Probe>, From<ProcessEvent>, Send, Serialize, Sync, Unpin);
const _: fn(Line) = |value| match value {
    Line::Event(field) => is::<Event>(field),
    Line::Probe(field) => is::<Probe>(field),
    Line::Process(field) => is::<ProcessEvent>(field),
    _ => (),
};

assert_impl_all!(Event: Clone, Debug, DeserializeOwned, Display, Eq, Send, Serialize, Sync, Unpin);
const _: fn(Event) -> BootTime = |value| value.at;
const _: fn(Event) -> u64 = |value| value.op;
const _: fn(Event) -> LockName = |value| value.name;
const _: fn(Event) -> What = |value| value.what;

assert_impl_all!(What: Copy, Debug, DeserializeOwned, Eq, Send, Serialize, Sync, Unpin);
const _: fn(What) = |value| match value {
    What::Granted { token, until } => is::<(FencingToken, BootTime)>((token, until)),
    What::Failed(field) => is::<ErrorKind>(field),
    What::Extended { until } => is::<BootTime>(until),
    What::Asks | What::Refused | What::GaveUp | What::Releases | What::Released | What::Lost => (),
    _ => (),
};

assert_impl_all!(Probe: Clone, Debug, DeserializeOwned, Display, Eq, Send, Serialize, Sync, Unpin);
const _: fn(Probe) -> BootTime = |value| value.sent;
const _: fn(Probe) -> BootTime = |value| value.answered;
const _: fn(Probe) -> LockName = |value| value.name;
const _: fn(Probe) -> Vec<Option<FencingToken>> = |value| value.seen;

assert_impl_all!(ProcessEvent: Copy, Debug, DeserializeOwned, Display, Eq, Send, Serialize, Sync, Unpin);
const _: fn(ProcessEvent) -> BootTime = |value| value.at;
const _: fn(ProcessEvent) -> u32 = |value| value.process;
const _: fn(ProcessEvent) -> Became = |value| value.became;

assert_impl_all!(Became: Copy, Debug, DeserializeOwned, Eq, Send, Serialize, Sync, Unpin);
const _: &[Became] = &[Became::Stopped, Became::Running, Became::Closed, Became::Dead];

fn history_new<L: Into<Line>>(lines: impl IntoIterator<Item = L>) -> History {
    History::new(lines)
}

fn history_read(input: impl BufRead) -> io::Result<History> {
    History::read(input)
}

const _: fn(&History) -> &[Event] = History::events;
const _: fn(&History) -> &[Probe] = History::probes;
const _: fn(&History) -> &[ProcessEvent] = History::processes;
const _: fn(&History) -> usize = History::grants;

const fn event_new(at: BootTime, op: u64, name: LockName, what: What) -> Event {
    Event::new(at, op, name, what)
}

const fn event_process(this: &Event) -> u32 {
    Event::process(this)
}

const fn probe_new(sent: BootTime, answered: BootTime, name: LockName, seen: Vec<Option<FencingToken>>) -> Probe {
    Probe::new(sent, answered, name, seen)
}

const fn process_event_new(at: BootTime, process: u32, became: Became) -> ProcessEvent {
    ProcessEvent::new(at, process, became)
}

assert_impl_all!(Oracle: Copy, Debug, Display, Eq, Hash, Send, Sync, Unpin);
const _: &[Oracle] = &[
    Oracle::ClaimOverlap,
    Oracle::PrematureGrant,
    Oracle::ClaimAfterLoss,
    Oracle::TokenTwice,
    Oracle::TokenChanged,
    Oracle::TokenOrder,
    Oracle::GhostLock,
];

assert_impl_all!(Violation: Clone, Debug, Display, Eq, Send, Sync, Unpin);
const _: fn(Violation) -> Oracle = |value| value.oracle;
const _: fn(Violation) -> Duration = |value| value.duration;
const _: fn(Violation) -> Vec<Line> = |value| value.evidence;
const _: fn(&History) -> Vec<Violation> = History::violations;

assert_impl_all!(Recorder: Clone, Debug, Send, Sync, Unpin);

assert_impl_all!(Acquisition: Debug, Send, Sync, Unpin);
const _: fn(Clock) -> Recorder = Recorder::new;

fn recorder_of_process(clock: Clock, process: u32, tell: impl FnMut(&Line) + Send + 'static) -> Recorder {
    Recorder::of_process(clock, process, tell)
}

const _: fn(&Recorder, &LockName) -> Acquisition = Recorder::asks;
const _: fn(&Recorder, Became) = Recorder::becomes;
const _: fn(&Recorder) -> Vec<Line> = Recorder::lines;
const _: fn(&Recorder) -> History = Recorder::history;

const fn acquisition_number(this: &Acquisition) -> u64 {
    Acquisition::number(this)
}

const _: fn(&Acquisition, What) = Acquisition::record;

assert_impl_all!(Case: Copy, Debug, Send, Sync, Unpin);
const _: fn(&Case) -> String = Case::name;
const _: fn(&Case) -> u32 = Case::since;
const _: fn(&Case) -> &'static [Need] = Case::needs;

assert_impl_all!(Outcome: Clone, Debug, Send, Sync, Unpin);
const _: fn(Outcome) = |value| match value {
    Outcome::Skipped(field) => is::<String>(field),
    Outcome::Unavailable(field) => is::<String>(field),
    Outcome::Failed(field) => is::<Failure>(field),
    Outcome::Passed => (),
    _ => (),
};

assert_impl_all!(Failure: Clone, Debug, Display, Send, Sync, Unpin);
const _: fn(Failure) -> Evidence = |value| value.evidence;
const _: fn(Failure) -> String = |value| value.message;
const _: fn(Failure) -> Option<&'static Location<'static>> = |value| value.at;
const _: fn(Failure) -> Vec<String> = |value| value.story;

assert_impl_all!(Evidence: Copy, Debug, Eq, Hash, Send, Sync, Unpin);
const _: &[Evidence] = &[Evidence::Answer, Evidence::Silence, Evidence::Panic];

assert_impl_all!(Suite: Debug, Send, Sync, Unpin);
const _: u32 = Suite::VERSION;

fn suite_new(name: impl Into<String>, service: impl Into<Service>) -> Suite {
    Suite::new(name, service)
}

fn suite_starting<S: Into<Service>, E: Display>(
    name: impl Into<String>,
    start: impl Fn() -> Result<S, E> + Send + Sync + 'static,
) -> Suite {
    Suite::starting(name, start)
}

fn suite_with_expected_skips<N: Into<String>>(this: Suite, names: impl IntoIterator<Item = N>) -> Suite {
    Suite::with_expected_skips(this, names)
}

const _: fn(Suite) -> Suite = Suite::with_service_in_use;
const _: fn(Suite, u32) -> Suite = Suite::with_version;
const _: fn(Suite, f64) -> Suite = Suite::with_time_scale;
const _: fn(Suite, usize) -> Suite = Suite::with_parallelism;
const _: fn(Suite) -> Suite = Suite::with_paused_time;

fn suite_with_processes<B: Backend>(this: Suite, connect: impl Fn(&str) -> B + Send + Sync + 'static) -> Suite {
    Suite::with_processes(this, connect)
}

const _: fn(&Suite, &Case) -> Outcome = Suite::outcome;
const _: fn(&Suite) -> Result<Capabilities, String> = Suite::capabilities;

assert_impl_all!(Need: Copy, Debug, Display, Eq, Hash, Send, Sync, Unpin);
const _: &[Need] = &[
    Need::Fifo,
    Need::ForceRelease,
    Need::List,
    Need::PushedLoss,
    Need::PushedWakeup,
    Need::TtlChange,
    Need::Evict,
    Need::Look,
    Need::Link,
    Need::OwnService,
    Need::Processes,
    Need::Restart,
    Need::RealTime,
];

const fn need_is_of_the_backend(this: Need) -> bool {
    Need::is_of_the_backend(this)
}

const _: fn(Suite) -> ExitCode = Suite::run;

fn suite_run_with(this: Suite, arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    Suite::run_with(this, arguments)
}

fn suite_run_together(suites: impl IntoIterator<Item = Suite>) -> ExitCode {
    Suite::run_together(suites)
}

const _: fn() -> bool = lock_conformance::is_asked_by_a_case;

assert_impl_all!(Service: Debug, Send, Sync, Unpin);

assert_impl_all!(Network: Copy, Debug, Eq, Hash, Send, Sync, Unpin);
const _: fn(Network) = |value| match value {
    Network::Slow(field) => is::<Duration>(field),
    Network::Healthy | Network::RepliesLost | Network::Silent | Network::Forgotten | Network::Refused => (),
    _ => (),
};

assert_impl_all!(Entry: Copy, Debug, Default, Eq, Send, Sync, Unpin);
const _: fn(Entry) -> Option<Duration> = |value| value.remaining;

fn service_new<B: Backend>(open: impl Fn() -> B + Send + Sync + 'static) -> Service {
    Service::new(open)
}

fn service_with_evict<F>(this: Service, evict: impl Fn(LockName) -> F + Send + Sync + 'static) -> Service
where
    F: Future<Output = ()> + Send + 'static,
{
    Service::with_evict(this, evict)
}

fn service_with_look<F>(this: Service, look: impl Fn(LockName) -> F + Send + Sync + 'static) -> Service
where
    F: Future<Output = Vec<Entry>> + Send + 'static,
{
    Service::with_look(this, look)
}

fn service_with_link<B, L>(this: Service, open: impl Fn() -> (B, L) + Send + Sync + 'static) -> Service
where
    B: Backend,
    L: Fn(Network) + Send + Sync + 'static,
{
    Service::with_link(this, open)
}

fn service_with_restart<F>(this: Service, restart: impl Fn() -> F + Send + Sync + 'static) -> Service
where
    F: Future<Output = ()> + Send + 'static,
{
    Service::with_restart(this, restart)
}

fn service_with_address(this: Service, address: impl Into<String>) -> Service {
    Service::with_address(this, address)
}

const fn entry_new() -> Entry {
    Entry::new()
}

const fn entry_with_remaining(this: Entry, remaining: Duration) -> Entry {
    Entry::with_remaining(this, remaining)
}
