mod misplaced_sentinel;
mod permissions;
pub(crate) mod settings;

use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Claim, ErrorKind, Finding, Level, LockName, Result};
use lock_net::verification_warning;
use tokio::time::{Instant, timeout};

use crate::config::Role;
use crate::connection::Connection;
use crate::hash_slot::{hash_tag, tag_for};
use crate::protocol::replication::{self, Unconfirmed};
use crate::server::Server;

/// How long [`Server::check_settings`] reuses a result.
const SETTINGS_TTL: Duration = Duration::from_secs(5);

impl Server {
    /// Checks the server's settings and every command that the backend sends. `try_out` must acquire, extend and
    /// release the claim's lock.
    pub async fn preflight(&self, try_out: impl AsyncFnOnce(&Claim) -> Result<()>) -> Vec<Finding> {
        self.run_preflight(false, try_out).await
    }

    /// Runs [`preflight`](Self::preflight). A quick one probes single commands only to explain a failure of `try_out`.
    #[doc(hidden)]
    pub async fn run_preflight(&self, is_quick: bool, try_out: impl AsyncFnOnce(&Claim) -> Result<()>) -> Vec<Finding> {
        let findings = self.check_server(None, is_quick, try_out).await;
        // To a sentinel, SELECT and EVAL are unknown commands.
        let is_unsupported = |it: &Finding| it.error.as_ref().is_some_and(|it| it.kind() == ErrorKind::Unsupported);
        if findings.iter().any(is_unsupported)
            && let Some(refusal) = Box::pin(misplaced_sentinel::check(self)).await
        {
            return vec![refusal];
        }
        findings
    }

    /// Runs the checks. On a cluster node, `slot` is one that it serves.
    pub(crate) async fn check_server(
        &self,
        slot: Option<u16>,
        is_quick: bool,
        try_out: impl AsyncFnOnce(&Claim) -> Result<()>,
    ) -> Vec<Finding> {
        let connection = match self.connection().await {
            Ok(connection) => connection,
            Err(error) => return vec![Finding::refused("connection", error, "")],
        };
        // A hash tag in the prefix determines the slot.
        let slot = slot.filter(|_| hash_tag(&self.config().prefix).is_none());
        let claim = trial_claim(slot);
        let unused_name = trial_claim(slot).name;
        let unused_key = self.keys().lock(&unused_name).to_string();
        let is_proxied = self.config().is_proxied;
        let probe_commands = || permissions::commands(&connection, &unused_key);
        let probe_queue = async || {
            let channels = self.queues.channels(self.keys(), &unused_name);
            permissions::queue(&connection, self.keys(), &unused_name, &channels).await
        };
        let (info, trial, notification, mut commands, queue, addresses) = tokio::join!(
            async { if is_proxied { None } else { Some(connection.info(None).await) } },
            try_out(&claim),
            permissions::notification(&connection, &unused_key, &self.config().prefix),
            async { if is_quick { None } else { Some(probe_commands().await) } },
            async { if is_quick || is_proxied { None } else { Some(probe_queue().await) } },
            async { if is_quick || is_proxied { None } else { self.check_addresses().await } },
        );
        let mut findings = match &info {
            Some(Ok(info)) => settings::findings(info, self.config()),
            Some(Err(error)) => vec![settings::unreadable(error)],
            None => vec![settings::behind_proxy()],
        };
        let info = info.and_then(Result::ok);
        if self.config().replicas > 0 || self.config().role() != Role::Any {
            // The finding about the replicas states the risk of a failover.
            for role in findings.iter_mut().filter(|finding| finding.check == "role" && finding.level == Level::Note) {
                *role = Finding::good("role", role.found.clone());
            }
            findings.extend(trial.is_ok().then(|| replication::coverage(self.config().replicas, info.as_ref())));
        }
        findings.push(match trial {
            Ok(()) => Finding::good("rights", "a lock was acquired, extended and released"),
            Err(error) if error.source().is_some_and(<dyn std::error::Error>::is::<Unconfirmed>) => {
                // Otherwise the test lock stays until it expires.
                let _ = self.release(&claim).await;
                let is_transient = error.kind() == ErrorKind::Unavailable;
                let remedy =
                    if is_transient { "check the replicas, or lower replicas=" } else { "replicas= needs WAIT" };
                Finding::refused("replicas", error, remedy)
            }
            // The test lock's name is random, and so is its server behind a proxy.
            Err(error) if is_quick && is_proxied && error.kind() == ErrorKind::Unavailable => {
                let consequence = "the locks on this server are unavailable";
                Finding::warning("rights", error.to_string(), consequence, "check the servers behind the proxy")
            }
            Err(mut error) => {
                // The error of a script names the first rejected command at best.
                if matches!(error.kind(), ErrorKind::Denied | ErrorKind::Unsupported) {
                    let failures = match commands.take() {
                        Some(failures) => failures,
                        None => probe_commands().await,
                    };
                    error = failures.add_to(error);
                }
                Finding::refused("rights", error, "")
            }
        });
        findings.extend(commands.map(permissions::Failures::into_finding));
        findings.push(notification);
        findings.extend(queue);
        findings.extend(verification_warning(self.config().tls()));
        findings.extend(addresses);
        findings
    }

    /// Warns if the host name leads to several primaries.
    async fn check_addresses(&self) -> Option<Finding> {
        let primaries = timeout(self.dialer.timeouts.request() / 2, self.dialer.primaries()).await.ok()?.ok()?;
        let addresses = Vec::from_iter(primaries.iter().map(ToString::to_string)).join(", ");
        (primaries.len() > 1).then(|| {
            Finding::warning(
                "addresses",
                format!("the host name resolves to multiple primaries: {addresses}"),
                "clients that connect to different primaries can hold the same lock concurrently",
                "use a host name or address that identifies a single server",
            )
        })
    }

    /// Fails if the preflight would refuse the server's current settings, such as its role or its eviction policy.
    #[doc(hidden)]
    pub async fn check_settings(&self, connection: &Arc<Connection>) -> Result<()> {
        let mut cached = connection.settings.lock().await;
        if let Some((_, result)) = cached.as_ref().filter(|(read_at, _)| read_at.elapsed() < SETTINGS_TTL) {
            return result.clone();
        }
        // Boxed to keep the future of every request small.
        let findings = match Box::pin(connection.info(None)).await {
            Ok(info) => settings::findings(&info, self.config()),
            // The preflight only warns about this.
            Err(error) if error.kind() == ErrorKind::Denied => Vec::new(),
            Err(error) => return Err(error.in_context(self.address())),
        };
        let refusal = findings.into_iter().find_map(Finding::into_error);
        if refusal.as_ref().is_some_and(|error| error.kind() == ErrorKind::Unavailable) {
            // The server is a replica, and its host name may resolve to a primary by now.
            connection.subscriptions.end();
        }
        let result = refusal.map_or(Ok(()), |error| Err(error.in_context(self.address())));
        *cached = Some((Instant::now(), result.clone()));
        result
    }
}

/// Returns a claim on a lock that no client uses, in `slot` if there is one.
fn trial_claim(slot: Option<u16>) -> Claim {
    let mut claim = Claim::on_trial();
    if let Some(slot) = slot {
        let name = format!("{} {{{}}}", claim.name, tag_for(slot));
        claim.name = LockName::new(name).expect("the name is short, and has no control characters");
    }
    claim
}
