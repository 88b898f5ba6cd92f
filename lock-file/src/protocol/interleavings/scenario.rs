//! The scenarios to explore: an initial state, and the calls of each actor.

/// The TTL of a claim in ticks. Only a `LongReader` uses `LONG_TTL` instead.
pub(super) const TTL: u64 = 2;
pub(super) const LONG_TTL: u64 = 5;

/// One operation of an actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Call {
    Acquire,
    AcquireAbove(u64),
    /// Acquires as a writer that may queue.
    Wait,
    Extend,
    Release,
    ForceRelease,
    ForceReleaseToken(u64),
    /// Marks the first actor's claim as released, while that actor's call may still be running.
    MarkReleased,
}
use Call::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Role {
    Writer,
    /// A writer of release 064b90e. It runs the same steps as a current writer, but reads a group lease as an ordinary
    /// record.
    OldWriter,
    Reader,
    LongReader,
}
use Role::*;

impl Role {
    pub(super) fn is_reader(self) -> bool {
        matches!(self, Reader | LongReader)
    }

    pub(super) fn ttl(self) -> u64 {
        if self == LongReader { LONG_TTL } else { TTL }
    }
}

/// The input of one exploration.
#[derive(Clone, Copy)]
pub(super) struct Scenario {
    pub(super) initial: Initial,
    /// The calls that each actor makes, in order.
    pub(super) actors: &'static [&'static [Call]],
    /// The role of each actor. The default is [`Writer`].
    pub(super) roles: &'static [Role],
    /// How many times the clock may tick. A tick can happen between any two steps.
    pub(super) ticks: u64,
    /// Whether the first actor may be killed, at any moment.
    pub(super) may_die: bool,
    /// The steps that run in a fixed order before the exploration starts.
    pub(super) head_starts: &'static [HeadStart],
}

#[derive(Clone, Copy)]
pub(super) enum HeadStart {
    Steps { actor: usize, count: usize },
    WholeCall { actor: usize },
}
use HeadStart::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Initial {
    Empty,
    Free,
    /// The first actor has been granted the lock.
    Held,
    /// With `Shared(n)`, the first `n` actors are readers that were granted the lock one tick ago.
    Shared(usize),
}

impl Scenario {
    pub(super) fn role(&self, actor: usize) -> Role {
        self.roles.get(actor).copied().unwrap_or(Writer)
    }
}

pub(super) fn exclusive() -> Vec<(&'static str, Scenario)> {
    let scenario =
        |initial, ticks, actors| Scenario { initial, actors, roles: &[], ticks, may_die: false, head_starts: &[] };
    // Actor 0 has found the lock free. Actor 1 was granted the lock, and was force-released before it removed any
    // record. Actor 2 was then granted the lock, and was force-released after it had removed two of three records.
    let half_way = Scenario {
        initial: Initial::Free,
        roles: &[],
        ticks: 0,
        may_die: false,
        actors: &[&[Acquire], &[Acquire], &[Acquire], &[ForceRelease, ForceRelease, Acquire]],
        head_starts: &[
            Steps { actor: 0, count: 5 },
            Steps { actor: 1, count: 10 },
            Steps { actor: 3, count: 10 },
            Steps { actor: 2, count: 12 },
            Steps { actor: 3, count: 11 },
        ],
    };
    vec![
        ("two clients acquire a new lock", scenario(Initial::Empty, 0, &[&[Acquire, Release], &[Acquire, Release]])),
        ("a holder extends while another client acquires", scenario(Initial::Held, 3, &[&[Extend], &[Acquire]])),
        (
            "a client is slow while another continues",
            scenario(Initial::Free, 0, &[&[Acquire], &[Acquire, Release, Acquire, Release, Acquire]]),
        ),
        (
            "a holder dies while another client acquires",
            Scenario { may_die: true, ..scenario(Initial::Held, 1, &[&[Extend, Release], &[Acquire, Release]]) },
        ),
        (
            "a client dies while another acquires",
            Scenario { may_die: true, ..scenario(Initial::Free, 1, &[&[Acquire], &[Acquire]]) },
        ),
        ("a lock is force-released", scenario(Initial::Held, 1, &[&[Extend], &[ForceRelease], &[Acquire]])),
        ("higher tokens were seen", scenario(Initial::Free, 0, &[&[AcquireAbove(3), Release], &[AcquireAbove(1)]])),
        (
            "a claim is released during its acquire",
            scenario(Initial::Free, 0, &[&[Acquire], &[MarkReleased], &[Acquire]]),
        ),
        ("some clients were stopped midway", half_way),
        ("three clients acquire concurrently", scenario(Initial::Free, 0, &[&[Acquire], &[Acquire], &[Acquire]])),
    ]
}

/// Returns a scenario without a death or a head start, in which the clock ticks up to `ticks` times.
fn new(initial: Initial, ticks: u64, roles: &'static [Role], actors: &'static [&'static [Call]]) -> Scenario {
    Scenario { initial, actors, roles, ticks, may_die: false, head_starts: &[] }
}

pub(super) fn shared() -> Vec<(&'static str, Scenario)> {
    use Initial::{Empty, Free, Shared};
    let readers = &[Reader, Reader];
    let with_writer = &[Reader, Writer];
    let with_old_writer = &[Reader, OldWriter];
    let readers_and_writer = &[Reader, Reader, Writer];
    let behind_writer = Scenario {
        head_starts: &[WholeCall { actor: 2 }, WholeCall { actor: 0 }],
        ..new(Shared(1), 0, readers_and_writer, &[&[Release], &[Acquire], &[Wait, Wait]])
    };
    let after_writer = Scenario {
        head_starts: &[WholeCall { actor: 1 }; 4],
        ..new(Free, 0, with_old_writer, &[&[Acquire, Release], &[Acquire, Release, Acquire, Release]])
    };
    // The writer has found the lock free, and is about to link its record. The first reader has then acquired the lock,
    // and the second reader is also about to link a record.
    let used_name = Scenario {
        head_starts: &[Steps { actor: 2, count: 6 }, WholeCall { actor: 0 }, Steps { actor: 1, count: 16 }],
        ..new(Free, 0, readers_and_writer, &[&[Acquire, Extend], &[Acquire], &[Acquire]])
    };
    vec![
        ("a slow writer links a used name", used_name),
        ("a reader follows a writer", after_writer),
        ("two readers acquire a new lock", new(Empty, 0, readers, &[&[Acquire], &[Acquire]])),
        ("a reader and a writer acquire", new(Free, 0, with_writer, &[&[Acquire, Release], &[Acquire]])),
        ("a reader and an old writer acquire", new(Free, 0, with_old_writer, &[&[Acquire, Release], &[Acquire]])),
        ("a reader extends beside an old writer", new(Shared(1), 1, with_old_writer, &[&[Extend], &[Acquire]])),
        ("a reader releases late", new(Shared(1), 1, with_old_writer, &[&[Release], &[Acquire]])),
        ("two readers release", new(Shared(2), 0, readers, &[&[Release], &[Release]])),
        ("one reader stays", new(Shared(2), 0, readers, &[&[Extend, Release], &[]])),
        ("a shorter reader joins", new(Shared(1), 0, &[LongReader, Reader], &[&[], &[Acquire, Extend]])),
        ("a reader joins as the last leaves", new(Shared(1), 0, readers, &[&[Release], &[Acquire]])),
        ("a reader dies", Scenario { may_die: true, ..new(Free, 0, with_writer, &[&[Acquire], &[Acquire]]) }),
        ("a reader's claim is released", new(Free, 0, with_writer, &[&[Acquire], &[MarkReleased]])),
        ("readers are force-released", new(Shared(1), 0, with_writer, &[&[Extend], &[ForceRelease]])),
        ("an old writer force-releases", new(Shared(1), 0, with_old_writer, &[&[Extend], &[ForceRelease, Acquire]])),
        ("a writer waits", new(Shared(1), 0, with_writer, &[&[Extend], &[Wait, Release]])),
        ("a writer gives up", new(Shared(1), 0, with_writer, &[&[Release], &[Wait, Release]])),
        ("a reader arrives behind a writer", behind_writer),
    ]
}

/// Returns the scenarios that have too many states to explore in every test run.
pub(super) fn large() -> Vec<(&'static str, Scenario)> {
    use Initial::{Free, Shared};
    let readers = &[Reader, Reader];
    let with_writer = &[Reader, Writer];
    let with_old_writer = &[Reader, OldWriter];
    let readers_and_writer = &[Reader, Reader, Writer];
    let readers_and_old_writer = &[Reader, Reader, OldWriter];
    // The second reader has seen the first reader's entry. The first reader has since removed its entry and is about to
    // free the lock.
    let handover = |roles| Scenario {
        head_starts: &[Steps { actor: 1, count: 14 }, Steps { actor: 0, count: 25 }],
        ..new(Shared(1), 0, roles, &[&[Release], &[Acquire], &[Acquire]])
    };
    vec![
        ("a reader is slow", new(Free, 0, with_old_writer, &[&[Acquire], &[Acquire, Release, Acquire, Release]])),
        ("a reader extends beside a writer", new(Shared(1), 1, with_writer, &[&[Extend], &[Acquire]])),
        ("a new group follows", new(Shared(1), 0, readers, &[&[Extend], &[ForceRelease, Acquire]])),
        ("a reader and a writer acquire slowly", new(Free, 2, with_writer, &[&[Acquire], &[Acquire]])),
        ("a reader has seen a higher token", new(Shared(1), 0, readers, &[&[Release], &[AcquireAbove(4)]])),
        (
            "one reader is force-released",
            new(Shared(2), 0, readers_and_writer, &[&[Extend], &[], &[ForceReleaseToken(1)]]),
        ),
        ("two readers extend", new(Shared(2), 1, readers, &[&[Extend], &[Extend]])),
        ("a reader extends as another leaves", new(Shared(2), 1, &[Reader, LongReader], &[&[Extend], &[Release]])),
        ("a reader extends as another joins", new(Shared(1), 1, readers, &[&[Extend], &[Acquire]])),
        ("an old writer meets two readers", handover(readers_and_old_writer)),
        ("a writer meets two readers", handover(readers_and_writer)),
    ]
}
