//! The conformance cases that Redlock skips.

/// The cases that need a FIFO queue.
pub(crate) const EXPECTED_SKIPS: [&str; 13] = [
    "2_floor::a_grant_to_a_waiter_lives_as_long_as_promised",
    "3_ceiling::a_place_in_the_queue_ends_of_itself",
    "3_ceiling::a_place_that_is_asked_for_again_lives_on",
    "4_idempotence::asking_again_keeps_one_place_in_the_queue",
    "6_own_only::a_lock_that_is_taken_away_leaves_the_waiters_their_places",
    "6_own_only::leaving_the_queue_leaves_the_other_waiters_alone",
    "7_no_trace::a_refused_try_does_not_stand_before_a_waiter",
    "7_no_trace::a_try_does_not_overtake_a_waiter",
    "7_no_trace::waiters_are_served_in_order",
    "7_no_trace::waiters_for_names_that_are_almost_the_same_are_independent",
    "processes::waiters_of_several_processes_are_served_in_order",
    "watching::a_place_that_is_gone_calls_at_once",
    "watching::the_next_in_the_queue_is_called",
];
