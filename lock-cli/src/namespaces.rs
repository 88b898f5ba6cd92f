//! Reports which namespace a command has looked in, and the other namespaces in which it would have found a lock.
//!
//! An operator who has only the application's URL would otherwise take a held lock for a free one.
use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::time::Duration;

use lock_config::Schemes;
use lock_core::LockClient;
use lock_core::internal::quoted;
use lock_core::unstable::{NAMESPACE_MARKER, split_namespace};
use tokio::time::timeout;

use crate::exit::log_message;
use crate::service::Service;

/// The timeout for each read in other namespaces, which is needed only for a hint.
const HINT_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum number of other namespaces that are named.
const MAX_NAMED: usize = 5;

/// What a command has looked for.
#[derive(Clone, Copy)]
pub(crate) enum Sought<'a> {
    /// The lock or the semaphore of this name.
    Name(&'a str),
    /// The locks whose names start with this prefix.
    Prefix(&'a str),
}

impl Sought<'_> {
    fn matches(self, name: &str) -> bool {
        match self {
            Self::Name(sought) => {
                name.strip_prefix(sought).is_some_and(|rest| rest.is_empty() || rest.starts_with("/permit/"))
            }
            Self::Prefix(prefix) => name.starts_with(prefix),
        }
    }

    /// Returns whether a client without a namespace looks into namespaces for this, through the stored names.
    fn is_stored_name(self) -> bool {
        match self {
            Self::Name(name) => name.starts_with(NAMESPACE_MARKER),
            Self::Prefix(prefix) => prefix.starts_with(NAMESPACE_MARKER) || NAMESPACE_MARKER.starts_with(prefix),
        }
    }

    fn describe(self) -> String {
        match self {
            Self::Name(name) => format!("{} is", quoted(name)),
            Self::Prefix("") => "locks are".to_owned(),
            Self::Prefix(prefix) => format!("locks that start with {} are", quoted(prefix)),
        }
    }
}

/// The search of one command.
pub(crate) struct Search<'a> {
    pub(crate) service: &'a Service,
    pub(crate) schemes: &'a Schemes,
    pub(crate) locks: &'a LockClient,
    pub(crate) sought: Sought<'a>,
    pub(crate) is_json: bool,
}

impl Search<'_> {
    /// Prints the namespaces on standard error. Without a namespace, a search that `has_found` a lock is not mentioned.
    /// A script that reads JSON gets no message.
    pub(crate) async fn report(&self, has_found: bool) {
        let own = self.service.namespace();
        if (self.is_json && !io::stderr().is_terminal()) || (own.is_none() && self.sought.is_stored_name()) {
            return;
        }
        let plain_client = own.and_then(|_| self.service.without_namespace().open(self.schemes).ok());
        let plain = plain_client.as_ref().unwrap_or(self.locks);
        let (others, is_held_without) =
            tokio::join!(self.other_namespaces(plain, has_found), self.is_held_without_namespace(plain));

        match own {
            Some(own) => log_message(format_args!("looked in namespace {}", quoted(own))),
            None if has_found => {}
            None if others.is_some() => log_message("looked at the locks without a namespace"),
            None => log_message(format_args!(
                "looked at the locks without a namespace; `lockctl list {NAMESPACE_MARKER}` shows the others"
            )),
        }
        let sought = self.sought.describe();
        if is_held_without {
            log_message(format_args!("{sought} held without a namespace"));
        }
        let others = others.unwrap_or_default();
        for other in others.iter().take(MAX_NAMED) {
            log_message(format_args!(
                "{sought} held in namespace {}; to look there, pass a configuration with that namespace",
                quoted(other)
            ));
        }
        if others.len() > MAX_NAMED {
            log_message(format_args!("{sought} held in {} more namespaces", others.len() - MAX_NAMED));
        }
    }

    /// Returns the other namespaces with a matching lock, or `None` if they are unknown. `plain` has no namespace.
    async fn other_namespaces(&self, plain: &LockClient, has_found: bool) -> Option<BTreeSet<String>> {
        // A listing without a result is worth a second one, even where that is not cheap.
        let is_empty_listing = matches!(self.sought, Sought::Prefix(_)) && !has_found;
        if !self.service.has_cheap_listing() && !is_empty_listing {
            return None;
        }
        let holders = timeout(HINT_TIMEOUT, plain.list(NAMESPACE_MARKER)).await.ok()?.ok()?;
        let mut others = BTreeSet::new();
        for (namespace, name) in holders.iter().filter_map(|holder| split_namespace(holder.name.as_str())) {
            if self.sought.matches(name) && Some(namespace) != self.service.namespace() {
                others.insert(namespace.to_owned());
            }
        }
        Some(others)
    }

    /// Returns whether a command in a namespace has missed a lock of its name without a namespace.
    async fn is_held_without_namespace(&self, plain: &LockClient) -> bool {
        let Sought::Name(name) = self.sought else { return false };
        self.service.namespace().is_some()
            && matches!(timeout(HINT_TIMEOUT, plain.lock(name).inspect()).await, Ok(Ok(Some(_))))
    }
}
