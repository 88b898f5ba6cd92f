//! `lockctl conformance` on a server that an application also uses.
use lock_lab::{Server, postgres};

use crate::support::{Locks, TEST_TIMEOUT, print_suite_summary, within};

pub(crate) async fn the_newest_suite_needs_half_of_the_connections_of_postgres() {
    let server = Server::start(|port| postgres(port).with_args(["-c", "max_connections=50"])).await.unwrap();
    let locks = Locks::at(format!("postgres://postgres@{}/postgres", server.address()));
    let run = within(10 * TEST_TIMEOUT, locks.lockctl(&["conformance", "--suite", "latest"]).output()).await.unwrap();
    print_suite_summary(&run.stdout);
    let output = String::from_utf8_lossy(&[run.stdout, run.stderr].concat()).into_owned();
    assert!(run.status.success() && !output.contains("too many clients"), "{output}");
}
