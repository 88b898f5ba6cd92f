//! The Kubernetes backend passes the suite over a `kube::Client`, with kube's retries turned on.
mod common;
#[path = "../../../lock-kubernetes/src/names.rs"]
mod names;

use std::process::ExitCode;
use std::sync::LazyLock;

use fencelock::kubernetes::{KubernetesBackend, KubernetesConfig};
use fencelock::{LockName, LockUrl, Result};
use kube::config::Kubeconfig;
use kube::{Client, Config};
use lock_conformance::{Need, Service, Suite};
use lock_lab::{Data, ServerError};
use lock_matrix::{Deployment, Kind, Options, Subject};
use tokio::runtime::Runtime;

const SUBJECT: Subject<KubernetesBackend> = Subject { kind: Kind::Kubernetes, open, lacks: &[Need::Fifo] };

/// The application's runtime, on which its clients run.
static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

fn main() -> ExitCode {
    // As for the built-in client: a restart takes longer than the usual TTLs of the suite.
    let suite = SUBJECT.suite("kube", start).with_time_scale(5.0).with_parallelism(8);
    Suite::run_together([suite])
}

/// The path of `url` is that of a kubeconfig.
fn open(url: &str) -> Result<KubernetesBackend> {
    let kubeconfig = Kubeconfig::read_from(url.parse::<LockUrl>()?.path()).unwrap();
    let connect = || {
        RUNTIME.block_on(async {
            let config = Config::from_custom_kubeconfig(kubeconfig, &Default::default()).await.unwrap();
            assert!(config.default_retry);
            Client::try_from(config).unwrap()
        })
    };
    // The caller may be in another runtime.
    let client = std::thread::scope(|scope| scope.spawn(connect).join().unwrap());
    let config = KubernetesConfig::from_url(&"kubernetes://shop".parse()?)?;
    Ok(KubernetesBackend::new(config.with_client(client, async |client, request| client.send(request).await)?))
}

async fn start() -> Result<Service, ServerError> {
    let deployment = Deployment::start_with(Kind::Kubernetes, Options::default()).await?;
    deployment.kubernetes().create_namespace("shop", common::RBAC);
    let address = deployment.addresses()[0];
    let evicted = deployment.clone();
    let restarted = deployment.clone();
    let url = move |address| format!("kube:{}", common::kubeconfig(deployment.kubernetes(), address).display());
    Ok(SUBJECT
        .service_at(url(address), move |route| url(route(address)))
        .with_evict(move |name| evict(evicted.clone(), name))
        .with_restart(move || restarted.restart(Data::Kept)))
}

async fn evict(deployment: Deployment, name: LockName) {
    let lease = names::lease_name(&lock_record::Kind::Lock.key(&name));
    let path = format!("/apis/coordination.k8s.io/v1/namespaces/shop/leases/{lease}");
    let (status, _) = deployment.kubernetes().request("DELETE", &path, "").await;
    assert_eq!(status, 200);
}
