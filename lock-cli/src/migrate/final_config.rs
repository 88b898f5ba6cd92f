//! The configuration for the last step of a migration.
use lock_core::LockUrl;
use lock_core::internal::MASK;
use lock_core::migration::{MigrationStatus, Phase};
use serde_json::{Map, Value};

use crate::service::Service;

/// The configuration of a client that uses only the service whose tokens are in use.
pub(super) struct FinalConfig {
    fields: Map<String, Value>,
    /// Whether a part of the URL has been replaced with [`MASK`].
    pub(super) is_masked: bool,
}

impl FinalConfig {
    /// `service` has a valid configuration with `migrate_to`.
    pub(super) fn new(service: &Service, status: &MigrationStatus, show_secrets: bool) -> Self {
        let mut fields = service.source().as_object().cloned().unwrap_or_default();
        let target = fields.remove("migrate_to").unwrap_or_default();
        let mut scheme = service.properties[0];
        if status.phase == Phase::Switched {
            scheme = service.properties[1];
            fields.insert("url".to_owned(), target);
            fields.remove("password_file");
        }
        fields.insert("token_offset".to_owned(), status.token_offset.into());
        fields.retain(|_, value| !value.is_null());
        let masked = fields["url"].as_str().and_then(|url| masked(url, scheme.is_sql)).filter(|_| !show_secrets);
        let is_masked = masked.is_some();
        fields.extend(masked.map(|url| ("url".to_owned(), url.into())));
        Self { fields, is_masked }
    }

    pub(super) fn to_json(&self) -> Value {
        self.fields.clone().into()
    }

    /// The values are strings, numbers and lists of strings, which TOML writes as JSON does.
    pub(super) fn to_toml(&self) -> String {
        let mut fields = Vec::from_iter(&self.fields);
        fields.sort_by_key(|(name, _)| *name != "url");
        fields.into_iter().fold("[locks]\n".to_owned(), |text, (name, value)| format!("{text}{name} = {value}\n"))
    }
}

/// Returns the URL without its secrets, or `None` if it has none.
fn masked(text: &str, is_sql: bool) -> Option<String> {
    let Ok(mut url) = text.trim().parse::<LockUrl>() else { return Some(MASK.to_owned()) };
    url.show_role(is_sql);
    let shown = url.to_string();
    let is_plain_user = is_sql && url.password().is_none() && url.user().is_some();
    let rest = shown.split_once('@').filter(|_| is_plain_user).map_or(shown.as_str(), |(_, rest)| rest);
    rest.contains(MASK).then(|| shown.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_url_with_a_secret_is_changed() {
        for plain in ["etcd://a,b?prefix=x+y", "postgres://app@db/main", "redis://app@a?password_file=/run/p"] {
            assert_eq!(masked(plain, plain.starts_with("postgres")), None);
        }
        for url in ["redis://s3cret@a", "postgres://app:s3cret@db", "postgres://app@db?password=s3cret"] {
            assert!(masked(url, url.starts_with("postgres")).is_some_and(|shown| !shown.contains("s3cret")), "{url}");
        }
    }
}
