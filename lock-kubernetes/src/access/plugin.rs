//! Runs the credential plugin of a kubeconfig, such as `aws eks get-token`.
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use lock_core::internal::show_path;
use lock_core::{Clock, Error, ErrorKind, Result, Secret};
use lock_net::{Pem, io_error};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;
use tokio::process::Command;

use super::server::{Access, invalid};

/// The lifetime that is assumed for credentials without an expiry. A 401 replaces them earlier.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(60 * 60);
const MAX_OUTPUT_BYTES: u64 = 1 << 20;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Plugin {
    api_version: String,
    command: PathBuf,
    args: Option<Vec<String>>,
    env: Option<Vec<Variable>>,
    install_hint: Option<String>,
    #[serde(skip)]
    cluster: Option<Value>,
}

#[derive(Deserialize)]
struct Variable {
    name: String,
    value: Option<String>,
}

impl Plugin {
    pub(super) fn new(exec: &Value, kubeconfig: &Path, cluster: Value) -> Result<Self> {
        if exec["interactiveMode"] == "Always" {
            return Err(invalid("the credential plugin requires a terminal (interactiveMode: Always)"));
        }
        let mut plugin = Self::deserialize(exec).map_err(|_| {
            invalid("invalid exec in the kubeconfig: expected strings in apiVersion, command, args and env")
        })?;
        if let Some(directory) = kubeconfig.parent().filter(|_| plugin.command.components().count() > 1) {
            plugin.command = directory.join(&plugin.command);
        }
        plugin.cluster = (exec["provideClusterInfo"] == true).then_some(cluster);
        Ok(plugin)
    }

    /// Adds the plugin's token or certificate to `access`.
    pub(super) async fn authenticate(&self, access: &mut Access) -> Result<()> {
        let name = format!("the credential plugin {}", show_path(&self.command));
        let output = self.run(&name).await?;
        let field = |name: &str| output["status"][name].as_str().filter(|text| !text.is_empty());
        let pem = |text: &str| Pem { text: Secret::new(text), origin: format!("from {name}") };
        access.token = field("token").map(Secret::new);
        access.certificates.identity = field("clientCertificateData").map(pem).zip(field("clientKeyData").map(pem));
        if access.token.is_none() && access.certificates.identity.is_none() {
            return Err(invalid(format!("{name} printed no ExecCredential with a token or a certificate")));
        }
        let expiry = field("expirationTimestamp").and_then(|time| humantime::parse_rfc3339(time).ok());
        let lifetime = expiry.map_or(DEFAULT_LIFETIME, |time| time.duration_since(Clock::wall()).unwrap_or_default());
        access.refresh_after = lifetime.min(DEFAULT_LIFETIME) / 5 * 4;
        Ok(())
    }

    /// The plugin's standard error is the process's, as with kubectl: it may have a login prompt, or a secret.
    async fn run(&self, name: &str) -> Result<Value> {
        let spec = json!({ "interactive": false, "cluster": self.cluster });
        let request = json!({ "apiVersion": self.api_version, "kind": "ExecCredential", "spec": spec });
        let variables = self.env.iter().flatten().map(|entry| (&entry.name, entry.value.as_deref().unwrap_or("")));
        let mut command = Command::new(&self.command);
        command.args(self.args.iter().flatten()).envs(variables).env("KUBERNETES_EXEC_INFO", request.to_string());
        command.stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().map_err(|error| {
            let hint = self.install_hint.as_ref().map(|hint| format!("; {}", hint.trim())).unwrap_or_default();
            invalid(format!("cannot run {name}: {error}{hint}"))
        })?;
        let mut output = Vec::new();
        let mut stdout = child.stdout.take().expect("it is piped").take(MAX_OUTPUT_BYTES);
        // A browser or an agent that the plugin has started can keep the pipe open.
        while serde_json::from_slice::<Value>(&output).is_err() {
            if stdout.read_buf(&mut output).await.map_err(io_error)? == 0 {
                break;
            }
        }
        // There is no status if the process ignores SIGCHLD, or reaps all children as process 1.
        match child.wait().await {
            Ok(status) if !status.success() => Err(Error::new(ErrorKind::Denied, format!("{name} failed ({status})"))),
            _ => Ok(serde_json::from_slice(&output).unwrap_or_default()),
        }
    }
}
