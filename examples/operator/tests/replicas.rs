//! Runs the operator, and checks what kube's retries mean for the backend.
mod common;

use std::process::{ExitCode, Stdio};
use std::time::Duration;

use fencelock::backend::{Backend, Claim};
use fencelock::kubernetes::{KubernetesBackend, KubernetesConfig};
use fencelock::{ErrorKind, LockClient};
use kube::{Client, Config};
use lock_lab::{KUBE_APISERVER, Kubernetes, run_tests, soon, tests};
use lock_matrix::interceptor::{self, response};
use lock_matrix::{assert_fails, until};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

fn main() -> ExitCode {
    run_tests(KUBE_APISERVER, tests![one_replica_leads_and_the_next_takes_over, kube_may_resend_a_write])
}

async fn term(replica: &mut Child) -> u64 {
    let line = soon(BufReader::new(replica.stdout.as_mut().unwrap()).lines().next_line()).await.unwrap().unwrap();
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

async fn one_replica_leads_and_the_next_takes_over() {
    let cluster = Kubernetes::start().await.unwrap();
    cluster.create_namespace("shop", common::RBAC);
    let kubeconfig = common::kubeconfig(&cluster, cluster.api_server.address());
    let start = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_example-operator"));
        command.env_clear().env("KUBECONFIG", &kubeconfig).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap()
    };
    let has = async |path: &str, text: &str| {
        let (_, body) = cluster.request("GET", path, "").await;
        body.contains(text)
    };
    let map = "/api/v1/namespaces/shop/configmaps/example-operator";
    let mut first = start();
    let first_term = term(&mut first).await;
    let mut second = start();
    until(async || has("/apis/coordination.k8s.io/v1/namespaces/shop/leases/example-operator", "waiters").await).await;
    until(async || has(map, &format!("\"term\":\"{first_term}\"")).await).await;

    cluster.restart().await.unwrap();
    Command::new("sh").arg("-c").arg(format!("kill {}", first.id().unwrap())).status().await.unwrap();
    assert!(soon(first.wait()).await.unwrap().success());
    let second_term = term(&mut second).await;
    assert!(second_term > first_term);
    until(async || has(map, &format!("\"term\":\"{second_term}\"")).await).await;
}

async fn kube_may_resend_a_write() {
    let cluster = Kubernetes::start().await.unwrap();
    cluster.create_namespace("shop", common::RBAC);
    let server = cluster.proxy.address();
    // Each write takes effect, and its first response is a gateway's timeout.
    let mut last_write = String::new();
    let (address, _) = interceptor::start(server, move |request| {
        if request.method() == "GET" || request.head.contains("dryRun") {
            return None;
        }
        if request.body == last_write {
            let is_rejected = request.body.contains("rejected") && request.body.contains("owner");
            return is_rejected.then(|| response("422 X", "{}"));
        }
        last_write = request.body.clone();
        request.forward_blocking(server).unwrap();
        Some(response("504 X", ""))
    })
    .await;
    let client = Client::try_from(Config::new(format!("http://{address}").parse().unwrap())).unwrap();
    let with_client = |url: &str| {
        let config = KubernetesConfig::from_url(&url.parse().unwrap()).unwrap();
        config.with_client(client.clone(), async |client, request| client.send(request).await)
    };
    let backend = || KubernetesBackend::new(with_client("kubernetes://shop").unwrap());
    let locks = LockClient::new(backend());
    locks.lock("resent").run(async |_| ()).await.unwrap();
    assert_eq!(locks.lock("resent").inspect().await.unwrap(), None);

    let claim = Claim::new("rejected".parse().unwrap(), Duration::from_secs(60));
    assert!(!assert_fails(backend().try_acquire(&claim).await, ErrorKind::Denied, "422").had_no_effect());
    for url in ["kubernetes://shop?context=a", "kubernetes://:token@shop", "kubernetes://shop?proxy=false"] {
        assert_fails(with_client(url), ErrorKind::InvalidConfig, "remove them from the URL");
    }
}
