use std::future::poll_fn;
use std::io;
use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;

use lock_core::internal::{read_pem, show_path};
use lock_core::{Address, Error, ErrorKind, Result, Secret, Tls, read_files};
use redis::aio::{AsyncPushSender, MultiplexedConnection};
use redis::{AsyncConnectionConfig, ProtocolVersion, RedisConnectionInfo};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{AbortHandle, coop};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::RedisConfig;
use crate::config::Endpoint;
use crate::error::{classify_handshake, is_of_tls};

/// How long it may take to connect and log in. Half a second is enough for four round trips to the other side of the
/// earth. But if the first packet is lost, the kernel waits for a second before it sends it again.
const LIMIT: Duration = Duration::from_secs(2);

/// How many commands may wait to be written. Any more would only wait elsewhere.
const QUEUE: usize = 1024;

/// A connection that is logged in, and the task that drives it until this is dropped.
pub(crate) struct Wire {
    pub(crate) redis: MultiplexedConnection,
    /// Each request that is under way has a clone.
    pub(crate) requests: Arc<()>,
    driver: AbortHandle,
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

pub(crate) async fn dial(config: &RedisConfig, pushes: impl AsyncPushSender) -> Result<Wire> {
    let dialed = timeout(LIMIT, open(config, pushes)).await;
    dialed
        .unwrap_or_else(|_| Err(Error::new(ErrorKind::Unavailable, format!("it did not answer within {LIMIT:?}"))))
        // No command about a lock was sent.
        .map_err(|error| error.without_effect().in_context(format_args!("connecting to {}", config.endpoint)))
}

async fn open(config: &RedisConfig, pushes: impl AsyncPushSender) -> Result<Wire> {
    match &config.endpoint {
        Endpoint::Unix(path) => log_in(config, UnixStream::connect(path).await.map_err(unreachable)?, pushes).await,
        Endpoint::Tcp { server: Address { host, port }, tls } => {
            let stream = TcpStream::connect((host.as_str(), *port)).await.map_err(unreachable)?;
            // Nagle's algorithm would hold back a command until the answer to the one before.
            stream.set_nodelay(true).map_err(unreachable)?;
            match tls {
                None => log_in(config, stream, pushes).await,
                Some(tls) => {
                    let name = ServerName::try_from(host.clone())
                        .map_err(|error| Error::new(ErrorKind::InvalidConfig, format!("host {host:?}: {error}")))?;
                    let tls = tls.clone();
                    let connector = TlsConnector::from(Arc::new(read_files(move || trust(&tls)).await?));
                    log_in(config, connector.connect(name, stream).await.map_err(unreachable)?, pushes).await
                }
            }
        }
    }
}

async fn log_in(
    config: &RedisConfig,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    pushes: impl AsyncPushSender,
) -> Result<Wire> {
    let mut login = RedisConnectionInfo::default()
        .set_db(config.database.into())
        // With this protocol, messages about releases come over the same connection as the answers to commands.
        .set_protocol(ProtocolVersion::RESP3)
        .set_skip_set_lib_name();
    if let Some(user) = &config.user {
        login = login.set_username(user.expose());
    }
    let (password, hint) = read_password(config).await?;
    // Without a password, the crate would skip authentication and ignore the user.
    if config.password.is_some() || config.user.is_some() {
        login = login.set_password(password.expose());
    }
    // A user without a password may be a misplaced password.
    let secret = config.user.as_ref().filter(|_| password.expose().is_empty()).unwrap_or(&password);
    let settings = AsyncConnectionConfig::new()
        // Each request has its own limit.
        .set_response_timeout(None)
        .set_pipeline_buffer_size(QUEUE)
        .set_push_sender(pushes);
    let dialed = MultiplexedConnection::new_with_config(&login, stream, settings).await;
    let (redis, driver) = dialed.map_err(|error| classify_handshake(error, secret).with_rejection_hint(hint))?;
    let requests = Arc::new(());
    let driver = tokio::spawn(drive(driver, Arc::downgrade(&requests))).abort_handle();
    Ok(Wire { redis, requests, driver })
}

/// Returns the password, which is empty if there is none, and a hint in case the server rejects it.
async fn read_password(config: &RedisConfig) -> Result<(Secret, Option<&'static str>)> {
    let Some(source) = config.password.clone() else {
        let hint = "there is a user and no password; a password alone needs a colon, as in redis://:password@host";
        return Ok((Secret::new(""), config.user.is_some().then_some(hint)));
    };
    read_files(move || source.read_with_hint()).await
}

/// Drives a connection, and takes its turns when that is best for the callers.
///
/// If there are several callers, it waits for all that are ready now, so that their requests are sent together. That
/// costs both sides less than one write for each.
///
/// If there is only one, nothing should come between an answer and the next request. On a multi-threaded runtime, a
/// task that is woken runs at once, in the same turn as the task that woke it. But that works only three times in a
/// row, and here it takes four: keeper, caller, keeper, and the driver again. The last one would wake another thread.
/// So the driver uses up its turn, and the keeper begins a new one.
async fn drive(driver: impl Future<Output = ()>, requests: Weak<()>) {
    let mut driver = pin!(driver);
    let is_shared = Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread;
    let mut gave_way = false;
    poll_fn(|cx| {
        // One of them belongs to the connection.
        let has_several = requests.strong_count() > 2;
        gave_way = has_several && !gave_way;
        if gave_way {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let ended = driver.as_mut().poll(cx);
        while is_shared && !has_several && coop::has_budget_remaining() {
            if let Poll::Ready(unit) = coop::poll_proceed(cx) {
                unit.made_progress();
            }
        }
        ended
    })
    .await;
}

fn trust(tls: &Tls) -> Result<ClientConfig> {
    let mut roots = RootCertStore::empty();
    match tls.ca() {
        Some(file) => {
            for certificate in certificates(file)? {
                roots.add(certificate).map_err(|error| unreadable(file, &error))?;
            }
        }
        // Certificates of the system that can't be read are left out.
        None => _ = roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs),
    }
    if roots.is_empty() {
        let message = "there is no certificate to trust; name a file with the option \"ca\"";
        return Err(Error::new(ErrorKind::InvalidConfig, message));
    }
    // A provider of its own, since the program may have set none for the process, or have two to choose from.
    let builder = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the provider has ciphers for the default protocols")
        .with_root_certificates(roots);
    match tls.identity() {
        None => Ok(builder.with_no_client_auth()),
        Some((certificate, key)) => {
            let private = PrivateKeyDer::from_pem_slice(read_pem(key)?.as_bytes()).map_err(|_| invalid_pem(key))?;
            builder.with_client_auth_cert(certificates(certificate)?, private).map_err(|error| unreadable(key, &error))
        }
    }
}

fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>> {
    CertificateDer::pem_slice_iter(read_pem(file)?.as_bytes()).collect::<Result<_, _>>().map_err(|_| invalid_pem(file))
}

/// Replaces the parser's error, which can quote a private key.
fn invalid_pem(file: &Path) -> Error {
    let message = format!("invalid PEM file {}: expected certificates or an unencrypted key", show_path(file));
    Error::new(ErrorKind::InvalidConfig, message)
}

fn unreadable(file: &Path, error: &dyn std::error::Error) -> Error {
    Error::new(ErrorKind::InvalidConfig, format!("{}: {error}", file.display()))
}

fn unreachable(error: io::Error) -> Error {
    let is_refused = error.kind() == io::ErrorKind::PermissionDenied || is_of_tls(&error);
    let kind = if is_refused { ErrorKind::Denied } else { ErrorKind::Unavailable };
    Error::new(kind, error.to_string()).with_source(error)
}
