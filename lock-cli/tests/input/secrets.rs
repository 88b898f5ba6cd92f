//! Passwords and keys: how their files are read, and that no output contains them.
use fastrand::Rng;
use lock_lab::{Server, postgres, redis};
use lock_matrix::{Certificate, Deployment, Kind, Options, PASSWORD};

use crate::support::shell::Shell;

/// The places where users put a password. `HOST` requires one, and `ECHO` echoes the arguments of `HELLO`.
const URLS: &[&str] = &[
    "SECRET",
    "redis://SECRET@HOST",
    "redis://SECRET@ECHO",
    "redis://SECRET:@HOST",
    "redis://:SECRET@HOST",
    "redis://:SECRET@ECHO",
    "redis://app:SECRET@ECHO",
    "redis://app:SECRET@HOST?prefix=a ",
    "redis:/:SECRET@HOST",
    "app:SECRET@HOST",
    "HOST,password=SECRET",
    "redis://HOST,password=SECRET,ssl=False",
    "localhost?password=SECRET",
    "redis://HOST?password=SECRET",
    "redis://HOST?auth=SECRET ",
    "redis://HOST?db=1;password=SECRET",
    "redis://HOST?prefix=a?password=SECRET",
    "redis://HOST/0 -a SECRET",
    "redis://HOST/0,SECRET",
    "etcd://HOST/app, password: SECRET",
    "etcd://HOST/app\u{a0}--user\u{a0}root:SECRET",
    "etcd://SECRET@HOST",
    "etcd://HOST/app,password=SECRET",
    "zk://SECRET@HOST",
    "https://app:SECRET@HOST",
    "host=db dbname=shop password=SECRET",
    "postgresql+psycopg://app:SECRET@HOST/shop",
];

const COMMANDS: &[&str] = &[
    r#"LOCK_URL="$1" lockctl run -n job true"#,
    r#"lockctl doctor --url "$1""#,
    r#"lockctl doctor --json --url "$1""#,
    r#"printf 'url: %s\n' "$1" >c.yaml; lockctl list --config c.yaml"#,
    r#"printf 'url = %s\n' "$1" >c.toml; lockctl list --config c.toml"#,
    r#"printf '{"url": "%s"}' "$1" >c.json; lockctl list --config c.json"#,
];

/// Commands with a URL in the wrong place, or that take a name as well.
const MISPLACED: &[&str] = &[
    r#"LOCK_CONFIG="$1" lockctl list"#,
    r#"lockctl "$1""#,
    r#"lockctl doctor "$1""#,
    r#"lockctl man "$1""#,
    r#"lockctl list --uri="$1""#,
    r#"lockctl run --url $LOCAL job "$1" true"#,
    r#"lockctl backends --compare "$1" etcd"#,
    r#"printf '{url:%s}' "$1" >c.yaml; lockctl list --config c.yaml"#,
];

pub(crate) async fn a_planted_secret_never_appears_in_output() {
    let host = Server::start(redis).await.unwrap();
    let echo = Server::start(|port| redis(port).with_args(["--rename-command", "HELLO", ""])).await.unwrap();
    let shell = Shell::new();
    shell.expect("redis-cli -u redis://$1 config set requirepass other", &host.address().to_string(), 0, "OK").await;
    let mut rng = Rng::with_seed(1);
    for template in URLS {
        let url = template.replace("HOST", &host.address().to_string()).replace("ECHO", &echo.address().to_string());
        let misplaced = if *template == "SECRET" { &[] } else { MISPLACED };
        for command in COMMANDS.iter().chain(misplaced) {
            // The second secret has unescaped punctuation, and is longer than what Redis echoes.
            let punctuation = char::from(*rng.choice(br#"@/?#%&=,; "'!*[\"#).unwrap());
            for middle in [String::new(), format!("{}{punctuation}", "x".repeat(130))] {
                let halves = [(); 2].map(|()| String::from_iter((0..8).map(|_| rng.alphanumeric())));
                let url = url.replace("SECRET", &halves.join(&middle));
                let (status, output) = shell.run(command, &url).await;
                let is_compared = status == 0 && command.contains("--compare");
                assert!(
                    is_compared || matches!(status, 64 | 77 | 78 | 127),
                    "{command}, with {url}: {status}, {output}"
                );
                assert!(!halves.iter().any(|half| output.contains(half)), "{command}, with {url}: {output}");
            }
        }
    }
    shell.acquire(&format!("redis://other@{}", host.address()), 77, "redis://:password@host").await;
    shell.acquire(&format!("redis://{}", echo.address()), 64, "does not support HELLO").await;
}

pub(crate) async fn in_files(kind: Kind) {
    let mut service = Deployment::start_with(kind, Options { has_password: true, ..Options::default() }).await.unwrap();
    service.access.userinfo = Some("app@".into());
    let shell = Shell::new();
    let base = service.url();
    let url = service.url_with("password_file=password");
    for (contents, status, part) in [
        ("\n", 77, if kind == Kind::S3 { "the password is empty" } else { "the password file is empty" }),
        (&format!("{PASSWORD} \n"), 77, "leading or trailing whitespace"),
        (&format!("{PASSWORD}\n{PASSWORD}"), 77, "line break"),
        (&format!("\u{feff}{PASSWORD}\r\n"), 0, ""),
    ] {
        // A bearer token is trimmed as in kubectl, and checked before it is sent.
        let (status, part) = match kind {
            Kind::Kubernetes if contents.trim() == PASSWORD => (0, ""),
            Kind::Kubernetes if status != 0 => (78, "invalid bearer token"),
            _ => (status, part),
        };
        shell.write("password", contents);
        assert!(!shell.acquire(&url, status, part).await.contains("hunter2"));
    }

    shell.write("field.toml", format!("url = '{base}'\npassword_file = 'password'"));
    shell.write("option.toml", format!("url = '{url}'\nttl = 20"));
    let nested =
        "mkdir -p 'a &%'; cp password 'a &%'; cd 'a &%'; lockctl run outer $1 -c 'cd /; lockctl run inner true'";
    for flag in [&format!("--url {url}"), "--config ../field.toml", "--config ../option.toml"] {
        shell.expect(nested, flag, 0, "").await;
    }

    shell.acquire(&service.url_with("password_file=/dev/zero"), 78, "the limit is 1 MiB").await;
    assert!(!shell.acquire(&service.url_with("password_file=hunter2"), 78, "password file").await.contains("hunter2"));
}

pub(crate) async fn in_key_files(kind: Kind) {
    let service = Deployment::with_tls(kind, &Certificate::signed()).await;
    let shell = Shell::new();
    lock_lab::write_certificates(shell.directory()).unwrap();
    for files in ["ca=/dev/zero", "ca=ca.pem&cert=/dev/zero&key=key.pem", "ca=ca.pem&cert=cert.pem&key=/dev/zero"] {
        shell.acquire(&service.url_with(files), 78, "the limit is 16 MiB").await;
    }
    // A key whose line breaks were lost. The PEM parser would quote it as decimal bytes.
    shell.write("key.pem", "-----BEGIN PRIVATE KEY----- hunter2 -----END PRIVATE KEY-----\n");
    let url = service.url_with("ca=ca.pem&cert=cert.pem&key=key.pem");
    let (status, output) = shell.run(r#"lockctl list --url "$1""#, &url).await;
    assert!(status != 0 && !output.contains("hunter2") && !output.contains("104, 117, 110"), "{output}");
}

pub(crate) async fn an_ordinary_mistake_is_not_masked() {
    let shell = Shell::new();
    shell.write("ttl.toml", format!("url = '{}'\nttl = '30 secnds'", shell.local_url()));
    for (script, status, part) in [
        ("lockctl run --config ttl.toml job true", 78, r#""30 secnds""#),
        ("lockctl run --config 'my app/locks.toml' job true", 78, r#""my app/locks.toml""#),
        ("lockctl run --url $LOCAL job 'echo hello'", 127, r#""echo hello": No such file"#),
        ("lockctl run --url $LOCAL job 'echo hello'", 127, "use -c"),
        ("lockctl run --url $LOCAL job '/no/my app/run.sh'", 127, r#""/no/my app/run.sh""#),
        ("lockctl run --ttl '1,5s' job true", 64, "'1,5s'"),
        ("lockctl run --once-per @daily job true", 64, "'@daily'"),
        ("lockctl list --url 'redis+unix:///no/socket?connect_timeout=${TIMEOUT}'", 78, r#""${TIMEOUT}""#),
    ] {
        shell.expect(script, "", status, part).await;
    }
    for line in ["sqlplus scott/tiger", "add_user app tiger", "/bin/sh -ptiger"] {
        let output = shell.expect(r#"lockctl run --url $LOCAL job "$1""#, line, 127, "use -c").await;
        assert!(!output.contains("tiger"), "{output}");
    }
}

pub(crate) async fn a_postgres_role_is_masked_only_if_it_may_be_a_password() {
    let trust = |port| {
        postgres(port)
            .with_file("trust.conf", "host all all 127.0.0.0/8 trust")
            .with_args(["-c", "hba_file=trust.conf"])
    };
    let server = Server::start(trust).await.unwrap();
    let url = |user: &str| format!("postgres://{user}@{}/postgres", server.address());
    let shell = Shell::new();
    for user in ["app_2", "app_2:app_2"] {
        shell.acquire(&url(user), 77, r#"role "app_2" does not exist"#).await;
    }
    for user in ["Zq7Xw9Kv", "app%3AZq7Xw9Kv"] {
        let output = shell.acquire(&url(user), 77, r#"role "***" does not exist"#).await;
        assert!(!output.contains("Zq7Xw9Kv"), "{output}");
    }
}
