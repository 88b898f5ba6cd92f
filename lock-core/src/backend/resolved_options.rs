//! The options that a backend has read from its environment.

/// The URL options that let another process reach the same locks, regardless of that process's environment variables
/// and working directory. They replace any options of the same name in the URL, and contain no secret.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ResolvedOptions {
    /// Options that are accepted by every released version that includes this backend.
    pub for_any_client: Vec<(&'static str, String)>,
    /// Options that are passed only to a lockctl that runs under another lockctl, because these options could break
    /// another program that reads the URL.
    pub for_lockctl: Vec<(&'static str, String)>,
    /// Environment variables that the same backend reads in the other process. Unlike an option, a variable is ignored
    /// by the versions that do not know it.
    pub variables: Vec<(String, String)>,
}
