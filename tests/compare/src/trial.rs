use std::time::Duration;

use lock_core::{LockClient, Result};
use tokio::time::timeout;

use crate::stage::Stage;
use crate::trial_log::{Line, Setting};
use crate::trouble::{Played, Trouble};
use crate::{Deployment, Scenario, Verdict, schemes};

/// Longer than any scenario takes, unless it is stuck.
const PATIENCE: Duration = Duration::from_secs(90);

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
    /// Returns [`Trouble::NotApplicable`] if the scenario does not apply to the deployment, or another [`Trouble`] if
    /// the trial did not complete.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future kills every process that the trial started.
    pub async fn play(&self) -> Played<(Verdict, Vec<Line>)> {
        timeout(PATIENCE, self.play_on()).await.unwrap_or(Err(Trouble::Endless(PATIENCE)))
    }

    async fn play_on(&self) -> Played<(Verdict, Vec<Line>)> {
        let servers = (self.deployment.start)().await?;
        let (scenario, backend) = (self.scenario.id.to_owned(), self.deployment.name.to_owned());
        let setting = Setting { scenario, backend, seed: self.seed, longest_life_ms: 0 };
        let stage = Stage::new(servers, setting, self.scenario.locks, self.client).await?;
        (self.scenario.play)(&stage).await?;
        let lines = stage.ends().await;
        Ok((Verdict::of(&lines), lines))
    }
}

/// Creates a client from a lock URL that uses one of the [`schemes`].
///
/// # Errors
///
/// Returns the same errors as [`Schemes::builder`](lock_config::Schemes::builder).
pub fn client(url: &str) -> Result<LockClient> {
    schemes().builder(url).map(|builder| builder.build())
}
