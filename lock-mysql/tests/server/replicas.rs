use lock_core::{Backend, ErrorKind};
use lock_lab::is_refused;
use lock_mysql::TableStore;
use lock_record::{Kind, Record, Store};

use crate::support::{Database, assert_fails, backend, claim, config, extends, hold};

pub(crate) async fn not_even_an_administrator_writes_to_a_read_only_server() {
    let database = Database::start(&[]).await;
    let root = backend(&database.url("root"));
    let held = hold(&root, "a").await;
    let store = TableStore::from(config(&database.url("root")).unwrap());
    let old = Kind::Lock.key(&held.name);
    let new = Kind::Lock.key(&"b".parse().unwrap());
    let version = store.read(&old).await.unwrap().stored.unwrap().version;
    let rows = database.sql("SET GLOBAL read_only = 1; SELECT * FROM fencelock_records").await;

    // The flag was set between the read and the write.
    for (key, previous) in [(&old, Some(&version)), (&new, None)] {
        assert!(store.write(key, previous, &Record::new(key.name.clone())).await.unwrap().is_none());
    }
    for client in [&root, &database.app("")] {
        assert_fails(client.raise_watermark(&held.name, 0).await, ErrorKind::Unavailable, "read-only");
        assert_fails(client.extend(&held).await, ErrorKind::Unavailable, "read-only");
    }
    assert_eq!(database.sql("SET GLOBAL read_only = 0; SELECT * FROM fencelock_records").await, rows);
    extends(&root, &held).await;
}

pub(crate) async fn a_client_follows_a_switchover_with_each_log_format() {
    let (primary, replica) = tokio::join!(Database::start(&["--log-bin=log"]), Database::start(&[]));
    let is_mariadb = replica.is_mariadb().await;
    let command = if is_mariadb { "MASTER" } else { "REPLICATION SOURCE" };
    let word = if is_mariadb { "master" } else { "source" };
    let source =
        format!("{word}_host = '127.0.0.1', {word}_port = {}, {word}_user = 'root'", primary.server.address().port());
    replica.sql(&format!("CHANGE {command} TO {source}; START REPLICA; GRANT REPLICATION CLIENT ON *.* TO app")).await;
    assert_fails(replica.app("").try_acquire(&claim("a")).await, ErrorKind::Unavailable, "is a replica");
    assert_eq!(replica.app("check_replication=false").inspect(&claim("a").name).await.unwrap(), None);
    replica.sql("SET GLOBAL read_only = 1").await;

    let url = format!("mysql://app:s3cret@{},{}/shop", replica.server.address(), primary.server.address());
    let mut holders = Vec::new();
    for format in ["STATEMENT", "MIXED", "ROW"] {
        primary.sql(&format!("SET GLOBAL binlog_format = '{format}'")).await;
        let client = backend(&url);
        holders.push((hold(&client, format).await, client));
    }
    replica.wait_for("SELECT COUNT(*) FROM fencelock_records WHERE held_until > 0", "3").await;
    replica.sql("STOP REPLICA; SET GLOBAL read_only = 0").await;
    assert_fails(backend(&url).try_acquire(&claim("a")).await, ErrorKind::Unavailable, "accept writes");
    primary.sql("SET GLOBAL read_only = 1").await;
    for (held, client) in holders {
        assert_fails(client.extend(&held).await, ErrorKind::Unavailable, "read-only");
        extends(&client, &held).await;
        is_refused(&client, &mut claim(held.name.as_str())).await;
    }
}

/// Starts a server that is ready to join a group, in which each member accepts writes.
async fn group_member() -> Database {
    let database =
        Database::start(&["--gtid-mode=ON", "--enforce-gtid-consistency=ON", "--report-host=127.0.0.1"]).await;
    // This stack uses the server's own port. The other one would listen on all interfaces.
    let setup = format!(
        "INSTALL PLUGIN group_replication SONAME 'group_replication.so'; RESET BINARY LOGS AND GTIDS;
         SET GLOBAL group_replication_group_name = 'aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa',
         GLOBAL group_replication_single_primary_mode = OFF, GLOBAL group_replication_communication_stack = MYSQL,
         GLOBAL group_replication_local_address = '{}'",
        database.server.address(),
    );
    database.sql(&setup).await;
    database
}

async fn join_group(member: &Database, setting: &str) {
    member.sql(&format!("SET GLOBAL group_replication_{setting}; START GROUP_REPLICATION USER = 'root'")).await;
    member.wait_for("SELECT @@read_only", "0").await;
}

pub(crate) async fn a_member_is_refused_until_it_has_joined_its_group() {
    let database = group_member().await;
    let app = database.app("");
    assert_fails(app.try_acquire(&claim("a")).await, ErrorKind::Unavailable, "not in its replication group");
    join_group(&database, "bootstrap_group = ON").await;
    hold(&app, "a").await;
}

pub(crate) async fn a_holder_leaves_a_member_that_a_backup_has_locked() {
    let (first, second) = tokio::join!(group_member(), group_member());
    join_group(&first, "bootstrap_group = ON").await;
    let client = backend(&format!("mysql://app:s3cret@{},{}/shop", first.server.address(), second.server.address()));
    let held = hold(&client, "a").await;
    join_group(&second, &format!("group_seeds = '{}'", first.server.address())).await;
    let extensions = async {
        first.wait_for("SELECT COUNT(*) FROM information_schema.processlist WHERE state = 'User sleep'", "1").await;
        assert_fails(client.extend(&held).await, ErrorKind::Unavailable, &first.server.address().to_string());
        extends(&client, &held).await;
    };
    tokio::select! {
        _ = first.sql("FLUSH TABLES WITH READ LOCK; DO SLEEP(60)") => panic!("the backup has ended first"),
        () = extensions => {}
    }
}

pub(crate) async fn a_release_reads_only_if_its_write_cannot_check_read_only() {
    let database = Database::start(&["--log-bin=log", "--general-log", "--log-output=TABLE"]).await;
    let reads = "SELECT COUNT(*) FROM mysql.general_log WHERE argument LIKE 'SELECT TIMESTAMPDIFF%'";
    for (format, can_skip_read) in [("ROW", true), ("STATEMENT", false)] {
        database.sql(&format!("SET GLOBAL binlog_format = '{format}', GLOBAL read_only = 0")).await;
        let root = backend(&database.url("root"));
        hold(&root, &format!("{format} connects")).await;
        database.sql("TRUNCATE mysql.general_log").await;
        root.release(&hold(&root, format).await).await.unwrap();
        assert_eq!(database.sql(reads).await, if can_skip_read { "1" } else { "2" });

        let held = hold(&root, format).await;
        database.sql("SET GLOBAL read_only = 1").await;
        assert_fails(root.release(&held).await, ErrorKind::Unavailable, "read-only");
    }
}
