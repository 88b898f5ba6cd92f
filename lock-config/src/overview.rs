//! The overview of the setups: which fault can produce two concurrent holders on each.
use lock_core::{Capabilities, Result, Scope};

use crate::Scheme;
use crate::catalog::{Step, TAKEOVER_DELAY};
use crate::requirement::{Exclusion, Requirement};

/// The names of the faults, in the order of [`OverviewRow::is_safe`].
pub const FAULTS: [&str; 5] = ["restart", "failover", "paused leader", "clock jump", "data loss"];

/// A setup, and the faults that it survives.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct OverviewRow {
    /// A URL, or a plus sign and what the setup adds to the previous row.
    pub label: String,
    /// The URL, with all its options.
    pub url: String,
    /// The scope of mutual exclusion.
    pub scope: Scope,
    /// Whether the clients have a takeover delay.
    pub has_takeover_delay: bool,
    /// Whether the setup needs a synchronous standby.
    pub has_synchronous_standby: bool,
    /// For each of the [`FAULTS`], whether it cannot produce two concurrent holders.
    pub is_safe: [bool; FAULTS.len()],
    /// The conditions that the servers must meet for those faults to be safe.
    pub conditions: Vec<&'static str>,
}

impl OverviewRow {
    /// Returns whether the setup works across hosts, and is safe in a restart, a failover and a clock jump.
    pub fn is_recommended(&self) -> bool {
        let [restart, failover, _paused_leader, clock_jump, _data_loss] = self.is_safe;
        self.scope == Scope::Network && restart && failover && clock_jump
    }
}

/// What distinguishes the setups of one scheme.
#[derive(Default)]
struct Settings {
    url: String,
    has_takeover_delay: bool,
    has_synchronous_standby: bool,
}

impl Settings {
    fn at(url: &str) -> Self {
        Self { url: url.to_owned(), ..Self::default() }
    }

    /// Applies `step`, and returns the label of the resulting row.
    fn apply(&mut self, step: Step) -> String {
        match step {
            Step::Url(url) => {
                *self = Self::at(url);
                url.to_owned()
            }
            Step::UrlOption(option) => {
                self.url.push(if self.url.contains('?') { '&' } else { '?' });
                self.url.push_str(option);
                format!("+ {option}")
            }
            Step::SynchronousStandby => {
                self.has_synchronous_standby = true;
                "+ synchronous standby".to_owned()
            }
            Step::TakeoverDelay => {
                self.has_takeover_delay = true;
                "+ takeover_delay".to_owned()
            }
        }
    }

    fn capabilities(&self, scheme: &Scheme) -> Result<Capabilities> {
        let mut client = scheme.builder_at(&self.url)?;
        if self.has_takeover_delay {
            client = client.takeover_delay(TAKEOVER_DELAY)?;
        }
        Ok(client.capabilities())
    }

    fn row(&self, scheme: &Scheme, label: String, backend: &Capabilities) -> OverviewRow {
        let lacks_standby = scheme.catalog.needs_synchronous_standby() && !self.has_synchronous_standby;
        let is_met = |fault: Exclusion| fault.is_met_by(backend) && !(fault == Exclusion::Failover && lacks_standby);
        let met = Vec::from_iter(Exclusion::FAULTS.into_iter().filter(|it| is_met(*it)).map(Requirement::Exclusion));
        OverviewRow {
            label,
            url: self.url.clone(),
            scope: backend.scope,
            has_takeover_delay: self.has_takeover_delay,
            has_synchronous_standby: self.has_synchronous_standby,
            is_safe: [
                is_met(Exclusion::Restart),
                is_met(Exclusion::Failover),
                is_met(Exclusion::Failover) && !backend.has_paused_leader_risk,
                is_met(Exclusion::ClockJump),
                is_met(Exclusion::DataLoss),
            ],
            conditions: scheme.catalog.conditions_for(&met, backend),
        }
    }
}

/// Returns the rows of `scheme`. A program may have replaced its backend with one that rejects some of the setups,
/// which ends the list.
pub(crate) fn rows(scheme: &Scheme) -> Vec<OverviewRow> {
    let mut settings = Settings::at(scheme.example());
    let Ok(plain) = settings.capabilities(scheme) else { return Vec::new() };
    let mut rows = vec![settings.row(scheme, scheme.example().to_owned(), &plain)];
    for step in scheme.catalog.overview {
        let mut label = settings.apply(*step);
        let Ok(backend) = settings.capabilities(scheme) else { break };
        if let Some(setting) = scheme.catalog.setting_for_delays(&backend) {
            label = format!("{label}, {setting}");
        }
        rows.push(settings.row(scheme, label, &backend));
    }
    rows
}

/// Returns the row of one client, which is followed by a second row if a synchronous standby makes a difference.
pub(crate) fn rows_at(scheme: &Scheme, url: &str, client: &Capabilities) -> Vec<OverviewRow> {
    let mut settings = Settings { has_takeover_delay: client.takeover_delay().is_some(), ..Settings::at(url) };
    let mut rows = vec![settings.row(scheme, url.to_owned(), client)];
    if scheme.catalog.needs_synchronous_standby() {
        let label = settings.apply(Step::SynchronousStandby);
        rows.push(settings.row(scheme, label, client));
    }
    rows
}
