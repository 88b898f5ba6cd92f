//! The manifests and commands for Kubernetes, on a real API server. A mount namespace stands in for a pod.
use std::env;

use lock_lab::Kubernetes;
use serde_json::Value;

use crate::markdown::only;
use crate::terminal::Terminal;

pub(crate) async fn the_examples_work_with_the_documented_role() {
    let cluster = Kubernetes::start().await.unwrap();
    cluster.create_namespace("shop", &only("backends/kubernetes.md", "Permissions", "yaml"));
    let terminal = Terminal::for_code("").await;
    let files = cluster.file("").display().to_string();

    let commands = only("backends/kubernetes.md", "Connect from outside the cluster", "sh");
    let script = format!("export KUBECONFIG={files}/kubeconfig KUBECACHEDIR={files}/cache\n{commands}");
    let shown = terminal.run("sh", &script).await.expect_success();
    assert!(shown.contains("HOLDER") && shown.contains(&format!(" {}_", lock_core::About::this_process().host)));

    if terminal.run("sh", "unshare -rm true").await.status != Some(0) && env::var_os("CI").is_none() {
        return eprintln!("skipped the pods: this user cannot create namespaces");
    }
    let account = "/var/run/secrets/kubernetes.io/serviceaccount";
    let port = cluster.api_server.address().port();
    let pod_setup = format!(
        "mount -t tmpfs none /var/run; mkdir -p {account}; cp {files}/ca.pem {account}/ca.crt; \
         cp {files}/shop.token {account}/token; export KUBERNETES_SERVICE_HOST=127.0.0.1 KUBERNETES_SERVICE_PORT={port}"
    );
    for (manifest, template) in [
        (only("backends/kubernetes.md", "A Deployment with one leader", "yaml"), "/spec/template/spec"),
        (only("guide/recipes.md", "Kubernetes", "yaml"), "/spec/jobTemplate/spec/template/spec"),
    ] {
        let object: Value = cluster.kubectl("-n shop create -o json -f -", &manifest).parse().unwrap();
        let pod = object.pointer(template).unwrap();
        assert_eq!(pod["serviceAccountName"], "locks");
        let container = &pod["containers"][0];
        let words = ["command", "args"].into_iter().filter_map(|key| container[key].as_array()).flatten();
        // A test that crosses the end of an hour would run the job twice.
        let command = Vec::from_iter(words.map(|word| word.as_str().unwrap())).join(" ").replace("per 1h", "per 366d");
        let run = format!("unshare -rm sh -ec '{pod_setup}; LOCK_URL={} {command}'", container["env"][0]["value"]);
        terminal.run("sh", &format!("{run} &\n{run}\nwait $!")).await.expect_success();
    }
    assert_eq!(terminal.lines_of("runs"), ["indexer-leader", "indexer-leader", "reindex"]);
    assert_eq!(terminal.lines_of("overlaps"), [""; 0]);
}
