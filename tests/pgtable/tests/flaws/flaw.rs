//! The flaws, and what has to catch each.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// Only adds a watch, which polls.
    None,
    CaseInsensitiveKeys,
    /// Keeps the first 255 bytes.
    TruncatedKeys,
    KindIgnored,
    /// Reuses a result for 50 ms, or until its own next write.
    ReadCache,
    /// Reads the client's clock after the response.
    ClientClock,
    ClientClockBeforeRequest,
    ClientClockIfMissing,
    ClientClockInCreation,
    ClientClockInListing,
    /// Its time has whole seconds.
    UndeclaredRounding,
    CreationOverwrites,
    VersionIgnoresNonce,
    CheckThenCreate,
    CheckThenReplace,
    /// Revisions count the writes since the record's creation.
    RevisionsRestart,
    UnloggedTable,
    DeleteIgnoresVersion,
    CheckThenDelete,
    /// Versions count the writes since the record's creation.
    VersionsRestart,
    FirstPageOnly,
    /// A backslash escapes the next character, as in `LIKE`.
    PrefixIsAPattern,
    ListsBothKinds,
    ListsOnlyHeldLocks,
    WatchEndsAfterASecond,
    WatchStallsAfterASecond,
    WatchMissesDeletions,
    WatchStallsAfterAnError,
    DenialIsMissing,
    OutageIsMissing,
    OutageIsEmptyListing,
    OutageIsConflict,
    /// Resends a failed write once and immediately, if the server accepts a connection.
    ResendsWrites,
    /// The next read gets the response to a dropped one.
    KeepsDroppedResponse,
    /// Its reads queue for one connection, without a timeout.
    WaitsForDeadConnection,
}

/// Each flaw, its case, and the part of the failure that states the rule.
pub(crate) const FLAWS: [(Flaw, &str, &str); 34] = [
    (Flaw::CaseInsensitiveKeys, "keys_are_compared_byte_by_byte", "byte by byte"),
    (Flaw::TruncatedKeys, "keys_are_compared_byte_by_byte", "byte by byte"),
    (Flaw::KindIgnored, "locks_and_watermarks_have_separate_keys", "the kind must be"),
    (Flaw::ReadCache, "a_read_returns_the_latest_write_of_any_client", "latest committed write"),
    (Flaw::ClientClock, "the_time_of_a_read_is_the_servers", "must be the server's"),
    (Flaw::ClientClockBeforeRequest, "the_time_of_a_read_is_the_servers", "must be the server's"),
    (Flaw::ClientClockIfMissing, "the_time_for_a_missing_record_is_the_servers", "must be the server's"),
    (Flaw::ClientClockInCreation, "the_time_for_a_missing_record_is_the_servers", "must be the server's"),
    (Flaw::ClientClockInListing, "the_time_of_a_listing_is_the_servers", "must be the server's"),
    (Flaw::UndeclaredRounding, "the_time_is_within_the_declared_margin", "declared margin"),
    (Flaw::CreationOverwrites, "a_creation_over_a_record_is_a_conflict", "if the record exists"),
    (Flaw::VersionIgnoresNonce, "a_write_with_a_stale_version_is_a_conflict", "an earlier state"),
    (Flaw::CheckThenCreate, "racing_creations_have_one_winner", "must be atomic"),
    (Flaw::CheckThenReplace, "racing_replacements_have_one_winner", "must be atomic"),
    (Flaw::RevisionsRestart, "revisions_increase_with_each_write", "must increase"),
    (Flaw::UnloggedTable, "a_write_survives_a_restart", "must be durable"),
    (Flaw::DeleteIgnoresVersion, "a_delete_with_a_stale_version_has_no_effect", "must have no effect"),
    (Flaw::CheckThenDelete, "a_racing_delete_does_not_remove_a_new_state", "atomically"),
    (Flaw::VersionsRestart, "versions_do_not_recur_after_a_deletion", "even after a deletion"),
    (Flaw::FirstPageOnly, "a_listing_of_many_pages_is_complete", "must be complete"),
    (Flaw::PrefixIsAPattern, "a_listing_takes_its_prefix_literally", "must be complete"),
    (Flaw::ListsBothKinds, "a_listing_has_the_latest_states_of_one_kind", "no other kind"),
    (Flaw::ListsOnlyHeldLocks, "a_listing_has_the_unused_locks_to_delete", "without holders"),
    (Flaw::WatchEndsAfterASecond, "a_watch_reports_the_latest_state", "its stream ended"),
    (Flaw::WatchStallsAfterASecond, "a_watch_reports_the_latest_state", "must report"),
    (Flaw::WatchMissesDeletions, "a_watch_reports_a_deletion", "a deleted record"),
    (Flaw::WatchStallsAfterAnError, "a_watch_ends_if_it_could_miss_a_state", "or end"),
    (Flaw::DenialIsMissing, "a_rejected_call_is_an_error", "must be an error"),
    (Flaw::OutageIsMissing, "a_failed_read_is_not_a_missing_record", "must be an error"),
    (Flaw::OutageIsEmptyListing, "a_failed_listing_is_not_a_short_one", "must be an error"),
    (Flaw::OutageIsConflict, "a_failed_write_is_not_resent_or_a_conflict", "must be an error"),
    (Flaw::ResendsWrites, "a_failed_write_is_not_resent_or_a_conflict", "must not be resent"),
    (Flaw::KeepsDroppedResponse, "a_dropped_call_does_not_affect_later_ones", "a dropped call"),
    (Flaw::WaitsForDeadConnection, "a_dead_connection_does_not_block_later_calls", "a dead connection"),
];
