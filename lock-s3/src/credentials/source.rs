use lock_core::{Credentials, Password, Result, Secret, read_files};

use super::issuer::Issuer;
use super::keys::{Keys, Services};
use super::profile_chain::{self, SourceKind};
use super::sso::Sso;
use crate::config::AccessKey;
use crate::environment::Environment;
use crate::error::invalid;
use crate::profile::{Profile, SharedFiles, selected_profile};

#[allow(clippy::large_enum_variant, reason = "a client has only one, and the sizes differ between platforms")]
pub(crate) enum KeySource {
    /// The keys or the provider from the URL, or from `with_login`.
    Configured(AccessKey),
    Variables(Credentials),
    /// The profile that the environment selects.
    Profile,
    Issued(Issuer),
    Missing,
}

impl KeySource {
    pub(crate) fn in_variables(environment: &Environment) -> Result<Option<Self>> {
        if environment.get("AWS_ACCESS_KEY_ID").is_none() && environment.get("AWS_SECRET_ACCESS_KEY").is_none() {
            return Ok(None);
        }
        let mut keys = Credentials::new(environment.require("AWS_SECRET_ACCESS_KEY")?);
        keys.session_token = environment.get("AWS_SESSION_TOKEN").map(Secret::new);
        Ok(Some(Self::Variables(keys.with_user(environment.require("AWS_ACCESS_KEY_ID")?))))
    }

    pub(crate) fn is_explicit(&self) -> bool {
        matches!(self, Self::Configured(..) | Self::Variables(_))
    }

    /// Returns whether `profile` has a source of keys that the AWS CLI would use instead of `self`.
    pub(crate) fn yields_to(&self, profile: &Profile<'_>) -> bool {
        match self {
            Self::Configured(..) | Self::Variables(_) => false,
            Self::Issued(Issuer::WebIdentity { .. }) => SourceKind::of(profile) == Some(SourceKind::Role),
            Self::Profile | Self::Issued(_) | Self::Missing => {
                SourceKind::of(profile).is_some() || profile.files.boto.is_some()
            }
        }
    }

    pub(crate) async fn fetch(&self, files: &Result<SharedFiles>, services: &Services<'_>, sso: &Sso) -> Result<Keys> {
        match self {
            Self::Configured(AccessKey { id, secret: Password::Provider(provider), .. }) => {
                Keys::from_credentials(&provider.fetch().await?, id.expose(), "the application's provider")
            }
            Self::Configured(AccessKey { id, secret, origin }) => {
                let source = secret.clone();
                let secret = read_files(move || source.read()).await?;
                Keys::new(id.expose(), secret.expose(), None, *origin)
            }
            Self::Variables(keys) => Keys::from_credentials(keys, "", "AWS_ACCESS_KEY_ID"),
            Self::Profile => profile_chain::fetch(selected_profile(services.environment, files)?, services, sso).await,
            Self::Issued(issuer) => issuer.fetch(services, None).await,
            Self::Missing => Err(invalid(format!("no credentials; {}", Issuer::ADVICE))),
        }
    }
}
