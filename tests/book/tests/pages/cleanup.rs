//! What released locks leave behind, and the commands that remove it.
use std::time::{Duration, SystemTime};

use lock_core::{FencingToken, LockClient, LockGuard};
use lock_lab::MINIO_KEYS;
use lock_matrix::{Deployment, Kind};
use tokio::time::sleep;

use crate::markdown::only;
use crate::terminal::Terminal;

pub(crate) const CLEANUP: &str = "Cleanup";

/// The names share the prefix that the pages' commands select.
const RELEASED: &str = "orders/1";
const RELEASED_BY_READER: &str = "orders/2";
const HELD: &str = "orders/held";
const HELD_BY_READER: &str = "orders/read";

/// A service with two released locks, two held ones and a watermark.
struct Scene {
    service: Deployment,
    terminal: Terminal,
    /// Stays open, so that it does not clean up by itself.
    _client: LockClient,
    held: [LockGuard; 2],
    released_token: FencingToken,
    period: SystemTime,
}

impl Scene {
    async fn new(kind: Kind) -> Self {
        let service = Deployment::start(kind).await;
        let terminal = Terminal::for_code("").await;
        let client = lock_config::connect(&url(&service)).await.unwrap();
        let job = client.lock(RELEASED).every(Duration::from_secs(366 * 86400));
        let released_token = job.run_once(async |lease| Ok::<_, String>(lease.token())).await.unwrap().unwrap();
        let period = client.lock(RELEASED).last_period().await.unwrap().unwrap();
        client.lock(RELEASED_BY_READER).shared().run(|_| async {}).await.unwrap();
        let held = [client.lock(HELD).await.unwrap(), client.lock(HELD_BY_READER).shared().await.unwrap()];
        Self { service, terminal, _client: client, held, released_token: released_token.unwrap(), period }
    }

    /// Runs a script, with the service's own client pointed at the test's servers.
    async fn run(&self, script: &str) -> String {
        let setup = shell_setup(&self.service);
        self.terminal.run("sh", &format!("export HOME=$PWD\n{setup}\n{script}")).await.expect_success()
    }

    /// Returns the number of lines in the output of `listing` that have one of the pages' names.
    async fn count(&self, listing: &str) -> usize {
        self.run(listing).await.lines().filter(|line| line.contains("orders")).count()
    }

    /// Asserts that the held locks and the watermark are intact. Returns the next token of the released lock.
    async fn check(&self) -> FencingToken {
        // A new client remembers no token.
        let client = lock_config::connect(&self.service.url()).await.unwrap();
        for guard in &self.held {
            assert!(client.lock(guard.name().as_str()).try_acquire().await.unwrap().is_none());
            guard.extend(guard.ttl()).await.unwrap();
        }
        assert_eq!(client.lock(RELEASED).last_period().await.unwrap(), Some(self.period));
        client.lock(RELEASED).run(|lease| async move { lease.token() }).await.unwrap()
    }
}

/// Returns the URL for the client that leaves the leftovers. On Kubernetes, it lacks the permission to delete them.
fn url(service: &Deployment) -> String {
    if service.kind != Kind::Kubernetes {
        return service.url();
    }
    let cluster = service.kubernetes();
    cluster.kubectl("-n default create serviceaccount locks", "");
    cluster.kubectl("-n default create role locks --verb=get,create,update --resource=leases", "");
    cluster.kubectl("-n default create rolebinding locks --role=locks --serviceaccount=default:locks", "");
    std::fs::write(cluster.file("locks.token"), cluster.kubectl("-n default create token locks", "")).unwrap();
    cluster.url(cluster.api_server.address(), "default", "locks")
}

fn shell_setup(service: &Deployment) -> String {
    let ports = Vec::from_iter(service.access.ports.iter().map(u16::to_string)).join(" ");
    let hosts = service.access.hosts();
    let (id, secret) = MINIO_KEYS;
    match service.kind {
        Kind::File => format!("root={}", service.url().trim_start_matches("file:")),
        Kind::Etcd => format!("export ETCDCTL_API=3 ETCDCTL_ENDPOINTS={hosts}"),
        Kind::ZooKeeper => format!("PATH=/usr/share/zookeeper/bin:$PATH server={hosts}"),
        Kind::Postgres => format!("database={}", service.url()),
        Kind::MySql => format!("mysql() {{ mariadb --no-defaults --skip-ssl -uroot -h127.0.0.1 -P{ports} \"$@\"; }}"),
        Kind::Kubernetes => format!("export KUBECONFIG={}", service.kubernetes().file("kubeconfig").display()),
        Kind::S3 => format!(
            "unset \"${{!AWS_@}}\"\nexport AWS_ACCESS_KEY_ID={id} AWS_SECRET_ACCESS_KEY={secret} \
             AWS_DEFAULT_REGION=us-east-1 AWS_ENDPOINT_URL=http://{hosts} AWS_EC2_METADATA_DISABLED=true"
        ),
        _ => format!("ports='{ports}'"),
    }
}

/// Runs the command of the backend's page.
pub(crate) async fn only_leftovers_are_removed(kind: Kind) {
    let scene = Scene::new(kind).await;
    let section = if kind == Kind::Etcd { "Compaction" } else { CLEANUP };
    let removal = only(&format!("backends/{}.md", kind.scheme()), section, "sh")
        .replace("/srv/locks", "$root")
        .replace("localhost:2181", "$server")
        .replace("namespaces/shop", "namespaces/default");
    match kind {
        Kind::File => remove_files(&scene, &removal).await,
        Kind::Etcd => compact(&scene, &removal).await,
        Kind::ZooKeeper => remove_znode(&scene, &removal).await,
        Kind::MySql => remove_rows(&scene, &removal).await,
        Kind::Kubernetes => remove_leases(&scene, &removal).await,
        _ => unreachable!("the page has no command"),
    }
    let next_token = scene.check().await;
    if kind == Kind::File {
        assert_eq!(next_token.as_u64(), 1);
    } else {
        assert!(next_token > scene.released_token);
    }
}

async fn remove_files(scene: &Scene, removal: &str) {
    scene.run(removal).await;
    assert_eq!(scene.count("ls $root").await, 4);
    scene.run("find $root -type d -exec touch -t 202001010000 {} +").await;
    // BusyBox's grep fails like this.
    scene.run(&removal.replace("--exclude", "--unknown-option")).await;
    assert_eq!(scene.count("ls $root").await, 4);
    scene.run(removal).await;
    assert_eq!(scene.run("ls $root").await, "orders%2Fheld\norders%2Fread\n");
}

async fn compact(scene: &Scene, removal: &str) {
    let history = format!("etcdctl get --prefix lock/orders --keys-only --rev {} 2>&1 || true", scene.released_token);
    assert_eq!(scene.count(&history).await, 1);
    scene.run(removal).await;
    assert!(scene.run(&history).await.contains("has been compacted"));
    assert_eq!(scene.count("etcdctl get --prefix lock/orders --keys-only").await, 2);
}

async fn remove_znode(scene: &Scene, removal: &str) {
    // The command fails unless the znode exists.
    scene.run(removal).await;
    let refused = scene.run(&format!("{} 2>&1 || true", removal.trim().replace("%2F1", "%2Fheld"))).await;
    assert!(refused.contains("Node not empty"), "{refused}");
    assert!(!scene.run("zkCli.sh -server $server ls /lock").await.contains(" orders%2F1"));
}

async fn remove_rows(scene: &Scene, removal: &str) {
    let listing = "mysql shop -e \"SELECT name FROM fencelock_records WHERE kind = 'lock'\"";
    scene.run(removal).await;
    assert_eq!(scene.count(listing).await, 4);
    let age = "UPDATE fencelock_records SET delete_after = delete_after - 25 * 60 * 1000000 WHERE held_until = 0";
    scene.run(&format!("mysql shop -e '{age}'\n{removal}")).await;
    assert_eq!(scene.count(listing).await, 2);
}

async fn remove_leases(scene: &Scene, removal: &str) {
    let listing = "kubectl get lease -l fencelock/kind=lock";
    // The Leases change after the command has listed them, as they would by an acquire.
    let change = "{ kubectl annotate lease --all changed=true >&2; echo \"$listed\"; }";
    let overtaken = removal.replace("    while", &format!("{{ listed=$(cat); {change}; }} | while"));
    assert!(scene.run(&format!("({overtaken}) 2>&1 || true")).await.contains("(Conflict)"));
    assert_eq!(scene.count(listing).await, 4);
    scene.run(removal).await;
    assert_eq!(scene.count(listing).await, 2);
}

pub(crate) async fn old_objects_are_removed_from_s3() {
    let scene = Scene::new(Kind::S3).await;
    let removal = only("backends/s3.md", CLEANUP, "sh");
    let listing = "aws s3 ls s3://shop/ci/locks/";
    scene.run(&removal).await;
    assert_eq!(scene.count(listing).await, 4);
    // An object cannot be backdated, so the age limit is 1 s here.
    sleep(Duration::from_secs(2)).await;
    scene.run(&removal.replace("30 * 86400", "1")).await;
    assert_eq!(scene.count(listing).await, 2);
    assert!(scene.check().await > scene.released_token);
}

/// For the backends whose pages have no command.
pub(crate) async fn no_name_remains_for_long(kind: Kind) {
    let scene = Scene::new(kind).await;
    for guard in &scene.held {
        guard.release().await.unwrap();
    }
    if kind == Kind::Postgres {
        assert_eq!(scene.run("psql -XAt $database -c 'SELECT count(*) FROM fencelock.lock_claims'").await, "0\n");
        return;
    }
    let listing = r#"for port in $ports; do
        redis-cli -p $port --scan | while read -r key; do echo "$(redis-cli -c -p $port ttl "$key") $key"; done
    done"#;
    let keys = scene.run(listing).await;
    assert!(keys.contains("watermark orders/1"), "{keys}");
    for line in keys.lines().filter(|line| line.contains("orders") && !line.contains("watermark")) {
        let (ttl, key) = line.split_once(' ').unwrap();
        let ttl: i64 = ttl.parse().unwrap();
        assert!(kind == Kind::Redlock && key.contains("fence") && (1..=86400).contains(&ttl), "{keys}");
    }
}
