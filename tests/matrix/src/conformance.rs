//! Shared code that sets up the conformance suite for each backend.
use std::net::SocketAddr;

use lock_conformance::{Need, Network, Service, StoreService, Suite, cases};
use lock_core::{Backend, Result};
use lock_lab::{ServerError, link};
use lock_record::{RecordBackend, Store};
use tokio::runtime::Runtime;

use crate::backends::Kind;
use crate::deployment::Deployment;

/// Builds a URL. Its argument maps the address of each server to the address that the URL should contain.
type UrlVia = dyn Fn(&mut dyn FnMut(SocketAddr) -> SocketAddr) -> String;

/// A backend under the conformance suite.
pub struct Subject<B> {
    /// Selects the server program. The suite is skipped if the program is not installed.
    pub kind: Kind,
    /// Creates a client from a URL.
    pub open: fn(&str) -> Result<B>,
    /// The features that the backend lacks. The suite must skip exactly the cases that need one of them.
    pub lacks: &'static [Need],
}

impl<B: Backend> Subject<B> {
    /// Returns the newest version of the suite. The suite calls `start` before its first case.
    pub fn suite(
        &self,
        name: &str,
        start: impl AsyncFn() -> Result<Service, ServerError> + Send + Sync + 'static,
    ) -> Suite {
        let Self { kind, open, lacks } = *self;
        Suite::starting(name, starter(kind, start))
            .with_processes(move |url| open(url).unwrap())
            .with_expected_skips(cases_needing(lacks))
            .with_version(Suite::VERSION)
    }

    /// Returns a service that supports child processes and network faults. `options` is added to its URL.
    pub fn service(&self, deployment: &Deployment, options: &'static str) -> Service {
        let deployment = deployment.clone();
        self.service_at(deployment.url_with(options), move |route| deployment.url_via(options, route))
    }

    /// Like [`service`](Self::service), for a topology that is not a `Deployment`.
    ///
    /// `url_via` builds the URL for a client that connects through relays. Its argument is a function that puts a relay
    /// in front of a server's address, and returns the relay's address.
    pub fn service_at(
        &self,
        url: String,
        url_via: impl Fn(&mut dyn FnMut(SocketAddr) -> SocketAddr) -> String + Send + Sync + 'static,
    ) -> Service {
        let open = self.open;
        let address = url.clone();
        Service::new(move || open(&url).unwrap()).with_address(address).with_link(move || {
            let (url, set_network) = linked_url(&url_via);
            (open(&url).unwrap(), set_network)
        })
    }
}

/// A store under the conformance suite.
pub struct StoreSubject<S> {
    /// Selects the server program. The suite is skipped if the program is not installed.
    pub kind: Kind,
    /// Creates a client from a URL.
    pub open: fn(&str) -> Result<S>,
    /// The features that the store's backend lacks. The suite must skip exactly the cases that need one of them.
    pub lacks: &'static [Need],
}

impl<S: Store> StoreSubject<S> {
    /// Like [`Subject::suite`], with the cases for a store.
    pub fn suite(
        &self,
        name: &str,
        start: impl AsyncFn() -> Result<Service, ServerError> + Send + Sync + 'static,
    ) -> Suite {
        let Self { kind, open, lacks } = *self;
        Suite::for_store(name, starter(kind, start))
            .with_processes(move |url| RecordBackend::<S>::new(open(url).unwrap()))
            .with_expected_skips(cases_needing(lacks))
            .with_version(Suite::VERSION)
    }

    /// Like [`Subject::service_at`]. `rejected_url` must be the URL of a client whose requests the server rejects.
    pub fn service(
        &self,
        rejected_url: String,
        url_via: impl Fn(&mut dyn FnMut(SocketAddr) -> SocketAddr) -> String + Send + Sync + 'static,
    ) -> Service {
        let open = self.open;
        let url = url_via(&mut |server| server);
        let address = url.clone();
        let service = StoreService::new(move || open(&url).unwrap())
            .with_rejected_client(move || open(&rejected_url).unwrap())
            .with_link(move || {
                let (url, set_network) = linked_url(&url_via);
                (open(&url).unwrap(), set_network)
            });
        Service::from(service).with_address(address)
    }
}

/// Wraps `start` in a blocking function. That function returns a skip reason if the server program is not installed.
fn starter(
    kind: Kind,
    start: impl AsyncFn() -> Result<Service, ServerError> + Send + Sync,
) -> impl Fn() -> Result<Service, String> + Send + Sync {
    move || match kind.program().and_then(|program| program.reason_to_skip()) {
        Some(reason) => Err(reason),
        None => Runtime::new().unwrap().block_on(start()).map_err(|error| error.to_string()),
    }
}

/// Returns a URL with a relay in front of each server, and a function that sets the network state of all those relays.
fn linked_url(url_via: &UrlVia) -> (String, impl Fn(Network) + Send + Sync + use<>) {
    let mut setters = Vec::new();
    let url = url_via(&mut |server| {
        let (address, set_network) = link(server);
        setters.push(set_network);
        address
    });
    (url, move |network| setters.iter().for_each(|set_network| set_network(network)))
}

/// Returns the names of the cases that have one of these needs.
pub fn cases_needing(needs: &[Need]) -> impl Iterator<Item = String> {
    cases().filter(|case| needs.iter().any(|need| case.needs().contains(need))).map(|case| case.name())
}
