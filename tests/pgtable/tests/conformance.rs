//! Checks the rules of a store, and runs the whole suite, on the server in `PGTABLE_SERVER`.
use std::env;
use std::net::SocketAddr;
use std::process::ExitCode;

use lock_conformance::relay::link;
use lock_conformance::{Service, StoreService, Suite};
use lock_pgtable::PgTable;
use lock_record::RecordBackend;

fn main() -> ExitCode {
    Suite::for_store("pgtable", start)
        .with_version(Suite::VERSION)
        .with_processes(|url| RecordBackend::<PgTable>::new(open(url)))
        .with_parallelism(2)
        .run()
}

fn start() -> Result<Service, &'static str> {
    let server = env::var("PGTABLE_SERVER").ok().and_then(|address| address.parse().ok());
    let server: SocketAddr = server.ok_or("set PGTABLE_SERVER to IP:PORT")?;
    let url = |address: SocketAddr| format!("pgtable://{address}/postgres");
    let service = StoreService::new(move || open(&url(server)))
        .with_link(move || {
            let (relay, set_network) = link(server);
            (open(&url(relay)), set_network)
        })
        .with_rejected_client(move || open(&format!("pgtable://{server}/no_such_database")));
    Ok(Service::from(service).with_address(url(server)))
}

fn open(url: &str) -> PgTable {
    url.parse().and_then(|url| PgTable::from_url(&url)).expect("the URL is valid")
}
