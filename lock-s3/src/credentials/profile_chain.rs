//! Gets the keys of a profile. A profile may assume a role with the keys of another profile, so profiles form a chain.
use std::collections::HashSet;
use std::process::Command;

use lock_core::Result;
use lock_core::internal::show_path;

use super::issuer::Issuer;
use super::keys::{Keys, SESSION_NAME, Services, parse_time};
use super::role;
use super::sso::Sso;
use crate::error::invalid;
use crate::profile::{KEY_ID, Profile, SECRET_KEY};
use crate::words;

/// How a profile gets its keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SourceKind {
    Role,
    WebIdentity,
    Sso,
    Static,
    ConsoleSignIn,
    Process,
}

impl SourceKind {
    pub(super) fn of(profile: &Profile<'_>) -> Option<Self> {
        let is_role = profile.get("role_arn").is_some() && profile.get("web_identity_token_file").is_none();
        if is_role { Some(Self::Role) } else { Self::without_role(profile) }
    }

    /// Returns how the profile gets its keys, ignoring any role that it assumes. The sources are checked in the same
    /// order as in the AWS CLI.
    fn without_role(profile: &Profile<'_>) -> Option<Self> {
        let has = |key| profile.get(key).is_some();
        let has_key_in_credentials_file = has(KEY_ID) && profile.credentials.is_some_and(|section| section.has(KEY_ID));
        if has("web_identity_token_file") {
            Some(Self::WebIdentity)
        } else if has("sso_account_id") || has("sso_role_name") {
            Some(Self::Sso)
        } else if has_key_in_credentials_file {
            Some(Self::Static)
        } else if has("login_session") {
            Some(Self::ConsoleSignIn)
        } else if has("credential_process") {
            Some(Self::Process)
        } else if has(KEY_ID) {
            Some(Self::Static)
        } else {
            None
        }
    }
}

pub(super) async fn fetch(selected: Profile<'_>, services: &Services<'_>, sso: &Sso) -> Result<Keys> {
    if SourceKind::of(&selected).is_none()
        && let Some(boto) = &selected.files.boto
    {
        let get = |key| boto.get(key).unwrap_or_default();
        return Keys::new(get(KEY_ID), get(SECRET_KEY), None, "boto's configuration file");
    }

    let name = selected.describe();
    let chain = Chain::starting_at(selected)?;
    let sources = Sources { selected: chain.roles.first().unwrap_or(&chain.last), services, sso };
    let keys = sources.fetch(&chain.last, chain.kind).await;
    let mut keys = keys.map_err(|error| error.in_context(chain.last.describe()))?;

    for profile in chain.roles.iter().rev() {
        let sts = services.sts(Some(sources.selected))?;
        let assumed = role::assume(profile, &keys, &sts, services).await;
        keys =
            assumed.map_err(|error| error.in_context(format!("cannot assume the role of {}", profile.describe())))?;
    }
    keys.origin = format!("{name}: {}", keys.origin);
    Ok(keys)
}

/// The profiles that lead to a source of keys.
struct Chain<'a> {
    /// The profiles that assume a role, starting with the selected profile. Each one uses the keys of the next, and the
    /// final one uses the keys of `last`.
    roles: Vec<Profile<'a>>,
    /// The profile that supplies the initial keys.
    last: Profile<'a>,
    /// How `last` gets its keys. This is `Role` if `last` has a `credential_source`.
    kind: Option<SourceKind>,
}

impl<'a> Chain<'a> {
    fn starting_at(mut profile: Profile<'a>) -> Result<Self> {
        let mut roles: Vec<Profile<'a>> = Vec::new();
        let mut visited = HashSet::new();
        let mut kind = SourceKind::of(&profile);
        while kind == Some(SourceKind::Role) {
            let refuse = |why: &str| Err(invalid(format!("{} {why}", profile.describe())));
            if !visited.insert(profile.name.clone()) {
                return refuse("is part of a cycle of source_profile settings");
            }
            if profile.get("mfa_serial").is_some() {
                return refuse(&unsupported("mfa_serial"));
            }
            roles.push(profile.clone());
            match (profile.get("source_profile"), profile.get("credential_source")) {
                (Some(source), None) => profile = profile.files.profile(source)?,
                // A `credential_source` ends the chain.
                (None, Some(_)) => break,
                _ => return refuse("has a role_arn, so it needs either source_profile or credential_source"),
            }
            // If the source profile has its own keys, use them and ignore its role. That allows a profile to name
            // itself as its `source_profile`.
            let has_keys = profile.get(KEY_ID).is_some() || profile.get(SECRET_KEY).is_some();
            kind = if has_keys { SourceKind::without_role(&profile) } else { SourceKind::of(&profile) };
        }
        Ok(Self { roles, last: profile, kind })
    }
}

struct Sources<'a> {
    /// The profile that the environment selects. Its endpoints apply to the whole chain.
    selected: &'a Profile<'a>,
    services: &'a Services<'a>,
    sso: &'a Sso,
}

impl Sources<'_> {
    async fn fetch(&self, profile: &Profile<'_>, kind: Option<SourceKind>) -> Result<Keys> {
        let require = |key| profile.get(key).ok_or_else(|| invalid(format!("{key} is not set")));
        match kind.ok_or_else(|| invalid("it has no credentials"))? {
            SourceKind::Role => self.named_source(require("credential_source")?).await,
            SourceKind::WebIdentity => self.web_identity(profile).await,
            SourceKind::Sso => self.sso.fetch(profile, self.selected, self.services).await,
            SourceKind::Static => {
                // The key ID, the secret key and the session token must all come from the same file.
                let profile = profile.in_file_with(KEY_ID);
                let secret = profile.get(SECRET_KEY).ok_or_else(|| invalid(format!("{SECRET_KEY} is not set")))?;
                let token = profile.get("aws_security_token").or(profile.get("aws_session_token"));
                Keys::new(require(KEY_ID)?, secret, token, KEY_ID)
            }
            SourceKind::ConsoleSignIn => Err(invalid(format!("it {}", unsupported("login_session")))),
            SourceKind::Process => self.run_process(require("credential_process")?).await,
        }
    }

    async fn web_identity(&self, profile: &Profile<'_>) -> Result<Keys> {
        // The variables override the settings of the selected profile, but not those of a `source_profile`.
        let get = |key: &str| match self.services.environment.get(&format!("AWS_{}", key.to_uppercase())) {
            Some(value) if profile.name == self.selected.name => Some(value.to_owned()),
            _ => profile.get(key).map(str::to_owned),
        };
        let issuer = Issuer::WebIdentity {
            token_file: get("web_identity_token_file").unwrap_or_default(),
            role: get("role_arn").ok_or_else(|| invalid("role_arn is not set"))?,
            session: get("role_session_name").unwrap_or_else(|| SESSION_NAME.into()),
        };
        issuer.fetch(self.services, Some(self.selected)).await
    }

    async fn named_source(&self, name: &str) -> Result<Keys> {
        let environment = self.services.environment;
        let issuer = match name.to_ascii_lowercase().as_str() {
            "ecscontainer" => Issuer::container(environment)?,
            "ec2instancemetadata" => {
                // The profile explicitly requests the instance's role, so allow that even for an S3 server outside AWS.
                let allows_default_endpoint = true;
                Issuer::instance(environment, allows_default_endpoint)?
            }
            // The variables have no keys here. If they had any, the client would use those and not the profile.
            "environment" => None,
            _ => return Err(invalid("invalid credential_source: expected EcsContainer or Ec2InstanceMetadata")),
        };
        let issuer = issuer.ok_or_else(|| invalid(format!("credential_source {name} has no credentials here")))?;
        issuer.fetch(self.services, None).await
    }

    async fn run_process(&self, command_line: &str) -> Result<Keys> {
        let words = split_command(command_line);
        let [program, arguments @ ..] = &words[..] else {
            return Err(invalid("invalid credential_process: expected a command with balanced quotes"));
        };
        let name = format!("the credential_process {}", show_path(program.as_ref()));
        let mut command = Command::new(program);
        command.args(arguments);
        let wants_terminal = true;
        let output = self.services.programs.run(&name, command, wants_terminal).await?;

        let field = |key: &str| output[key].as_str().filter(|text| !text.is_empty());
        match (output["Version"].as_u64(), field("AccessKeyId"), field("SecretAccessKey")) {
            (Some(1), Some(id), Some(secret)) => {
                let keys = Keys::new(id, secret, field("SessionToken"), "credential_process")?;
                Ok(keys.expiring(field("Expiration").and_then(parse_time)))
            }
            _ => Err(invalid(format!("{name} printed no JSON with Version 1, AccessKeyId and SecretAccessKey"))),
        }
    }
}

/// Splits a command line into words. Returns an empty list if the quotes are unbalanced.
fn split_command(command_line: &str) -> Vec<String> {
    // Windows paths have backslashes. Double them, so that they are not taken for escapes.
    let command_line = if cfg!(windows) { command_line.replace('\\', r"\\") } else { command_line.to_owned() };
    words::split(&command_line).unwrap_or_default()
}

fn unsupported(setting: &str) -> String {
    format!(
        "has {setting}, which is not supported; use a second profile with \
         credential_process = aws configure export-credentials --profile NAME"
    )
}
