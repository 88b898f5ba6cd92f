use std::time::Duration;

use lock_core::internal::parse_duration;
use lock_core::{Error, ErrorKind, LockClient, Result};
use lock_lab::Server;
use tokio::time::timeout;

use crate::deployments::TAKEOVER_DELAY;
use crate::error::{TrialError, TrialResult};
use crate::hazard::{Assumptions, Hazard};
use crate::profile::Profile;
use crate::servers::Servers;
use crate::testbed::Testbed;
use crate::trial_log::{Line, TrialParameters};
use crate::{DEFAULT_TTL, Deployment, Rule, Scenario, TTL, Verdict, schemes};

/// Long enough for any scenario to complete, unless it is stuck.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(400);

/// One run of a scenario against a deployment.
#[derive(Clone, Copy, Debug)]
pub struct Trial {
    /// The scenario to run.
    pub scenario: Scenario,
    /// The deployment to test.
    pub deployment: Deployment,
    /// The random seed.
    pub seed: u64,
    /// Creates the observer's client from a lock URL.
    pub client: fn(&str) -> Result<LockClient>,
}

/// What remains of a trial, whether or not it completed.
#[derive(Debug)]
pub(crate) struct TrialRecord {
    pub(crate) result: TrialResult<Verdict>,
    pub(crate) lines: Vec<Line>,
    /// The rules that were broken although the backend guarantees them under the scenario's faults.
    pub(crate) bugs: Vec<Rule>,
    /// What each server printed. It is kept only if the trial [failed](Self::has_failed).
    pub(crate) server_output: Vec<String>,
}

impl TrialRecord {
    fn new(result: TrialResult<Verdict>, lines: Vec<Line>) -> Self {
        Self { result, lines, bugs: Vec::new(), server_output: Vec::new() }
    }

    /// Returns whether the trial found a bug, or did not complete.
    pub(crate) fn has_failed(&self) -> bool {
        match self.result {
            Ok(_) => !self.bugs.is_empty(),
            Err(TrialError::NotApplicable(_)) => false,
            Err(_) => true,
        }
    }
}

impl Trial {
    /// Runs the trial and returns its verdict and event log.
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::NotApplicable`] if the scenario does not apply to the deployment, or another
    /// [`TrialError`] if the trial did not complete.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future kills every process that the trial started.
    pub async fn run(&self) -> TrialResult<(Verdict, Vec<Line>)> {
        let TrialRecord { result, lines, .. } = self.record(Profile::Fast).await;
        Ok((result?, lines))
    }

    pub(crate) async fn record(&self, profile: Profile) -> TrialRecord {
        let (testbed, assumptions) = match within_timeout(self.prepare(profile)).await {
            Ok(prepared) => prepared,
            Err(error) => return TrialRecord::new(Err(error), Vec::new()),
        };
        let played = within_timeout((self.scenario.play)(&testbed)).await;
        if played.is_ok() {
            testbed.finish().await;
        }
        let lines = testbed.lines();
        let mut record = TrialRecord::new(played.map(|()| Verdict::of(&lines)), lines);
        if let Ok(verdict) = &record.result {
            let hazards = Hazard::of_scenario(self.scenario.id, testbed.servers().waits_for_all_replicas());
            record.bugs = verdict.broken().into_keys().filter(|rule| assumptions.is_bug(*rule, &hazards)).collect();
        }
        if record.has_failed() {
            let output = |server: &Server| server.output().unwrap_or_else(|error| error.to_string());
            record.server_output = testbed.servers().all().iter().map(output).collect();
        }
        record
    }

    async fn prepare(&self, profile: Profile) -> TrialResult<(Testbed, Assumptions)> {
        let servers = self.deployment.start_with(profile).await?;
        let ttl = if profile == Profile::Defaults { DEFAULT_TTL } else { self.ttl(&*servers)? };
        let parameters = TrialParameters {
            scenario: self.scenario.id.to_owned(),
            backend: self.deployment.name.to_owned(),
            seed: self.seed,
            // The testbed sets this from the backend's capabilities.
            longest_life_ms: 0,
        };
        let url_suffix = self.deployment.url_suffix(ttl);
        let url = servers.direct_url() + &url_suffix;
        let client = (self.client)(&url).map_err(std::io::Error::other)?;
        let assumptions = Assumptions::of(&url, client.capabilities());
        let testbed = Testbed::new(servers, parameters, self.scenario.locks, ttl, url_suffix, self.client).await?;
        Ok((testbed, assumptions))
    }

    /// Returns the TTL for the fast profile. In some scenarios, a lease has to outlast the recovery of the servers.
    fn ttl(&self, servers: &dyn Servers) -> TrialResult<Duration> {
        Ok(match self.scenario.id {
            // In this scenario, the partitioned holder has many locks to extend.
            "S5" if servers.is_record_store() => servers.failover_ttl(),
            // In these scenarios, the leader is replaced, or restarts with its clock set back.
            "S10" | "S11" | "S13" | "S20" | "S22" => servers.failover_ttl(),
            // These scenarios fail if the holder's lease expires before the servers have recovered.
            "S9" | "S21" | "S24" | "S25" => {
                let client = (self.client)(&servers.direct_url()).map_err(std::io::Error::other)?;
                DEFAULT_TTL.min(client.capabilities().ttl_max)
            }
            _ => TTL,
        })
    }
}

async fn within_timeout<T>(step: impl Future<Output = TrialResult<T>>) -> TrialResult<T> {
    timeout(TRIAL_TIMEOUT, step).await.unwrap_or(Err(TrialError::timed_out(TRIAL_TIMEOUT)))
}

/// Creates a client from a lock URL that uses one of the [`schemes`]. A suffix such as `#takeover_delay=2s` sets that
/// option of the client.
///
/// # Errors
///
/// Returns the same errors as [`Schemes::builder`](lock_config::Schemes::builder).
pub fn client(url: &str) -> Result<LockClient> {
    let Some((url, delay)) = url.split_once(TAKEOVER_DELAY) else { return Ok(schemes().builder(url)?.build()) };
    let delay = parse_duration(delay).map_err(|error| Error::new(ErrorKind::InvalidConfig, error.to_string()))?;
    Ok(schemes().builder(url)?.takeover_delay(delay)?.build())
}
