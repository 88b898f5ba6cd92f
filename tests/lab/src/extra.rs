use std::env;

/// A group of slow tests that only `scripts/test --full` runs.
///
/// The names of its tests start with a tag such as `[interop]`, by which the script selects them. They run only if
/// `LOCK_TEST_FULL` is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extra(&'static str);

impl Extra {
    /// Tests that need a browser.
    pub const BROWSER: Self = Self("browser");
    /// Tests that keep many clients on etcd and ZooKeeper with their default timing.
    pub const DEFAULTS: Self = Self("defaults");
    /// Tests that need Java clients, Python clients or Consul.
    pub const INTEROP: Self = Self("interop");
    /// Tests that need a Kubernetes API server for minutes.
    pub const KUBERNETES: Self = Self("kubernetes");
    /// The combinations of a generic test and a backend that do not run on every change.
    pub const MATRIX: Self = Self("matrix");
    /// Tests that migrate between several services.
    pub const MIGRATION: Self = Self("migration");
    /// Tests that need MySQL or MariaDB for minutes, or several servers.
    pub const MYSQL: Self = Self("mysql");
    /// Tests that need PgBouncer.
    pub const POSTGRES: Self = Self("postgres");
    /// Tests that need the lockctl of an earlier release.
    pub const RELEASES: Self = Self("releases");
    /// Tests that need SeaweedFS, or MinIO for minutes.
    pub const S3: Self = Self("s3");
    /// Tests that need nothing beyond the set-up of CI, but use too much CPU time to run on every change.
    pub const SLOW: Self = Self("slow");
    /// Tests on more servers than the backend's smallest deployment has.
    pub const TOPOLOGIES: Self = Self("topologies");

    /// Returns whether this run includes the slow tests.
    pub fn enabled() -> bool {
        env::var_os("LOCK_TEST_FULL").is_some_and(|value| !value.is_empty())
    }

    /// Returns `name` with this group's tag.
    pub fn tag(self, name: &str) -> String {
        format!("[{}] {name}", self.0)
    }

    /// Puts tests for [`run_tests`](crate::run_tests) into this group.
    pub fn tests<T>(
        self,
        tests: impl IntoIterator<Item = (&'static str, T)>,
    ) -> impl Iterator<Item = (&'static str, T)> {
        tests.into_iter().map(move |(name, test)| (&*self.tag(name).leak(), test))
    }

    /// Returns why this run skips the test `name`, if it does. Only groups that the script knows can be skipped.
    pub(crate) fn reason_to_skip(name: &str) -> Option<String> {
        let groups = [
            Self::BROWSER,
            Self::DEFAULTS,
            Self::INTEROP,
            Self::KUBERNETES,
            Self::MATRIX,
            Self::MIGRATION,
            Self::MYSQL,
            Self::POSTGRES,
            Self::RELEASES,
            Self::S3,
            Self::SLOW,
            Self::TOPOLOGIES,
        ];
        let group = groups.into_iter().find(|group| name.starts_with(&group.tag("")))?;
        if Self::enabled() {
            return None;
        }
        Some(format!("run scripts/test --full {}", group.0))
    }
}
