//! Checks that each code block has a test.
use crate::markdown::{Code, code, pages};
use crate::quotes::is_quote;
use crate::secured::{CONNECT, PERMISSIONS, UPGRADE};

/// The page, section and language of the blocks that a dedicated test runs.
const DEDICATED: &[(&str, &str, &[&str])] = &[
    ("compatibility.md", UPGRADE, &["sh"]),
    ("configuration.md", "Fields", &["sh", "toml"]),
    ("conformance.md", "Testing a service", &["yaml"]),
    ("etcd.md", CONNECT, &["sh"]),
    ("etcd.md", PERMISSIONS, &["sh"]),
    ("fault-injection.md", "Reproducing the results", &["sh"]),
    ("fencing.md", "SQL databases", &["sql"]),
    ("internals-fencing.md", "Redis", &["lua"]),
    ("internals-fencing.md", "SQL databases", &["sql"]),
    ("kubernetes.md", "Connect from outside the cluster", &["sh"]),
    ("kubernetes.md", PERMISSIONS, &["yaml"]),
    ("kubernetes.md", "A Deployment with one leader", &["yaml"]),
    ("lock-fence.md", "Stores", &["sql"]),
    ("macos.md", "Confirming it on a Mac", &["sh"]),
    ("migration.md", "Between backends", &["sh", "toml"]),
    ("migration.md", "With downtime", &["toml"]),
    ("migration.md", "SET NX", &["sh"]),
    ("migration.md", "redis-py", &["python", "sh"]),
    ("migration.md", "flock", &["sh"]),
    ("migration.md", "consul lock", &["sh"]),
    ("migration.md", "etcdctl lock", &["sh"]),
    ("migration.md", "Curator", &["java", "sh"]),
    ("migration.md", "kazoo", &["python", "sh"]),
    ("mysql.md", PERMISSIONS, &["sh"]),
    ("operations.md", "Force-releasing a lock", &["sh"]),
    ("postgres.md", CONNECT, &["sh"]),
    ("postgres.md", PERMISSIONS, &["sh"]),
    ("recipes.md", "cron", &["crontab"]),
    ("recipes.md", "systemd", &["ini"]),
    ("recipes.md", "Kubernetes", &["yaml"]),
    ("redis-cluster.md", "Connect to a cluster", &["sh"]),
    ("redis-cluster.md", PERMISSIONS, &["sh"]),
    ("redis-sentinel.md", "Connect through Sentinel", &["sh"]),
    ("redis-sentinel.md", PERMISSIONS, &["sh"]),
    ("redis.md", CONNECT, &["sh"]),
    ("redis.md", PERMISSIONS, &["sh"]),
    ("redlock.md", CONNECT, &["sh"]),
    ("s3.md", "Bucket settings", &["sh"]),
    ("s3.md", "GitHub Actions", &["yaml"]),
    ("s3.md", PERMISSIONS, &["json"]),
    ("writing-a-backend.md", "The manifest", &["toml"]),
    ("writing-a-backend.md", "Running it", &["sh"]),
    ("zookeeper.md", CONNECT, &["sh"]),
    ("zookeeper.md", PERMISSIONS, &["sh"]),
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
                "text" => matches!(page.as_str(), "architecture.md" | "lockctl.md"),
                "rust" | "rust,no_run" | "sh" => true,
                _ => is_quote(&page, &code) || has_dedicated_test(&page, &code),
            };
            assert!(is_run, "{page}: no test runs this {}:\n{}", code.language, code.text);
        }
    }
}
