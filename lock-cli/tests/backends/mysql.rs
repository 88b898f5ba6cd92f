//! lockctl on MariaDB or MySQL.
use lock_lab::{Server, mysql, mysql_query};

use super::nested::assert_same_locks;
use crate::support::job::{Job, assert_holders};
use crate::support::shell::Shell;
use crate::support::{Locks, assert_refused, done};

pub(crate) async fn lockctl_works_with_the_printed_schema() {
    let server = Server::start(mysql).await.unwrap();
    let sql = async |sql: &str| mysql_query(server.address(), sql).await.unwrap();
    let root = Locks::at(format!("mysql://root@{}/shop", server.address()));
    for command in [&["list"][..], &["inspect", "a"], &["schema"]] {
        let output = done(&mut root.lockctl(command)).await;
        assert!(matches!(output.status, Some(0 | 1)), "{output:?}");
    }
    assert_eq!(sql("CREATE USER app@localhost; SHOW TABLES").await, "");

    let locks = Locks::at(format!("mariadb://app@{}/shop?charset=utf8mb4&connect_timeout=10", server.address()));
    sql(&done(&mut locks.lockctl(&["schema", "--role", "app@localhost"])).await.stdout).await;
    let (job, permit) = tokio::join!(Job::start(&locks, "a"), Job::start_with(&locks, "b", &["--permits", "2"]));
    assert_holders(&locks, &[&job.holder, &permit.holder]).await;
    assert!(done(&mut locks.lockctl(&["inspect", "b"])).await.stdout.contains("b/permit/"));
    assert_refused(&locks, &["--wait", "0"]).await;
    tokio::join!(job.finish(), permit.finish());
    let (_, doctor_status) = locks.diagnosis("durability").await;
    assert_eq!(doctor_status, 0);
    let socket = server.directory().join("mysql.sock");
    for option in ["socket=link", "unix_socket=(link)"] {
        let setup = format!("ln -s {} link; export LOCK_URL='mysql://app@/shop?{option}'", socket.display());
        assert_same_locks(&Shell::new(), &setup, "cd /").await;
    }
}

pub(crate) async fn the_urls_of_other_drivers_reach_the_same_locks() {
    let server = Server::start(mysql).await.unwrap();
    let grant = "CREATE USER 'app@db'@localhost IDENTIFIED BY 'p@ss'; GRANT ALL ON shop.* TO 'app@db'@localhost";
    mysql_query(server.address(), grant).await.unwrap();
    let host = server.address();
    let job = Job::start(&Locks::at(format!("mysql://root@{host}/shop")), "a").await;
    let encoded = "app%40db:p%40ss";
    for url in [
        format!("mysql2://{encoded}@{host}/shop?encoding=utf8mb4&pool=5&checkout_timeout=5"),
        format!("mysql://{encoded}@{host}/shop?pool_min=1&pool_max=10&prefer_socket=false"),
        format!("trilogy://{encoded}@{host}/shop"),
        format!("mysql+pymysql://{encoded}@{host}/shop?charset=utf8mb4&ssl_disabled=True"),
        format!("mariadb+mariadbconnector://{encoded}@{host}/shop"),
        format!("pdo-mysql://{encoded}@{host}/shop?serverVersion=10.11.2-MariaDB"),
        format!("jdbc:mysql://{host}/shop?user=app@db&password=p@ss&useSSL=false&verifyServerCertificate=false"),
        format!("jdbc:mariadb://{host}/shop?user=app@db&password=p@ss"),
        format!("app@db:p@ss@tcp({host})/shop?parseTime=true&loc=Local"),
        format!("mysql://{encoded}@tcp({host})/shop"),
        format!("app@db:p@ss@unix({}/mysql.sock)/shop", server.directory().display()),
    ] {
        let locks = Locks::at(&url);
        assert_holders(&locks, &[&job.holder]).await;
        let nested =
            done(&mut locks.lockctl(&["run", "-v", "b", env!("CARGO_BIN_EXE_lockctl"), "run", "c", "true"])).await;
        assert!(
            nested.status == Some(0) && !nested.stderr.contains("p@ss") && !nested.stderr.contains("%40ss"),
            "{url}: {nested:?}"
        );
    }
    job.finish().await;
}

pub(crate) async fn other_connection_strings_get_the_right_spelling() {
    for url in [
        "jdbc:mysql:replication://127.0.0.1/shop?user=app&password=s3cret",
        "mysql+pyodbc://app:s3cret@name",
        "mysql:host=127.0.0.1;dbname=shop",
        "app:s3cret@tcp(127.0.0.1:1)",
    ] {
        let output = done(&mut Locks::at(url.to_owned()).lockctl(&["schema"])).await;
        assert!(output.stderr.contains("write mysql://USER") && !output.stderr.contains("s3cret"), "{output:?}");
    }
}
