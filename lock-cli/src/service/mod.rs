//! The lock service that lockctl uses: its clients, its checks and its migration.
mod args;

use std::time::Duration;

use lock_config::unstable::env::{self, Exported, Selection};
use lock_config::{LockConfig, SchemeProperties, Schemes, unstable};
use lock_core::internal::visible;
use lock_core::unstable::migration::Migration;
use lock_core::unstable::{resolved_options, with_stop_margin};
use lock_core::{Capabilities, Error, Finding, LockClient, LockClientBuilder, LockName, LockUrl, Scope};
use serde_json::{Value, json};
use tokio::runtime::Handle;

pub(crate) use self::args::ServiceArgs;
use crate::exit::{Failure, Status, is_verbose, log_message, warn};

/// How long lockctl waits for its locks to be released. It is long enough for a service to restart, and short enough
/// for a user who has pressed Ctrl-C. A lock that is not released by then expires after its TTL.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// The preflight checks whose warnings `run` prints even without `-v`.
///
/// A later `lockctl doctor` might not reproduce the first four: it can have a different URL and environment, the run
/// itself repairs a migration's record, and a lock delay ends. Warnings about `require` are printed because the user
/// has opted into that check.
const PRINTED_CHECKS: [&str; 5] = ["environment", "schemas", "migration", "lock_delay", "require"];

/// The selected lock service and its configuration.
pub(crate) struct Service {
    config: LockConfig,
    /// The configuration to pass to a nested lockctl: a URL or a table.
    source: Value,
    /// The properties of the URL's scheme. In a migration, a second element has those of the new service.
    pub(crate) properties: Vec<SchemeProperties>,
}

impl Service {
    /// Returns the service that the options or the environment name, or else local file locks.
    pub(crate) fn find(args: &ServiceArgs, schemes: &Schemes) -> Result<Self, Failure> {
        let mut service = Self::of(args.select()?);
        service.properties = unstable::describe(schemes, &mut service.config);
        Ok(service)
    }

    /// Overrides the configuration's takeover delay. A nested lockctl does not inherit the override.
    pub(crate) fn with_takeover_delay(self, delay: Duration) -> Self {
        Self { config: self.config.with_takeover_delay(delay), ..self }
    }

    /// Returns the same service without a namespace, where the locks of all namespaces have their stored names.
    pub(crate) fn without_namespace(&self) -> Self {
        Self::of(Selection { config: unstable::without_namespace(self.config.clone()), source: Value::Null })
    }

    pub(crate) fn namespace(&self) -> Option<&str> {
        unstable::namespace(&self.config)
    }

    /// Returns whether the locks with a given prefix can be listed with a few requests.
    pub(crate) fn has_cheap_listing(&self) -> bool {
        self.properties.iter().any(|scheme| scheme.has_cheap_listing)
    }

    /// Returns the service at `url`, with this one's namespace.
    pub(crate) fn with_url(&self, url: &str) -> Self {
        Self::of(Selection::of(json!({ "url": url, "namespace": self.source["namespace"] })))
    }

    fn of(Selection { config, source }: Selection) -> Self {
        Self { config, source, properties: Vec::new() }
    }

    /// Runs the preflight checks and returns a client, which the caller has to close.
    ///
    /// The client uses the current runtime, so that lockctl starts faster than with another thread. That is safe
    /// because lockctl does nothing else that could keep this thread from extending a lease.
    pub(crate) async fn connect(&self, schemes: &Schemes) -> Result<LockClient, Failure> {
        refuse_process_scope(schemes.connect_with(&self.config, on_current_runtime).await?)
    }

    /// Returns the client for `run`. Unlike [`connect`](Self::connect), this does not [`check`](Self::check).
    pub(crate) fn build(
        &self,
        schemes: &Schemes,
        ttl: Option<Duration>,
        on_takeover: fn(&LockName, Duration),
    ) -> Result<LockClient, Failure> {
        let mut builder = on_current_runtime(schemes.builder(&self.config)?);
        builder = with_stop_margin(builder);
        builder = lock_core::unstable::on_takeover(builder, on_takeover);
        // Set the TTL on the client, so that the preflight checks cover it. A TTL that is out of range is left for the
        // acquisition to report.
        let Capabilities { ttl_min, ttl_max, .. } = builder.capabilities();
        if let Some(ttl) = ttl
            && (ttl_min..=ttl_max).contains(&ttl)
        {
            builder = builder.ttl(ttl);
        }
        // Label each series with the lock's name. Otherwise the metrics files of different locks would contain the same
        // series, which node_exporter rejects.
        refuse_process_scope(builder.lock_name_labels(true).build())
    }

    /// Runs the preflight checks for a caller that is about to acquire a lock, and prints their warnings.
    ///
    /// On some backends, the acquisition reports the same errors as the checks. Unless the configuration has
    /// requirements, the checks then run only with `-v`, for their warnings. For `wait` and `on_failure`, see
    /// [`unstable::check`].
    pub(crate) async fn check(
        &self,
        locks: &LockClient,
        wait: Duration,
        on_failure: impl FnMut(&Error, Duration),
    ) -> Result<(), Failure> {
        let checks_on_acquire = matches!(self.properties[..], [only] if only.checks_on_acquire);
        let warnings = if !checks_on_acquire || unstable::has_requirements(&self.config) {
            unstable::check(&self.config, locks, wait, on_failure).await?
        } else if is_verbose() {
            unstable::check(&self.config, locks, Duration::ZERO, |_, _| ()).await.unwrap_or_default()
        } else {
            Vec::new()
        };
        for warning in &warnings {
            if is_verbose() || PRINTED_CHECKS.contains(&warning.check) {
                warn(&describe_finding(warning));
            }
        }
        Ok(())
    }

    /// Returns a finding for each requirement in the configuration that the preflight's `findings` contradict or put in
    /// doubt, and a note for each condition on clocks that the guarantees of `locks` depend on.
    pub(crate) fn check_requirements(&self, locks: &LockClient, findings: &[Finding]) -> Vec<Finding> {
        let unmet = unstable::check_requirements(&self.config, findings);
        [unmet, unstable::clock_notes(&self.config, locks.capabilities())].concat()
    }

    /// Returns a client without running the preflight checks. The checks may need more permissions than inspecting a
    /// lock does, and may create the storage for locks.
    pub(crate) fn open(&self, schemes: &Schemes) -> Result<LockClient, Failure> {
        refuse_process_scope(schemes.builder(&self.config)?.build())
    }

    /// Returns the URL, after checking the whole configuration.
    pub(crate) fn validated_url(&self, schemes: &Schemes) -> Result<&LockUrl, Failure> {
        drop(schemes.builder(&self.config)?);
        Ok(self.config.url()?)
    }

    /// Opens the migration that the configuration describes. The caller has to close it.
    pub(crate) fn migration(&self, schemes: &Schemes) -> Result<Migration, Failure> {
        // This validates the configuration and the scope of its locks.
        self.open(schemes)?;
        unstable::open_migration(schemes, &self.config)?.ok_or_else(|| {
            let message = "the configuration has no migrate_to; pass the file that has both url and migrate_to with \
                           --config, and without --url";
            Failure::new(Status::CONFIG, message)
        })
    }

    /// Compares the configuration with the records of other migrations. `locks` is from [`open`](Self::open).
    pub(crate) async fn check_history(&self, schemes: &Schemes, locks: &LockClient) -> Result<Vec<Finding>, Failure> {
        let Some(migration) = unstable::open_migration(schemes, &self.config)? else {
            return Ok(Vec::from_iter(unstable::check_history(schemes, &self.config, locks).await?));
        };
        let findings = migration.check_history().await.into_vec();
        migration.close(CLOSE_TIMEOUT).await;
        Ok(findings)
    }

    /// Deletes the record of a migration, and returns whether it existed.
    pub(crate) async fn discard(&self, schemes: &Schemes, record: &LockName) -> Result<bool, Failure> {
        let locks = self.open(schemes)?;
        Ok(match unstable::open_migration(schemes, &self.config)? {
            Some(migration) => migration.discard(record).await?,
            None => unstable::discard_migration(&self.config, locks, record).await?,
        })
    }

    /// Returns the URL or the table that configures the service, with its secrets.
    pub(crate) fn source(&self) -> &Value {
        &self.source
    }

    /// Returns the URL, with its secrets masked.
    pub(crate) fn address(&self) -> Result<String, Failure> {
        Ok(unstable::address(&self.config)?)
    }

    /// Warns if the file or directory for the locks does not exist, since the path may have a typo.
    pub(crate) fn report_missing_path(&self) {
        if let Some(local_path) = self.properties.first().and_then(|scheme| scheme.local_path)
            && let Ok(path) = self.config.url().and_then(local_path)
            && !path.exists()
        {
            log_message(format_args!("{} does not exist: no lock has been acquired there", path.display()));
        }
    }

    /// Describes the service to the command under a lock.
    pub(crate) fn export(&self, locks: &LockClient) -> Exported {
        env::export(self.source.clone(), resolved_options(locks))
    }
}

/// Reports the locks that closing a client could not release.
pub(crate) fn report_unreleased(names: &[LockName]) {
    for name in names {
        log_message(format_args!("the service may still have a claim on lock {name:?}; it will expire after its TTL"));
    }
}

/// Returns a preflight warning and its remedy in one line.
pub(crate) fn describe_finding(finding: &Finding) -> String {
    visible(&format!("{}; {}", finding.found, finding.remedy))
}

/// The methods for `lockctl conformance`.
#[cfg(feature = "conformance")]
impl Service {
    pub(crate) fn config(&self) -> &LockConfig {
        &self.config
    }

    /// Returns the configuration as JSON, with its secrets.
    pub(crate) fn to_json(&self) -> String {
        self.source.to_string()
    }

    /// Reads the result of [`to_json`](Self::to_json).
    pub(crate) fn from_json(json: &str) -> Result<Self, Failure> {
        let source = env::Selector { flags: None, warn }.parse_inline(json)?;
        Ok(Self::of(Selection::of(source)))
    }
}

/// Makes the client run on the runtime of the caller.
fn on_current_runtime(client: LockClientBuilder) -> LockClientBuilder {
    client.on_runtime(Handle::current())
}

/// Refuses a client whose locks do not exclude other processes.
fn refuse_process_scope(locks: LockClient) -> Result<LockClient, Failure> {
    if locks.capabilities().scope == Scope::Process {
        let message =
            "this backend only locks within one process, so lockctl cannot use it; use file: or a network service";
        return Err(Failure::new(Status::CONFIG, message));
    }
    Ok(locks)
}
