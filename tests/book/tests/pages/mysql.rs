//! The set-up for MySQL, with TLS and a user who may not create tables.
use lock_lab::{Server, mysql, mysql_query, write_certificates};

use crate::markdown::only;
use crate::terminal::Terminal;

pub(crate) async fn the_printed_schema_is_enough_for_doctor() {
    let directory = tempfile::tempdir().unwrap();
    write_certificates(directory.path()).unwrap();
    std::fs::write(directory.path().join("mysql"), "secret").unwrap();
    let files = directory.path().to_str().unwrap();
    let tls = ["cert", "key"].map(|file| format!("--ssl-{file}={files}/{file}.pem"));
    let server = Server::start(|port| mysql(port).with_args(&tls)).await.unwrap();
    mysql_query(server.address(), "CREATE USER app IDENTIFIED BY 'secret' REQUIRE SSL").await.unwrap();
    let script = only("mysql.md", "Permissions", "sh")
        .replace("db.example.com", &server.address().to_string())
        .replace("/etc/mysql", files)
        .replace("/run/secrets", files)
        .replace("| mysql", &format!("| mariadb --no-defaults -uroot -S {}/mysql.sock", server.directory().display()));
    Terminal::for_code("").await.run("sh", &script).await.well();
}
