//! The YAML of kubeconfigs, and the limits on their size.
use lock_lab::{Kubernetes, Port};

use super::home::Home;
use super::kubeconfigs::home;
use crate::support::service::assert_failed;

const INSPECT: &str = "lockctl inspect --url 'kubernetes://default?context=a' job";

/// The server's denial shows which name each client has sent.
pub(super) async fn text_is_read_as_kubectl_reads_it(cluster: &Kubernetes) {
    let server = format!("server: 'https://{}'", cluster.api_server.address());
    let unrelated = "extensions: [{name: 1234e567, extension: [!!binary /w==, !!timestamp 2001-01-01]}]\n---\n[";
    let aliases = format!("extensions: [{{name: a, extension: [&a b, {}]}}]", "*a, ".repeat(500));
    for (user, rest, name) in [
        ("as: 1234e567", unrelated, "1234e567"),
        ("as: 0xFFFFFFFFFFFFFFFFFF", &aliases, "0xFFFFFFFFFFFFFFFFFF"),
        ("<<: [{as: tRue}, {as: other}]", "", "tRue"),
        ("as: josé, as-groups: [équipe], as-user-extra: {é: [ü], 1: [a]}", "", "josé"),
    ] {
        let home = home(cluster, &server, &format!("token: TOKEN, {user}"));
        home.write(".kube/config", home.read(".kube/config") + rest);
        let denial = format!("User \"{name}\" cannot");
        assert_failed(&home.run("kubectl get --raw /apis/coordination.k8s.io/v1/leases").await, 1, &denial);
        assert_failed(&home.run(INSPECT).await, 77, &denial);
    }
}

pub(super) async fn an_oversized_kubeconfig_is_refused_with_its_limit() {
    let unused = Port::reserve().unwrap();
    let too_large = "the limit is 500000 YAML nodes and 64 MiB";
    // Each list contains the one before it.
    let lists = |count, copies| {
        let list = |number| format!("- &a{} [{}]\n", number + 1, format!("*a{number},").repeat(copies));
        format!("- &a0 a\n{}", String::from_iter((0..count).map(list)))
    };
    let groups = format!(
        "contexts: [{{name: a, context: {{cluster: a, user: a}}}}]\n\
         clusters: [{{name: a, cluster: {{server: '{}'}}}}]\n\
         users: [{{name: a, user: {{as: a, as-groups: [{}]}}}}]",
        unused.address(),
        "a,".repeat(25_000)
    );
    for (config, setup, message) in [
        (String::new(), "export KUBECONFIG=/dev/zero", "the limit is 16 MiB"),
        (lists(9, 10), "", too_large),
        (format!("[&a {}, {}]", "a".repeat(100_000), "*a,".repeat(1000)), "", too_large),
        (lists(5, 10), "tee b c <.kube/config >d; export KUBECONFIG=b:c:d", too_large),
        (lists(5, 10), "cp .kube/config b; export KUBECONFIG=b:b:b", "has no context"),
        (lists(200, 1), "", "the limit is 100 levels"),
        ("[".repeat(100_000), "", "the limit is 100 levels"),
        ("- ".repeat(100_000), "", "the limit is 100 levels"),
        ("&a [*a]".to_owned(), "", "an alias that contains itself in line 1"),
        (groups, "", "the limit is 1 MiB of headers"),
    ] {
        let home = Home::new();
        home.write(".kube/config", config);
        assert_failed(&home.run(&format!("{setup}\n{INSPECT}")).await, 78, message);
    }
}
