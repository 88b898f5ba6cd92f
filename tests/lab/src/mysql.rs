use std::io;
use std::net::SocketAddr;

use tokio::process::Command;

use crate::{Port, Probe, Program, Setup};

/// The MariaDB server.
pub const MARIADB: Program = Program { name: "/usr/sbin/mariadbd", package: "mariadb-server-core" };

/// Initializes the data directory if there is none, and executes the server. `$0` is the path of MariaDB.
///
/// The initialization takes seconds, so its result is cached for each user and each installation.
///
/// Each server gets its own `TMPDIR`, because a server that starts would delete the temporary files of other servers in
/// a shared one.
const LAUNCH: &str = r#"
    server=${LOCK_TEST_MYSQLD:-$0}
    cache=${TMPDIR:-/tmp}/lock-lab-mysql-$(id -u)-$(stat -c %d-%i-%Y "$server").tar
    export TMPDIR=$PWD
    if [ "$server" = "$0" ]; then
        options=--innodb-log-file-size=8M
        initialize="mariadb-install-db --no-defaults --auth-root-authentication-method=normal --skip-test-db --force"
    else
        options="--innodb-redo-log-capacity=32M --mysqlx=OFF"
        initialize="$server --no-defaults --initialize-insecure"
    fi
    if [ ! -d data ] && [ -O "$cache" ]; then
        tar -xf "$cache" || exit
    elif [ ! -d data ]; then
        $initialize --datadir="$PWD/data" $options || exit
        new=$(mktemp) && tar -cf "$new" --exclude auto.cnf data && mv "$new" "$cache"
    fi
    exec "$server" --no-defaults --user="$(id -un)" --datadir="$PWD/data" --socket="$PWD/mysql.sock" \
        --init-file="$PWD/init.sql" $options "$@"
"#;

/// Returns the setup for a MariaDB server, or for the MySQL server whose path is in `LOCK_TEST_MYSQLD`.
///
/// The server has the default settings, except for a smaller redo log. It has the empty database `shop`, and the user
/// `root` without a password. Its Unix socket is `mysql.sock` in its directory.
pub fn mysql(port: Port) -> Setup {
    let number = port.number();
    let mut setup = Setup::new(MARIADB, port)
        .with_args([format!("--port={number}"), format!("--server-id={number}")])
        .with_args(["--bind-address=127.0.0.1"])
        .with_file("init.sql", "SET sql_log_bin = 0;\nCREATE DATABASE IF NOT EXISTS shop;\n")
        // The server sends a greeting first. It names an authentication method, such as `mysql_native_password`.
        .with_probe(Probe::new("", "_password"));
    setup.launcher = Some(LAUNCH.into());
    setup
}

/// Runs statements as `root` in the database `shop`, and returns their rows as lines of tab-separated values.
///
/// # Errors
///
/// Returns an error if the `mariadb` client is not installed, or if a statement fails.
pub async fn mysql_query(address: SocketAddr, sql: &str) -> io::Result<String> {
    let options = format!("--no-defaults --skip-ssl -BN -uroot -h{} -P{} shop -e", address.ip(), address.port());
    let output = Command::new("mariadb").args(options.split(' ')).arg(sql).kill_on_drop(true).output().await?;
    if !output.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&output.stderr).into_owned()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
