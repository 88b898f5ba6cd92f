//! Reduces a schedule to the faults that a violation needs.
use crate::error::TrialResult;

/// How many of the likeliest faults are first replayed alone. If none of them reproduces the violation, the reduction
/// removes faults from the full schedule instead.
const SUSPECTS: usize = 3;

/// Calls `reproduces` on subsets of `faults`, which must be ordered from the likeliest cause to the least likely.
///
/// Each subset that reproduces the violation is smaller than the previous such subset, so the last one is the result.
/// Removing any single fault from that subset did not reproduce the violation.
///
/// A replay is not deterministic. If a replay fails to hit a race, the result keeps a fault that the violation does not
/// need.
pub(super) async fn reduce<T: Clone>(
    mut faults: Vec<T>,
    mut reproduces: impl AsyncFnMut(&[T]) -> TrialResult<bool>,
) -> TrialResult {
    for suspect in faults.iter().take(SUSPECTS) {
        if reproduces(std::slice::from_ref(suspect)).await? {
            return Ok(());
        }
    }

    // Try to remove chunks of faults, starting with the least likely causes, and halve the chunk size after each pass.
    // Removing several faults at a time saves replays while most faults are irrelevant.
    let mut chunk = faults.len().div_ceil(2);
    while chunk > 0 {
        let mut end = faults.len();
        while end > 0 {
            let start = end.saturating_sub(chunk);
            let rest = [&faults[..start], &faults[end..]].concat();
            if !rest.is_empty() && reproduces(&rest).await? {
                faults = rest;
            }
            end = start;
        }
        chunk /= 2;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reduces ten faults, of which the violation needs those in `needed`. Returns the smallest subset that reproduced
    /// the violation, and the number of replays.
    async fn reduced(needed: &[u8]) -> (Vec<u8>, usize) {
        let mut smallest = Vec::new();
        let mut replays = 0;
        let reproduces = async |faults: &[u8]| {
            replays += 1;
            let has_all = needed.iter().all(|fault| faults.contains(fault));
            if has_all {
                smallest = faults.to_vec();
            }
            Ok(has_all)
        };
        reduce((0..10).collect(), reproduces).await.unwrap();
        (smallest, replays)
    }

    #[tokio::test]
    async fn exactly_the_needed_faults_remain() {
        assert_eq!(reduced(&[0]).await, (vec![0], 1));
        for needed in [&[7][..], &[0, 9], &[2, 3, 8]] {
            let (remaining, _) = reduced(needed).await;
            assert_eq!(remaining, needed);
        }
    }
}
