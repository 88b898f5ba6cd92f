use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{Port, Probe, Program, Setup};

/// The connection pooler PgBouncer.
pub const PGBOUNCER: Program = Program { name: "/usr/sbin/pgbouncer", package: "pgbouncer" };

/// The load balancer Pgpool-II.
pub const PGPOOL: Program = Program { name: "/usr/sbin/pgpool", package: "pgpool2" };

/// The PostgreSQL server.
pub const POSTGRES: Program = Program { name: "postgres", package: "postgresql" };

/// Sets `$user` to a command prefix that drops root's privileges, because PostgreSQL and PgBouncer refuse to run as
/// root. Changing the user clears the parent-death signal, so the prefix requests that signal again.
const AS_ORDINARY_USER: &str = r#"
    user=
    if [ "$(id -u)" -eq 0 ]; then
        chmod a+x .. && chown -R nobody . || exit
        user="setpriv --reuid nobody --regid $(id -g nobody) --clear-groups --pdeathsig KILL"
    fi
    find . -maxdepth 1 -name '*.key' -exec chmod 600 {} +
"#;

/// Creates the data directory if there is none. `initdb` takes a second, so its result is cached for each user and each
/// installation.
const INITIALIZE: &str = r#"
    bin=$(dirname "$(realpath "$0")")
    cache=${TMPDIR:-/tmp}/lock-lab-initdb-$(id -u)-$(stat -c %d-%i-%Y "$bin/postgres").tar
    if [ -d data ]; then
        rm -f data/postmaster.pid
    elif [ -n "$LOCK_LAB_PRIMARY" ]; then
        $user "$bin/pg_basebackup" -D data -d "$LOCK_LAB_PRIMARY" --checkpoint fast --no-sync -R || exit
    elif [ -O "$cache" ]; then
        tar -xf "$cache" || exit
    else
        $user "$bin/initdb" -D data -U postgres -A trust -E UTF8 --locale C --no-sync --wal-segsize 1 || exit
        new=$(mktemp) && tar -cf "$new" data && mv "$new" "$cache" || rm -f "$new"
    fi
"#;

const EXECUTE: &str = r#"exec $user "$0" "$@""#;

const CLIENT_AUTHENTICATION: &str = "
local all all trust
host all,replication postgres 127.0.0.0/8 trust
host all all 127.0.0.0/8 scram-sha-256
";

/// Returns the setup for a PostgreSQL server. Arguments added later override the defaults.
///
/// The superuser `postgres` needs no password, and other roles use SCRAM. To replace these rules, add a file to the
/// setup and pass its path with `-c hba_file=`.
///
/// The server has a Unix socket in its directory, and stores its data in the subdirectory `data`. Files that end in
/// `.key` get the permissions that PostgreSQL requires for a private key. If the test runs as root, the server runs as
/// `nobody`.
pub fn postgres(port: Port) -> Setup {
    let settings = [
        &format!("port={}", port.number()),
        "listen_addresses=127.0.0.1",
        "unix_socket_directories=..",
        "hba_file=pg_hba.conf",
        "password_encryption=scram-sha-256",
        "max_connections=600",
        "shared_buffers=32MB",
        "dynamic_shared_memory_type=mmap",
    ];
    let mut setup = Setup::new(POSTGRES, port)
        .with_args(["-D", "data"])
        .with_args(settings.into_iter().flat_map(|setting| ["-c", setting]))
        .with_file("pg_hba.conf", CLIENT_AUTHENTICATION)
        .with_probe(probe());
    setup.launcher = Some([AS_ORDINARY_USER, INITIALIZE, EXECUTE].concat());
    setup.has_workers = true;
    setup.cleanup = Some(remove_shared_memory);
    setup
}

/// Returns the setup for a standby that streams from the server at `primary`. Its `application_name` is `standby`.
pub fn postgres_standby(port: Port, primary: SocketAddr) -> Setup {
    let primary = format!("host={} port={} user=postgres application_name=standby", primary.ip(), primary.port());
    postgres(port).with_env("LOCK_LAB_PRIMARY", primary)
}

/// Returns the setup for a PgBouncer in transaction mode, which accepts the user `postgres` without a password.
///
/// Add settings with [`Setup::with_file`] and the path `pgbouncer.ini`.
pub fn pgbouncer(port: Port, server: SocketAddr) -> Setup {
    let settings = format!(
        "[databases]\n* = host={} port={}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {}\n\
         unix_socket_dir =\npool_mode = transaction\nmax_client_conn = 1000\nauth_type = trust\nauth_file = users\n\
         server_login_retry = 0\n",
        server.ip(),
        server.port(),
        port.number(),
    );
    let mut setup = Setup::new(PGBOUNCER, port)
        .with_args(["pgbouncer.ini"])
        .with_file("pgbouncer.ini", settings)
        .with_file("users", "\"postgres\" \"\"\n")
        .with_probe(probe());
    setup.launcher = Some([AS_ORDINARY_USER, EXECUTE].concat());
    setup
}

/// Returns the setup for a Pgpool-II that accepts 16 clients. It sends every query that it considers read-only to
/// `standby`, no matter how far the standby lags.
pub fn pgpool(port: Port, primary: SocketAddr, standby: SocketAddr) -> Setup {
    let mut settings = format!(
        "backend_clustering_mode = 'streaming_replication'\nlisten_addresses = '127.0.0.1'\nport = {}\n\
         socket_dir = '.'\npcp_listen_addresses = ''\npcp_socket_dir = '.'\npid_file_name = 'pid'\nlogdir = '.'\n\
         pool_passwd = ''\nnum_init_children = 16\nsr_check_user = 'postgres'\nsr_check_period = 0\n\
         allow_sql_comments = on\n",
        port.number(),
    );
    for (index, server) in [primary, standby].into_iter().enumerate() {
        let host = server.ip();
        let port = server.port();
        settings += &format!("backend_hostname{index} = '{host}'\nbackend_port{index} = {port}\n");
        // The index also serves as the weight. The primary gets the weight 0, so all reads go to the standby.
        settings += &format!("backend_weight{index} = {index}\n");
    }
    let mut setup = Setup::new(PGPOOL, port)
        .with_args(["-n", "-f", "pgpool.conf", "-F", "pcp.conf"])
        .with_file("pgpool.conf", settings)
        .with_file("pcp.conf", "")
        .with_probe(probe());
    setup.has_workers = true;
    setup
}

/// Returns a `psql` command that connects to the server at `address` as the superuser, prints only values, and stops
/// at the first error.
pub fn psql(address: SocketAddr) -> Command {
    let mut psql = Command::new(psql_beside_server().unwrap_or_else(|| PathBuf::from("psql")));
    psql.args(["-XAtq", "-v", "ON_ERROR_STOP=1", &format!("postgres://postgres@{address}/postgres")]);
    psql
}

fn psql_beside_server() -> Option<PathBuf> {
    let server = POSTGRES.find().ok()?.canonicalize().ok()?;
    Some(server.with_file_name("psql"))
}

/// Sends a startup message. A server that accepts connections responds with an authentication message.
fn probe() -> Probe {
    Probe::new("\0\0\0\x17\0\x03\0\0user\0postgres\0\0", "R\0\0\0")
}

/// Removes the System V shared memory segment that a killed server leaves behind. The kernel allows only 4096 segments.
fn remove_shared_memory(directory: &Path) {
    let lock_file = fs::read_to_string(directory.join("data/postmaster.pid")).unwrap_or_default();
    // The seventh line holds the segment's key and ID.
    if let Some(id) = lock_file.lines().nth(6).and_then(|line| line.split_whitespace().nth(1)) {
        let _ = Command::new("ipcrm").args(["-m", id]).output();
    }
}
