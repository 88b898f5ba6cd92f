//! A PostgreSQL client verifies what libpq verifies.
use std::fs;
use std::net::SocketAddr;

use lock_lab::{Server, postgres, psql};
use lock_matrix::Certificate;

use crate::support::shell::Shell;

const DEFAULT_FILE: &str = ".postgresql/root.crt";

/// Starts a server with the role `strict`, which needs TLS.
async fn start_with(certificate: &str, key: &str) -> Server {
    let server = Server::start(|port| {
        postgres(port)
            .with_file("server.crt", certificate)
            .with_file("server.key", key)
            .with_file("rules.conf", "host all postgres all trust\nhostssl all strict all trust")
            .with_args(["--ssl=on", "--ssl-cert-file=../server.crt", "--ssl-key-file=../server.key"])
            .with_args(["--hba-file=rules.conf"])
    });
    let server = server.await.unwrap();
    assert!(psql(server.address()).args(["-c", "CREATE USER strict SUPERUSER"]).status().unwrap().success());
    server
}

/// Starts a server whose certificate names 127.0.0.1.
///
/// The shell has the server's authority in `right.crt`, another one in `wrong.crt`, and none in `empty.crt`.
async fn start() -> (Server, Shell) {
    let certificate = Certificate::signed();
    let read = |path: String| fs::read_to_string(path).unwrap();
    let server = start_with(&read(certificate.path()), &read(certificate.key())).await;

    let shell = Shell::new();
    fs::create_dir(shell.directory().join(".postgresql")).unwrap();
    shell.write("right.crt", read(certificate.ca()));
    shell.write("wrong.crt", read(Certificate::signed().ca()));
    shell.write("empty.crt", "");
    (server, shell)
}

fn url(address: SocketAddr, options: &str) -> String {
    format!("postgres://strict@{address}/postgres?{options}")
}

pub(crate) async fn the_default_root_certificate_applies_whenever_tls_is_required() {
    let (server, shell) = start().await;
    let strict = |options: &str| url(server.address(), options);
    // The system trusts the server's authority.
    let run =
        |file: &str| format!(r#"cp {file} {DEFAULT_FILE}; SSL_CERT_FILE=right.crt lockctl run --url "$1" a true"#);
    let path = shell.directory().join(DEFAULT_FILE).display().to_string();
    let opt_outs = ["sslmode=verify-full&sslrootcert=system", "pg_env=false"];

    for mode in ["require", "verify-ca", "verify-full"] {
        let url = strict(&format!("sslmode={mode}"));
        let error = shell.expect(&run("wrong.crt"), &url, 77, &path).await;
        assert!(opt_outs.iter().all(|options| error.contains(options)), "{error}");
        shell.expect(&format!(r#"cp right.crt {DEFAULT_FILE}; lockctl run --url "$1" a true"#), &url, 0, "").await;
    }
    shell.expect(&run("empty.crt"), &strict("sslmode=require"), 78, opt_outs[1]).await;
    for file in ["wrong.crt", "empty.crt"] {
        for options in opt_outs {
            shell.expect(&run(file), &strict(options), 0, "").await;
        }
        // The file does not turn optional TLS into plain text, which the server would refuse.
        shell.expect(&run(file), &strict(""), 0, "").await;
    }
}

/// Shell functions. Without extensions, `sign NAME ISSUER EXTENSIONS DAYS` writes X.509 version 1 before OpenSSL 3.2.
const SIGNING: &str = r#"
    new_key='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
    root() { openssl req -x509 $new_key -keyout $1.key -out $1.crt -subj /CN=root; }
    sign() {
        printf '%s\n' $3 >extensions
        openssl req -new $new_key -keyout $1.key -subj /CN=$1 |
            openssl x509 -req -days ${4:-1} -CA $2.crt -CAkey $2.key ${3:+-extfile extensions} -out $1.crt
    }
    ca=basicConstraints=critical,CA:TRUE
"#;

pub(crate) async fn a_chain_that_rustls_refuses_is_judged_as_by_psql() {
    let shell = Shell::new();
    shell.expect(&format!("{SIGNING} root root; root impostor; sign server root"), "", 0, "").await;
    let file = |name: &str| fs::read_to_string(shell.directory().join(name)).unwrap();
    for (commands, is_valid) in [
        ("sign server root", true),
        ("sign server root $ca", true),
        ("sign a root $ca; sign b a $ca,pathlen:0; sign server b; cat a.crt b.crt >>server.crt", true),
        ("sign server impostor", false),
        ("sign server impostor $ca; cat impostor.crt >>server.crt", false),
        ("sign server root '' -1", false),
        ("sign server root \"$ca extendedKeyUsage=clientAuth\"", false),
        ("sign a root $ca; sign server a", false),
        ("sign a root; sign server a; cat a.crt >>server.crt", false),
        ("sign a root basicConstraints=CA:FALSE; sign server a; cat a.crt >>server.crt", false),
        ("sign a root $ca -1; sign server a; cat a.crt >>server.crt", false),
        ("sign a root \"$ca keyUsage=digitalSignature\"; sign server a; cat a.crt >>server.crt", false),
        ("sign a root $ca,pathlen:0; sign b a $ca; sign server b; cat b.crt a.crt >>server.crt", false),
    ] {
        shell.expect(&format!("set -e; {SIGNING} {commands}"), "", 0, "").await;
        let server = start_with(&file("server.crt"), &file("server.key")).await;
        let psql = psql(server.address()).get_program().display().to_string();
        let url = url(server.address(), "sslmode=require&sslrootcert=root.crt");
        for client in [&format!(r#"{psql} -Xw "$1" -c 'SELECT 1'"#), r#"lockctl list --url "$1""#] {
            let (status, output) = shell.run(client, &url).await;
            let has_tls_failed = output.contains("SSL error") || output.contains("TLS failed");
            assert_eq!((status == 0, has_tls_failed), (is_valid, !is_valid), "{commands}; {client}: {output}");
        }
    }
}

/// A setting for both clients: shell commands, and URL options.
#[derive(Default)]
struct Setting {
    commands: String,
    options: String,
}

impl Setting {
    fn commands(commands: String) -> Self {
        Self { commands, ..Self::default() }
    }

    fn options(options: String) -> Self {
        Self { options, ..Self::default() }
    }
}

/// Leaves out optional TLS and `PGSSLMODE=disable`, with which psql chooses plain text where lockctl keeps TLS.
fn modes() -> Vec<Setting> {
    let mut modes = Vec::new();
    for mode in ["require", "verify-ca", "verify-full"] {
        modes.push(Setting::options(format!("sslmode={mode}")));
        modes.push(Setting::commands(format!("export PGSSLMODE={mode};")));
    }
    modes.extend(["sslmode=disable", "ssl=true"].map(str::to_owned).map(Setting::options));
    modes.push(Setting::commands("export PGREQUIRESSL=1;".to_owned()));
    modes.push(Setting { commands: "export PGSSLMODE=verify-full;".to_owned(), options: "sslmode=require".to_owned() });
    modes
}

/// Each source of the authority. The source that it overrides, if any, names the other authority.
fn authorities() -> Vec<Setting> {
    let mut authorities = vec![Setting::default(), Setting::commands(format!("cp empty.crt {DEFAULT_FILE};"))];
    for (file, other) in [("right.crt", "wrong.crt"), ("wrong.crt", "right.crt")] {
        authorities.extend([
            Setting::commands(format!("cp {file} {DEFAULT_FILE};")),
            Setting::commands(format!("export PGSSLROOTCERT={file}; cp {other} {DEFAULT_FILE};")),
            Setting { commands: format!("export PGSSLROOTCERT={other};"), options: format!("sslrootcert={file}") },
        ]);
    }
    authorities
}

pub(crate) async fn lockctl_accepts_the_same_servers_as_psql() {
    let (server, shell) = start().await;
    let psql = psql(server.address()).get_program().display().to_string();
    let mut accepted = 0;
    let mut differences = Vec::new();
    for host in ["127.0.0.1", "localhost"] {
        for mode in modes() {
            for authority in authorities() {
                let options = format!("{}&{}", mode.options, authority.options);
                let url = url(server.address(), options.trim_matches('&')).replace("127.0.0.1", host);
                let setup = format!("rm -f {DEFAULT_FILE}; {} {}", mode.commands, authority.commands);
                let (expected, reason) = shell.run(&format!(r#"{setup} {psql} -Xw "$1" -c 'SELECT 1'"#), &url).await;
                let (found, output) = shell.run(&format!(r#"{setup} lockctl list --url "$1""#), &url).await;
                if (expected == 0) != (found == 0) {
                    differences.push(format!("{setup} {url}\npsql: {reason}lockctl: {output}"));
                }
                accepted += usize::from(expected == 0);
            }
        }
    }
    assert!(accepted > 0 && differences.is_empty(), "psql accepted {accepted}\n{}", differences.join("\n"));
}
