//! One configuration on every backend, beside a second namespace.
use std::fs;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use lock_config::LockConfig;
use lock_core::{Leader, LockClient};
use lock_matrix::{Deployment, Kind, Options};
use serde_json::{Value, json};
use tokio::sync::Mutex;

use crate::support::shell::Shell;
use crate::support::{Locks, TEST_TIMEOUT, print_suite_summary, within};

/// Holds a lock, a shared lock, a permit, a set and a job's period in nested runs, and then runs its arguments.
const HOLD_ALL: &str = r#"
lockctl run -n job -- lockctl run -n -s readers -- lockctl run -n --permits 1 gpu -- lockctl run -n a --also b -- \
    lockctl run -n -E 9 --once-per 366d nightly -- "$@"
"#;

/// Runs while staging holds everything.
const BESIDE_PRODUCTION: &str = r#"
set -e
lockctl list --json > staging.list
export LOCK_CONFIG=production.json
lockctl list --json
lockctl inspect nightly --last-period
lockctl release job --force
lockctl reset nightly
lockctl run -n readers -- echo "no reader"
sh hold_all echo "production ran"
"#;

fn config(url: &str, namespace: &str) -> Value {
    json!({ "url": url, "namespace": namespace, "require": ["scope:host", "mode:shared", "fencing:restart"] })
}

async fn connect(config: Value) -> LockClient {
    serde_json::from_value::<LockConfig>(config).unwrap().connect().await.unwrap()
}

/// Returns a service and its URL. The usual directory for file locks would not meet `fencing:restart`.
async fn start(kind: Kind, round_trip: Option<Duration>) -> (impl Sized, String) {
    let service = Deployment::start_with(kind, Options { round_trip, ..Options::default() }).await.unwrap();
    let directory = crate::support::permanent_directory();
    let url = if kind == Kind::File { format!("file:{}/locks", directory.path().display()) } else { service.url() };
    ((service, directory), url)
}

pub(super) async fn one_configuration_runs_every_primitive(kind: Kind, round_trip: Option<Duration>) {
    let (_service, url) = start(kind, round_trip).await;
    let shell = Shell::new();
    shell.write("staging.json", config(&url, "staging").to_string());
    shell.write("production.json", config(&url, "staging.2").to_string());
    shell.write("hold_all", HOLD_ALL);
    shell.write("beside_production", BESIDE_PRODUCTION);
    // At a distance, each lockctl in the script needs many round trips.
    let script = shell.run_within(4 * TEST_TIMEOUT, "LOCK_CONFIG=staging.json sh hold_all sh beside_production", "");
    let (status, output) = script.await;
    // These hints depend on the backend. `commands_name_their_namespace_and_the_others` checks them.
    let lines = Vec::from_iter(output.lines().filter(|line| !line.contains(r#"is held in namespace "staging";"#)));
    let expected = vec![
        "[]",
        r#""nightly" has no recorded period"#,
        r#"lockctl: looked in namespace "staging.2""#,
        r#""job" was not held"#,
        r#"lockctl: looked in namespace "staging.2""#,
        r#""nightly" had no recorded period"#,
        "no reader",
        "production ran",
    ];
    assert_eq!((status, lines), (0, expected));
    let listed: Vec<Value> =
        serde_json::from_slice(&fs::read(shell.directory().join("staging.list")).unwrap()).unwrap();
    let names = Vec::from_iter(listed.iter().map(|holder| &holder["name"]));
    assert_eq!(names, ["a", "b", "gpu/permit/0", "job", "nightly", "readers"]);
    shell.expect("lockctl run --config staging.json -E 9 --once-per 366d nightly -- true", "", 9, "").await;

    let (staging, production) = tokio::join!(connect(config(&url, "staging")), connect(config(&url, "staging.2")));
    let _other = production.lock("leader").await.unwrap();
    let observer = Mutex::new(staging.lock("leader").observe());
    assert!(matches!(observer.lock().await.next().await, Some(Leader::Nobody)));
    let election = staging.election("leader");
    let term = election.campaign(async |lease| {
        let Some(Leader::Is(leader)) = observer.lock().await.next().await else { panic!("no leader") };
        assert_eq!((leader.name.as_str(), leader.token), ("leader", Some(lease.token())));
        assert_clients_without_a_namespace_see_stored_names(&url).await;
    });
    within(TEST_TIMEOUT, term).await.unwrap().unwrap();
}

async fn assert_clients_without_a_namespace_see_stored_names(url: &str) {
    let plain = lock_config::connect(url).await.unwrap();
    let _guard = plain.lock("leader").try_acquire().await.unwrap().unwrap();
    let names = Vec::from_iter(plain.list("").await.unwrap().into_iter().map(|holder| holder.name.to_string()));
    assert!(
        names.starts_with(&["@ns:staging.2/leader", "@ns:staging/leader", "leader"].map(String::from)),
        "{names:?}"
    );
}

pub(super) async fn commands_name_their_namespace_and_the_others(kind: Kind) {
    let (_service, url) = start(kind, None).await;
    let production = connect(config(&url, "production")).await;
    let held = production.lock("job").await.unwrap();
    let shell = Shell::new();
    shell.write("staging.json", config(&url, "staging").to_string());
    shell.write("production.json", config(&url, "production").to_string());
    let elsewhere = r#"held in namespace "production""#;
    let has_cheap_listing = !matches!(kind, Kind::File | Kind::Redis | Kind::Redlock | Kind::ZooKeeper);
    for (options, own) in
        [(r#"--url "$1""#, "without a namespace"), ("--config staging.json", r#"namespace "staging""#)]
    {
        for command in ["inspect job", "release --force job", "list"] {
            let output = shell.expect(&format!("lockctl {command} {options}"), &url, 0, "").await;
            if command == "list" && options.starts_with("--url") {
                assert!(output.contains("@ns:production/job"), "{output}");
            } else {
                assert!(output.contains(own), "{output}");
                assert_eq!(output.contains(elsewhere), has_cheap_listing || command == "list", "{output}");
            }
        }
        // The messages go to standard error, and a script that reads JSON gets none.
        let free = shell.run(&format!("lockctl inspect job {options} 2>/dev/null"), &url).await;
        assert_eq!(free, (0, "\"job\" is free\n".to_owned()));
        assert_eq!(shell.run(&format!("lockctl inspect job --json {options}"), &url).await, (0, "null\n".to_owned()));
    }
    let output = shell.expect("lockctl inspect job --config production.json", "", 0, "is held by").await;
    assert!(output.ends_with("looked in namespace \"production\"\n"), "{output}");
    let script = r#"lockctl run --url "$1" other -- env -u LOCK_URL lockctl inspect other --config staging.json"#;
    shell.expect(script, &url, 0, r#""other" is held without a namespace"#).await;
    held.finish().await.unwrap();
}

/// etcd and ZooKeeper return 1,000 names per page.
pub(super) async fn a_long_listing_stays_in_its_namespace(kind: Kind) {
    let (_service, url) = start(kind, None).await;
    let count = if matches!(kind, Kind::Etcd | Kind::ZooKeeper) { 1100 } else { 100 };
    let before = connect(config(&url, "a")).await;
    let own = connect(config(&url, "b")).await;
    let after = connect(config(&url, "c")).await;
    let _neighbors = [before.lock("z").await.unwrap(), after.lock("0").await.unwrap()];
    let names = Vec::from_iter((0..count).map(|number| format!("orders/{number:04}")));
    let acquires = stream::iter(&names).map(async |name| own.lock(name).await.unwrap());
    let _guards: Vec<_> = acquires.buffer_unordered(16).collect().await;
    assert_eq!(Vec::from_iter(own.list("").await.unwrap().iter().map(|holder| holder.name.to_string())), names);
}

pub(super) async fn the_suite_passes_in_a_namespace(kind: Kind) {
    let (_service, url) = start(kind, None).await;
    let locks = Locks::new();
    fs::write(locks.path("c.json"), config(&url, "staging").to_string()).unwrap();
    let mut suite = locks.lockctl(&["conformance", "--suite", "latest", "--config"]);
    let output = within(30 * TEST_TIMEOUT, suite.arg(locks.path("c.json")).output()).await.unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && report.contains("almost_the_same"), "{report}");
    print_suite_summary(&output.stdout);
}

pub(super) async fn an_overriding_url_keeps_the_namespace() {
    let shell = Shell::new();
    shell.write("c.toml", "url = 'etcd://127.0.0.1:1'\nnamespace = 'staging'");
    shell.write("typo.toml", "url = 'etcd://127.0.0.1:1'\nname_space = 'staging'");
    shell.write("empty.toml", "url = 'etcd://127.0.0.1:1'\nnamespace = ''");
    shell.write("app.toml", format!("namespace = 'kube-system'\nlocks = '{}'", shell.local_url()));
    shell.write("flat.toml", "namespace = 'my/app'\nport = 80");
    shell.write("bare.toml", "namespace = 'staging'");
    let outer = "lockctl run --config c.toml --url $LOCAL job --";
    for (script, status, part) in [
        (format!("{outer} env -u LOCK_CONFIG lockctl list --url $LOCAL"), 0, "@ns:staging/job"),
        (format!("{outer} lockctl run -n job true"), 75, "an enclosing lockctl run already holds"),
        (format!("{outer} lockctl inspect --url $LOCAL job"), 0, "is held by"),
        (format!("{outer} lockctl run -n --url $LOCAL/ job true"), 75, "namespace applies to this URL too"),
        ("lockctl run -v --config flat.toml --url $LOCAL job true".to_owned(), 0, "\"namespace\" is ignored"),
        ("lockctl run -v --config bare.toml --url $LOCAL job true".to_owned(), 0, " in namespace staging"),
        ("LOCK_CONFIG=c.toml LOCK_URL=$LOCAL lockctl run -v job true".to_owned(), 0, " in namespace staging"),
        ("lockctl list --config typo.toml --url $LOCAL".to_owned(), 0, "did you mean \"namespace\"?"),
        ("lockctl list --config empty.toml --url $LOCAL".to_owned(), 78, "invalid namespace \"\""),
    ] {
        shell.expect(&script, "", status, part).await;
    }
    assert_eq!(shell.run("lockctl run --config app.toml job true", "").await, (0, String::new()));
}

pub(super) async fn the_manuals_configuration_migrates_beside_another_namespace() {
    let page = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/configuration.md")).unwrap();
    let example: Value = toml::from_str(page.split("```toml").nth(1).unwrap().split("```").next().unwrap()).unwrap();
    let mut fields = example["locks"].clone();
    assert!(fields["namespace"].is_string() && fields["require"].is_array());
    fields["password_file"] = Value::Null;
    migrates_beside_another_namespace(fields).await;
}

pub(super) async fn a_migration_without_a_namespace_ignores_those_with_one() {
    migrates_beside_another_namespace(json!({})).await;
}

async fn migrates_beside_another_namespace(mut fields: Value) {
    let (old, new) = tokio::join!(Deployment::start(Kind::Redis), Deployment::start(Kind::Etcd));
    let shell = Shell::new();
    fields["url"] = old.url().into();
    shell.write("old.json", fields.to_string());
    fields["migrate_to"] = new.url().into();
    shell.write("both.json", fields.to_string());
    shell.write("other.json", config(&old.url(), "other").to_string());
    shell.write("other_new.json", config(&new.url(), "other").to_string());
    let job = |config: &str| format!("lockctl run --config {config} -E 9 --once-per 366d nightly -- true");
    let token = async |config: &str| {
        let script = format!("lockctl run --config {config} job -c 'echo $LOCK_TOKEN'");
        shell.expect(&script, "", 0, "").await.trim().parse::<u64>().unwrap()
    };
    shell.expect(&format!("{} && {}", job("old.json"), job("other.json")), "", 0, "").await;
    let before = token("both.json").await;
    let switch = "lockctl migrate switch --config both.json > new.toml";
    shell.expect(&format!("lockctl run --config old.json job -- {switch}"), "", 75, "only on the old service").await;
    shell.expect(&format!("lockctl run --config other.json job -- {switch}"), "", 0, "").await;

    assert!(token("new.toml").await > before);
    shell.expect("lockctl run --config both.json job -- lockctl run --config new.toml -n job true", "", 75, "").await;
    shell.expect(&job("new.toml"), "", 9, "").await;
    // The other namespace's record was not copied.
    shell.expect(&job("other_new.json"), "", 0, "").await;
}
