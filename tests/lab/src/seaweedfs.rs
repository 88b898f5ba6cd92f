use std::fs;
use std::path::Path;

use crate::{Port, Probe, Program, Setup};

/// SeaweedFS, an S3 server. Its package is on conda-forge.
pub const SEAWEEDFS: Program = Program { name: "weed", package: "seaweedfs" };

const IDENTITIES: &str = r#"{"identities": [{"name": "anonymous", "actions": ["Admin", "Read", "Write", "List"]}]}"#;

/// The file that lists the Unix sockets that the server creates in `/tmp`. The server has no option to create them
/// elsewhere, so `remove_sockets` deletes them.
const SOCKETS: &str = "sockets.txt";

/// Returns the setup for an S3 server that accepts unsigned requests on the first port. The server's components use the
/// other ports.
///
/// The server has no bucket, and sends no telemetry.
pub fn seaweedfs(ports: [Port; 8]) -> Setup {
    let numbers = ports.each_ref().map(Port::number);
    let [s3, others @ ..] = ports;
    let mut setup = Setup::new(SEAWEEDFS, s3)
        .with_args(["server", "-s3", "-dir=.", "-ip=127.0.0.1", "-master.telemetry=false", "-s3.port.iceberg=0"])
        .with_args(["-master.peers=none", "-master.volumeSizeLimitMB=64", "-volume.max=64", "-volume.minFreeSpace=0"])
        .with_args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock", "-s3.config=s3.json"])
        .with_file("s3.json", IDENTITIES)
        .with_probe(Probe::new("GET / HTTP/1.0\r\n\r\n", "ListAllMyBucketsResult"));

    // Each component needs an HTTP port and a gRPC port.
    let (port_pairs, _) = numbers.as_chunks::<2>();
    for (component, [http, grpc]) in ["s3", "master", "volume", "filer"].into_iter().zip(port_pairs) {
        setup = setup
            .with_args([format!("-{component}.port={http}"), format!("-{component}.port.grpc={grpc}")])
            .with_file(SOCKETS, format!("/tmp/seaweedfs-{component}-grpc-{grpc}.sock\n"));
    }
    setup.cleanup = Some(remove_sockets);
    setup.ports.extend(others);
    setup
}

fn remove_sockets(directory: &Path) {
    for socket in fs::read_to_string(directory.join(SOCKETS)).unwrap_or_default().lines() {
        let _ = fs::remove_file(socket);
    }
}
