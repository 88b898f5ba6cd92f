use std::net::SocketAddr;
use std::process::Command;

use lock_core::async_trait;
use lock_lab::{Data, Port, Server, ServerError, Setup, ZOOKEEPER, wait_for_tls, zookeeper};

use crate::certificate::SIGNED_NAME;
use crate::servers::{Access, Options, PASSWORD, Servers, run};
use crate::users::Users;

const LOGIN_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";

struct ZooKeeper {
    servers: Vec<Server>,
    tls_port: Port,
}

pub(super) async fn start(options: Options<'_>) -> Result<impl Servers + use<>, ServerError> {
    let tls_port = Port::reserve().unwrap();
    let configure = |setup| configure(setup, &tls_port, options);
    let servers = if options.is_large {
        let ensemble = |[a, b, c, u, v, w, x, y, z]: [Port; 9]| zookeeper([a, b, c], [u, v, w], [x, y, z]);
        Server::start_together(|ports| ensemble(ports).map(configure)).await?.into()
    } else {
        Server::start_together(|[client, peer, election]| zookeeper([client], [peer], [election]).map(configure))
            .await?
            .into()
    };
    if options.tls.is_some() {
        wait_for_tls(tls_port.address()).await;
    }
    Ok(ZooKeeper { servers, tls_port })
}

fn configure(mut setup: Setup, tls_port: &Port, options: Options<'_>) -> Setup {
    if let Some(tls) = options.tls {
        let lines = format!(
            "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\nsecureClientPort={}\n\
             secureClientPortAddress=127.0.0.1\nssl.keyStore.location=store.pem\nssl.trustStore.location={}\n\
             ssl.clientAuth={}\n",
            tls_port.number(),
            tls.ca(),
            if options.is_mutual { "need" } else { "none" },
        );
        setup = setup.with_file("zoo.cfg", lines).with_file("store.pem", tls.bundle());
    }
    if options.has_password {
        setup = setup
            .with_file("zoo.cfg", "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n")
            .with_file("zoo.cfg", "sessionRequireClientSASLAuth=true\n")
            .with_file("jaas.conf", jaas(PASSWORD))
            .with_env("JVMFLAGS", "-Djava.security.auth.login.config=jaas.conf")
            .with_persistent_files();
    }
    options.with_environment(setup).with_file("zoo.cfg", options.settings.join("\n"))
}

fn jaas(password: &str) -> String {
    let others = Users::NAMES.map(|name| format!(r#"user_{name}="{}""#, Users::password(name))).join(" ");
    format!(r#"Server {{ {LOGIN_MODULE} required user_app="{password}" user_other="hunter3" {others}; }};"#)
}

impl ZooKeeper {
    /// Sets the ACL of the default root. `jaas` is the client's JAAS file.
    fn set_acl(&self, acl: &str, jaas: &str) {
        let server = &self.servers[0];
        std::fs::write(server.directory().join("client.conf"), jaas).unwrap();
        let flags = "-XX:TieredStopAtLevel=1 -Djava.security.auth.login.config=client.conf";
        let mut client = Command::new(ZOOKEEPER.name.replace("zkServer", "zkCli"));
        client.current_dir(server.directory()).env("CLIENT_JVMFLAGS", flags);
        run(client.args(["-server", &server.address().to_string(), "setAcl", "/lock", acl]));
    }
}

#[async_trait]
impl Servers for ZooKeeper {
    fn all(&self) -> &[Server] {
        &self.servers
    }

    fn url(&self, access: &Access) -> String {
        let mut url = access.url("zookeeper");
        if access.userinfo.is_some() {
            url += "?sasl=digest-md5&acl=open";
        }
        url
    }

    async fn set_password(&self, password: &str) {
        for server in &self.servers {
            std::fs::write(server.directory().join("jaas.conf"), jaas(password)).unwrap();
        }
        self.restart(Data::Kept).await;
    }

    async fn add_users(&self) -> Users {
        let jaas = format!(r#"Client {{ {LOGIN_MODULE} required username="app" password="{PASSWORD}"; }};"#);
        self.set_acl("sasl:app:cdrwa,sasl:reader:r,sasl:successor:cdr", &jaas);
        Users::named()
    }

    fn restrict_to_certificate(&self) {
        self.set_acl(&format!("x509:CN={SIGNED_NAME}:cdr"), "");
    }

    fn tls_addresses(&self) -> Vec<SocketAddr> {
        vec![self.tls_port.address()]
    }
}
