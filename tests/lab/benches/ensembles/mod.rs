use lock_matrix::{Deployment, Kind, Options};

/// Starts a service. As in production, etcd and ZooKeeper have three servers and sync each write to disk.
pub(crate) async fn start(kind: Kind) -> Deployment {
    let settings: &[&str] = match kind {
        Kind::Etcd => &["--unsafe-no-fsync=false"],
        Kind::ZooKeeper => &["forceSync=yes"],
        _ => return Deployment::start(kind).await,
    };
    let environment = &[("JVMFLAGS", "-XX:TieredStopAtLevel=4 -Xmx512m")];
    Deployment::start_with(kind, Options { is_large: true, settings, environment, ..Options::default() }).await.unwrap()
}
