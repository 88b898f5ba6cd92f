//! Three servers of a consensus service, which write to disk as in production.
use lock_lab::{Server, etcd, zookeeper};

pub(crate) async fn start_etcd() -> [Server; 3] {
    let servers = Server::start_together(|[a, b, c, x, y, z]| {
        etcd([a, b, c], [x, y, z]).map(|setup| setup.with_args(["--unsafe-no-fsync=false"]))
    });
    servers.await.unwrap()
}

pub(crate) async fn start_zookeeper() -> [Server; 3] {
    let servers = Server::start_together(|[a, b, c, u, v, w, x, y, z]| {
        zookeeper([a, b, c], [u, v, w], [x, y, z]).map(|setup| {
            let setup = setup.with_file("zoo.cfg", "forceSync=yes\nmaxClientCnxns=0\n");
            setup.with_env("JVMFLAGS", "-XX:TieredStopAtLevel=4 -Xmx512m")
        })
    });
    servers.await.unwrap()
}
