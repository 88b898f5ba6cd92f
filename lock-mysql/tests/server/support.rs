use std::fmt::Debug;
use std::net::SocketAddr;
use std::process::Output;
use std::time::Duration;

use lock_core::{Backend, Claim, Error, ErrorKind, Extension, Level, Result};
use lock_lab::{Server, acquires, mysql, mysql_query, soon};
use lock_mysql::{MySqlBackend, MySqlConfig};
use tokio::process::Command;

pub(crate) const TTL: Duration = Duration::from_secs(300);

/// A server whose user `app` has the password `s3cret`, and all permissions on the database.
pub(crate) struct Database {
    pub(crate) server: Server,
}

impl Database {
    pub(crate) async fn start(settings: &[&str]) -> Self {
        let server = Server::start(|port| mysql(port).with_args(settings)).await.unwrap();
        let database = Self { server };
        database.sql("SET sql_log_bin = 0; CREATE USER app IDENTIFIED BY 's3cret'; GRANT ALL ON shop.* TO app").await;
        database
    }

    pub(crate) async fn sql(&self, sql: &str) -> String {
        mysql_query(self.server.address(), sql).await.unwrap()
    }

    pub(crate) async fn wait_for(&self, sql: &str, expected: &str) {
        lock_matrix::until(async || mysql_query(self.server.address(), sql).await.is_ok_and(|it| it == expected)).await;
    }

    pub(crate) async fn is_mariadb(&self) -> bool {
        self.sql("SELECT VERSION()").await.contains("MariaDB")
    }

    /// Makes semi-synchronous replication available, and returns the prefix of its settings.
    pub(crate) async fn semi_sync(&self) -> &'static str {
        if self.is_mariadb().await {
            return "rpl_semi_sync_master";
        }
        self.sql("INSTALL PLUGIN rpl_semi_sync_source SONAME 'semisync_source.so'").await;
        "rpl_semi_sync_source"
    }

    pub(crate) fn url(&self, login: &str) -> String {
        format!("mysql://{login}@{}/shop", self.server.address())
    }

    pub(crate) fn app(&self, options: &str) -> MySqlBackend {
        backend(&format!("{}?{options}", self.url("app:s3cret")))
    }

    /// Returns a client for which the server's clock is stopped at this Unix time.
    pub(crate) async fn at(&self, seconds: u64) -> MySqlBackend {
        self.sql(&format!("SET GLOBAL init_connect = 'SET timestamp = {seconds}'")).await;
        self.app("")
    }
}

/// Runs a statement as `app` with the `mariadb` client, without TLS.
pub(crate) async fn official_client(address: SocketAddr, password: &str) -> Output {
    let options = format!("--no-defaults --skip-ssl -h{} -P{} -uapp -p{password} shop", address.ip(), address.port());
    let mut client = Command::new("mariadb");
    soon(client.args(options.split(' ')).args(["-e", "DO 1"]).kill_on_drop(true).output()).await.unwrap()
}

pub(crate) fn config(url: &str) -> Result<MySqlConfig> {
    MySqlConfig::from_url(&url.parse().unwrap())
}

pub(crate) fn backend(url: &str) -> MySqlBackend {
    MySqlBackend::new(config(url).unwrap())
}

pub(crate) fn claim(name: &str) -> Claim {
    Claim::new(name.parse().unwrap(), TTL)
}

pub(crate) async fn hold(backend: &MySqlBackend, name: &str) -> Claim {
    let mut claim = claim(name);
    acquires(backend, &mut claim).await;
    claim
}

pub(crate) async fn extends(backend: &MySqlBackend, claim: &Claim) {
    assert!(matches!(backend.extend(claim).await.unwrap(), Extension::Extended { .. }));
}

/// Returns the warnings and refusals of `lockctl doctor`.
pub(crate) async fn problems(backend: &MySqlBackend) -> Vec<(Level, &'static str)> {
    let findings = backend.preflight(TTL).await;
    findings.iter().filter(|finding| finding.level >= Level::Warning).map(|it| (it.level, it.check)).collect()
}

#[track_caller]
pub(crate) fn assert_fails(result: Result<impl Debug>, kind: ErrorKind, text: &str) -> Error {
    let error = lock_matrix::assert_fails(result, kind, text);
    assert!(!format!("{error:?}").contains("s3cret"), "{error:?}");
    error
}
