use std::time::Duration;

use lock_core::{LockUrl, Password, Result, Secret, Tls};
use lock_net::http::Endpoint;
use lock_net::{HAS_TLS, merge_tls, tls_settings};
use object_store::path::Path;

/// S3 limits an object's key to 1,024 bytes. This limit on the prefix leaves room for a lock's name.
const MAX_PREFIX_BYTES: usize = 700;

/// The bucket and prefix of an [`S3Backend`](crate::S3Backend), and its options.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct S3Config {
    pub(crate) bucket: String,
    pub(crate) prefix: Path,
    pub(crate) region: Option<String>,
    pub(crate) endpoint: Option<Endpoint>,
    pub(crate) path_style: Option<bool>,
    pub(crate) keys: Option<AccessKey>,
    pub(crate) tls: Tls,
    /// Set by [`with_tls`](Self::with_tls). The setter cannot check for `https://` itself, because the endpoint is
    /// known only once the environment has been read.
    pub(crate) requires_tls: bool,
    pub(crate) uses_proxy: Option<bool>,
    pub(crate) sse: Option<String>,
    pub(crate) sse_kms_key: Option<String>,
    pub(crate) clock_skew: Duration,
}

/// The keys in the configuration itself, as opposed to those of the environment.
#[derive(Clone, Debug)]
pub(crate) struct AccessKey {
    /// The access key ID. It is empty if the password provider is expected to supply it.
    pub(crate) id: Secret,
    pub(crate) secret: Password,
    /// The source of the keys, such as "the URL". A finding shows it after the words "the keys are from".
    pub(crate) origin: &'static str,
}

impl S3Config {
    /// Parses `s3://BUCKET/PREFIX` and its options. It reads no file and no environment variable.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if the bucket, the prefix or an option is invalid.
    pub fn from_url(url: &LockUrl) -> Result<Self> {
        let mut settings = url.settings();
        let bucket = match settings.hosts() {
            [host] if host.port().is_none() && is_bucket(host.name()) => host.name().to_owned(),
            _ => return Err(settings.invalid("expected s3://BUCKET/PREFIX; a server goes in ?endpoint=https://HOST")),
        };
        let prefix = Path::parse(settings.path()).ok().filter(|prefix| prefix.as_ref().len() <= MAX_PREFIX_BYTES);
        let expected = format!("at most {MAX_PREFIX_BYTES} bytes, and no segment that is empty, \".\" or \"..\"");
        let config = Self {
            bucket,
            prefix: prefix.ok_or_else(|| settings.invalid(format!("invalid prefix: expected {expected}")))?,
            region: settings.text("region").map(str::to_owned),
            endpoint: settings.parse("endpoint", "https://HOST[:PORT]")?,
            path_style: settings.flag("path_style")?,
            keys: settings.login()?.map(|(id, secret)| AccessKey { id: Secret::new(id), secret, origin: "the URL" }),
            tls: if HAS_TLS { tls_settings(&mut settings)? } else { settings.tls()? },
            requires_tls: false,
            uses_proxy: settings.flag("proxy")?,
            sse: settings.text("sse").map(str::to_owned),
            sse_kms_key: settings.text("sse_kms_key").map(str::to_owned),
            clock_skew: lock_record::clock_skew(&mut settings, Duration::from_secs(1))?,
        };

        let is_valid_encryption = match config.sse.as_deref() {
            Some("aws:kms") => true,
            Some("AES256") | None => config.sse_kms_key.is_none(),
            Some(_) => false,
        };
        if !is_valid_encryption {
            return Err(settings.invalid("expected sse=AES256, or sse=aws:kms with an optional sse_kms_key"));
        }
        settings.name_location("the path");
        settings.refuse_lock_delay("remove it: S3 keeps its objects across a restart")?;
        settings.finish()?;
        Ok(config)
    }

    /// Requires TLS for the connections to the bucket. An earlier CA file and server name still apply, unless `tls` has
    /// its own or turns verification off. The other TLS settings are replaced. Without any CA file, `AWS_CA_BUNDLE` and
    /// the profile's `ca_bundle` apply. The services that issue keys are not affected.
    ///
    /// If the URL, a variable or the profile selects an endpoint with `http://`, each call of the backend fails with
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig).
    ///
    /// URL: the options `ca`, `cert`, `key`, `tls_server_name` and `tls_verify`.
    #[must_use]
    pub fn with_tls(mut self, tls: Tls) -> Self {
        self.tls = merge_tls(Some(&self.tls), tls);
        self.requires_tls = true;
        self
    }

    /// Signs requests with the access key ID `user` and the secret access key `password`, instead of the keys from the
    /// URL or the environment. A [provider](Password::Provider) may return another ID, and a session token.
    ///
    /// As with keys in the URL, the endpoint in an AWS profile then no longer applies. **Set the URL's `endpoint`
    /// instead.** Otherwise this client uses a different server from the clients that get their keys from the profile.
    ///
    /// URL: `KEY_ID:SECRET@`, or `KEY_ID@` with the option `password_file`.
    #[must_use]
    pub fn with_login(mut self, user: impl Into<String>, password: Password) -> Self {
        self.keys = Some(AccessKey { id: Secret::new(user), secret: password, origin: "the application" });
        self
    }
}

fn is_bucket(name: &str) -> bool {
    name.len() <= 255 && name.split('.').all(is_label) && !name.ends_with(".amazonaws.com")
}

pub(crate) fn is_label(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}
