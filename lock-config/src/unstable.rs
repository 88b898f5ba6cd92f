//! What lockctl needs beyond the stable API.
//!
//! **This module may change in any release.** The compatibility policy does not cover it, and `fencelock` does not
//! re-export it. Applications and backends should not use it.
use lock_core::unstable::migration::{self, Migration};
use lock_core::{Capabilities, Error, ErrorKind, Finding, LockClient, LockName, LockUrl, Result};

use crate::fields::Fields;
pub use crate::overview::{FAULTS, OverviewRow};
pub use crate::preflight::{check, check_requirements, clock_notes};
use crate::registry::MigrationServices;
use crate::requirement::{Exclusion, Requirement};
pub use crate::setup::Setup;
use crate::{LockConfig, SchemeProperties, Schemes, overview, setup};

/// Selects the configuration, and passes it to the command of `lockctl run`.
#[cfg(feature = "env")]
pub mod env {
    pub use crate::env::file::{ConfigFile, parse_file};
    pub use crate::env::nested::{CONFIG, Exported, OWNER, URL, Variables, export};
    pub use crate::env::selection::{Flags, Selection, Selector};
}

/// Returns the URL of the service, followed by `migrate_to` and `namespace` if they are set. Secrets are masked.
///
/// # Errors
///
/// See [`LockConfig::url`].
pub fn address(config: &LockConfig) -> Result<String> {
    Ok(config.fields()?.address())
}

/// Returns `url` and then `migrate_to`. A configuration that could not be parsed has neither.
pub fn urls_mut(config: &mut LockConfig) -> impl Iterator<Item = &mut LockUrl> {
    config.urls_mut()
}

/// Returns the field `namespace`.
pub fn namespace(config: &LockConfig) -> Option<&str> {
    config.fields().ok()?.namespace.as_deref()
}

/// Returns a configuration for all locks on the service at `url`: without `namespace` and `migrate_to`.
pub fn without_namespace(config: LockConfig) -> LockConfig {
    LockConfig(config.0.map(|fields| Fields { namespace: None, migrate_to: None, ..fields }))
}

/// Returns whether the field `require` has an entry.
pub fn has_requirements(config: &LockConfig) -> bool {
    config.fields().is_ok_and(|fields| !fields.require.is_empty())
}

/// Returns the scheme properties of the service in `config`, followed by those of the new service if `config` is a
/// migration.
///
/// It also updates each URL in `config`, so that the URL shows or masks its user as [`SchemeProperties::is_sql`]
/// specifies.
pub fn describe(schemes: &Schemes, config: &mut LockConfig) -> Vec<SchemeProperties> {
    schemes.describe(config)
}

/// Returns the setups that meet all `requirements`. Those that need a takeover delay come last.
///
/// # Errors
///
/// Returns [`ErrorKind::InvalidConfig`] if a requirement is unknown.
pub fn setups(schemes: &Schemes, requirements: &[&str]) -> Result<Vec<Setup>> {
    let parse = |text: &&str| text.parse().map_err(|reason: String| Error::new(ErrorKind::InvalidConfig, reason));
    let requirements: Vec<Requirement> = requirements.iter().map(parse).collect::<Result<_>>()?;
    let mut setups = Vec::from_iter(schemes.iter().flat_map(|scheme| setup::meeting(scheme, &requirements)));
    setups.sort_by_key(|setup| setup.needs_takeover_delay);
    Ok(setups)
}

/// Returns the main setups of all schemes, and the faults that each survives.
pub fn overview(schemes: &Schemes) -> Vec<OverviewRow> {
    schemes.iter().flat_map(overview::rows).collect()
}

/// Returns the faults that a client with `config` survives. Further rows show how its servers' settings change that.
///
/// # Errors
///
/// See [`Schemes::builder`].
pub fn overview_of(schemes: &Schemes, config: &LockConfig) -> Result<Vec<OverviewRow>> {
    let fields = config.fields()?;
    let client = schemes.builder(config)?.capabilities();
    Ok(overview::rows_at(schemes.scheme_of(&fields.url)?, &fields.address(), &client))
}

/// Returns the `exclusion:` requirement for each fault that the backend survives, such as `exclusion:restart`.
pub fn faults_survived_by(backend: &Capabilities) -> Vec<String> {
    let faults = Exclusion::FAULTS.into_iter().map(Requirement::Exclusion);
    faults.filter(|fault| fault.is_met_by(backend)).map(|fault| fault.to_string()).collect()
}

/// Opens the migration that `config` describes. Returns `None` if it has no `migrate_to`.
///
/// # Errors
///
/// See [`Schemes::builder`].
pub fn open_migration(schemes: &Schemes, config: &LockConfig) -> Result<Option<Migration>> {
    let fields = config.fields()?;
    let Some(MigrationServices { builders, kinds }) = schemes.migration_services(fields)? else { return Ok(None) };
    Migration::new(builders, &kinds, fields.token_offset).map(Some)
}

/// Checks `config` against the migration records that are stored on its service. It is meant for a configuration
/// without `migrate_to`.
///
/// # Errors
///
/// Returns [`ErrorKind::InvalidConfig`] if `config` could not be parsed or its scheme is unknown.
pub async fn check_history(schemes: &Schemes, config: &LockConfig, locks: &LockClient) -> Result<Option<Finding>> {
    let fields = config.fields()?;
    let scheme = schemes.scheme_of(&fields.url)?;
    Ok(migration::check_history(locks, scheme.name(), fields.token_offset).await)
}

/// Deletes a migration record from the service of `config`, and returns whether the record existed. It is meant for a
/// configuration without `migrate_to`.
///
/// # Errors
///
/// Fails if `config` could not be parsed, discarding the record is not allowed, or a request fails.
pub async fn discard_migration(config: &LockConfig, locks: LockClient, record: &LockName) -> Result<bool> {
    migration::discard(&[locks], config.fields()?.token_offset, record).await
}
