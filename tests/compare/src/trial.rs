use std::time::Duration;

use lock_core::internal::parse_duration;
use lock_core::{Error, ErrorKind, LockClient, Result};
use tokio::time::timeout;

use crate::deployments::TAKEOVER_DELAY;
use crate::error::{TrialError, TrialResult};
use crate::profile::Profile;
use crate::servers::Servers;
use crate::testbed::Testbed;
use crate::trial_log::{Line, TrialParameters};
use crate::{DEFAULT_TTL, Deployment, Scenario, TTL, Verdict, schemes};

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
        self.run_with_profile(Profile::Fast).await
    }

    pub(crate) async fn run_with_profile(&self, profile: Profile) -> TrialResult<(Verdict, Vec<Line>)> {
        timeout(TRIAL_TIMEOUT, self.run_without_timeout(profile))
            .await
            .unwrap_or(Err(TrialError::timed_out(TRIAL_TIMEOUT)))
    }

    async fn run_without_timeout(&self, profile: Profile) -> TrialResult<(Verdict, Vec<Line>)> {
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
        let testbed = Testbed::new(servers, parameters, self.scenario.locks, ttl, url_suffix, self.client).await?;
        (self.scenario.play)(&testbed).await?;
        let lines = testbed.finish().await;
        Ok((Verdict::of(&lines), lines))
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
