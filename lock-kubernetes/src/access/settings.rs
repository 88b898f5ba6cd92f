use lock_core::{Password, Result, read_files};
use lock_net::http::Programs;

use super::cluster_access::{Access, Authorization};
use super::plugin::Plugin;

/// What was read from the configuration and the certificate files. It is enough to get new credentials after those
/// files have been changed or deleted.
#[derive(Clone)]
pub(crate) struct Settings {
    /// It lacks the credentials of `issuer`.
    pub(super) access: Access,
    pub(super) issuer: Option<Issuer>,
}

/// A source of credentials that change over time.
#[derive(Clone)]
pub(super) enum Issuer {
    Token(Password),
    Plugin(Box<Plugin>),
}

impl Settings {
    pub(super) async fn authenticate(&self, programs: &Programs) -> Result<Access> {
        let mut access = self.access.clone();
        match self.issuer.clone() {
            None => {}
            Some(Issuer::Plugin(plugin)) => plugin.authenticate(&mut access, programs).await?,
            Some(Issuer::Token(Password::Provider(provider))) => {
                access.authorization = Some(Authorization::Bearer(provider.fetch().await?.password));
            }
            Some(Issuer::Token(source)) => match read_files(move || source.read()).await {
                // A kubeconfig can have an inline token beside its `tokenFile`.
                Ok(token) if token.expose().trim().is_empty() && access.authorization.is_some() => {}
                Err(_) if access.authorization.is_some() => {}
                Ok(token) => access.authorization = Some(Authorization::Bearer(token)),
                Err(error) => return Err(error),
            },
        }
        Ok(access)
    }
}
