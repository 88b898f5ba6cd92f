//! Starts TLS and authenticates. mysql_common provides the packets and the authentication methods.
use lock_core::{Error, ErrorKind, Result};
use lock_net::{Stream, TlsLoader};
use mysql_common::auth::plugins::{self, AuthProc, ChallengeResponsePlugin, Context};
use mysql_common::collations::CollationId;
use mysql_common::constants::{CapabilityFlags, DEFAULT_MAX_ALLOWED_PACKET};
use mysql_common::io::ParseBuf;
use mysql_common::packets::{AuthPlugin, AuthSwitchRequest, HandshakePacket, HandshakeResponse, SslRequest};
use mysql_common::proto::MySerialize;

use crate::config::MySqlConfig;
use crate::connection::{Connection, OK};
use crate::error::invalid_response;

const MAX_PACKET: u32 = DEFAULT_MAX_ALLOWED_PACKET as u32;

/// The first bytes of the server's packets during authentication.
const MORE_DATA: u8 = 1;
const SWITCH_METHOD: u8 = 0xfe;

/// The server version for which mysql_common builds the handshake response. Any version that supports utf8mb4 will do.
const VERSION: (u16, u16, u16) = (8, 0, 0);

/// The capabilities that the client wants. It requests only those of them that the server offers.
const CAPABILITIES: CapabilityFlags = CapabilityFlags::CLIENT_PROTOCOL_41
    .union(CapabilityFlags::CLIENT_LONG_PASSWORD)
    .union(CapabilityFlags::CLIENT_SECURE_CONNECTION)
    .union(CapabilityFlags::CLIENT_TRANSACTIONS)
    .union(CapabilityFlags::CLIENT_CONNECT_WITH_DB)
    .union(CapabilityFlags::CLIENT_PLUGIN_AUTH)
    .union(CapabilityFlags::CLIENT_MULTI_STATEMENTS)
    .union(CapabilityFlags::CLIENT_MULTI_RESULTS);

/// Returns an authenticated connection. `host` is `None` for a Unix socket, which needs no TLS.
pub(crate) async fn handshake(
    stream: Stream,
    host: Option<&str>,
    config: &MySqlConfig,
    certificates: &TlsLoader,
    user: &str,
    password: &str,
) -> Result<Connection> {
    let mut connection = Connection::new(stream);
    let packet = connection.receive().await?;
    let greeting: HandshakePacket<'_> = ParseBuf(&packet).parse(()).map_err(|_| invalid_response())?;
    let mut flags = CAPABILITIES & greeting.capabilities();
    if !flags.contains(CapabilityFlags::CLIENT_PROTOCOL_41) {
        return Err(invalid_response());
    }
    connection.batches = flags.contains(CapabilityFlags::CLIENT_MULTI_STATEMENTS);
    let mut exchange = Exchange {
        password,
        nonce: greeting.nonce(),
        is_socket: host.is_none(),
        has_tls: false,
        allows_cleartext: config.allows_cleartext,
    };

    let is_tls_offered = greeting.capabilities().contains(CapabilityFlags::CLIENT_SSL);
    let tls = match host {
        Some(host) => config.tls.load(certificates, host, is_tls_offered).await?,
        None => None,
    };
    if let Some(tls) = tls {
        flags |= CapabilityFlags::CLIENT_SSL;
        connection.send(&encode(&SslRequest::new(flags, MAX_PACKET, CollationId::UTF8MB4_GENERAL_CI as u8))).await?;
        connection = connection.start_tls(&tls).await?;
        exchange.has_tls = true;
    }

    // Start with one of the two common methods. If the account uses another method, the server requests a switch.
    let plugin = match greeting.auth_plugin() {
        Some(AuthPlugin::CachingSha2Password) => AuthPlugin::CachingSha2Password,
        _ => AuthPlugin::MysqlNativePassword,
    };
    let mut method = exchange.method(&plugin)?;
    let proof = exchange.respond(&mut method, &exchange.nonce)?;
    let user = Some(user.as_bytes());
    let database = Some(config.database.as_bytes());
    let plugin = if flags.contains(CapabilityFlags::CLIENT_PLUGIN_AUTH) { Some(plugin) } else { None };
    let login = HandshakeResponse::new(proof, VERSION, user, database, plugin, flags, None, MAX_PACKET);
    connection.send(&encode(&login)).await?;
    finish_authentication(&mut connection, exchange, method).await?;
    Ok(connection)
}

/// Responds to challenges, and to requests to switch the method, until the server accepts or rejects the client.
async fn finish_authentication(
    connection: &mut Connection,
    mut exchange: Exchange<'_>,
    mut method: AuthProc,
) -> Result<()> {
    loop {
        let response = match &connection.receive().await?[..] {
            [OK, ..] => return Ok(()),
            packet @ [SWITCH_METHOD, ..] => {
                let switch: AuthSwitchRequest<'_> = ParseBuf(packet).parse(()).map_err(|_| invalid_response())?;
                method = exchange.method(&switch.auth_plugin())?;
                exchange.nonce = switch.plugin_data().into();
                exchange.respond(&mut method, &exchange.nonce)?
            }
            [MORE_DATA, challenge @ ..] => exchange.respond(&mut method, challenge)?,
            challenge => exchange.respond(&mut method, challenge)?,
        };
        if let Some(response) = response {
            connection.send(&response).await?;
        }
    }
}

fn encode(packet: &impl MySerialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    packet.serialize(&mut bytes);
    bytes
}

/// The inputs of an authentication method.
struct Exchange<'a> {
    password: &'a str,
    nonce: Vec<u8>,
    is_socket: bool,
    has_tls: bool,
    allows_cleartext: bool,
}

impl Exchange<'_> {
    fn method(&self, plugin: &AuthPlugin<'_>) -> Result<AuthProc> {
        use AuthPlugin::{CachingSha2Password, Ed25519, MysqlClearPassword, MysqlNativePassword, Sha256Password};

        let refuse = |problem: &str| {
            let name = String::from_utf8_lossy(plugin.as_bytes());
            Err(Error::new(ErrorKind::Denied, format!("the authentication method {name:.64} {problem}")))
        };
        let may_send_password = self.has_tls || self.is_socket || self.allows_cleartext;
        if *plugin == MysqlClearPassword && !may_send_password {
            return refuse("requires TLS; for a proxy on this host, such as an IAM sidecar, set allow_cleartext=true");
        }
        let is_supported =
            matches!(plugin, CachingSha2Password | Ed25519 | MysqlClearPassword | MysqlNativePassword | Sha256Password);
        match plugin.init() {
            Ok(method) if is_supported => Ok(method),
            _ => refuse("is not supported; use caching_sha2_password, ed25519 or mysql_native_password"),
        }
    }

    fn respond(&self, method: &mut AuthProc, challenge: &[u8]) -> Result<Option<Vec<u8>>> {
        match method.run(self, challenge) {
            Ok(response) => Ok(response.data().map(Vec::from)),
            Err(plugins::Error::Other(_)) => Err(Error::new(ErrorKind::Denied, "a password this long requires TLS")),
            Err(error) => Err(Error::new(ErrorKind::Denied, format!("authentication failed: {error}"))),
        }
    }
}

impl Context for &Exchange<'_> {
    fn pass(&self) -> &[u8] {
        self.password.as_bytes()
    }

    fn is_ipc_transport(&self) -> bool {
        self.is_socket
    }

    fn is_tls_transport(&self) -> bool {
        self.has_tls
    }

    fn scramble(&self) -> &[u8] {
        &self.nonce
    }

    fn server_key_pem(&self) -> Option<&[u8]> {
        None
    }
}
