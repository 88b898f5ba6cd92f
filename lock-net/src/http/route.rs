//! Decides whether a connection goes through a proxy.
//!
//! `HTTPS_PROXY` is often meant for hosts other than the lock server. That proxy may be unable to reach the lock
//! server, or the lock server may deny requests that come through it. So by default a client tries a direct connection
//! first. Once a direct connection has worked, the client never uses the proxy again.
use std::collections::HashMap;
use std::env;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use hyper::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use lock_core::internal::lock;
use lock_core::{Address, Error, ErrorKind, Result, Secret};

use super::endpoint::Endpoint;
use super::proxy::Proxy;
use crate::detour::Detour;
use crate::race::first_success;
use crate::tls::Pem;

/// How long the preferred route is tried alone. A firewall often drops a direct connection without a response.
const HEAD_START: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RouteKind {
    Direct,
    Proxied,
    /// Like `Proxied`, but a second direct attempt has failed too, so `reconsider` makes no further attempt.
    OnlyProxied,
}

impl RouteKind {
    fn uses_proxy(self) -> bool {
        self != Self::Direct
    }
}

/// The route of the last connection to a server.
type LastKind = Arc<Mutex<Option<RouteKind>>>;

/// The proxy settings of one client, and what it has learned about each server.
#[derive(Clone, Debug)]
pub struct Router {
    /// The URL option `proxy`.
    uses_proxy: Option<bool>,
    https_proxy: Option<Secret>,
    no_proxy: String,
    proxy_ca: Option<Pem>,
    /// The last route to each server, keyed by the server's address. It is stored here rather than in a pool, because
    /// the pools are replaced whenever the credentials are.
    last_kinds: Arc<Mutex<HashMap<String, LastKind>>>,
    detour: Detour,
}

impl Router {
    /// Reads `HTTPS_PROXY` and `NO_PROXY`.
    ///
    /// If `uses_proxy` is `Some(true)`, the proxy is the only route to every server that `NO_PROXY` does not exempt. If
    /// it is `Some(false)`, no proxy is used. If it is `None`, a direct connection is tried first, and then the proxy.
    pub fn from_env(uses_proxy: Option<bool>) -> Self {
        let https_proxy = non_empty_variable("HTTPS_PROXY").or_else(|| non_empty_variable("https_proxy"));
        Self {
            uses_proxy,
            https_proxy: https_proxy.map(|url| Secret::new(url.trim())),
            // Both spellings apply, because kubectl prefers `NO_PROXY` and the AWS CLI prefers `no_proxy`.
            no_proxy: ["NO_PROXY", "no_proxy"].map(|name| env::var(name).unwrap_or_default()).join(","),
            proxy_ca: None,
            last_kinds: Arc::default(),
            detour: Detour::current(),
        }
    }

    /// Returns a router that also accepts an `https://` proxy whose certificate is signed by an authority in `ca`.
    #[must_use]
    pub fn trusting(&self, ca: Option<Pem>) -> Self {
        Self { proxy_ca: ca, ..self.clone() }
    }

    fn proxy(&self, url: &Secret, setting: &str) -> Result<Proxy> {
        Proxy::parse(url.expose(), setting, self.proxy_ca.clone(), &self.detour)
    }

    /// Returns the route without a proxy.
    pub fn direct(&self) -> Route {
        self.with_plan(Plan::Direct)
    }

    fn with_plan(&self, plan: Plan) -> Route {
        Route { plan, detour: self.detour.clone() }
    }

    /// Returns the route that the variables select.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if the proxy is the only route, and its URL is invalid.
    pub fn route(&self, server: &Endpoint) -> Result<Route> {
        let Some(url) = &self.https_proxy else { return Ok(self.direct()) };
        if !server.has_tls || is_exempt(&self.no_proxy, &server.address) {
            return Ok(self.direct());
        }
        let proxy = self.proxy(url, "HTTPS_PROXY");
        match self.uses_proxy {
            Some(false) => Ok(self.direct()),
            Some(true) => Ok(self.with_plan(Plan::Proxied(proxy?))),
            None => {
                let last_kind = Arc::clone(lock(&self.last_kinds).entry(server.address.to_string()).or_default());
                Ok(self.with_plan(Plan::Either { proxy, last_kind }))
            }
        }
    }

    /// Returns the route to a server that has its own proxy, such as the `proxy-url` of a kubeconfig.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if the URL is invalid.
    pub fn route_through(&self, url: &Secret, setting: &str) -> Result<Route> {
        if self.uses_proxy == Some(false) {
            return Ok(self.direct());
        }
        Ok(self.with_plan(Plan::Proxied(self.proxy(url, setting)?)))
    }
}

fn non_empty_variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns whether `NO_PROXY` covers the server.
///
/// hyper-util does the matching, and understands domains, addresses and networks. kubectl also accepts entries with
/// wildcards and ports. To support those entries, wildcards and the server's port are removed before the entries are
/// passed to hyper-util.
fn is_exempt(no_proxy: &str, server: &Address) -> bool {
    let port = format!(":{}", server.port);
    let entries = no_proxy.split(',').map(str::trim);
    if entries.clone().any(|entry| entry == "*") {
        return true;
    }
    let hosts = entries.map(|entry| entry.strip_suffix(&port).unwrap_or(entry).trim_matches(['*', '[', ']']));
    let matcher = Matcher::builder().https("proxy").no(Vec::from_iter(hosts).join(",")).build_lossy();
    format!("https://{server}").parse::<Uri>().is_ok_and(|uri| matcher.intercept(&uri).is_none())
}

/// How to reach one server. The default is a direct connection.
#[derive(Debug, Default)]
pub struct Route {
    plan: Plan,
    pub(super) detour: Detour,
}

#[derive(Debug, Default)]
enum Plan {
    #[default]
    Direct,
    Proxied(Proxy),
    /// Connects directly or through the proxy, whichever works. If the proxy's URL is invalid, that error is reported
    /// only when a direct connection fails.
    Either {
        proxy: Result<Proxy>,
        last_kind: LastKind,
    },
}

impl Route {
    /// Returns the proxy of the last connection, if it had one.
    pub(super) fn proxy(&self) -> Option<&Proxy> {
        match &self.plan {
            Plan::Proxied(proxy) => Some(proxy),
            Plan::Either { proxy, last_kind } if lock(last_kind).is_some_and(RouteKind::uses_proxy) => {
                proxy.as_ref().ok()
            }
            Plan::Direct | Plan::Either { .. } => None,
        }
    }

    /// Opens a connection directly or through the proxy.
    pub(super) async fn connect<'a, T: Send, F: Future<Output = Result<T>> + Send>(
        &'a self,
        direct: impl Future<Output = Result<T>> + Send,
        through: impl FnOnce(&'a Proxy) -> F + Send,
    ) -> Result<T> {
        let connect_through =
            async |proxy: &'a Proxy| through(proxy).await.map_err(|error| error.in_context(format!("through {proxy}")));
        let (proxy, last_kind) = match &self.plan {
            Plan::Direct => return direct.await,
            Plan::Proxied(proxy) => return connect_through(proxy).await,
            Plan::Either { proxy, last_kind } => (proxy, last_kind),
        };
        let preferred = *lock(last_kind);
        if preferred == Some(RouteKind::Direct) {
            return direct.await;
        }

        let proxied = async {
            match proxy {
                Ok(proxy) => connect_through(proxy).await,
                Err(invalid_url) => Err(invalid_url.clone()),
            }
        };
        let mut attempts = vec![tagged(RouteKind::Direct, direct).boxed(), tagged(RouteKind::Proxied, proxied).boxed()];
        if preferred.is_some_and(RouteKind::uses_proxy) {
            attempts.reverse();
        }
        let (kind, connection) = first_success(attempts, HEAD_START).await.map_err(both_failed)?;
        let mut last_kind = lock(last_kind);
        // A direct success is always recorded. A proxied success must not overwrite `Direct` or `OnlyProxied`.
        if kind == RouteKind::Direct || last_kind.is_none() {
            *last_kind = Some(kind);
        }
        Ok(connection)
    }

    /// Tries a direct connection again, after the server has denied a request that came through the proxy. The proxy
    /// may have been chosen only because one direct attempt was slow. Returns the direct connection, or `None` if the
    /// client has to keep using the proxy.
    pub(super) async fn reconsider<T>(&self, direct: impl Future<Output = Result<T>>) -> Option<T> {
        let Plan::Either { last_kind, .. } = &self.plan else { return None };
        if *lock(last_kind) == Some(RouteKind::OnlyProxied) {
            return None;
        }
        let connection = direct.await.ok();
        let mut last_kind = lock(last_kind);
        if connection.is_some() {
            *last_kind = Some(RouteKind::Direct);
        } else if *last_kind == Some(RouteKind::Proxied) {
            *last_kind = Some(RouteKind::OnlyProxied);
        }
        connection
    }
}

/// Adds the route to the result of an attempt.
async fn tagged<T>(
    kind: RouteKind,
    attempt: impl Future<Output = Result<T>>,
) -> Result<(RouteKind, T), (RouteKind, Error)> {
    attempt.await.map(|connection| (kind, connection)).map_err(|error| (kind, error))
}

/// Combines the errors of the direct and the proxied attempt. The result has the kind of the direct error. Otherwise a
/// denial by the proxy would make a caller give up while the server is only temporarily unavailable.
fn both_failed(mut failures: Vec<(RouteKind, Error)>) -> Error {
    // `Direct` sorts before `Proxied`.
    failures.sort_by_key(|(kind, _)| *kind);
    let [(_, direct), (_, proxied)] = &failures[..] else { unreachable!("there are two attempts") };
    let message = format!("{direct}; {proxied}");
    match direct.kind() {
        ErrorKind::Unavailable => Error::summary(message, [direct, proxied]),
        kind => Error::new(kind, message),
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[test]
    fn no_proxy_has_domains_wildcards_ports_and_networks() {
        let list = "example.com, *.corp,.svc,api:6443,10.0.0.0/8,[fd00::1]:6443";
        for host in ["example.com", "a.EXAMPLE.com", "a.corp", "a.b.svc", "api", "10.1.2.3", "fd00::1"] {
            assert!(is_exempt(list, &(host, 6443).into()), "{host}");
        }
        for host in ["anexample.com", "api", "11.0.0.1", "fd00::1"] {
            assert!(!is_exempt(list, &(host, 443).into()), "{host}");
            assert!(is_exempt("*", &(host, 443).into()), "{host}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_proxy_replaces_only_a_direct_connection_that_has_never_worked() {
        let detour = Detour::default();
        let plan =
            Plan::Either { proxy: Proxy::parse("proxy:3128", "", None, &detour), last_kind: LastKind::default() };
        let route = Route { plan, detour };
        let failure = |kind| ready(Err(Error::new(kind, "failed")));
        let error = route.connect(failure(ErrorKind::Unavailable), |_| failure(ErrorKind::Denied)).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable);
        assert_eq!(error.to_string(), "failed; through the proxy proxy:3128: failed");

        assert_eq!(route.connect(pending(), |_| ready(Ok("proxy"))).await.unwrap(), "proxy");
        assert_eq!(route.connect(ready(Ok("direct")), |_| ready(Ok("proxy"))).await.unwrap(), "proxy");
        assert_eq!(route.connect(ready(Ok("direct")), |_| failure(ErrorKind::Denied)).await.unwrap(), "direct");
        assert!(route.connect(failure(ErrorKind::Unavailable), |_| ready(Ok("proxy"))).await.is_err());
    }
}
