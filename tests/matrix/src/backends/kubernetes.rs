//! Deploys a Kubernetes API server.
//!
//! The server always uses TLS. It presents the certificate from the options if there is one, and otherwise lock-lab's
//! certificate. The password of `app` is used as a bearer token.
use std::{fs, slice};

use lock_core::async_trait;
use lock_lab::{Data, Kubernetes, Server, ServerError};

use crate::servers::{Access, Options, PASSWORD, Servers};
use crate::users::Users;

pub(super) async fn start(options: Options<'_>) -> Result<Kubernetes, ServerError> {
    Kubernetes::start_with(|setup| {
        let setup = setup.with_args(options.settings).with_file("users", users(PASSWORD)).with_persistent_files();
        let Some(tls) = options.tls else { return setup };
        let setup = setup.with_args(["--tls-cert-file", &tls.path(), "--tls-private-key-file", &tls.key()]);
        // `AlwaysAllow` authorizes every authenticated user, but does not admit anonymous requests.
        let mutual = ["--client-ca-file", &tls.ca(), "--authorization-mode=AlwaysAllow"];
        if options.is_mutual { setup.with_args(mutual) } else { setup }
    })
    .await
}

/// Returns the lines of the server's token file that define `app` with this token, and the other users.
fn users(token: &str) -> String {
    let others = Users::NAMES.map(|name| format!("{},{name},{name}\n", Users::password(name)));
    format!("{token},app,2,system:masters\n{}", others.concat())
}

#[async_trait]
impl Servers for Kubernetes {
    fn all(&self) -> &[Server] {
        slice::from_ref(&self.api_server)
    }

    fn url(&self, access: &Access) -> String {
        // A bearer token has no user name: `app:TOKEN@` becomes `:TOKEN@`, and `app@` becomes empty.
        let userinfo = access.userinfo.as_deref().unwrap_or_default();
        let token_userinfo = userinfo.trim_start_matches("app").trim_start_matches('@');
        let mut url = format!("kubernetes://{token_userinfo}default?server=https://{}", access.hosts());
        if access.userinfo.is_none() {
            url += &format!("&password_file={}", self.file("admin.token").display());
        }
        if !access.has_tls {
            url += &format!("&ca={}&tls_server_name=127.0.0.1", self.file("ca.pem").display());
        }
        url
    }

    async fn set_password(&self, password: &str) {
        let file = self.api_server.directory().join("users");
        let lines = fs::read_to_string(&file).unwrap();
        let administrator = lines.lines().next().unwrap();
        fs::write(file, format!("{administrator}\n{}", users(password))).unwrap();
        Kubernetes::restart(self).await.unwrap();
    }

    async fn add_users(&self) -> Users {
        for (name, verbs) in [("reader", "get,list,watch"), ("successor", "*")] {
            self.kubectl(&format!("-n default create role {name} --verb={verbs} --resource=leases"), "");
            self.kubectl(&format!("-n default create rolebinding {name} --role={name} --user={name}"), "");
        }
        Users::named()
    }

    async fn restart(&self, data: Data) {
        assert_eq!(data, Data::Kept);
        Kubernetes::restart(self).await.unwrap();
    }
}
