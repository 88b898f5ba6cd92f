use std::fs;

use lock_lab::Kubernetes;

use super::home::Home;
use crate::support::service::{assert_failed, assert_ran};

pub(super) const RUN: &str = "lockctl run --url 'kubernetes://default?context=a' job echo ran";

/// Returns a home whose kubeconfig has the context `a`, with these fields in its cluster and its user.
pub(super) fn home(cluster: &Kubernetes, server: &str, user: &str) -> Home {
    let home = Home::new();
    for file in ["ca.pem", "admin.token"] {
        home.write(&format!(".kube/{file}"), fs::read(cluster.file(file)).unwrap());
    }
    let config = format!(
        "apiVersion: v1\nkind: Config\ncurrent-context: a\ncontexts: [{{name: a, context: {{cluster: a, user: a}}}}]\n\
         clusters: [{{name: a, cluster: {{certificate-authority: ca.pem, {server}}}}}]\n\
         users: [{{name: a, user: {{{user}}}}}]\n"
    );
    home.write(".kube/config", config.replace("TOKEN", home.read(".kube/admin.token").trim()));
    home
}

pub(super) async fn each_shape_gives_the_identity_that_kubectl_has(cluster: &Kubernetes) {
    let tls = format!("server: 'https://{}'", cluster.api_server.address());
    let plain = format!("server: 'http://{}'", cluster.proxy.address());
    let unused_plugin = "exec: {apiVersion: client.authentication.k8s.io/v1beta1, command: ./missing}";
    let large = "{ echo 'preferences: {}'; head -c 2000000 /dev/zero | tr '\\0' '#'; } >>.kube/config";
    // kubectl only reads the expiry of an OIDC token, so a service account's can stand in for it.
    cluster.kubectl("create serviceaccount oidc", "");
    cluster.kubectl("create clusterrolebinding oidc --clusterrole=cluster-admin --serviceaccount=default:oidc", "");
    let token = cluster.kubectl("create token oidc", "");
    let oidc = format!("auth-provider: {{name: oidc, config: {{client-id: a, idp-issuer-url: a, id-token: {token}}}}}");
    // Before version 3.2, OpenSSL writes an X.509 version 1 certificate.
    let sign = format!(
        "cd .kube; openssl req -new -newkey rsa:2048 -nodes -keyout v1.key -subj /CN=carol | \
         openssl x509 -req -CA ca.pem -CAkey {} -out v1.pem",
        cluster.file("ca.key").display()
    );
    cluster.kubectl("create clusterrolebinding deployers --clusterrole=cluster-admin --group=deployers", "");
    for (server, user, edit, denied_user) in [
        (&*tls, "token: TOKEN", "printf 'preferences: {}\\npreferences: {}\\n' >>.kube/config", None),
        (&tls, "token: TOKEN", large, None),
        (&tls, "token: TOKEN, tokenFile: missing", "", None),
        (&tls, "token: TOKEN, tokenFile: empty", ": >.kube/empty", None),
        (&tls, "token: wrong, tokenFile: admin.token", "", None),
        (&plain, unused_plugin, "", None),
        (&plain, "", "sed -i /^users/d .kube/config", None),
        (&plain.replace("http://", ""), "", "", None),
        (&tls, "token: TOKEN, as: alice", "", Some("alice")),
        (
            &tls,
            "token: TOKEN, as: alice, as-groups: [a, deployers], as-uid: '7', as-user-extra: {a.b/c: [d]}",
            "",
            None,
        ),
        (&tls, &oidc, "", None),
        (&tls, "client-certificate: v1.pem, client-key: v1.key", &sign, Some("carol")),
        // The API server ignores a password.
        (&tls, "username: alice, password: s3cret", "", Some("system:anonymous")),
    ] {
        let home = home(cluster, server, user);
        let kubectl = home.run(&format!("{edit}\nkubectl get --raw /apis/coordination.k8s.io/v1/leases")).await;
        let lockctl = home.run(RUN).await;
        match denied_user {
            None => assert_eq!((kubectl.status, lockctl.status), (Some(0), Some(0)), "{user}: {kubectl:?} {lockctl:?}"),
            Some(name) => {
                assert_failed(&kubectl, 1, &format!("User \"{name}\" cannot"));
                let inspect = home.run("lockctl inspect --url 'kubernetes://default?context=a' job").await;
                assert_failed(&inspect, 77, &format!("User \"{name}\" cannot"));
            }
        }
    }
}

pub(super) async fn an_authority_is_not_ignored_beside_insecure_skip_tls_verify(cluster: &Kubernetes) {
    let server = format!("server: 'https://{}', insecure-skip-tls-verify: true", cluster.api_server.address());
    let home = home(cluster, &server, "token: TOKEN");
    assert_failed(&home.run("kubectl get --raw /readyz").await, 1, "insecure flag is not allowed");
    assert_failed(&home.run(RUN).await, 78, "has both a certificate-authority and insecure-skip-tls-verify");
    assert_ran(&home.run(&format!("sed -i 's/certificate-authority: ca.pem,//' .kube/config; {RUN}")).await);
}

pub(super) async fn a_context_may_have_an_at_sign(cluster: &Kubernetes) {
    let home = home(cluster, &format!("server: 'https://{}'", cluster.api_server.address()), "token: TOKEN");
    let url = "export LOCK_URL=kubernetes://default?context=kubernetes-admin@kubernetes";
    assert_failed(
        &home.run(&format!("{url}; lockctl run job true")).await,
        78,
        "no context \"kubernetes-admin@kubernetes\"",
    );
    let rename = "kubectl config rename-context a kubernetes-admin@kubernetes >&2";
    assert_ran(&home.run(&format!("{url}; {rename}; lockctl run outer lockctl run inner echo ran")).await);
}
