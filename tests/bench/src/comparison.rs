//! Reduces the turns of fencelock and of one peer to the figures that are published.
use crate::load::Measured;
use crate::turns::median;

/// The figures of both candidates in one whole run, which has its own servers and clients.
#[derive(Clone, Copy)]
pub(crate) struct Run {
    pub(crate) own: Measured,
    /// `None` if the backend has no peer.
    pub(crate) peer: Option<Measured>,
}

impl Run {
    pub(crate) fn ratio(&self) -> Option<f64> {
        self.peer.map(|peer| self.own.cycles_per_second / peer.cycles_per_second)
    }
}

/// The runs with the lowest, the median and the highest ratio. A table shows the figures of the median run, so its
/// ratio is the quotient of the two rates beside it.
pub(crate) struct Comparison {
    pub(crate) lowest: Run,
    pub(crate) median: Run,
    pub(crate) highest: Run,
}

impl Comparison {
    /// Without a peer, the runs are ranked by fencelock's rate.
    pub(crate) fn of(mut runs: Vec<Run>) -> Self {
        let rank = |run: &Run| run.ratio().unwrap_or(run.own.cycles_per_second);
        runs.sort_by(|one, other| rank(one).total_cmp(&rank(other)));
        Self { lowest: runs[0], median: runs[runs.len() / 2], highest: runs[runs.len() - 1] }
    }
}

/// Returns a candidate's figures for one run: the medians of its turns, and the longest wait in any of them.
pub(crate) fn summarize(turns: &[Measured]) -> Measured {
    Measured {
        cycles_per_second: median(turns.iter().map(|turn| turn.cycles_per_second)),
        latency: median(turns.iter().map(|turn| turn.latency)),
        longest_wait: turns.iter().map(|turn| turn.longest_wait).max().unwrap(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_median_ratio_comes_with_the_rates_of_its_own_run() {
        let rate = |cycles_per_second| Measured { cycles_per_second, latency: 0.0, longest_wait: Duration::ZERO };
        let runs = [(100.0, 50.0), (300.0, 300.0), (200.0, 400.0)];
        let runs = runs.map(|(own, peer)| Run { own: rate(own), peer: Some(rate(peer)) });
        let Comparison { lowest, median, highest } = Comparison::of(runs.to_vec());
        assert_eq!([lowest.ratio(), median.ratio(), highest.ratio()], [Some(0.5), Some(1.0), Some(2.0)]);
        assert_eq!(median.own.cycles_per_second, 300.0);
    }
}
