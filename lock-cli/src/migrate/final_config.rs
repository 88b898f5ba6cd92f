//! The configuration for the last step of a migration.
use lock_core::LockUrl;
use lock_core::internal::MASK;
use lock_core::unstable::migration::{MigrationStatus, Phase};
use lock_core::unstable::show_role;
use serde_json::{Map, Value};

use crate::service::Service;

/// The configuration for a client that uses a single service: the one that currently issues the fencing tokens.
pub(super) struct FinalConfig {
    fields: Map<String, Value>,
    /// Whether a part of the URL has been replaced with [`MASK`].
    pub(super) is_masked: bool,
}

impl FinalConfig {
    /// Derives the configuration from that of `service`, which must be valid and have `migrate_to`.
    pub(super) fn new(service: &Service, status: &MigrationStatus, show_secrets: bool) -> Self {
        let mut fields = service.source().as_object().cloned().unwrap_or_default();
        let target = fields.remove("migrate_to").unwrap_or_default();
        let [old, new] = service.properties[..] else { unreachable!("a migration has two services") };
        let mut scheme = old;
        if status.phase == Phase::Switched {
            scheme = new;
            fields.insert("url".to_owned(), target);
            fields.remove("password_file");
        }
        fields.insert("token_offset".to_owned(), status.token_offset.into());
        fields.retain(|_, value| !value.is_null());
        let mut is_masked = false;
        if !show_secrets
            && let Some(url) = fields["url"].as_str()
            && let Some(masked) = masked(url, scheme.is_sql)
        {
            fields.insert("url".to_owned(), masked.into());
            is_masked = true;
        }
        Self { fields, is_masked }
    }

    pub(super) fn to_json(&self) -> Value {
        self.fields.clone().into()
    }

    /// Formats the configuration as TOML. The values are printed as JSON, which works because they are strings, numbers
    /// and lists of strings, and those have the same syntax in both formats.
    pub(super) fn to_toml(&self) -> String {
        let mut fields = Vec::from_iter(&self.fields);
        // The URL comes first.
        fields.sort_by_key(|(name, _)| *name != "url");
        let mut text = "[locks]\n".to_owned();
        for (name, value) in fields {
            text += &format!("{name} = {value}\n");
        }
        text
    }
}

/// Returns the URL with its secrets masked, or `None` if it has no secrets.
fn masked(text: &str, is_sql: bool) -> Option<String> {
    let Ok(mut url) = text.trim().parse::<LockUrl>() else { return Some(MASK.to_owned()) };
    show_role(&mut url, is_sql);
    let shown = url.to_string();
    let is_plain_user = is_sql && url.password().is_none() && url.user().is_some();
    // A SQL role without a password is not a secret, although `shown` may have a mask in its place. In that case, only
    // a mask after the role indicates a secret.
    let may_be_secret = match shown.split_once('@') {
        Some((_, after_user)) if is_plain_user => after_user,
        _ => shown.as_str(),
    };
    if may_be_secret.contains(MASK) { Some(shown) } else { None }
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
