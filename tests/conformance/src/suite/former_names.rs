//! The former names of cases. Users may still have these names in their expected skips and filters.

/// Renamed cases: the former name and the current one, both without the group.
const RENAMED: [(&str, &str); 7] = [
    ("of_many_who_ask_at_once_no_two_are_granted", "of_many_claims_at_once_no_two_are_granted"),
    ("of_many_who_release_only_the_holder_frees_the_lock", "of_many_releases_only_the_holders_frees_the_lock"),
    ("an_answer_belongs_to_its_own_call_also_when_it_is_late", "an_answer_belongs_to_its_own_call_even_if_it_is_late"),
    ("the_next_in_line_is_called", "the_next_in_the_queue_is_called"),
    ("those_who_wait_do_not_starve_who_holds", "waiters_do_not_starve_the_holder"),
    (
        "a_release_ends_also_what_an_extension_under_way_would_keep",
        "a_release_ends_even_what_an_extension_under_way_would_keep",
    ),
    ("a_waiter_gets_the_lock_also_after_a_restart", "a_waiter_gets_the_lock_even_after_a_restart"),
];

/// Cases that moved to lock-core's tests, because they do not depend on the backend. Expected skips may still name
/// them.
pub(super) const REMOVED: [&str; 8] = [
    "client_clean_up::a_dropped_guard_frees_the_lock",
    "client_clean_up::a_panic_frees_the_lock",
    "client_holding::a_body_is_dropped_when_its_lock_is_lost",
    "client_holding::a_body_that_panics_gives_the_lock_back",
    "client_holding::a_release_is_no_loss",
    "client_limits::names_are_judged_alike_on_every_backend",
    "client_loss::a_guard_dropped_by_a_runtime_that_ends_frees_the_lock",
    "client_loss::a_guard_whose_runtime_is_gone_is_lost",
];

/// Replaces a former case name in an expected skip or a filter with the current one.
pub(super) fn updated(text: &str) -> String {
    RENAMED.iter().fold(text.to_owned(), |text, (former, current)| text.replace(former, current))
}
