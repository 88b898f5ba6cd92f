//! Injects faults into a PostgreSQL server that has the table.
use std::net::SocketAddr;
use std::process::ExitCode;

use lock_compare::{Deployment, Servers, TrialResult};
use lock_config::Scheme;
use lock_lab::{POSTGRES, Server, WallClocks, postgres, psql};
use lock_pgtable::PgTable;
use lock_record::RecordBackend;

fn main() -> ExitCode {
    let deployment = Deployment {
        name: "pgtable",
        about: "a table on one PostgreSQL server",
        program: Some(POSTGRES),
        start: || Box::pin(start()),
    };
    let scheme = Scheme::new("pgtable", |url| PgTable::from_url(url).map(RecordBackend::<PgTable>::new));
    lock_compare::main_with(&[deployment], &[scheme])
}

async fn start() -> TrialResult<Box<dyn Servers>> {
    let clocks = WallClocks::new(1)?;
    let server = Server::start(|port| clocks.for_server(postgres(port), 0)).await?;
    let created = psql(server.address()).args(["-c", include_str!("../schema.sql")]).output()?;
    assert!(created.status.success(), "{created:?}");
    Ok(Box::new(OneServer { servers: [server], clocks }))
}

#[derive(Debug)]
struct OneServer {
    servers: [Server; 1],
    clocks: WallClocks,
}

impl Servers for OneServer {
    fn all(&self) -> &[Server] {
        &self.servers
    }

    fn url(&self, addresses: &[SocketAddr]) -> String {
        format!("pgtable://{}/postgres", addresses[0])
    }

    fn clocks(&self) -> Option<&WallClocks> {
        Some(&self.clocks)
    }

    // A store needs this. Otherwise the faults that are meant for its writes hit its reads.
    fn is_record_store(&self) -> bool {
        true
    }
}
