use std::fs;

use base64::prelude::{BASE64_STANDARD, Engine};
use lock_core::ErrorKind::{Denied, InvalidConfig, Unavailable};
use lock_core::{Backend, Extension, Password, Tls};
use lock_kubernetes::{KubernetesBackend, KubernetesConfig};
use lock_lab::{Relay, acquires};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::common::{backend, documented_role};
use crate::support::{Namespace, SECOND, assert_fails, claim, until};

/// Writes a kubeconfig, and returns a backend that has not read it yet.
fn with_kubeconfig(namespace: &Namespace, edit: impl FnOnce(&mut Value)) -> KubernetesBackend {
    let cluster = &namespace.cluster;
    let mut config = serde_saphyr::from_str(&fs::read_to_string(cluster.file("kubeconfig")).unwrap()).unwrap();
    edit(&mut config);
    let file = cluster.file(&format!("{}.kubeconfig", namespace.name));
    fs::write(&file, config.to_string()).unwrap();
    backend(&format!("kubernetes://{}?kubeconfig={}", namespace.name, file.display()))
}

pub(crate) async fn the_setters_replace_the_urls_tls_and_login() {
    let namespace = Namespace::new("setters").await;
    let cluster = &namespace.cluster;
    let with_setters = |url: &str, tls: Tls| {
        let config = KubernetesConfig::from_url(&url.parse().unwrap()).unwrap();
        let token = Password::InFile(cluster.file("setters.token"));
        KubernetesBackend::new(config.with_tls(tls).with_login("unused", token))
    };

    let url = format!("kubernetes://:wrong@setters?server=https://{}&tls_verify=false", cluster.api_server.address());
    let trusting = with_setters(&url, Tls::new().with_ca(cluster.file("ca.pem")));
    acquires(&trusting, &mut claim("a")).await;
    let without_ca = with_setters(&url, Tls::new());
    assert_fails(without_ca.try_acquire(&claim("b")).await, Denied, "certificate");

    let plaintext_url = format!("kubernetes://setters?server=http://{}", cluster.proxy.address());
    let plaintext = with_setters(&plaintext_url, Tls::new());
    assert_fails(plaintext.try_acquire(&claim("b")).await, InvalidConfig, "with_tls requires a server with https://");
}

pub(crate) async fn a_rotated_token_is_used_once_the_old_one_is_rejected() {
    let namespace = Namespace::new("rotation").await;
    let cluster = &namespace.cluster;
    let backend = namespace.backend();
    let mut claim = claim("a");
    acquires(&backend, &mut claim).await;
    cluster.kubectl("-n rotation delete serviceaccount locks", "");
    // The server caches an accepted token for 10 s.
    until(async || backend.extend(&claim).await.is_err()).await;
    assert_fails(backend.extend(&claim).await, Unavailable, "a rotation may be in progress");
    assert_fails(namespace.backend().inspect(&claim.name).await, Denied, "rejected the credentials");

    cluster.kubectl("-n rotation create serviceaccount locks", "");
    fs::write(cluster.file("rotation.token"), cluster.kubectl("-n rotation create token locks", "")).unwrap();
    sleep(SECOND).await;
    assert_ne!(backend.extend(&claim).await.unwrap(), Extension::Lost);
}

pub(crate) async fn a_plugin_outlasts_the_removal_or_the_replacement_of_its_kubeconfig() {
    let check = async |name: &str, is_removed: bool| {
        let namespace = Namespace::new(name).await;
        let cluster = &namespace.cluster;
        let token = cluster.file(&format!("{name}.token"));
        let script = r#"printf '{"status": {"token": "%s"}}' "$(cat "$0")""#;
        let exec =
            json!({ "apiVersion": "client.authentication.k8s.io/v1", "command": "sh", "args": ["-c", script, token] });
        let backend = with_kubeconfig(&namespace, |config| config["users"][0]["user"] = json!({ "exec": exec }));
        let mut claim = claim("a");
        acquires(&backend, &mut claim).await;

        if is_removed {
            fs::remove_file(cluster.file(&format!("{name}.kubeconfig"))).unwrap();
        } else {
            cluster.kubectl(&format!("-n {name} create serviceaccount stranger"), "");
            let stranger = json!({ "token": cluster.kubectl(&format!("-n {name} create token stranger"), "") });
            with_kubeconfig(&namespace, |config| config["users"][0]["user"] = stranger);
        }
        let with_old_token = namespace.backend();
        with_old_token.inspect(&claim.name).await.unwrap();
        cluster.kubectl(&format!("-n {name} delete serviceaccount locks"), "");
        // The server caches an accepted token for 10 s.
        until(async || with_old_token.inspect(&claim.name).await.is_err()).await;

        cluster.kubectl(&format!("-n {name} create serviceaccount locks"), "");
        fs::write(token, cluster.kubectl(&format!("-n {name} create token locks"), "")).unwrap();
        assert_ne!(backend.extend(&claim).await.unwrap(), Extension::Lost);
    };
    tokio::join!(check("removed", true), check("replaced", false));
}

pub(crate) async fn a_token_file_is_reread_before_the_old_token_is_rejected() {
    let namespace = Namespace::with_role("reread", &documented_role().replace("list, ", "")).await;
    let backend = namespace.backend();
    assert_fails(backend.list("", None).await, Denied, "cannot list");
    fs::copy(namespace.cluster.file("admin.token"), namespace.cluster.file("reread.token")).unwrap();
    sleep(SECOND * 60).await;
    until(async || backend.list("", None).await.is_ok()).await;
}

pub(crate) async fn a_kubeconfig_or_its_plugin_can_supply_a_certificate() {
    let role =
        documented_role().replace("{kind: ServiceAccount, name: locks}", "{kind: Group, name: 'system:authenticated'}");
    let namespace = Namespace::with_role("certificate", &role).await;
    let read = |name| fs::read_to_string(namespace.cluster.file(name)).unwrap();
    let embed = |name| BASE64_STANDARD.encode(read(name));
    let output = json!({ "status": { "clientCertificateData": read("cert.pem"), "clientKeyData": read("key.pem") } });
    std::os::unix::fs::symlink("/bin/sh", namespace.cluster.file("plugin")).unwrap();
    // Its child keeps the pipe open for longer than the connect timeout.
    let script = "printenv KUBERNETES_EXEC_INFO >>$0; printenv OUTPUT; sleep 12 2>&- &";
    let exec = json!({
        "apiVersion": "client.authentication.k8s.io/v1",
        "command": "./plugin",
        "args": ["-c", script, namespace.cluster.file("plugin.log")],
        "env": [{ "name": "OUTPUT", "value": output.to_string() }],
        "provideClusterInfo": true,
    });
    for user in [
        json!({ "client-certificate": "cert.pem", "client-key": "key.pem" }),
        json!({ "client-certificate-data": embed("cert.pem"), "client-key-data": embed("key.pem") }),
        json!({ "exec": exec }),
    ] {
        let backend = with_kubeconfig(&namespace, |config| {
            config["users"][0]["user"] = user;
            config["clusters"][0]["cluster"]["certificate-authority"] = "".into();
            config["clusters"][0]["cluster"]["certificate-authority-data"] = embed("ca.pem").into();
        });
        claim("a").try_out(&backend).await.unwrap();
    }
    let only_call: Value = read("plugin.log").parse().unwrap();
    assert_eq!(only_call["spec"]["cluster"]["certificate-authority-data"], embed("ca.pem"));
    let anonymous = with_kubeconfig(&namespace, |config| config["users"][0]["user"] = json!({}));
    assert_fails(claim("a").try_out(&anonymous).await, Denied, "system:anonymous");
}

pub(crate) async fn a_client_stays_with_its_cluster_when_the_kubeconfig_changes() {
    let namespace = Namespace::new("pinned").await;
    let other = Relay::to(namespace.cluster.api_server.address()).await.unwrap();
    // Each rejection makes it read the file again.
    let backend = with_kubeconfig(&namespace, |config| config["users"][0]["user"] = json!({ "token": "wrong" }));
    assert_fails(claim("a").try_out(&backend).await, Denied, "rejected the credentials");

    with_kubeconfig(&namespace, |config| {
        config["clusters"][0]["cluster"]["server"] = format!("https://{}", other.address()).into();
    });
    sleep(SECOND).await;
    assert_fails(claim("a").try_out(&backend).await, InvalidConfig, "another API server");
    assert_eq!(other.counts().connections, 0);

    with_kubeconfig(&namespace, |config| config["current-context"] = "another".into());
    sleep(SECOND).await;
    claim("a").try_out(&backend).await.unwrap();
}
