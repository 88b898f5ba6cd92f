//! A nested lockctl uses the service of the outer one, whatever the command has done to its environment.
use std::fs;

use lock_lab::{Kubernetes, MINIO_KEYS, Server, minio};
use lock_matrix::{Certificate, Deployment, Kind};

use crate::support::shell::Shell;

/// Asserts that runs at two levels of nesting find the outer lock held. `setup` configures the outer run.
pub(super) async fn assert_same_locks(shell: &Shell, setup: &str, change: &str) {
    let command = format!("{change}; lockctl run middle lockctl run -n outer true");
    let script = format!(r#"{setup}; lockctl run outer -c "$1""#);
    shell.expect(&script, &command, 75, "an enclosing lockctl run already holds").await;
}

/// The other cluster is the port of etcd, on which no lock can be acquired.
pub(super) async fn a_nested_run_stays_in_its_cluster(cluster: &Kubernetes) {
    let shell = Shell::new();
    for file in ["ca.pem", "admin.token"] {
        shell.write(file, fs::read(cluster.file(file)).unwrap());
    }
    let own = cluster.api_server.address();
    let other = cluster.etcd.address();
    let kubeconfig = fs::read_to_string(cluster.file("kubeconfig")).unwrap().replace("prod", "admin@prod");
    shell.write("other", kubeconfig.replace(&own.to_string(), &other.to_string()));
    let by_file = "export LOCK_URL='kubernetes://default?kubeconfig=own'";
    let by_context = "export LOCK_URL='kubernetes://default?context=admin%40prod'";
    let migrating =
        r#"export LOCK_CONFIG='{"url": "'$LOCAL'", "migrate_to": "kubernetes://default?context=admin%40prod"}'"#;
    let in_pod = format!(
        "export LOCK_URL='kubernetes://default?ca=ca.pem&password_file=admin.token' \
         KUBERNETES_SERVICE_HOST=127.0.0.1 KUBERNETES_SERVICE_PORT={}",
        own.port()
    );
    for (setup, change) in [
        (by_file, "cd /"),
        (by_file, "sed -i 's/^current-context.*/current-context: staging/' own"),
        (&format!("{by_context} KUBECONFIG=own"), "export KUBECONFIG=other"),
        (&format!("{by_context} KUBECONFIG=empty:missing:own"), "export KUBECONFIG=$PWD/other; rm empty; cd /"),
        (&format!("ln -s . .kube; cp own config; {by_context} HOME=$PWD"), "export KUBECONFIG=other"),
        (&in_pod, "unset KUBERNETES_SERVICE_HOST; cd /"),
        (&format!("{migrating} KUBECONFIG=empty:own"), "export KUBECONFIG=other"),
    ] {
        shell.write("own", &kubeconfig);
        shell.write("empty", "{}");
        assert_same_locks(&shell, setup, change).await;
    }
    let overwrite = format!("{by_file}; lockctl run outer -c 'cp other own; lockctl run inner true'");
    shell.expect(&overwrite, "", 78, "now names another API server").await;
}

pub(super) async fn a_nested_run_stays_with_its_s3_endpoint() {
    let own = Server::start(|port| minio(port).with_env("MINIO_SITE_REGION", "eu-west-1")).await.unwrap();
    let other = Server::start(minio).await.unwrap();
    let (id, secret) = MINIO_KEYS;
    let setup = format!(
        "export LOCK_URL=s3://shop/ci AWS_ACCESS_KEY_ID={id} AWS_SECRET_ACCESS_KEY={secret} AWS_REGION=eu-west-1 \
         AWS_ENDPOINT_URL=http://{}",
        own.address()
    );
    let change = format!("export AWS_REGION=us-east-2 AWS_ENDPOINT_URL_S3=http://{}", other.address());
    let shell = Shell::new();
    assert_same_locks(&shell, &setup, &change).await;
    shell.expect(&format!("{setup}; lockctl doctor"), "", 0, "conditions").await;

    // A command can still select another service, and gets no copy of the keys.
    let command = format!("{change}; lockctl run --url s3://shop/ci -n outer env | grep ^LOCK_");
    let exported = shell.expect(&format!(r#"{setup}; lockctl run outer -c "$1""#), &command, 0, "us-east-2").await;
    assert!(exported.contains("may use other locks") && !exported.contains(secret), "{exported}");
    let unchanged = format!("{setup}; lockctl run outer lockctl run --url s3://shop/ci inner true");
    assert_eq!(shell.run(&unchanged, "").await, (0, String::new()));
}

pub(super) async fn a_nested_run_keeps_the_tls_settings_of_postgres() {
    let certificate = Certificate::self_signed(&["subjectAltName=IP:127.0.0.1"]).await;
    let service = Deployment::with_tls(Kind::Postgres, &certificate).await;
    let url = format!("postgres://postgres@{}/postgres", service.addresses()[0]);
    let shell = Shell::new();
    shell.write("root.crt", fs::read(certificate.path()).unwrap());
    let strict = format!("export LOCK_URL={url} PGSSLMODE=verify-full PGSSLROOTCERT=root.crt");
    assert_same_locks(&shell, &strict, "cd /").await;
    let stricter = "lockctl run outer --url $1 -c 'PGSSLMODE=verify-full lockctl run inner true'";
    shell.expect(stricter, &url, 77, "the environment sets PGSSLMODE").await;
    shell.expect(&format!("PGSSLMODE=require {stricter}"), &url, 77, "the environment sets PGSSLMODE").await;
    // Release b0597589 passes the outer mode in another spelling.
    let as_released = r#"LOCK_OUTER_OPTIONS=$(echo "$LOCK_OUTER_OPTIONS" | sed 's/"ssl":"true"/"sslmode":"require"/')
        echo "$LOCK_OUTER_OPTIONS" | grep -q sslmode && PGSSLMODE=verify-full lockctl run inner true"#;
    let outer = format!(r#"PGSSLMODE=require lockctl run outer --url {url} -c "$1""#);
    shell.expect(&outer, as_released, 77, "the environment sets PGSSLMODE").await;

    let script = format!(r#"{strict}; lockctl run outer -c "$1""#);
    assert_eq!(shell.run(&script, "echo $LOCK_URL").await, (0, format!("{url}\n")));
    let other_role = format!("unset PGSSLMODE PGSSLROOTCERT; lockctl doctor --url {}", url.replace("postgres@", "b@"));
    assert!(!shell.expect(&script, &other_role, 77, "postgres://b@").await.contains("sslrootcert"));
    shell.expect(&script, "unset PGSSLMODE; rm root.crt; lockctl run inner true", 78, "root.crt").await;
}
