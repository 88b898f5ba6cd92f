//! Checks that each code block has a test.
use crate::cleanup::CLEANUP;
use crate::markdown::{Code, code, pages};
use crate::quotes::is_quote;
use crate::secured::{CONNECT, PERMISSIONS, UPGRADE};

/// The page, section and language of the blocks that a dedicated test runs.
const DEDICATED: &[(&str, &str, &[&str])] = &[
    ("reference/configuration.md", "Fields", &["sh", "toml"]),
    ("guide/conformance.md", "Testing a service", &["yaml"]),
    ("backends/etcd.md", CONNECT, &["sh"]),
    ("backends/etcd.md", PERMISSIONS, &["sh"]),
    ("backends/etcd.md", "Compaction", &["sh"]),
    ("backends/fault-injection.md", "Reproducing the results", &["sh"]),
    ("guide/fencing.md", "SQL databases", &["sql"]),
    ("reference/fencing-by-hand.md", "Redis", &["lua"]),
    ("reference/fencing-by-hand.md", "SQL databases", &["sql"]),
    ("backends/file.md", CLEANUP, &["sh"]),
    ("backends/kubernetes.md", CLEANUP, &["sh"]),
    ("backends/kubernetes.md", "Connect from outside the cluster", &["sh"]),
    ("backends/kubernetes.md", PERMISSIONS, &["yaml"]),
    ("backends/kubernetes.md", "A Deployment with one leader", &["yaml"]),
    ("reference/lock-fence.md", "Stores", &["sql"]),
    ("guide/migration.md", "Between backends", &["sh", "toml"]),
    ("guide/migration.md", "With downtime", &["toml"]),
    ("guide/migration.md", "SET NX", &["sh"]),
    ("guide/migration.md", "redis-py", &["python", "sh"]),
    ("guide/migration.md", "flock", &["sh"]),
    ("guide/migration.md", "consul lock", &["sh"]),
    ("guide/migration.md", "etcdctl lock", &["sh"]),
    ("guide/migration.md", "Curator", &["java", "sh"]),
    ("guide/migration.md", "kazoo", &["python", "sh"]),
    ("backends/mysql.md", CLEANUP, &["sh"]),
    ("backends/mysql.md", PERMISSIONS, &["sh"]),
    ("guide/operations.md", "Force-releasing a lock", &["sh"]),
    ("backends/postgres.md", CONNECT, &["sh"]),
    ("backends/postgres.md", PERMISSIONS, &["sh"]),
    ("guide/recipes.md", "cron", &["crontab"]),
    ("guide/recipes.md", "systemd", &["ini"]),
    ("guide/recipes.md", "Kubernetes", &["yaml"]),
    ("guide/recipes.md", "A lock across the steps of one job", &["sh"]),
    ("guide/recipes.md", "A fence in one statement", &["sql"]),
    ("backends/redis-cluster.md", "Connect to a cluster", &["sh"]),
    ("backends/redis-cluster.md", PERMISSIONS, &["sh"]),
    ("backends/redis-sentinel.md", "Connect through Sentinel", &["sh"]),
    ("backends/redis-sentinel.md", PERMISSIONS, &["sh"]),
    ("backends/redis.md", CONNECT, &["sh"]),
    ("backends/redis.md", PERMISSIONS, &["sh"]),
    ("backends/redlock.md", CONNECT, &["sh"]),
    ("backends/s3.md", CLEANUP, &["sh"]),
    ("backends/s3.md", "Bucket settings", &["sh"]),
    ("backends/s3.md", "GitHub Actions", &["yaml"]),
    ("backends/s3.md", PERMISSIONS, &["json"]),
    ("guide/tickets.md", "GitHub Actions", &["yaml"]),
    ("reference/upgrading.md", UPGRADE, &["sh"]),
    ("backends/writing-a-backend.md", "The manifest", &["toml"]),
    ("backends/writing-a-backend.md", "Running it", &["sh"]),
    ("backends/writing-a-backend.md", "Comparing it with other backends", &["sh"]),
    ("backends/zookeeper.md", CLEANUP, &["sh"]),
    ("backends/zookeeper.md", CONNECT, &["sh"]),
    ("backends/zookeeper.md", PERMISSIONS, &["sh"]),
];

pub(crate) fn has_dedicated_test(page: &str, code: &Code) -> bool {
    DEDICATED.iter().any(|(listed, section, languages)| {
        *listed == page && *section == code.section && languages.contains(&code.language.as_str())
    })
}

pub(crate) async fn every_piece_of_code_is_run() {
    for page in pages() {
        for code in code(&page) {
            let is_run = match code.language.as_str() {
                // A diagram and a synopsis.
                "text" => matches!(page.as_str(), "internals/architecture.md" | "reference/lockctl.md"),
                "rust" | "rust,no_run" | "sh" => true,
                _ => is_quote(&page, &code) || has_dedicated_test(&page, &code),
            };
            assert!(is_run, "{page}: no test runs this {}:\n{}", code.language, code.text);
        }
    }
}
