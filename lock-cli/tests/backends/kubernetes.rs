//! lockctl on Kubernetes. The checks share one server, which takes seconds to start.
use std::fs;

use lock_lab::Kubernetes;
use serde_json::json;

use super::nested::a_nested_run_stays_in_its_cluster;
use crate::support::job::{Job, assert_holders};
use crate::support::{Locks, done, lockctl};

pub(crate) async fn lockctl_works_from_a_kubeconfig() {
    let cluster = Kubernetes::start().await.unwrap();
    let locks = Locks::at(format!("kubernetes://default?kubeconfig={}", cluster.file("kubeconfig").display()));
    shows_a_holder_and_leaves_no_lease(&cluster, &locks).await;
    never_falls_back_to_another_cluster(&cluster).await;
    merges_kubeconfigs_and_runs_their_plugin(&cluster).await;
    a_nested_run_stays_in_its_cluster(&cluster).await;
}

async fn shows_a_holder_and_leaves_no_lease(cluster: &Kubernetes, locks: &Locks) {
    let job = Job::start(locks, "a").await;
    assert_holders(locks, &[&job.holder]).await;
    job.finish().await;
    for args in [&["doctor"][..], &["run", "--once-per", "1h", "b", "true"], &["reset", "b"]] {
        let output = done(&mut locks.lockctl(args)).await;
        assert_eq!(output.status, Some(0), "{output:?}");
    }
    assert_eq!(cluster.kubectl("get leases -o name", ""), "");
}

async fn never_falls_back_to_another_cluster(cluster: &Kubernetes) {
    for (options, pod_host, message) in
        [("", "", "not running in a pod"), ("?context=typo", "127.0.0.1", "no context \"typo\"")]
    {
        let mut command = lockctl();
        command.args(["run", "--url", &format!("kubernetes://default{options}"), "a", "true"]);
        command.env("KUBECONFIG", cluster.file("kubeconfig")).env("KUBERNETES_SERVICE_HOST", pod_host);
        let output =
            done(command.env("KUBERNETES_SERVICE_PORT", cluster.api_server.address().port().to_string())).await;
        assert!(output.status == Some(78) && output.stderr.contains(message), "{output:?}");
    }
}

async fn merges_kubeconfigs_and_runs_their_plugin(cluster: &Kubernetes) {
    let locks = Locks::at("kubernetes://default?context=prod");
    let script = r#"echo logging in >&2; printf '{"status": {"token": "%s"}}' "$(cat "$0")""#;
    let args = json!(["-c", script, cluster.file("admin.token")]);
    let exec = json!({ "apiVersion": "client.authentication.k8s.io/v1", "command": "sh", "args": args });
    fs::write(locks.path("user"), json!({ "users": [{ "name": "admin", "user": { "exec": exec } }] }).to_string())
        .unwrap();
    let files = std::env::join_paths([locks.path("missing"), locks.path("user"), cluster.file("kubeconfig")]).unwrap();
    let mut command = locks.lockctl_after("trap '' CHLD", &["run", "a", "echo", "ran"]);
    let output = done(command.env("KUBECONFIG", files)).await;
    assert_eq!((output.status, &*output.stdout, &*output.stderr), (Some(0), "ran\n", "logging in\n"));
}
