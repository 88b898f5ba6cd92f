//! The AWS variables and the home directory of the process, at the time when the client was created.
use std::collections::HashMap;
use std::env;
use std::path::PathBuf;

use lock_core::Result;
use lock_net::http::Endpoint;
use url::Url;

use crate::error::invalid;

/// The start of the names of the variables that an enclosing lockctl exports for this backend.
pub(crate) const OUTER_PREFIX: &str = "LOCK_OUTER_S3_";

#[derive(Clone, Default)]
pub(crate) struct Environment {
    pub(crate) variables: HashMap<String, String>,
    pub(crate) home: Option<PathBuf>,
}

impl Environment {
    pub(crate) fn current() -> Self {
        let all_variables =
            env::vars_os().map(|(name, value)| (name.display().to_string(), value.display().to_string()));
        let is_relevant =
            |name: &str| name.starts_with("AWS_") || name.starts_with(OUTER_PREFIX) || name == "BOTO_CONFIG";
        Self { variables: all_variables.filter(|(name, _)| is_relevant(name)).collect(), home: env::home_dir() }
    }

    /// Returns the value of a variable. An empty one counts as unset, since CI systems clear a variable by making it
    /// empty.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    pub(crate) fn require(&self, name: &str) -> Result<&str> {
        self.get(name).ok_or_else(|| invalid(format!("incomplete credentials: {name} is not set")))
    }

    pub(crate) fn endpoint(&self, name: &str) -> Result<Option<Endpoint>> {
        let Some(url) = self.get(name) else { return Ok(None) };
        let endpoint = url.parse::<Endpoint>().map_err(|error| error.in_context(name))?;
        Ok(Some(endpoint))
    }

    /// Returns the endpoint that the variables set for a service, such as `s3`.
    pub(crate) fn service_endpoint(&self, service: &str) -> Result<Option<Endpoint>> {
        match self.endpoint(&format!("AWS_ENDPOINT_URL_{}", service.to_uppercase()))? {
            Some(specific) => Ok(Some(specific)),
            None => self.endpoint("AWS_ENDPOINT_URL"),
        }
    }

    pub(crate) fn region(&self) -> Option<&str> {
        self.get("AWS_REGION").or(self.get("AWS_DEFAULT_REGION"))
    }

    pub(crate) fn profile_name(&self) -> Option<&str> {
        self.get("AWS_PROFILE").or(self.get("AWS_DEFAULT_PROFILE"))
    }

    pub(crate) fn expand_home(&self, path: &str) -> PathBuf {
        let relative = ["~/", "$HOME/", "${HOME}/"].into_iter().find_map(|home| path.strip_prefix(home));
        match (relative, &self.home) {
            (Some(relative), Some(home)) => home.join(relative),
            _ => path.into(),
        }
    }
}

/// Validates a URL before it is passed to `object_store`, which would panic on a URL that `Url::parse` rejects.
pub(crate) fn parse_url(url: &str, what: &str) -> Result<Url> {
    Url::parse(url).map_err(|error| invalid(format!("cannot use {what}: {error}")))
}
