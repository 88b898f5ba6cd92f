//! A pasted URL reaches the same locks as the clean one, or is refused with the correct form.
use lock_matrix::{Deployment, Kind};

use crate::support::Locks;
use crate::support::job::Job;
use crate::support::shell::Shell;
use crate::support::version::Version::Released;

/// Returns what is appended to a backend's URL, the cause in the error, and the end of the literal form.
fn ambiguous_suffixes(kind: Kind) -> Vec<(&'static str, &'static str, &'static str)> {
    let path = [
        ("/app ", "trailing space", "/app%20"),
        ("/app /", "trailing space", "/app%20/"),
        ("/ app", "trailing space", "/%20app"),
        ("/app\u{a0}", "U+00A0", "/app%C2%A0"),
        ("/a\u{200b}pp", "U+200B", "/a%E2%80%8Bpp"),
        ("/app\u{3164}", "U+3164", "/app%E3%85%A4"),
        ("/app\"", "quotation mark", "/app%22"),
        ("/${APP}", "variable", "/%24%7BAPP%7D"),
        ("/$APP", "variable", "/%24APP"),
        ("/{{app}}", "variable", "/%7B%7Bapp%7D%7D"),
        ("/app,", "stray", "/app%2C"),
        (r"/app\n", "stray", "/app%5Cn"),
        ("/a,/b", "list", "/a%2C/b"),
        ("/day=1/a - b ", "trailing space", "/day%3D1/a%20-%20b%20"),
    ];
    let hosts = [
        ("/app,b/app", "all hosts before one path", "/app%2Cb/app"),
        ("/app;b:1/app", "all hosts before one path", "/app%3Bb:1/app"),
        ("/app b/app", "all hosts before one path", "/app%20b/app"),
    ];
    let prefix = [
        ("?prefix=app ", "trailing space", "?prefix=app%20"),
        ("?prefix=\u{feff}app", "U+FEFF", "?prefix=%EF%BB%BFapp"),
        ("?prefix='app'", "quotation mark", "?prefix=%27app%27"),
        ("?prefix=app,b:1", "list", "?prefix=app%2Cb:1"),
    ];
    match kind {
        Kind::File => [&path[..], &[("/a,file:/b", "one location", "/a%2Cfile:/b")]].concat(),
        Kind::Redis | Kind::RedisCluster | Kind::Redlock => prefix.into(),
        Kind::Etcd => [
            &path[..],
            &hosts,
            &prefix,
            &[("/,etcd://b/", "list", "/%2Cetcd%3A//b/"), ("/etcd://b", "second URL", "/etcd%3A//b")],
        ]
        .concat(),
        Kind::ZooKeeper => [&path[..], &hosts].concat(),
        _ => unreachable!("no release has misread its URLs"),
    }
}

pub(crate) async fn surrounding_whitespace_is_ignored(kind: Kind) {
    let deployment = Deployment::start(kind).await;
    let clean = deployment.url();
    let _holder = Job::start(&Locks::at(&clean), "job").await;
    let with_option = deployment.url_with(if kind == Kind::File { "shared=false " } else { "op_timeout=9s " });
    for url in [format!(" {clean}"), format!("{clean}\r\n"), format!("\u{feff}\t{clean} \n"), with_option] {
        Shell::new().acquire(&url, 75, "is held by").await;
    }
}

pub(crate) async fn reach_the_same_lock_or_are_refused(kind: Kind) {
    let deployment = Deployment::start(kind).await;
    let shell = Shell::new();
    let base = deployment.url();
    let clean = format!("{base}/1");
    let _holder = Job::start(&Locks::at(&clean), "job").await;

    let same = match kind {
        Kind::ZooKeeper => vec![clean.replace("zookeeper:", "zk:"), format!("{clean}?acl=open ")],
        Kind::Redis | Kind::RedisCluster | Kind::Redlock => vec![
            clean.replace("redis:", "valkey:"),
            format!("{clean} "),
            format!("{clean}?db=1"),
            format!("{base}?db=1"),
            format!("{base}/?db=1\u{a0}"),
        ],
        _ => vec![format!("{clean}? ")],
    };
    for url in same {
        shell.acquire(&url, 75, "is held by").await;
    }
    for (suffix, cause, literal) in ambiguous_suffixes(kind) {
        let message = shell.acquire(&format!("{base}{suffix}"), 78, cause).await;
        assert!(message.contains(&format!("({base}{literal})")), "{message}");
        shell.acquire(&format!("{base}{literal}"), 0, "").await;
    }
    for suffix in ["/1&prefix=a", "?prefix=a?db=1"] {
        shell.acquire(&format!("{base}{suffix}"), 78, "?name=value&name=value").await;
    }
    if matches!(kind, Kind::Redis | Kind::Redlock) {
        shell.acquire(&format!("{clean}?db=2"), 78, "different databases").await;
        shell.acquire(&format!("{base} "), 0, "").await;
    }
}

pub(crate) async fn postgres_urls_reach_the_same_lock_or_are_refused() {
    let deployment = Deployment::start(Kind::Postgres).await;
    let shell = Shell::new();
    let clean = deployment.url();
    let address = deployment.addresses()[0];
    let _holder = Job::start(&Locks::at(&clean), "job").await;
    for url in [
        format!(" {clean} "),
        format!("postgresql://postgres@{address}\r\n"),
        format!("{clean}?schema=fencelock "),
        format!("{clean}?sslmode=disable&connect_timeout=0&pgbouncer=true&options=-c%20search_path%3Dother"),
        format!("postgres://?host=127.0.0.1&port={}&user=postgres", address.port()),
    ] {
        shell.acquire(&url, 75, "is held by").await;
    }
    for (suffix, message) in [
        ("x", "does not exist"),
        ("?schema=$APP", "variable"),
        ("?lock_schema=$APP", "variable"),
        ("?schema='fencelock'", "quotation mark"),
        ("?schema=fencelock?sslmode=disable", "?name=value&name=value"),
        ("?options=-c%20no_such_setting%3D1", "no_such_setting"),
    ] {
        shell.acquire(&format!("{clean}{suffix}"), 78, message).await;
    }
}

pub(crate) async fn literal_forms_reach_the_old_locks(kind: Kind) {
    let deployment = Deployment::start(kind).await;
    let shell = Shell::new();
    let base = deployment.url();
    let old = Released("064b90e").binary();
    for (suffix, _, literal) in ambiguous_suffixes(kind) {
        let new = format!("env -u LOCK_OWNER lockctl run -n job --url '{base}{literal}' true");
        let script = format!(r#"'{}' run job --url "$1" -- {new}"#, old.display());
        shell.expect(&script, &format!("{base}{suffix}"), 75, "is held by").await;
    }
}

pub(crate) async fn other_connection_strings_get_an_equivalent_url() {
    let shell = Shell::new();
    for (pasted, equivalent) in [
        ("localhost:6379", "redis://localhost:6379"),
        ("[::1]:2379", "etcd://[::1]:2379"),
        ("a:7000", "redis://a:7000 or etcd://a:7000 or zookeeper://a:7000"),
        ("http://a:2379,http://b:2379", "etcd://a:2379,b:2379"),
        ("https://a:2379/", "etcds://a:2379"),
        ("a:2181,b:2181/kafka", "zookeeper://a:2181,b:2181/kafka"),
        ("a:5432/shop", "postgres://a:5432/shop"),
        ("a,b/kafka", "zookeeper://a,b/kafka"),
        ("zookeeper://127.0.0.1:1/app,b/app", "zookeeper://127.0.0.1:1,b/app"),
        ("etcd://127.0.0.1:1/,etcd://b/", "etcd://127.0.0.1:1,b"),
        ("etcd://a, b", "etcd://a,b"),
        ("etcd://me:x@a,etcd://me:x@b", "etcd://USER:PASSWORD@a,b"),
        ("a,password=x=,ssl=True,abortConnect=False", "rediss://:PASSWORD@a:6380"),
        ("a,ssl=false,ssl=true", "rediss://a:6380"),
        ("redis://a,user=me,password=x,defaultDatabase=2", "redis://USER:PASSWORD@a/2"),
        ("a,b:7,serviceName=main,ssl=true,defaultDatabase=2", "rediss+sentinel://a,b:7/main/2"),
        ("a,serviceName=main,password=x", "redis+sentinel://:PASSWORD@a/main?sentinel_password=PASSWORD"),
        (
            "a:6379,b:6379,ssl=false",
            "redis://a:6379 (name only the primary; a cluster uses redis+cluster://, independent servers redlock://)",
        ),
    ] {
        shell.acquire(pasted, 78, &format!("the equivalent URL is {equivalent}\n")).await;
    }
    for pasted in ["redis-sentinel://x@a,b/0#main", "sentinel://:x@a;sentinel://:x@b", "sentinel://a"] {
        shell.acquire(pasted, 78, "for Redis Sentinel, write redis+sentinel://").await;
    }
    shell.acquire("rediss-sentinel://x@a,b/0#main", 78, "for Redis Sentinel, write rediss+sentinel://").await;
    for pasted in ["jdbc:postgresql://a/b", "postgresql+asyncpg://a/b", "host=a dbname=b", "postgres://%2Frun/b"] {
        shell.acquire(pasted, 78, "for PostgreSQL, write postgres://").await;
    }
    for pasted in [
        "localhost",
        "a:2181/x,b:2181/y",
        "http://a,https://b",
        "http://a/v3",
        "tcp://a,tcp://b",
        "a,serviceName=,ssl=true",
    ] {
        assert!(!shell.acquire(pasted, 78, "lock URL").await.contains("equivalent"), "{pasted}");
    }
}
