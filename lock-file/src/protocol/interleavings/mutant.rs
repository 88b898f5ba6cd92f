//! Flawed variants of the protocol. The exploration must find a violation in each of them.

/// A deliberate flaw in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mutant {
    ReadsTheDeadlineBeforeTheClock,
    ListsOnlyOnce,
    SkipsThePredecessorCheck,
    LinksOverAName,
    RemovesTheHighestFirst,
    RemovesItsRecordToReleaseIt,
    ExtendsAfterExpiry,
    LinksAHigherTokenDirectly,
    IgnoresItsRelease,
    LinksBeforePublishingTheDeadline,
    RemovesTheOldDeadlineFirst,
    /// A group lease is stored as already expired, so it does not block a writer of an old release.
    GroupLeaseIsExpired,
    FirstReaderOutFreesTheLock,
    /// A reader's release treats any highest record as its group lease.
    ReleaseIgnoresTheHighestRecord,
    /// A reader's extension treats any highest record as its group lease.
    ExtensionIgnoresTheHighestRecord,
    ExtensionTrustsARelinkedRecord,
    SharedIsTreatedAsExclusive,
    /// A reader gives up when another client has linked the generation that it wanted as its token.
    OutbidReaderGivesUp,
    ShortTtlShortensTheGroup,
    ExtensionRenewsOtherReaders,
    /// A new group includes the entries of a group that has ended.
    StaleEntriesAreReused,
    /// The last reader removes the group lease, so nothing shows which tokens the readers were issued.
    ReaderLeavesNoToken,
    /// A reader does not confirm that the generation it linked is the highest. Writers may already have used that
    /// generation and higher ones.
    ReaderKeepsAStaleToken,
    /// A reader sees only its own records.
    ReaderTokensStartAtZero,
    IntentIsIgnored,
    IntentIsLeftBehind,
    IntentStopsExtensions,
    /// A writer's intent ends before its grant is certain.
    AttemptClearsTheIntent,
}

impl Mutant {
    /// The mutants of exclusive locks, each with the name of a scenario in which it causes a violation.
    pub(super) const EXCLUSIVE: [(Self, &str); 11] = [
        (Self::ReadsTheDeadlineBeforeTheClock, "a holder extends while another client acquires"),
        (Self::ListsOnlyOnce, "a client is slow while another continues"),
        (Self::SkipsThePredecessorCheck, "a client is slow while another continues"),
        (Self::LinksOverAName, "two clients acquire a new lock"),
        (Self::RemovesTheHighestFirst, "some clients were stopped midway"),
        (Self::RemovesItsRecordToReleaseIt, "two clients acquire a new lock"),
        (Self::ExtendsAfterExpiry, "a holder extends while another client acquires"),
        (Self::LinksAHigherTokenDirectly, "higher tokens were seen"),
        (Self::IgnoresItsRelease, "a claim is released during its acquire"),
        (Self::LinksBeforePublishingTheDeadline, "three clients acquire concurrently"),
        (Self::RemovesTheOldDeadlineFirst, "a holder extends while another client acquires"),
    ];

    /// The mutants of shared locks, each with the name of a scenario in which it causes a violation, and the start of
    /// that violation's message.
    pub(super) const SHARED: [(Self, &str, &str); 20] = [
        (Self::GroupLeaseIsExpired, "a reader and an old writer acquire", "two hold the lock"),
        (Self::FirstReaderOutFreesTheLock, "one reader stays", "a newcomer gets a held lock"),
        (Self::ReleaseIgnoresTheHighestRecord, "a reader releases late", "a newcomer gets a held lock"),
        (Self::SharedIsTreatedAsExclusive, "two readers acquire a new lock", "a reader is refused"),
        (Self::OutbidReaderGivesUp, "two readers acquire a new lock", "a reader is refused"),
        (Self::ShortTtlShortensTheGroup, "a shorter reader joins", "a newcomer gets a held lock"),
        (Self::ExtensionRenewsOtherReaders, "one reader stays", "a newcomer does not get the lock"),
        (Self::StaleEntriesAreReused, "a new group follows", "an ended reader is extended"),
        (Self::ExtensionIgnoresTheHighestRecord, "readers are force-released", "an ended reader is extended"),
        (Self::ExtensionTrustsARelinkedRecord, "a slow writer links a used name", "a reader loses its grant"),
        (Self::IgnoresItsRelease, "a reader's claim is released", "a claim was granted after its release"),
        (Self::ReaderLeavesNoToken, "a reader and a writer acquire", "a newcomer's token is not new"),
        (Self::ReaderKeepsAStaleToken, "a reader is slow", "a newcomer gets a held lock"),
        (Self::ReaderTokensStartAtZero, "a reader follows a writer", "a token is not above an earlier one"),
        (Self::ExtendsAfterExpiry, "a reader extends beside a writer", "two hold the lock"),
        (Self::LinksOverAName, "a reader and a writer acquire", "a newcomer gets a held lock"),
        (Self::IntentIsIgnored, "a reader arrives behind a writer", "a reader overtakes a waiting writer"),
        (Self::IntentIsLeftBehind, "a writer gives up", "a newcomer does not get the lock"),
        (Self::IntentStopsExtensions, "a writer waits", "a reader loses its grant"),
        (Self::AttemptClearsTheIntent, "a reader arrives behind a writer", "a reader overtakes a waiting writer"),
    ];
}
