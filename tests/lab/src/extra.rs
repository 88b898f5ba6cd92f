use std::env;

/// A group of slow tests that only `scripts/test --full` runs.
///
/// The name of each test in the group starts with a tag such as `[interop]`, by which the script selects it. These
/// tests run only if `LOCK_TEST_FULL` is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extra(&'static str);

impl Extra {
    /// Tests that need a browser.
    pub const BROWSER: Self = Self("browser");
    /// Tests that run many clients against etcd and ZooKeeper servers with the default timing settings.
    pub const DEFAULTS: Self = Self("defaults");
    /// Tests that need Java clients, Python clients or Consul.
    pub const INTEROP: Self = Self("interop");
    /// Tests that need a Kubernetes API server for minutes.
    pub const KUBERNETES: Self = Self("kubernetes");
    /// The combinations of a generic test and a backend that do not run on every change.
    pub const MATRIX: Self = Self("matrix");
    /// Tests that migrate between several services.
    pub const MIGRATION: Self = Self("migration");
    /// Tests that need several MySQL or MariaDB servers, or that run on one for minutes.
    pub const MYSQL: Self = Self("mysql");
    /// Tests that need PgBouncer.
    pub const POSTGRES: Self = Self("postgres");
    /// Tests that need the lockctl of an earlier release.
    pub const RELEASES: Self = Self("releases");
    /// Tests that need SeaweedFS, or that run on MinIO for minutes.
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

    /// Returns the reason to skip the test `name`, or `None` if the test should run. A test is skipped only if its tag
    /// is that of a group listed here, which are the groups that `scripts/test` knows.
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
