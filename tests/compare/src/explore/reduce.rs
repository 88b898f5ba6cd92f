//! Reduces a schedule to the faults that a violation needs.
use crate::error::TrialResult;

/// How many faults are tried alone, before the others are removed one by one.
const SUSPECTS: usize = 3;

/// Replays subsets of `faults`, which are ordered from the most to the least suspect. Each subset that `reproduces` the
/// violation is smaller than the one before, and after the last one no single fault can be removed.
///
/// A replay is not deterministic. If it misses a race, a fault stays that is not needed.
pub(super) async fn reduce<T: Clone>(
    mut faults: Vec<T>,
    mut reproduces: impl AsyncFnMut(&[T]) -> TrialResult<bool>,
) -> TrialResult {
    for suspect in faults.iter().take(SUSPECTS) {
        if reproduces(std::slice::from_ref(suspect)).await? {
            return Ok(());
        }
    }

    // Try to remove ever smaller chunks, starting with the least suspect faults.
    // Removing several at a time saves replays while most faults are irrelevant.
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

    /// Returns the last subset of ten faults that had all of the `needed` ones, and the number of replays.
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
