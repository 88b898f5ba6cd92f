use lock_lab::{Kubernetes, Port};
use serde_json::Value;

use super::kubeconfigs::{RUN, home};
use super::tunnel::Tunnel;
use crate::support::dns::Dns;
use crate::support::done;
use crate::support::service::{assert_failed, assert_ran};

const KUBECTL: &str = "kubectl get --raw /readyz";

/// The end of a credential plugin.
const PRINT_CREDENTIAL: &str = r#"
    printf '{"apiVersion": "client.authentication.k8s.io/v1", "kind": "ExecCredential", '
    printf '"status": {"token": "%s"}}' "$(cat .kube/admin.token)"
"#;

pub(super) async fn each_proxy_setting_leads_to_the_server(cluster: &Kubernetes) {
    let server = cluster.api_server.address();
    let tunnel = Tunnel::to(server).await;
    let closed = Port::reserve().unwrap();
    for proxy in [tunnel.url(), format!("socks5://{}", tunnel.address)] {
        let home = home(cluster, &format!("server: 'https://{server}', proxy-url: '{proxy}'"), "token: TOKEN");
        for (command, uses_proxy) in [(KUBECTL, true), (RUN, true), (&RUN.replace("=a", "=a&proxy=false"), false)] {
            let done = home.run(command).await;
            assert_eq!((done.status, tunnel.was_used()), (Some(0), uses_proxy), "{proxy}, {command}: {done:?}");
        }
    }
    let with_tls = Tunnel::with_tls(server, cluster.file("cert.pem"), cluster.file("key.pem")).await;
    let plugin = "exec: {apiVersion: client.authentication.k8s.io/v1, command: sh, args: [plugin], \
                  interactiveMode: Never, provideClusterInfo: true}";
    let proxied = home(cluster, &format!("server: 'https://{server}', proxy-url: '{}'", with_tls.url()), plugin);
    proxied.write("plugin", format!("printenv KUBERNETES_EXEC_INFO >info\n{PRINT_CREDENTIAL}"));
    for command in [KUBECTL, RUN] {
        let done = proxied.run(&format!("rm -f info; {command}")).await;
        assert_eq!((done.status, with_tls.was_used()), (Some(0), true), "{command}: {done:?}");
        let info: Value = proxied.read("info").parse().unwrap();
        assert_eq!(info["spec"]["cluster"]["proxy-url"], with_tls.url(), "{command}");
    }

    let loopback = home(cluster, &format!("server: 'https://{}'", closed.address()), "token: TOKEN");
    for command in [KUBECTL, RUN] {
        let done = loopback.run(&format!("HTTPS_PROXY={} {command}", tunnel.url())).await;
        assert!(done.stderr.contains("refused") && !tunnel.was_used(), "{done:?}");
    }

    // Only the proxy reaches this name. lockctl's resolver returns the loopback address for it, and kubectl needs none.
    let dns = Dns::for_name("api.test", 0, "127.0.0.1").await;
    let named =
        |port| home(cluster, &format!("server: 'https://api.test:{port}', tls-server-name: 127.0.0.1"), "token: TOKEN");
    let kubectl = named(closed.number()).run(&format!("HTTPS_PROXY={} {KUBECTL}", tunnel.url())).await;
    assert_eq!((kubectl.status, tunnel.was_used()), (Some(0), true), "{kubectl:?}");
    let dead = format!("http://{}", closed.address());
    for (port, proxy, no_proxy, status, uses_proxy) in [
        (closed.number(), tunnel.url(), "", 0, true),
        (closed.number(), tunnel.url(), "*.test", 69, false),
        (server.port(), dead, "", 0, false),
    ] {
        let home = named(port);
        let url = format!("kubernetes://default?kubeconfig={}", home.path(".kube/config").display());
        let mut lockctl = dns.lockctl(&url, &["run", "job", "true"]);
        lockctl.env("HTTPS_PROXY", &proxy).env("NO_PROXY", no_proxy).env_remove("no_proxy");
        let done = done(&mut lockctl).await;
        assert_eq!((done.status, tunnel.was_used()), (Some(status), uses_proxy), "{proxy}, {no_proxy}: {done:?}");
    }
}

/// The sign-in takes longer than `connect_timeout` and `op_timeout` together.
pub(super) async fn a_slow_sign_in_runs_once(cluster: &Kubernetes) {
    let sign_in = async |mode: &str, command: &str| {
        let user = format!(
            "exec: {{apiVersion: client.authentication.k8s.io/v1, command: sh, args: [plugin], \
             interactiveMode: {mode}}}"
        );
        let home = home(cluster, &format!("server: 'https://{}'", cluster.api_server.address()), &user);
        let plugin = r#"
            case $KUBERNETES_EXEC_INFO in *'"interactive":true'*) read -r code; esac
            echo "code $code" >>runs
            sleep 9
        "#;
        home.write("plugin", [plugin, PRINT_CREDENTIAL].concat());
        let done = home.run(command).await;
        assert_eq!(done.status, Some(0), "{command}: {done:?}");
        home.read("runs")
    };
    let run = "lockctl run --url 'kubernetes://default?context=a&connect_timeout=2s'";
    let on_terminal = |command: &str| format!("echo 1234 | script -qec \"{command}\" /dev/null");
    let kubectl = on_terminal(KUBECTL);
    let interactive = on_terminal(&format!("{run} a true"));
    let batch = format!("{run} -w 50s b true");
    let (kubectl_runs, interactive_runs, batch_runs) =
        tokio::join!(sign_in("Always", &kubectl), sign_in("Always", &interactive), sign_in("IfAvailable", &batch));
    let user = "exec: {apiVersion: client.authentication.k8s.io/v1, command: sh, interactiveMode: Always}";
    let unattended = home(cluster, &format!("server: 'https://{}'", cluster.api_server.address()), user);
    assert_failed(&unattended.run(RUN).await, 78, "requires a terminal");
    assert_eq!([kubectl_runs, interactive_runs, batch_runs], ["code 1234\n", "code 1234\n", "code \n"]);
}

pub(super) async fn doctor_reuses_its_leases_and_a_denial_names_the_lease_of_a_job(cluster: &Kubernetes) {
    cluster.create_namespace("shop", "{apiVersion: v1, kind: ServiceAccount, metadata: {name: locks}}");
    let home = home(cluster, "", "");
    let url = format!("export LOCK_URL='{}'", cluster.url(cluster.api_server.address(), "shop", "shop"));
    let grant = async |role: &str, rule: &str| {
        cluster.kubectl(&format!("-n shop create role {role} --resource=leases {rule}"), "");
        cluster.kubectl(&format!("-n shop create rolebinding {role} --role={role} --serviceaccount=shop:locks"), "");
    };
    let job = format!("{url}; lockctl run --once-per 1h reindex echo ran");
    grant("create", "--verb=create").await;
    grant("lock", "--verb=get,update --resource-name=reindex").await;
    let denied = home.run(&job).await;
    assert_failed(&denied, 77, "if the Role has resourceNames, add \"fencelock.watermark.");
    let name = denied.stderr.rsplit('"').nth(1).unwrap();
    grant("job", &format!("--verb=get,update --resource-name={name}")).await;
    assert_ran(&home.run(&job).await);

    grant("all", "--verb=get,update").await;
    let mut leases = Vec::new();
    for _ in 0..2 {
        // It warns of the missing verbs.
        let doctor = home.run(&format!("{url}; lockctl doctor")).await;
        assert_eq!(doctor.status, Some(1), "{doctor:?}");
        leases.push(cluster.kubectl("-n shop get leases -o name", ""));
    }
    assert_eq!(leases[0], leases[1]);
}
