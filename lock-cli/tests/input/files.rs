//! Configuration files as editors save them, and the limits on their size.
use serde_json::Value;

use crate::support::shell::Shell;

const LIST: &str = r#"lockctl list --config "$1""#;

pub(crate) async fn every_spelling_gives_the_same_configuration() {
    let shell = Shell::new();
    let toml = "# a: b\nurl = 'URL'\nttl = 3600\nwait = 0\n";
    let json = r#"{"//": 1, "//": 2, "locks": {"url": "URL", "ttl": "3600S", "wait": 0}}"#;
    let yaml = "# a = b\nlocks:\n  url: URL\n  ttl: 1H\n  wait: 0\n";
    let flow = "{url: URL, ttl: 3600.0, wait: '0'}";
    // The last command would hang if `wait` were ignored.
    let script =
        r#"lockctl run job --config "$1" -c 'lockctl inspect job --json; LOCK_OWNER= lockctl run -q job true'"#;
    for (text, names) in [
        (toml, &["c.toml", "C.TOML", "c", "c.json"][..]),
        (json, &["c.json", "C.JSON", "c", "c.toml", "c.yaml"]),
        (yaml, &["c.yaml", "C.YML", "c", "c.conf"]),
        (flow, &["c.yaml", "c"]),
    ] {
        let text = text.replace("URL", &shell.local_url());
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for name in names {
            for contents in [text.as_bytes(), windows.as_bytes(), &utf16] {
                shell.write(name, contents);
                let holder: Value = serde_json::from_str(&shell.expect(script, name, 75, "").await).unwrap();
                assert!((3_500_000..3_601_000).contains(&holder["remaining_ms"].as_u64().unwrap()), "{text}: {holder}");
            }
        }
    }
    shell.expect(r#"echo "url: $LOCAL" | lockctl run job --config /dev/stdin echo ran"#, "", 0, "ran").await;
}

pub(crate) async fn an_error_names_the_format_and_the_cause() {
    let shell = Shell::new();
    for (name, text, part) in [
        ("c", "url = file:/a", "invalid TOML"),
        ("c", "url: [", "invalid YAML: unclosed bracket"),
        ("c.yaml", "locks:\n\turl: file:/a", "tab"),
        ("c", r#"{"url": "file:/a",}"#, "invalid JSON: trailing comma"),
        ("c.toml", "url: file:/a", "invalid TOML"),
        ("c.JSON", "url: file:/a", "invalid JSON"),
        ("c.yaml", "url = 'file:/a'", "read as YAML"),
        ("c.json", r#"{"url": "file:/a", "url": "file:/b"}"#, r#"duplicate key "url""#),
        ("c.json", r#"{"locks": {"url": "file:/a", "\u0075rl": "file:/b"}}"#, r#"duplicate key "url""#),
        ("c.json", r#"{"locks": "file:/a", "locks": "file:/b"}"#, r#"duplicate key "locks""#),
        ("c.yaml", r#"{"url": "file:/a", "url": "file:/b"}"#, "duplicate key"),
        ("c.toml", "url = 'file:/a'\nurl = 'file:/b'", "duplicate key"),
        ("c.toml", "url = 'file:/a'\nwait = '5M'", "ambiguous"),
        ("c.toml", "url = 'file:/a '", "file:/a%20"),
    ] {
        shell.write(name, text);
        shell.expect(LIST, name, 78, part).await;
    }
    shell.expect(r#"LOCK_CONFIG="$1" lockctl list"#, r#"{"url":"file:/a","url":"file:/b"}"#, 78, "duplicate").await;
}

pub(crate) async fn durations_in_flags_follow_the_same_rules() {
    let shell = Shell::new();
    for (flags, status, part) in [
        ("--ttl 30S -w 1H", 0, "ran"),
        ("-w 18446744073709551615s", 0, "ran"),
        ("--ttl 5M", 78, "ambiguous"),
        ("-w 5M", 78, "ambiguous"),
        ("-w 18446744073709551615s1000ms", 64, "expected seconds"),
    ] {
        shell.expect("lockctl run --url $LOCAL $1 job echo ran", flags, status, part).await;
    }
}

pub(crate) async fn oversized_input_is_refused_with_a_short_message() {
    let shell = Shell::new();
    shell.expect(LIST, "/dev/zero", 78, "the limit is 1 MiB").await;
    let long = "x".repeat(60_000);
    let tables = (0..6000).map(|number| format!("{number}{} = 1\n", ".a".repeat(78)));
    for (name, text, part) in [
        ("array.toml", format!("a = [{}]", "1,".repeat(10_000_000)), "the limit is 1 MiB"),
        ("tables.toml", tables.collect(), "missing field \"url\""),
        ("inline.toml", format!("a = [{}]", "{a=1},".repeat(170_000)), "missing field \"url\""),
        ("deep.toml", format!("a = {}", "[".repeat(500_000)), "invalid TOML"),
        ("dotted.toml", format!("a{}={{", ".a".repeat(78)).repeat(79) + &"}".repeat(79), "128 levels"),
        ("deep.json", r#"{"a":"#.repeat(200_000), "invalid JSON"),
        ("deep.yaml", "- ".repeat(500_000), "invalid YAML"),
        ("aliases.yaml", format!("a: &a {long}\nb: [{}]", "*a,".repeat(40_000)), "too many"),
        ("url.toml", format!("url = 'file:/{long}{long}'"), "the limit is 64 KiB"),
        ("path.toml", format!("url = 'file:/{long} '"), "%20"),
        ("directory.toml", format!("url = 'file:/{long}'"), "shorter path"),
        ("scheme.toml", format!("url = '{long}:'"), "xxx..."),
        ("option.toml", format!("url = 'file:/a?shared={long}'"), "xxx..."),
        ("value.toml", format!("url = 'file:/a'\nttl = '{long}'"), "xxx..."),
        ("field.toml", format!("url = 'file:/a'\n{long} = 1"), "xxx..."),
    ] {
        shell.write(name, text);
        assert!(shell.expect(LIST, name, 78, part).await.len() < 1000, "{name}");
    }
}

pub(crate) async fn a_misplaced_or_misspelled_field_causes_a_warning() {
    let shell = Shell::new();
    let run = async |file: &str, text: &str, options: &str| {
        shell.write(file, text.replace("URL", &shell.local_url()));
        shell.run(&format!("lockctl run --config {file} {options} job true"), "").await
    };
    for (file, text, options, warning) in [
        ("c.yaml", "locks:\n  url: URL\nrequire: [scope:network]", "", r#""require" is outside "locks""#),
        ("c.yaml", "locks: URL\ntll: 1m", "", r#"move it there, as "ttl""#),
        ("c.toml", "locks = 'URL'\n[[a.jobs]]\nrequire = 'scope:network'", "", r#""a.jobs.require" is outside"#),
        ("c.yaml", "locks: URL\nttl: 1m", "", r#""ttl" is outside "locks""#),
        ("c.yaml", "locks:\n  url: URL\n  token_offset: 1\ntoken_offset: 2", "", r#""token_offset" is outside"#),
        ("c.json", r#"{"locks": {"url": "URL"}, "migrateTo": "file:"}"#, "", r#"move it there, as "migrate_to""#),
        ("c.toml", "reqiure = 'scope:network'\n[locks]\nurl = 'URL'", "", r#"move it there, as "require""#),
        ("c.toml", "[locks]\nurl = 'URL'\n[log]\nrequire = ['scope:network']", "", r#""log.require" is outside"#),
        ("c.yaml", "locks:\n  url: URL\n  requires: [scope:network]", "--url $LOCAL", r#"did you mean "require"?"#),
        ("c.yaml", "lock:\n  url: URL\n  require: [scope:network]", "--url $LOCAL", r#"did you mean "locks"?"#),
    ] {
        let (status, output) = run(file, text, options).await;
        assert!(status == 0 && output.lines().count() == 1 && output.contains(warning), "{text}: {output}");
    }
    let inline = r#"LOCK_CONFIG="{\"locks\": \"$LOCAL\", \"require\": \"scope:network\"}" lockctl list"#;
    shell.expect(inline, "", 0, r#"warning: LOCK_CONFIG: "require" is outside"#).await;

    let settings = "url: https://app\nttl: 5\nlabels: [a]\nbabel: {}\nrequires: [libfoo]\nrequire: {php: 8}\n\
        tls: true\ndb: {require: ssl, ttl: 1}\nlocks: {url: URL, ttl: 1m}";
    assert_eq!(run("c.yaml", settings, "").await, (0, String::new()), "an application's own fields");
}
