//! Reads the Prometheus text format.
use std::collections::BTreeMap;

/// The value of each series, by its name with labels.
#[derive(Debug, Default)]
pub(crate) struct Scrape(pub(crate) BTreeMap<String, f64>);

impl Scrape {
    pub(crate) fn parse(text: &str) -> Self {
        let samples = text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.rsplit_once(' '));
        Self(samples.map(|(series, value)| (series.to_owned(), value.parse().unwrap())).collect())
    }

    /// Returns the sum of the series of `metric` that have a label with this value, or of all if `label` is empty.
    #[track_caller]
    pub(crate) fn get(&self, metric: &str, label: &str) -> f64 {
        let matches = |series: &str| {
            series.split('{').next() == Some(metric) && (label.is_empty() || series.contains(&format!("=\"{label}\"")))
        };
        let values = self.0.iter().filter(|(series, _)| matches(series)).map(|(_, value)| *value);
        let Some(sum) = values.reduce(|sum, value| sum + value) else { panic!("no {metric} {label} in {self:#?}") };
        sum
    }
}
