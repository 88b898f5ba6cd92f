use lock_core::async_trait;
use lock_lab::{Port, Server, ServerError, Setup, mysql, mysql_query};

use crate::servers::{Access, Options, PASSWORD, Servers};
use crate::users::Users;

struct MySql {
    server: Server,
}

pub(super) async fn start(options: Options<'_>) -> Result<impl Servers + use<>, ServerError> {
    let server = Server::start(|port| setup(port, options)).await?;
    if options.has_password {
        let sql = format!("CREATE USER app IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON shop.* TO app");
        mysql_query(server.address(), &sql).await.unwrap();
    }
    if options.is_mutual {
        mysql_query(server.address(), "ALTER USER CURRENT_USER() REQUIRE X509").await.unwrap();
    }
    Ok(MySql { server })
}

fn setup(port: Port, options: Options<'_>) -> Setup {
    let setup = options.with_environment(mysql(port).with_args(options.settings));
    let Some(tls) = options.tls else { return setup };
    setup.with_args(["--ssl-cert", &tls.path(), "--ssl-key", &tls.key(), "--ssl-ca", &tls.ca()])
}

#[async_trait]
impl Servers for MySql {
    fn all(&self) -> &[Server] {
        std::slice::from_ref(&self.server)
    }

    fn url(&self, access: &Access) -> String {
        format!("mysql://{}{}/shop", access.userinfo.as_deref().unwrap_or("root@"), access.hosts())
    }

    async fn set_password(&self, password: &str) {
        mysql_query(self.server.address(), &format!("ALTER USER app IDENTIFIED BY '{password}'")).await.unwrap();
    }

    async fn add_users(&self) -> Users {
        let users = Users::NAMES.map(|name| format!("CREATE USER {name} IDENTIFIED BY '{}';", Users::password(name)));
        // A user needs some permission in the database to log in.
        let grants = "GRANT CREATE TEMPORARY TABLES ON shop.* TO stranger; GRANT SELECT ON shop.* TO reader;
            GRANT SELECT, INSERT, UPDATE, DELETE ON fencelock_records TO successor";
        mysql_query(self.server.address(), &(users.concat() + grants)).await.unwrap();
        Users::named()
    }
}
