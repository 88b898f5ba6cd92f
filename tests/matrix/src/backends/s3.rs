//! Deploys MinIO. If the options ask for a password, MinIO's root user is `app`.
use std::process::Command;

use lock_core::{Credentials, async_trait};
use lock_lab::{Data, MINIO_KEYS, Port, Probe, Server, ServerError, Setup, minio};

use crate::assertions::until;
use crate::servers::{Access, Options, PASSWORD, Servers};
use crate::users::Users;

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

impl Minio {
    /// Returns temporary keys of `app`, which allow only the `actions`: a JSON list without its brackets.
    fn assume_role(&self, actions: &str) -> Credentials {
        let statement = format!(r#"{{"Effect":"Allow","Action":[{actions}],"Resource":"arn:aws:s3:::*"}}"#);
        let policy = format!(r#"Policy={{"Version":"2012-10-17","Statement":[{statement}]}}"#);
        let mut curl = Command::new("curl");
        curl.args("-q --silent --fail --noproxy * --max-time 60 --aws-sigv4 aws:amz:us-east-1:sts".split(' '));
        curl.args(["--user", &format!("app:{PASSWORD}"), "--data", "Action=AssumeRole&Version=2011-06-15"]);
        let output = curl.args(["--data-urlencode", &policy, &format!("http://{}/", self.server.address())]).output();
        let response = String::from_utf8(output.unwrap().stdout).unwrap();
        let field = |name: &str| response.split(&format!("<{name}>")).nth(1).unwrap().split('<').next().unwrap();
        let keys = Credentials::new(field("SecretAccessKey")).with_user(field("AccessKeyId"));
        keys.with_session_token(field("SessionToken"))
    }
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

    async fn add_users(&self) -> Users {
        Users {
            stranger: self.assume_role(r#""s3:ListAllMyBuckets""#),
            reader: self.assume_role(r#""s3:GetObject","s3:ListBucket""#),
            successor: self.assume_role(r#""s3:*""#),
        }
    }
}
