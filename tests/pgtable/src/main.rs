//! lockctl, with the scheme `pgtable`.
use std::process::ExitCode;

use lock_config::{Scheme, SchemeProperties, Schemes};
use lock_pgtable::PgTable;
use lock_record::RecordBackend;

fn main() -> ExitCode {
    let mut properties = SchemeProperties::default();
    // `lockctl conformance` runs two cases at a time. More would exceed PostgreSQL's default limit of 100 connections.
    properties.parallelism = Some(2);
    let scheme = Scheme::new("pgtable", |url| PgTable::from_url(url).map(RecordBackend::<PgTable>::new))
        .with_about("a PostgreSQL table")
        .with_example("pgtable://localhost/database")
        .with_timeout_options()
        .with_properties(properties);
    lock_cli::main_with(Schemes::builtin().with_scheme(scheme))
}
