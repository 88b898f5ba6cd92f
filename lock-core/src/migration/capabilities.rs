//! The guarantees of a lock that is held on two services.
use crate::{Capabilities, ExpiryClock, Fencing, Notice, Order, Restart, TtlChange, TtlPer};

const ASSUMPTION: &str = "both services meet their own assumptions, and no client uses only the old service while \
                          another uses only the new one";

/// Returns the weaker of each guarantee.
pub(super) fn weaker(old: &Capabilities, new: &Capabilities) -> Capabilities {
    let mut both = Capabilities::new(old.scope.min(new.scope), ASSUMPTION);
    both.expiry_clock = match (old.expiry_clock, new.expiry_clock) {
        (ExpiryClock::ServerMonotonic, other) | (other, ExpiryClock::ServerMonotonic) => other,
        (old, new) => common(old, new, ExpiryClock::ServerWall),
    };
    both.expiry_slack = old.expiry_slack.max(new.expiry_slack);
    both.expiry_slack_percent = old.expiry_slack_percent.max(new.expiry_slack_percent);
    both.ttl_per = common(old.ttl_per, new.ttl_per, TtlPer::Session);
    both.ttl_min = old.ttl_min.max(new.ttl_min);
    both.ttl_max = old.ttl_max.min(new.ttl_max);
    both.default_ttl_limit = old.default_ttl_limit.into_iter().chain(new.default_ttl_limit).min();
    both.ttl_change = common(old.ttl_change, new.ttl_change, TtlChange::Fixed);
    // Fencing tokens also depend on the migration's record. So the fencing guarantee holds only if at least one service
    // keeps the record across a restart.
    if old.restart.max(new.restart) >= Restart::TokensNoHolders {
        both.fencing = common(old.fencing, new.fencing, Fencing::BestEffort);
    }
    both.order = common(old.order, new.order, Order::None);
    both.wakeup = common(old.wakeup, new.wakeup, Notice::Poll);
    both.loss = common(old.loss, new.loss, Notice::Poll);
    both.restart = old.restart.min(new.restart);
    both.is_failover_safe = old.is_failover_safe && new.is_failover_safe;
    both.has_paused_leader_risk = old.has_paused_leader_risk || new.has_paused_leader_risk;
    both.is_clock_jump_safe = old.is_clock_jump_safe && new.is_clock_jump_safe;
    both.allows_eviction = old.allows_eviction || new.allows_eviction;
    both.can_list = old.can_list && new.can_list;
    both.can_force_release = old.can_force_release && new.can_force_release;
    both.can_share = old.can_share && new.can_share;
    both.has_watermarks = old.has_watermarks && new.has_watermarks;
    both.extension_may_block = old.extension_may_block || new.extension_may_block;
    both.is_sharded = old.is_sharded || new.is_sharded;
    both.has_lock_delay = old.has_lock_delay && new.has_lock_delay;
    both.max_name_bytes = old.max_name_bytes.min(new.max_name_bytes);
    both.has_partial_grants = true;
    // `can_detach` stays false: a ticket has only one token, and a claim keeps those of both services in its place.
    both
}

/// Returns the value if both services have the same one, and `weakest` otherwise.
fn common<T: PartialEq>(old: T, new: T, weakest: T) -> T {
    if old == new { old } else { weakest }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Scope;

    type Flag = fn(&mut Capabilities) -> &mut bool;

    /// Returns the combined flag if no service, only the old one, only the new one, and both have it.
    fn combinations(flag: Flag) -> [bool; 4] {
        let service = |value| {
            let mut capabilities = Capabilities::new(Scope::Network, "");
            *flag(&mut capabilities) = value;
            capabilities
        };
        let cases = [(false, false), (true, false), (false, true), (true, true)];
        cases.map(|(old, new)| *flag(&mut weaker(&service(old), &service(new))))
    }

    #[test]
    fn a_guarantee_needs_both_services() {
        let guarantees: [Flag; 7] = [
            |it| &mut it.is_failover_safe,
            |it| &mut it.is_clock_jump_safe,
            |it| &mut it.can_list,
            |it| &mut it.can_force_release,
            |it| &mut it.can_share,
            |it| &mut it.has_watermarks,
            |it| &mut it.has_lock_delay,
        ];
        assert_eq!(guarantees.map(combinations), [[false, false, false, true]; 7]);
    }

    #[test]
    fn a_limitation_of_either_service_applies() {
        let limitations: [Flag; 4] = [
            |it| &mut it.allows_eviction,
            |it| &mut it.extension_may_block,
            |it| &mut it.is_sharded,
            |it| &mut it.has_paused_leader_risk,
        ];
        assert_eq!(limitations.map(combinations), [[false, true, true, true]; 4]);
    }

    #[test]
    fn fencing_is_guaranteed_only_if_one_service_keeps_the_record_across_a_restart() {
        let service =
            |restart| Capabilities { restart, fencing: Fencing::Quorum, ..Capabilities::new(Scope::Host, "") };
        for (restart, fencing) in [(Restart::Tokens, Fencing::BestEffort), (Restart::TokensNoHolders, Fencing::Quorum)]
        {
            assert_eq!(weaker(&service(Restart::Nothing), &service(restart)).fencing, fencing);
            assert_eq!(weaker(&service(restart), &service(Restart::Nothing)).fencing, fencing);
        }
    }
}
