//! Names and servers' messages stay text in a shell, on a terminal and in a metrics file.
use lock_matrix::{Deployment, Kind};

use super::mock::{self, KUBERNETES, LIMITED, MYSQL, POSTGRES, REDIS, S3, http};
use crate::compat::store;
use crate::support::shell::Shell;

const NAMES: [&str; 3] = ["job$(echo X)", r#"it's `echo X` "a\b" *"#, "a\u{202e}'$(echo X)"];

/// Asserts that bash reads the text between `before` and `after` as the one word `expected`.
async fn assert_pasted(output: &str, before: &str, after: &str, expected: &str) {
    let (_, rest) = output.split_once(before).unwrap_or_else(|| panic!("{output}"));
    let (word, _) = rest.split_once(after).unwrap_or_else(|| panic!("{output}"));
    let (_, pasted) = Shell::new().run(r#"bash -c "printf '<%s>' $1""#, word).await;
    assert_eq!(pasted, format!("<{expected}>"), "{output}");
}

pub(crate) async fn a_suggested_name_or_path_can_be_pasted() {
    let shell = Shell::new();
    for name in NAMES {
        let release = r#"lockctl run -q --url $LOCAL --permits 1 "$1" lockctl release --force "$1""#;
        let (_, output) = shell.run(release, name).await;
        assert_pasted(&output, "such as ", "\n", &format!("{name}/permit/0")).await;

        let path = String::from_iter(name.bytes().map(|byte| format!("%{byte:02x}")));
        let output = shell.acquire(&format!("file:/missing/{path}?shared=true"), 78, "does not exist").await;
        assert_pasted(&output, "install -d -m 1777 ", "\n", &format!("/missing/{name}")).await;
    }
}

pub(crate) async fn a_suggested_name_from_the_server_can_be_pasted() {
    for name in NAMES {
        let deployment = Deployment::start(Kind::Redis).await;
        let record = format!("lockctl/migration/etcd-{name}/0");
        store::load(&deployment, &[(format!("lock:\twatermark {record}"), "10005".to_owned())].into()).await;
        let (_, output) = Shell::new().run("lockctl doctor --url $1", &deployment.url()).await;
        assert_pasted(&output, "`lockctl migrate discard ", "` with this", &record).await;
    }
}

pub(crate) async fn the_metrics_file_has_the_exact_name() {
    let shell = Shell::new();
    let script = r#"lockctl run --url $LOCAL --metrics-file m.prom "$1" true; cat m.prom"#;
    for name in [r"a\b", r"\\server\share\", r#"a\"b"#, r"a\nb"] {
        let escaped = name.replace('\\', r"\\").replace('"', r#"\""#);
        // The second run finds the first one's series only if both have the same label.
        shell.run(script, name).await;
        let acquired = format!("lock_acquisitions_total{{lock=\"{escaped}\",outcome=\"acquired\"}} 2\n");
        shell.expect(script, name, 0, &acquired).await;
    }
}

pub(crate) async fn a_servers_error_cannot_reorder_the_terminal() {
    let postgres = b"NE\0\0\0\x1dSFATAL\0C28P01\0Mno\xe2\x80\xaeway\0\0";
    for url in [
        mock::endless(REDIS, "-ERR no\u{202e}way\r\n".as_bytes(), b"").await,
        mock::endless(MYSQL, b"\x0b\0\0\0\xff\x15\x04no\xe2\x80\xaeway", b"").await,
        mock::endless(POSTGRES, postgres, b"").await,
        mock::responding(KUBERNETES, |_| http("422 No", "{\"message\": \"no\u{202e}way\"}")).await,
        mock::responding(S3, |_| http("400 No", "<Error><Code>A</Code><Message>no\u{202e}way</Message></Error>")).await,
    ] {
        for command in ["inspect job", "doctor"] {
            let (_, output) = Shell::new().run(&format!("{LIMITED} lockctl {command} --url \"$1\""), &url).await;
            assert!(output.contains(r"no\u{202e}way") && !output.contains('\u{202e}'), "{url}, {command}: {output}");
        }
    }
}
