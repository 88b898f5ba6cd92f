//! Lets the candidates of a comparison, such as fencelock and its peer, run in alternating turns. Separate runs cannot
//! be compared, because the speed of a machine changes too much between them.
use std::time::Duration;

#[derive(Clone, Copy)]
pub(crate) struct Turns {
    pub(crate) count: u16,
    pub(crate) length: Duration,
}

impl Turns {
    /// Runs rounds in which each candidate has one turn, and returns one list of results per candidate. The first round
    /// is a warm-up, and its results are discarded.
    ///
    /// Each round reverses the order of the candidates. Otherwise the state that one candidate leaves behind would
    /// always affect the same successor.
    pub(crate) async fn take<C, T>(self, candidates: &[C], run: impl AsyncFn(&C) -> T) -> Vec<Vec<T>> {
        let mut results = Vec::from_iter(candidates.iter().map(|_| Vec::new()));
        let mut order = Vec::from_iter(0..candidates.len());
        for round in 0..=self.count {
            for &index in &order {
                let result = run(&candidates[index]).await;
                if round > 0 {
                    results[index].push(result);
                }
            }
            order.reverse();
        }
        results
    }
}

/// Divides each value by the reference value of the same round, and returns the median of those ratios.
pub(crate) fn ratio(values: &[f64], reference: &[f64]) -> f64 {
    median(values.iter().zip(reference).map(|(value, reference)| value / reference))
}

/// Returns NaN if there are no values.
pub(crate) fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn candidates_alternate_after_a_round_that_is_discarded() {
        let calls = Cell::new(0);
        let turns = Turns { count: 2, length: Duration::ZERO };
        let results = turns.take(&['a', 'b'], async |name| (*name, calls.replace(calls.get() + 1))).await;
        assert_eq!(results, [[('a', 3), ('a', 4)], [('b', 2), ('b', 5)]]);
    }

    #[test]
    fn a_ratio_compares_the_turns_of_the_same_round() {
        assert_eq!(ratio(&[1.0, 10.0, 4.0], &[2.0, 20.0, 1.0]), 0.5);
    }
}
