//! Stored data that another program has written or damaged.
use std::fs;

use fastrand::Rng;
use lock_matrix::{Deployment, Kind};
use serde_json::{Value, json};

use crate::compat::store::{self, Entries};
use crate::support::shell::Shell;

const OWNER: &str = "0123456789abcdef0123456789abcdef";

/// The values at the edges of what the fields of a record can hold.
const EXTREMES: &[&str] = &[
    "",
    "0",
    "-1",
    "2147483647",
    "4294967296",
    "253402300800000",
    "1700000000000000",
    "9007199254740991",
    "9223372036854775807",
    "18446744073709551615",
    "18446744073709551615",
    "18446744073709551616",
    "1e999",
    "nan",
    "%FF",
    "é\u{9b}2J\u{202e}",
    "a\0b\nc d",
];

/// Returns the entries of a valid lock, with some fields replaced by extreme values.
fn damaged_lock(kind: Kind, name: &str, rng: &mut Rng) -> Entries {
    let is_held = rng.u8(..4) != 0;
    let boot =
        if is_held { fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap() } else { "earlier".to_owned() };
    let odds = if matches!(kind, Kind::File) { 10 } else { 3 };
    let mut field = |valid: &'static str| if rng.u8(..odds) == 0 { *rng.choice(EXTREMES).unwrap() } else { valid };
    let about = ["1700000000000", "7", "host", "label"].map(&mut field).join(" ");
    match kind {
        Kind::Redis | Kind::Redlock if is_held => {
            [(format!("lock:{name}"), format!("{} {} {about}", field(OWNER), field("5")))].into()
        }
        Kind::Redis | Kind::RedisCluster => [("lock:\thighest token".to_owned(), field("5").to_owned())].into(),
        Kind::Redlock => [(format!("lock:\tfence {name}"), field("5").to_owned())].into(),
        Kind::Etcd => [(format!("lock/{name}/{}", field(OWNER)), about)].into(),
        Kind::ZooKeeper => {
            let node = format!("{}-lock-{}", field(OWNER), field("0000000000")).replace(char::is_control, "");
            [(format!("/lock/{name}/{node}"), about)].into()
        }
        Kind::MySql | Kind::Kubernetes | Kind::S3 => {
            // Text that is not JSON would not get past the parser.
            let [written, highest, token, deadline] = ["1700000000000000", "5", "5", "4000000000000000"]
                .map(|valid| field(valid).parse::<u64>().unwrap_or(1));
            let holder =
                json!({ "owner": field(OWNER), "shared": false, "token": token, "deadline": deadline, "about": about });
            let holders = if is_held { vec![holder] } else { Vec::new() };
            let record = json!({
                "format": 1, "name": name, "nonce": OWNER, "written": written, "highest": highest,
                "holders": holders, "waiter": null,
            });
            let entry = match kind {
                Kind::MySql => (format!("lock\n{name}"), format!("{OWNER}\n{record}\n{0}\n{0}", i64::MAX)),
                Kind::S3 => (format!("ci/locks/{name}"), record.to_string()),
                _ => (name.to_owned(), format!("annotations fencelock/record {record}\nlabels fencelock/kind lock")),
            };
            [entry].into()
        }
        Kind::Postgres => {
            let token = field("5").parse::<i64>().unwrap_or(-1);
            [(format!("lock_claims\n{name}\n{OWNER}"), format!("{token}\n{token}\nfalse\n{about}"))].into()
        }
        Kind::File => {
            let [reserved, next, namespace, owner, ttl, deadline, pipe, slot, pid, since, host] =
                ["1005", "6", "0", OWNER, "1", "1", "holder", "3", "7", "1", "host"].map(field);
            let record = format!(
                "lock-file 1\nheld {}\nlasts 1\nreserved {reserved}\nname {name}\ngeneration 5\nnext {next}\n\
                 host other\nboot {}\ntime-namespace {namespace}\nowner {owner}\nttl-ns {ttl}\ndeadline-ns {deadline}\n\
                 life {pipe} {slot}\npid {pid}\nsince-unix-ns {since}\nhost-name {host}\n",
                u8::from(is_held),
                boot.trim(),
            );
            [(format!("{name}/0000000000000005"), record)].into()
        }
        _ => unreachable!("it has no released format"),
    }
}

pub(crate) async fn never_cause_a_panic(kind: Kind) {
    let deployment = Deployment::start(kind).await;
    let shell = Shell::new();
    let mut rng = Rng::with_seed(1);
    let names: Vec<_> = (0..400).map(|number| format!("n{number}")).collect();
    let entries = names.iter().flat_map(|name| damaged_lock(kind, name, &mut rng)).collect();
    let _loaded = store::load(&deployment, &entries).await;
    let url = deployment.url();

    for flag in ["", "--json"] {
        let output = shell.expect(&format!("lockctl list --url $1 {flag}"), &url, 0, "").await;
        assert!(output.lines().count() > 100 && !output.contains(['\0', '\u{9b}', '\u{202e}']), "{output}");
    }
    for name in &names[..30] {
        for command in ["inspect", "inspect --json", "run -n -c true", "release --force"] {
            let (status, output) = shell.run(&format!("lockctl {command} {name} --url $1"), &url).await;
            assert!(matches!(status, 0 | 69 | 75..=77) && !output.contains("panicked"), "{command} {name}: {output}");
        }
    }
}

/// Stores `value` as a Redis lock, and returns the outputs of `list` and `inspect --json`.
async fn show(value: String) -> (String, String) {
    let deployment = Deployment::start(Kind::Redis).await;
    store::load(&deployment, &[("lock:job".to_owned(), value)].into()).await;
    let url = deployment.url();
    let shell = Shell::new();
    assert!(shell.acquire(&url, 75, "is held by").await.len() < 1000);
    let list = shell.expect("lockctl list --url $1", &url, 0, "job").await;
    (list, shell.expect("lockctl inspect job --json --url $1", &url, 0, "job").await)
}

pub(crate) async fn a_timestamp_in_microseconds_is_unknown() {
    let (list, json) = show(format!("{OWNER} 5 1700000000000000 7 host")).await;
    assert!(list.contains("host  7    -"), "{list}");
    assert!(json.contains(r#""since": null"#) && json.contains(r#""pid": 7"#), "{json}");
}

pub(crate) async fn controls_are_escaped_in_json() {
    let owner = "\u{7f}\u{85}\u{9b}2J\u{202e}\u{e0001}\n";
    let (_, json) = show(owner.to_owned()).await;
    assert!(json.contains(r"\u007f\u0085\u009b2J\u202e\udb40\udc01\n"), "{json}");
    assert_eq!(serde_json::from_str::<Value>(&json).unwrap()["owner"], owner);
}

pub(crate) async fn a_huge_value_is_truncated() {
    let (list, json) = show(format!("{OWNER} 5 1 7 host {}", "x".repeat(1 << 20))).await;
    // The JSON has the holder a second time, in `holders`.
    assert!(list.len() < 1000 && json.len() < 2 * 66_000, "{} and {} bytes", list.len(), json.len());
}

pub(crate) async fn names_are_readable_in_any_script() {
    let script = r#"lockctl run --url $LOCAL --label "$1" "$1" -c 'lockctl list; lockctl inspect "$LOCK_NAME"'"#;
    for name in ["हिंदी", "กุญแจล็อค"] {
        assert_eq!(Shell::new().expect(script, name, 0, name).await.matches(name).count(), 4);
    }
}
