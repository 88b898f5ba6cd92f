use lock_core::async_trait;
use lock_lab::{Port, Server, ServerError, Setup, postgres, psql};

use crate::servers::{Access, Options, PASSWORD, Servers, run};
use crate::users::Users;

struct Postgres {
    server: Server,
}

pub(super) async fn start(options: Options<'_>) -> Result<impl Servers + use<>, ServerError> {
    let server = Server::start(|port| setup(port, options)).await?;
    if options.has_password {
        run(psql(server.address()).args(["-c", &format!("CREATE USER app SUPERUSER PASSWORD '{PASSWORD}'")]));
    }
    Ok(Postgres { server })
}

fn setup(port: Port, options: Options<'_>) -> Setup {
    let mut setup = options.with_environment(postgres(port).with_args(options.settings));
    if let Some(tls) = options.tls {
        setup =
            setup.with_file("tls.key", tls.bundle()).with_file("ca.pem", std::fs::read_to_string(tls.ca()).unwrap());
        setup = setup.with_args(["--ssl=on", "--ssl-cert-file=../tls.key", "--ssl-key-file=../tls.key"]);
    }
    if options.is_mutual {
        setup = setup.with_file("tls.conf", "hostssl all all all trust clientcert=verify-ca\nhost all all all trust");
        setup = setup.with_args(["--hba-file=tls.conf", "--ssl-ca-file=../ca.pem"]);
    }
    setup
}

#[async_trait]
impl Servers for Postgres {
    fn all(&self) -> &[Server] {
        std::slice::from_ref(&self.server)
    }

    fn url(&self, access: &Access) -> String {
        format!("postgres://{}{}/postgres", access.userinfo.as_deref().unwrap_or("postgres@"), access.hosts())
    }

    async fn set_password(&self, password: &str) {
        run(psql(self.server.address()).args(["-c", &format!("ALTER USER app PASSWORD '{password}'")]));
    }

    async fn add_users(&self) -> Users {
        let users = Users::NAMES.map(|name| format!("CREATE USER {name} PASSWORD '{}';", Users::password(name)));
        let grants = "GRANT USAGE ON SCHEMA fencelock TO reader, successor;
            GRANT SELECT ON ALL TABLES IN SCHEMA fencelock TO reader;
            GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA fencelock TO successor";
        run(psql(self.server.address()).args(["-c", &(users.concat() + grants)]));
        Users::named()
    }
}
