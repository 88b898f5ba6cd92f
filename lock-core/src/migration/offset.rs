//! Computes the `token_offset` for a move to another service.
use crate::{Error, ErrorKind, FencingToken, Result};

/// The safety margin between the tokens of the two services. Every offset is a multiple of it.
///
/// The margin covers two things. The old service's tokens keep increasing until the last lock has moved, and some of
/// them may already exceed the token of the trial lock from which the offset is computed.
///
/// Redis's tokens count microseconds, so they take 11 days to use up the margin. On a service where each name has its
/// own tokens, one name would have to be acquired a thousand times a second for 30 years.
pub(super) const MARGIN: u64 = 1_000_000_000_000;

/// Returns an offset that lifts the new service's tokens, from `new` on, above the old service's token `old` and above
/// all tokens that the old service may still issue during the move.
///
/// # Errors
///
/// [`InvalidConfig`](ErrorKind::InvalidConfig) if the resulting tokens would be too close to the maximum.
pub fn offset_between(old: FencingToken, new: FencingToken) -> Result<u64> {
    let offset = (old.as_u64() + MARGIN).saturating_sub(new.as_u64() - 1).next_multiple_of(MARGIN);
    if new.as_u64() + offset + MARGIN > FencingToken::MAX.as_u64() {
        let message = format!(
            "no offset is possible: the old service's token {old} is too close to the maximum of {}; reset the tokens \
             that your resources have stored, and migrate without an offset",
            FencingToken::MAX
        );
        return Err(Error::new(ErrorKind::InvalidConfig, message));
    }
    Ok(offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offset(old: u64, new: u64) -> Option<u64> {
        offset_between(FencingToken::new(old).unwrap(), FencingToken::new(new).unwrap()).ok()
    }

    #[test]
    fn every_token_of_the_new_service_is_above_all_of_the_old_one() {
        let (redis, etcd, file) = (1_797_000_123_456_789, 4_711, 1);
        for (old, new) in [(redis, etcd), (redis, file), (redis, redis), (etcd, file), (file, file), (file, etcd)] {
            let offset = offset(old, new).unwrap();
            assert!(new + offset > old + MARGIN, "{old} {new}: {offset}");
            assert!(new + offset <= old + 3 * MARGIN, "{old} {new}: {offset} takes more room than it must");
            assert_eq!(offset % MARGIN, 0);
        }
        assert_eq!(offset(etcd, redis), Some(0));
    }

    #[test]
    fn where_there_is_no_room_there_is_no_offset() {
        let highest = FencingToken::MAX.as_u64();
        assert_eq!(offset(highest - MARGIN, 1), None);
        assert_eq!([highest - MARGIN, highest - MARGIN + 1].map(|new| offset(1, new)), [Some(0), None]);
    }
}
