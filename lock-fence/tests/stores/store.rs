//! Starts an empty store of each kind.
use lock_lab::{Probe, Server, seaweedfs};
use tempfile::TempDir;

use crate::resource::{self, BUCKET, Resource, TABLES};

pub(crate) struct Store {
    pub(crate) kind: &'static str,
    /// `None` for a local store.
    pub(crate) server: Option<Server>,
    pub(crate) directory: TempDir,
}

impl Store {
    pub(crate) async fn start(kind: &'static str) -> Self {
        let one = |[server]: [Server; 1]| server;
        let server = match kind.trim_end_matches("_row") {
            "postgres" => Some(Server::start(lock_lab::postgres).await),
            "mysql" => Some(Server::start(lock_lab::mysql).await),
            "redis" => Some(Server::start(lock_lab::redis).await),
            "etcd" => Some(Server::start_together(|[client, peer]| lock_lab::etcd([client], [peer])).await.map(one)),
            "s3" => Some(Server::start_together(|ports| [seaweedfs(ports)]).await.map(one)),
            _ => None,
        };
        let store = Self { kind, server: server.transpose().unwrap(), directory: tempfile::tempdir().unwrap() };
        match kind.trim_end_matches("_row") {
            "postgres" => _ = sqlx::raw_sql(TABLES).execute(&resource::postgres(store.address()).await).await.unwrap(),
            "mysql" => {
                let tables = TABLES.replace("name TEXT", "name VARBINARY(512)");
                lock_lab::mysql_query(store.address(), &tables).await.unwrap();
            }
            "sqlite" => _ = sqlx::raw_sql(TABLES).execute(&resource::sqlite(&store.location()).await).await.unwrap(),
            "s3" => {
                let create = Probe::new(format!("PUT /{BUCKET} HTTP/1.0\r\nContent-Length: 0\r\n\r\n"), " 200 ");
                assert!(create.succeeds(store.address()).await, "the bucket was not created");
            }
            _ => {}
        }
        store
    }

    pub(crate) fn address(&self) -> std::net::SocketAddr {
        self.server.as_ref().unwrap().address()
    }

    pub(crate) fn location(&self) -> String {
        match &self.server {
            Some(server) => server.address().to_string(),
            None => self.directory.path().display().to_string(),
        }
    }

    /// Creates a resource whose value predates any fence.
    pub(crate) async fn create(&self, name: &str, value: &str) -> Box<dyn Resource> {
        let resource = resource::open(self.kind, &self.location(), name).await;
        resource.write(value).await.unwrap();
        resource
    }
}
