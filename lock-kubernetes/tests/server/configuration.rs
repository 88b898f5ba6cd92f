//! Mistakes in a URL or a kubeconfig. None of them gets as far as a connection.
use lock_core::ErrorKind::{Denied, InvalidConfig};
use lock_core::{Backend, LockUrl};
use lock_kubernetes::KubernetesConfig;
use lock_lab::Port;

use crate::common::backend;
use crate::support::{assert_fails, claim};

pub(crate) async fn an_invalid_url_is_refused_without_showing_its_token() {
    for (rest, message) in [
        ("", "kubernetes://NAMESPACE"),
        ("Shop", "lower case"),
        ("127.0.0.1:6443", "kubernetes://NAMESPACE"),
        ("a,b", "kubernetes://NAMESPACE"),
        ("shop/locks", "kubernetes://NAMESPACE"),
        ("shop?context=", "must not be empty"),
        ("shop?server=", "https://HOST"),
        ("shop?server=host:6443", "https://HOST"),
        ("shop?server=https://host:70000", "https://HOST"),
        ("shop?server=https://me:s3cret%40host", "https://HOST"),
        ("shop?context=a&server=https://host", "cannot be combined"),
        (":s3cret@shop?context=a", "cannot be combined"),
        (":s3cret@shop?server=http://host", "require a server with https://"),
        ("shop?clock_skew=2h", "at most 1h"),
        ("shop?token=s3cret", "set password_file"),
    ] {
        let url: LockUrl = format!("kubernetes://{rest}").parse().unwrap();
        let error = assert_fails(KubernetesConfig::from_url(&url), InvalidConfig, message);
        assert!(!format!("{error:?} {url:?}").contains("s3cret"), "{error:?} {url:?}");
    }
    assert!(!format!("{:?}", backend("kubernetes://:s3cret@shop?server=https://[::1]")).contains("s3cret"));
}

pub(crate) async fn an_unusable_kubeconfig_is_explained_without_its_secrets() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let unused = Port::reserve().unwrap();
    let exec = |rest: &str| format!("exec: {{apiVersion: client.authentication.k8s.io/v1, {rest}}}");
    for (user, kind, message) in [
        ("token: [s3cret", InvalidConfig, "invalid YAML in line"),
        ("token: 123456", InvalidConfig, "a string in quotes"),
        ("token: Bearer s3cret", InvalidConfig, "invalid bearer token"),
        ("token: s3cret, as: 0", InvalidConfig, "expected strings"),
        ("auth-provider: {name: s3cret}", InvalidConfig, "\"auth-provider\" is not supported"),
        (
            "client-certificate-data: czNjcmV0, client-key-data: s3cret!",
            InvalidConfig,
            "invalid base64 in client-key-data",
        ),
        ("client-certificate-data: czNjcmV0", InvalidConfig, "without a client-key"),
        ("client-certificate-data: czNjcmV0, client-key-data: czNjcmV0", InvalidConfig, "in client-key-data"),
        (&exec("command: ./missing, installHint: install it"), InvalidConfig, "install it"),
        (&exec("command: echo, args: s3cret"), InvalidConfig, "invalid exec"),
        (&exec("command: echo, args: [s3cret], env: null"), InvalidConfig, "printed no ExecCredential"),
        (&exec("command: 'false', args: [s3cret]"), Denied, "exit status: 1"),
    ] {
        let text = format!(
            "contexts: [{{name: a, context: {{cluster: a, user: a}}}}]\n\
             clusters: [{{name: a, cluster: {{server: 'https://{}', insecure-skip-tls-verify: true}}}}]\n\
             users: [{{name: a, user: {{{user}}}}}]\n",
            unused.address()
        );
        std::fs::write(&file, text).unwrap();
        let backend = backend(&format!("kubernetes://shop?context=a&kubeconfig={}", file.path().display()));
        let error = assert_fails(backend.try_acquire(&claim("a")).await, kind, message);
        assert!(error.had_no_effect() && !format!("{error:?} {backend:?}").contains("s3cret"), "{error:?}");
    }
}
