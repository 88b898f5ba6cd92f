//! Who does what in each exploration.

/// The TTL of a claim in ticks, unless it is a long one.
pub(super) const TTL: u64 = 2;
pub(super) const LONG_TTL: u64 = 5;

/// What an actor does, one after the other.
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
    /// Tells the first actor's calls that their claim has been released.
    MarkReleased,
}
use Call::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Role {
    Writer,
    /// A writer of release 064b90e. It has the same steps, but takes a cover for an ordinary record.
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

/// Who does what, from where.
#[derive(Clone, Copy)]
pub(super) struct Scenario {
    pub(super) begin: Begin,
    pub(super) actors: &'static [&'static [Call]],
    /// Those of the actors. Without any, all are writers.
    pub(super) roles: &'static [Role],
    /// How often the clock may tick, at any moment.
    pub(super) ticks: u64,
    /// Whether the first actor may be killed, at any moment.
    pub(super) may_die: bool,
    /// How many steps each actor has done before all orders are tried. `usize::MAX` stands for one whole call.
    pub(super) before: &'static [(usize, usize)],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Begin {
    Empty,
    Free,
    /// The first actor has been granted the lock.
    Held,
    /// This many of the first actors are readers that were granted the lock one tick ago.
    Shared(usize),
}

impl Scenario {
    pub(super) fn role(&self, actor: usize) -> Role {
        self.roles.get(actor).copied().unwrap_or(Writer)
    }
}

pub(super) fn exclusive() -> Vec<(&'static str, Scenario)> {
    let scenario = |begin, ticks, actors| Scenario { begin, actors, roles: &[], ticks, may_die: false, before: &[] };
    // The first has found the lock free. The second was granted it and force-released before it removed any record. The
    // third was then granted it, and force-released after it had removed two of three records.
    let half_way = Scenario {
        begin: Begin::Free,
        roles: &[],
        ticks: 0,
        may_die: false,
        actors: &[&[Acquire], &[Acquire], &[Acquire], &[ForceRelease, ForceRelease, Acquire]],
        before: &[(0, 5), (1, 10), (3, 10), (2, 12), (3, 11)],
    };
    vec![
        ("a new lock is asked for by two", scenario(Begin::Empty, 0, &[&[Acquire, Release], &[Acquire, Release]])),
        ("a holder extends while another asks", scenario(Begin::Held, 3, &[&[Extend], &[Acquire]])),
        (
            "one is slow while another goes on",
            scenario(Begin::Free, 0, &[&[Acquire], &[Acquire, Release, Acquire, Release, Acquire]]),
        ),
        (
            "a holder dies while others ask",
            Scenario { may_die: true, ..scenario(Begin::Held, 1, &[&[Extend, Release], &[Acquire, Release]]) },
        ),
        (
            "one dies while others ask",
            Scenario { may_die: true, ..scenario(Begin::Free, 1, &[&[Acquire], &[Acquire]]) },
        ),
        ("a lock is force-released", scenario(Begin::Held, 1, &[&[Extend], &[ForceRelease], &[Acquire]])),
        ("higher tokens were seen", scenario(Begin::Free, 0, &[&[AcquireAbove(3), Release], &[AcquireAbove(1)]])),
        ("it is released while it is asked for", scenario(Begin::Free, 0, &[&[Acquire], &[MarkReleased], &[Acquire]])),
        ("some were stopped half-way", half_way),
        ("three ask at once", scenario(Begin::Free, 0, &[&[Acquire], &[Acquire], &[Acquire]])),
    ]
}

fn with_readers(begin: Begin, ticks: u64, roles: &'static [Role], actors: &'static [&'static [Call]]) -> Scenario {
    Scenario { begin, actors, roles, ticks, may_die: false, before: &[] }
}

pub(super) fn shared() -> Vec<(&'static str, Scenario)> {
    use Begin::{Empty, Free, Shared};
    let new = with_readers;
    let [readers, current, old] = [&[Reader, Reader], &[Reader, Writer], &[Reader, OldWriter]];
    let third = &[Reader, Reader, Writer];
    let behind_writer = Scenario {
        before: &[(2, usize::MAX), (0, usize::MAX)],
        ..new(Shared(1), 0, third, &[&[Release], &[Acquire], &[Wait, Wait]])
    };
    let after_writer = Scenario {
        before: &[(1, usize::MAX); 4],
        ..new(Free, 0, old, &[&[Acquire, Release], &[Acquire, Release, Acquire, Release]])
    };
    // The writer has found the lock free and is about to link, as is the second reader.
    let used_name = Scenario {
        before: &[(2, 6), (0, usize::MAX), (1, 16)],
        ..new(Free, 0, third, &[&[Acquire, Extend], &[Acquire], &[Acquire]])
    };
    vec![
        ("a slow writer links a used name", used_name),
        ("a reader follows a writer", after_writer),
        ("two readers acquire a new lock", new(Empty, 0, readers, &[&[Acquire], &[Acquire]])),
        ("a reader and a writer acquire", new(Free, 0, current, &[&[Acquire, Release], &[Acquire]])),
        ("a reader and an old writer acquire", new(Free, 0, old, &[&[Acquire, Release], &[Acquire]])),
        ("a reader extends beside an old writer", new(Shared(1), 1, old, &[&[Extend], &[Acquire]])),
        ("a reader releases late", new(Shared(1), 1, old, &[&[Release], &[Acquire]])),
        ("two readers release", new(Shared(2), 0, readers, &[&[Release], &[Release]])),
        ("one reader stays", new(Shared(2), 0, readers, &[&[Extend, Release], &[]])),
        ("a shorter reader joins", new(Shared(1), 0, &[LongReader, Reader], &[&[], &[Acquire, Extend]])),
        ("a reader joins as the last leaves", new(Shared(1), 0, readers, &[&[Release], &[Acquire]])),
        ("a reader dies", Scenario { may_die: true, ..new(Free, 0, current, &[&[Acquire], &[Acquire]]) }),
        ("a reader's claim is released", new(Free, 0, current, &[&[Acquire], &[MarkReleased]])),
        ("readers are force-released", new(Shared(1), 0, current, &[&[Extend], &[ForceRelease]])),
        ("an old writer force-releases", new(Shared(1), 0, old, &[&[Extend], &[ForceRelease, Acquire]])),
        ("a writer waits", new(Shared(1), 0, current, &[&[Extend], &[Wait, Release]])),
        ("a writer gives up", new(Shared(1), 0, current, &[&[Release], &[Wait, Release]])),
        ("a reader arrives behind a writer", behind_writer),
    ]
}

/// Scenarios with too many states for every test run.
pub(super) fn large() -> Vec<(&'static str, Scenario)> {
    use Begin::{Free, Shared};
    let new = with_readers;
    let [readers, current, old] = [&[Reader, Reader], &[Reader, Writer], &[Reader, OldWriter]];
    let [third, third_is_old] = [&[Reader, Reader, Writer], &[Reader, Reader, OldWriter]];
    // The second reader has seen the first, which has since removed its entry and is about to free the lock.
    let handover = |roles| Scenario {
        before: &[(1, 14), (0, 25)],
        ..new(Shared(1), 0, roles, &[&[Release], &[Acquire], &[Acquire]])
    };
    vec![
        ("a reader is slow", new(Free, 0, old, &[&[Acquire], &[Acquire, Release, Acquire, Release]])),
        ("a reader extends beside a writer", new(Shared(1), 1, current, &[&[Extend], &[Acquire]])),
        ("a new group follows", new(Shared(1), 0, readers, &[&[Extend], &[ForceRelease, Acquire]])),
        ("a reader and a writer acquire slowly", new(Free, 2, current, &[&[Acquire], &[Acquire]])),
        ("a reader has seen a higher token", new(Shared(1), 0, readers, &[&[Release], &[AcquireAbove(4)]])),
        ("one reader is force-released", new(Shared(2), 0, third, &[&[Extend], &[], &[ForceReleaseToken(1)]])),
        ("two readers extend", new(Shared(2), 1, readers, &[&[Extend], &[Extend]])),
        ("a reader extends as another leaves", new(Shared(2), 1, &[Reader, LongReader], &[&[Extend], &[Release]])),
        ("a reader extends as another joins", new(Shared(1), 1, readers, &[&[Extend], &[Acquire]])),
        ("an old writer meets two readers", handover(third_is_old)),
        ("a writer meets two readers", handover(third)),
    ]
}
