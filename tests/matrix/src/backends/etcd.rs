use std::net::SocketAddr;
use std::process::Command;

use lock_core::async_trait;
use lock_lab::{Port, Server, ServerError, Setup, etcd};

use crate::certificate::SIGNED_NAME;
use crate::servers::{Access, Options, PASSWORD, Servers, run};
use crate::users::Users;

struct Etcd {
    servers: Vec<Server>,
    tls_port: Port,
}

pub(super) async fn start(options: Options<'_>) -> Result<impl Servers + use<>, ServerError> {
    let tls_port = Port::reserve().unwrap();
    let configure = |setup: Setup| setup.with_args(["--bcrypt-cost=4"]).with_args(options.settings);
    let servers = if options.is_large {
        Server::start_together(|[a, b, c, x, y, z]| etcd([a, b, c], [x, y, z]).map(configure)).await?.into()
    } else {
        Server::start_together(|ports| [configure(single_server_setup(ports, &tls_port, options))]).await?.into()
    };
    let etcd = Etcd { servers, tls_port };
    if options.has_password {
        etcd.etcdctl(&format!("user add app:{PASSWORD}"));
        for command in ["user grant-role app root", "user add root:fixed", "auth enable"] {
            etcd.etcdctl(command);
        }
    }
    Ok(etcd)
}

fn single_server_setup([client, peer]: [Port; 2], tls_port: &Port, options: Options<'_>) -> Setup {
    let urls = format!("http://{},https://{}", client.address(), tls_port.address());
    let [setup] = etcd([client], [peer]);
    let Some(tls) = options.tls else { return setup };
    let setup = setup.with_args(["--listen-client-urls", &urls, "--cert-file", &tls.path(), "--key-file", &tls.key()]);
    if options.is_mutual { setup.with_args(["--client-cert-auth", "--trusted-ca-file", &tls.ca()]) } else { setup }
}

impl Etcd {
    fn etcdctl(&self, command: &str) {
        let options = format!("--endpoints={} --dial-timeout=60s --command-timeout=60s", self.servers[0].address());
        run(Command::new("bash").args(["-c", &format!("etcdctl {options} {command}")]));
    }
}

#[async_trait]
impl Servers for Etcd {
    fn all(&self) -> &[Server] {
        &self.servers
    }

    fn url(&self, access: &Access) -> String {
        access.url("etcd")
    }

    async fn set_password(&self, password: &str) {
        self.etcdctl(&format!("--user=root:fixed user passwd app --interactive=false <<<'{password}'"));
    }

    async fn add_users(&self) -> Users {
        let as_root = |command: String| self.etcdctl(&format!("--user=root:fixed {command}"));
        for name in Users::NAMES {
            as_root(format!("user add {name}:{}", Users::password(name)));
        }
        for (name, permission) in [("reader", "read"), ("successor", "readwrite")] {
            as_root(format!("role add {name}"));
            as_root(format!("role grant-permission {name} --prefix=true {permission} lock/"));
            as_root(format!("user grant-role {name} {name}"));
        }
        Users::named()
    }

    fn restrict_to_certificate(&self) {
        self.etcdctl(&format!("user add '{SIGNED_NAME}:unused'"));
        self.etcdctl(&format!("user grant-role '{SIGNED_NAME}' root"));
        for command in ["user add root:fixed", "auth enable"] {
            self.etcdctl(command);
        }
    }

    fn tls_addresses(&self) -> Vec<SocketAddr> {
        vec![self.tls_port.address()]
    }
}
