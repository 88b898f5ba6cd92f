//! Runs the pages' permission commands and TLS examples on servers that enforce both.
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use lock_lab::{
    Port, RedisCluster, SentinelGroup, Server, Setup, etcd, postgres, psql, redis, wait_for_tls, write_certificates,
    zookeeper,
};

use crate::markdown::{blocks, only};
use crate::terminal::Terminal;

pub(crate) const PERMISSIONS: &str = "Permissions";
pub(crate) const CONNECT: &str = "Connect with TLS and a password";
pub(crate) const UPGRADE: &str = "Upgrading from 98077d3";

/// Uses the operations that a plain run does not. The force-release ends the run with status 70.
const OTHER_OPERATIONS: &str = "lockctl run held -- sh -ec \
    'lockctl list | grep held; lockctl inspect held; lockctl release --force held; sleep 100'";

/// Returns a terminal with certificates, and with a password in the files that the pages name.
async fn terminal() -> Terminal {
    let mut terminal = Terminal::for_code("").await;
    let directory = terminal.directory.path().to_owned();
    write_certificates(&directory).unwrap();
    fs::write(directory.join("password"), "s3cret/p@ss\n").unwrap();
    for ca in ["/etc/redis/ca.pem", "/etc/etcd/ca.pem", "/etc/zookeeper/ca.pem", "/etc/postgresql/ca.pem"] {
        terminal.substitute(ca, file(&directory, "ca.pem"));
    }
    for password in [
        "/run/secrets/redis",
        "/run/secrets/etcd-root",
        "/run/secrets/etcd",
        "/run/secrets/zk",
        "/run/secrets/postgres",
        "/run/secrets/sentinel",
    ] {
        terminal.substitute(password, file(&directory, "password"));
    }
    terminal
}

fn file(directory: &Path, name: &str) -> String {
    directory.join(name).display().to_string()
}

/// Starts a server with a second port for TLS. Returns the plain address and the secure one.
async fn start(terminal: &mut Terminal, setup: impl Fn([Port; 3], SocketAddr, &Path) -> Setup) -> [SocketAddr; 2] {
    let secure = Port::reserve().unwrap();
    let directory = terminal.directory.path();
    let setups = |ports| [setup(ports, secure.address(), directory).with_port(secure.clone())];
    let [server] = Server::start_together(setups).await.unwrap();
    wait_for_tls(secure.address()).await;
    [terminal.keep(server), secure.address()]
}

/// Starts a Redis server, creates the page's user on it, and returns its TLS address.
async fn start_redis(terminal: &mut Terminal) -> String {
    let [plain, secure] = start(terminal, |[port, ..], secure, directory| {
        redis(port)
            .with_args(["--tls-port", &secure.port().to_string(), "--tls-auth-clients", "no"])
            .with_args(["--tls-cert-file", &file(directory, "cert.pem"), "--tls-key-file", &file(directory, "key.pem")])
            .with_args(["--tls-ca-cert-file", &file(directory, "ca.pem")])
    })
    .await;
    let grant = only("redis.md", PERMISSIONS, "sh").replace("redis-cli", &format!("redis-cli -p {}", plain.port()));
    assert_eq!(terminal.run("sh", &grant).await.well(), "OK\n");
    secure.to_string()
}

/// Runs the example of `page`, which has to work with the right password and fail with a wrong one.
async fn assert_example_works(terminal: &Terminal, page: &str) {
    let example = blocks(page, CONNECT, "sh").remove(0);
    let runs = terminal.noted("runs").len();
    terminal.run("sh", &example).await.well();
    assert_eq!(terminal.noted("runs").len(), runs + 1);

    let export = example.lines().next().unwrap();
    let done = terminal.run("sh", &format!("{export}\n{OTHER_OPERATIONS}")).await;
    assert_eq!(done.status, Some(70), "{done:#?}");

    fs::write(terminal.directory.path().join("password"), "wrong").unwrap();
    let done = terminal.run("sh", &format!("{export}\nlockctl run reindex -- ./reindex")).await;
    assert_eq!(done.status, Some(77), "{done:#?}");
}

pub(crate) async fn the_redis_examples_work_with_tls_and_the_documented_acl() {
    let mut terminal = terminal().await;
    let address = start_redis(&mut terminal).await;
    terminal.substitute("redis.example.com:6380", address);

    // The doc test only compiles the program, so its URL is used here.
    let program = terminal.localize(&only("redis.md", CONNECT, "rust,no_run"));
    let locks = fencelock::connect(program.split('"').nth(1).unwrap()).await.unwrap();
    locks.lock("reindex").run(|_lease| async {}).await.unwrap();

    terminal.write("locks.toml", &terminal.localize(&only("configuration.md", "Fields", "toml")));
    terminal.run("sh", &only("configuration.md", "Fields", "sh")).await.well();
    assert_eq!(terminal.noted("runs"), ["reindex"]);

    assert_example_works(&terminal, "redis.md").await;
}

pub(crate) async fn the_sentinel_example_works_with_the_documented_acls() {
    let terminal = terminal().await;
    let group = SentinelGroup::start(Duration::from_secs(600), |setup, _| setup).await.unwrap();
    let addresses = Vec::from_iter(group.servers().iter().map(Server::address));
    for server in &addresses[..3] {
        let grant =
            only("redis.md", PERMISSIONS, "sh").replace("redis-cli", &format!("redis-cli -p {}", server.port()));
        assert_eq!(terminal.run("sh", &grant).await.well(), "OK\n");
    }
    for sentinel in &addresses[3..] {
        let grant = only("redis-sentinel.md", PERMISSIONS, "sh").replace("26379", &sentinel.port().to_string());
        assert_eq!(terminal.run("sh", &grant).await.well(), "OK\n");
    }
    let example = only("redis-sentinel.md", "Connect through Sentinel", "sh")
        .replace("s1,s2,s3", &format!("app@{},{},{}", addresses[3], addresses[4], addresses[5]))
        .replace('?', "?sentinel_username=watcher&password_file=/run/secrets/redis&");
    terminal.run("sh", &example).await.well();
    assert_eq!(terminal.noted("runs"), ["reindex"]);

    let done = terminal.run("sh", &format!("{}\nlockctl doctor", example.lines().next().unwrap())).await;
    let warnings = done.stdout.lines().filter_map(|line| line.strip_prefix("warning")?.split_whitespace().next());
    assert_eq!(Vec::from_iter(warnings), ["failover", "replicas"], "{done:#?}");
    assert!(done.stdout.contains(&format!("replica {}", addresses[1])), "{done:#?}");
}

pub(crate) async fn the_cluster_example_works_with_the_documented_acls() {
    let terminal = terminal().await;
    let cluster = RedisCluster::start(3, 1, |setup, _| setup).await.unwrap();
    let grants = ["redis.md", "redis-cluster.md"].map(|page| only(page, PERMISSIONS, "sh")).join("\n");
    for node in cluster.servers() {
        let grants = grants.replace("redis-cli", &format!("redis-cli -p {}", node.address().port()));
        assert_eq!(terminal.run("sh", &grants).await.well(), "OK\nOK\n");
    }
    let example = only("redis-cluster.md", "Connect to a cluster", "sh")
        .replace("n1,n2,n3", &format!("app@{}", cluster.servers()[0].address()))
        .replace('?', "?password_file=/run/secrets/redis&");
    terminal.run("sh", &example).await.well();
    assert_eq!(terminal.noted("runs"), ["reindex"]);

    let checks = format!("{}\nlockctl list && lockctl doctor", example.lines().next().unwrap());
    let report = terminal.run("sh", &checks).await.well();
    assert!(report.contains("all 3 primaries") && report.contains("no slot is migrating"), "{report}");
}

pub(crate) async fn the_redlock_example_works_with_tls_and_the_documented_acl() {
    let mut terminal = terminal().await;
    let mut addresses = Vec::new();
    for _ in 0..3 {
        addresses.push(start_redis(&mut terminal).await);
    }
    terminal.substitute("one:6380,two:6380,three:6380", addresses.join(","));
    assert_example_works(&terminal, "redlock.md").await;
}

pub(crate) async fn the_etcd_example_works_with_tls_and_the_documented_role() {
    let mut terminal = terminal().await;
    let [plain, secure] = start(&mut terminal, |[client, peer, _], secure, directory| {
        let urls = format!("http://{},https://{secure}", client.address());
        let [setup] = etcd([client], [peer]);
        setup.with_args(["--listen-client-urls", &urls]).with_args([
            "--cert-file",
            &file(directory, "cert.pem"),
            "--key-file",
            &file(directory, "key.pem"),
        ])
    })
    .await;
    terminal.substitute("etcdctl", format!("ETCDCTL_API=3 etcdctl --endpoints {plain} --command-timeout 60s"));
    terminal.substitute("one,two,three", secure.to_string());
    // doctor warns about the version that Debian has.
    terminal.substitute("lockctl doctor", "lockctl doctor || [ $? = 1 ]");
    let [grant, enable] = blocks("etcd.md", PERMISSIONS, "sh").try_into().unwrap();
    terminal.run("sh", &(enable + &grant)).await.well();
    assert_example_works(&terminal, "etcd.md").await;
}

pub(crate) async fn the_zookeeper_example_works_with_tls_and_the_documented_acl() {
    let mut terminal = terminal().await;
    let [plain, secure] = start(&mut terminal, |[client, peer, election], secure, directory| {
        let [setup] = zookeeper([client], [peer], [election]);
        let store = ["key.pem", "cert.pem"].map(|name| fs::read_to_string(directory.join(name)).unwrap()).concat();
        let settings = format!(
            "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\nmaxSessionTimeout=50000\n\
             secureClientPort={}\nsecureClientPortAddress=127.0.0.1\nssl.keyStore.location=store.pem\n\
             ssl.clientAuth=none\n",
            secure.port()
        );
        setup.with_file("zoo.cfg", settings).with_file("store.pem", store)
    })
    .await;
    terminal
        .substitute("zkCli.sh -server localhost:2181", format!("/usr/share/zookeeper/bin/zkCli.sh -server {plain}"));
    terminal.substitute("one:2281,two:2281,three:2281", secure.to_string());
    let done = terminal.run("sh", &only("zookeeper.md", PERMISSIONS, "sh")).await;
    assert!(done.stderr.contains("Created /lock"), "{done:#?}");
    assert_example_works(&terminal, "zookeeper.md").await;
}

pub(crate) async fn the_postgres_example_works_with_tls_and_the_printed_sql() {
    let mut terminal = terminal().await;
    let read = |name: &str| fs::read_to_string(terminal.directory.path().join(name)).unwrap();
    let server = Server::start(|port| {
        postgres(port).with_file("server.crt", read("cert.pem")).with_file("server.key", read("key.pem")).with_args([
            "--ssl=on",
            "--ssl-cert-file=../server.crt",
            "--ssl-key-file=../server.key",
        ])
    });
    let server = server.await.unwrap();
    let address = terminal.keep(server);
    let mut admin = psql(address);
    admin.args(["-c", "CREATE DATABASE shop", "-c", "CREATE USER app PASSWORD 's3cret/p@ss'"]);
    assert!(admin.args(["-c", "CREATE USER reports PASSWORD 'word'"]).status().unwrap().success());
    terminal.substitute("psql", admin.get_program().display().to_string());
    terminal.substitute("db.example.com", address.to_string());
    terminal.substitute("$ADMIN_URL", format!("postgres://postgres@{address}/shop"));
    let upgrade = only("compatibility.md", UPGRADE, "sh");
    let [create, grant] = blocks("postgres.md", PERMISSIONS, "sh").try_into().unwrap();
    terminal.run("sh", &(create + &grant)).await.well();
    terminal
        .run("sh", "lockctl run a --once-per 1h --url postgres://reports:word@db.example.com/shop true")
        .await
        .well();
    let downgrade = "DROP TABLE fencelock.lock_watermarks; \
                     DROP PROCEDURE fencelock.lock_write_watermark_v1, fencelock.lock_execute_v2";
    let upgrade = upgrade.replace("-- Second procedure", "-- Watermarks") + &upgrade;
    let check = "psql \"$ADMIN_URL\" -c \"SELECT 'fencelock.lock_execute_v2'::regproc\"";
    terminal.run("sh", &format!("psql \"$ADMIN_URL\" -c '{downgrade}'\n{upgrade}\n{check}")).await.well();
    let url = "postgres://app@db.example.com/shop?password_file=/run/secrets/postgres";
    terminal.run("sh", &format!("lockctl run a --once-per 1h --url '{url}' true")).await.well();
    assert_example_works(&terminal, "postgres.md").await;
}
