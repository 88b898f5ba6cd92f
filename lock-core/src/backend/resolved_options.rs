//! The options that a backend has read from its environment.

/// The URL options with which another process reaches the same locks, whatever its variables and working directory are.
/// They replace options of the same name, and contain no secret.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ResolvedOptions {
    /// Options that every release with this backend accepts.
    pub for_any_client: Vec<(&'static str, String)>,
    /// Options that only a nested lockctl gets, because they could break another program that reads the URL.
    pub for_lockctl: Vec<(&'static str, String)>,
}
