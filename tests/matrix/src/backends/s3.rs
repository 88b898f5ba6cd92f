//! Deploys MinIO. If the options ask for a password, MinIO's root user is `app`.
use std::process::Command;

use lock_core::async_trait;
use lock_lab::{Data, MINIO_KEYS, Port, Probe, Server, ServerError, Setup, minio};

use crate::assertions::until;
use crate::servers::{Access, Options, PASSWORD, Servers};

struct Minio {
    server: Server,
}

pub(super) async fn start(options: Options<'_>) -> Result<impl Servers + use<>, ServerError> {
    let server = Server::start(|port| setup(port, options)).await?;
    if options.tls.is_some() {
        // A `Probe` cannot speak TLS, so check the server's health with openssl.
        let request = r"printf 'GET /minio/health/cluster HTTP/1.0\r\nHost: localhost\r\n\r\n'";
        let check = format!("{request} | openssl s_client -quiet -connect {} | grep '200 OK'", server.address());
        until(async || Command::new("sh").args(["-c", &check]).output().unwrap().status.success()).await;
    }
    Ok(Minio { server })
}

fn setup(port: Port, options: Options<'_>) -> Setup {
    let (user, password) = if options.has_password { ("app", PASSWORD) } else { MINIO_KEYS };
    let setup = minio(port)
        .with_args(options.settings)
        .with_env("MINIO_ROOT_USER", user)
        .with_env("MINIO_ROOT_PASSWORD_FILE", "root-password")
        .with_file("root-password", password)
        .with_persistent_files();
    let setup = options.with_environment(setup);
    let Some(tls) = options.tls else { return setup };
    setup
        .with_file("certs/public.crt", std::fs::read_to_string(tls.path()).unwrap())
        .with_file("certs/private.key", std::fs::read_to_string(tls.key()).unwrap())
        // The server responds to plain HTTP with an error that mentions HTTPS.
        .with_probe(Probe::new("GET / HTTP/1.0\r\n\r\n", "HTTPS"))
}

#[async_trait]
impl Servers for Minio {
    fn all(&self) -> &[Server] {
        std::slice::from_ref(&self.server)
    }

    fn url(&self, access: &Access) -> String {
        let location = format!("shop/ci?endpoint={}://{}", access.scheme("http"), access.hosts());
        let password_file = self.server.directory().join("root-password");
        let (access_key, _) = MINIO_KEYS;
        match &access.userinfo {
            Some(userinfo) => format!("s3://{userinfo}{location}"),
            None => format!("s3://{access_key}@{location}&password_file={}", password_file.display()),
        }
    }

    async fn set_password(&self, password: &str) {
        std::fs::write(self.server.directory().join("root-password"), password).unwrap();
        self.restart(Data::Kept).await;
    }
}
