use std::fs;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::{Data, PATIENCE, Port, Probe, Program, Server, ServerError, Setup, etcd, soon, write_certificates};

/// The Kubernetes API server. Its package is on conda-forge.
pub const KUBE_APISERVER: Program = Program { name: "kube-apiserver", package: "kubernetes-server" };

const KUBECTL: Program = Program { name: "kubectl", package: "kubernetes-client" };

const ADMIN_TOKEN: &str = "token-of-the-administrator";

/// A Kubernetes API server with RBAC, on a dedicated etcd. It has no nodes and no controllers.
#[derive(Debug)]
#[non_exhaustive]
pub struct Kubernetes {
    /// The API server.
    pub api_server: Server,
    /// A `kubectl proxy`, which accepts plain HTTP and acts as the administrator.
    pub proxy: Server,
    /// The API server's storage.
    pub etcd: Server,
    files: TempDir,
}

impl Kubernetes {
    /// Starts the servers, and waits until the namespace `default` can be used.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Server::start`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future kills the servers.
    pub async fn start() -> Result<Self, ServerError> {
        Self::start_with(|setup| setup).await
    }

    /// Like [`start`](Self::start), but applies `change` to the API server's setup. The proxy does not verify the API
    /// server's certificate, so `change` may replace it.
    #[doc(hidden)]
    pub async fn start_with(change: impl Fn(Setup) -> Setup) -> Result<Self, ServerError> {
        let files = write_files()?;
        let [etcd] = Server::start_together(|[client, peer]| etcd([client], [peer])).await?;
        let api_server = Server::start(|port| change(api_server(port, &[etcd.address()], &files))).await?;
        let proxy = start_proxy(&api_server, &files, "kubeconfig").await?;
        wait_until_ready(&proxy).await?;
        Ok(Self { api_server, proxy, etcd, files })
    }

    /// Kills the API server, starts it again, and waits until it is ready.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Server::restart`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves the server running, but possibly not yet ready.
    pub async fn restart(&self) -> Result<(), ServerError> {
        self.api_server.restart(Data::Kept).await?;
        wait_until_ready(&self.proxy).await
    }

    /// Returns the path of the file `name` in the credentials directory.
    ///
    /// The directory holds the administrator's `kubeconfig`, whose context is `prod`. It also holds the files that
    /// [`write_certificates`] creates. The API server accepts `cert.pem` as a client certificate.
    pub fn file(&self, name: &str) -> PathBuf {
        self.files.path().join(name)
    }

    /// Returns the lock URL for a client that reaches the API server at `address`.
    ///
    /// `user` is either `admin` or the name of a namespace from [`create_namespace`](Self::create_namespace). The
    /// client authenticates with the token in the file `<user>.token`.
    pub fn url(&self, address: SocketAddr, namespace: &str, user: &str) -> String {
        url(&self.files, address, namespace, user)
    }

    /// Creates a namespace with the objects in `manifest`. Writes a token for the namespace's service account `locks`
    /// to the file `<name>.token`.
    ///
    /// # Panics
    ///
    /// Panics if the server rejects an object.
    pub fn create_namespace(&self, name: &str, manifest: &str) {
        let objects = format!("apiVersion: v1\nkind: Namespace\nmetadata: {{name: {name}}}\n---\n{manifest}");
        self.kubectl(&format!("-n {name} create --validate=false -f -"), &objects);
        let token = self.kubectl(&format!("-n {name} create token locks"), "");
        fs::write(self.file(&format!("{name}.token")), token).expect("cannot write the token");
    }

    /// Runs kubectl as the administrator, and returns its stdout. `args` is split at spaces, and `input` goes to stdin.
    ///
    /// # Panics
    ///
    /// Panics if kubectl fails.
    pub fn kubectl(&self, args: &str, input: &str) -> String {
        let mut command = Command::new(KUBECTL.name);
        command.args(args.split(' ')).arg("--request-timeout=60s").env("KUBECONFIG", self.file("kubeconfig"));
        command.env("KUBECACHEDIR", self.file("cache")).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("cannot run kubectl");
        child.stdin.take().expect("stdin is piped").write_all(input.as_bytes()).expect("kubectl has exited");
        let output = child.wait_with_output().expect("cannot wait for kubectl");
        assert!(output.status.success(), "kubectl {args} failed");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Sends a request with a JSON body as the administrator, and returns the status and body of the response. The body
    /// of a PATCH request is sent as a JSON merge patch.
    ///
    /// # Panics
    ///
    /// Panics if there is no response.
    ///
    /// # Cancel safety
    ///
    /// The request may take effect after the future is dropped.
    pub async fn request(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let format = if method == "PATCH" { "merge-patch+json" } else { "json" };
        let headers =
            format!("Host: localhost\r\nContent-Type: application/{format}\r\nContent-Length: {}", body.len());
        let mut response = String::new();
        let exchange = async {
            let mut stream = TcpStream::connect(self.proxy.address()).await?;
            stream.write_all(format!("{method} {path} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes()).await?;
            stream.read_to_string(&mut response).await
        };
        soon(exchange).await.expect("the request failed");

        let (head, response_body) = response.split_once("\r\n\r\n").expect("the response has no head");
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
        (status.expect("the response has no status"), response_body.to_owned())
    }
}

/// Writes the certificates and the administrator's token.
pub(crate) fn write_files() -> Result<TempDir, ServerError> {
    let files = TempDir::new().map_err(write_error)?;
    write_certificates(files.path()).map_err(write_error)?;
    fs::write(files.path().join("admin.token"), ADMIN_TOKEN).map_err(write_error)?;
    Ok(files)
}

fn write_error(source: io::Error) -> ServerError {
    ServerError::System { program: KUBE_APISERVER.name, task: "write the files of", source }
}

pub(crate) fn url(files: &TempDir, address: SocketAddr, namespace: &str, user: &str) -> String {
    let files = files.path().display();
    format!("kubernetes://{namespace}?server=https://{address}&ca={files}/ca.pem&password_file={files}/{user}.token")
}

/// Writes a kubeconfig to the file `name` in `files`, and starts a `kubectl proxy` that uses it.
pub(crate) async fn start_proxy(api_server: &Server, files: &TempDir, name: &str) -> Result<Server, ServerError> {
    let path = files.path().join(name);
    fs::write(&path, kubeconfig(api_server.address())).map_err(write_error)?;
    Server::start(|port| {
        let args = ["proxy", "--insecure-skip-tls-verify", &format!("--port={}", port.number())];
        Setup::new(KUBECTL, port).with_args(args).with_env("KUBECONFIG", &path)
    })
    .await
}

/// Waits until the namespace `default` can be used through `proxy`.
pub(crate) async fn wait_until_ready(proxy: &Server) -> Result<(), ServerError> {
    for path in ["/readyz", "/api/v1/namespaces/default"] {
        let probe = Probe::new(format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n"), "200 OK");
        let ready = timeout(PATIENCE, async {
            while !probe.succeeds(proxy.address()).await {
                sleep(Duration::from_millis(100)).await;
            }
        });
        let program = KUBE_APISERVER.name;
        ready.await.map_err(|elapsed| ServerError::System { program, task: "wait for", source: elapsed.into() })?;
    }
    Ok(())
}

pub(crate) fn api_server(port: Port, etcd: &[SocketAddr], files: &TempDir) -> Setup {
    let etcd_urls = Vec::from_iter(etcd.iter().map(|member| format!("http://{member}"))).join(",");
    let address = port.address();
    let file = |option: &str, name: &str| format!("--{option}={}", files.path().join(name).display());
    Setup::new(KUBE_APISERVER, port)
        .with_args([format!("--etcd-servers={etcd_urls}"), format!("--secure-port={}", address.port())])
        .with_args(["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"])
        .with_args(["--service-cluster-ip-range=127.1.0.0/24", "--authorization-mode=RBAC", "--token-auth-file=users"])
        .with_args([file("tls-cert-file", "cert.pem"), file("tls-private-key-file", "key.pem")])
        .with_args([file("service-account-key-file", "cert.pem"), file("service-account-signing-key-file", "key.pem")])
        .with_args([file("client-ca-file", "ca.pem"), format!("--service-account-issuer=https://{address}")])
        .with_file("users", format!("{ADMIN_TOKEN},admin,1,system:masters\n"))
}

fn kubeconfig(address: SocketAddr) -> String {
    format!(
        "apiVersion: v1\nkind: Config\ncurrent-context: prod\n\
         contexts: [{{name: prod, context: {{cluster: lab, user: admin}}}}]\n\
         clusters: [{{name: lab, cluster: {{server: 'https://{address}', certificate-authority: ca.pem}}}}]\n\
         users: [{{name: admin, user: {{tokenFile: admin.token}}}}]\n"
    )
}
