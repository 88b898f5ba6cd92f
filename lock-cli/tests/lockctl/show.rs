//! The commands that show and end locks.

use std::fs;
use std::time::Duration;

use lock_core::Scope;
use serde_json::{Value, json};

use crate::support::{Locks, done, finished, is_alive, pid};

#[tokio::test]
async fn a_holder_is_shown_with_all_that_is_known() {
    let locks = Locks::new();
    assert_eq!(locks.inspect("a").await, Value::Null);
    let (holder, _) = locks.holder("a", &["--ttl", "1m", "--label", "nightly"]).await;
    let shown = locks.inspect("a").await;
    assert_eq!((&shown["name"], &shown["label"]), (&json!("a"), &json!("nightly")));
    assert_eq!(shown["pid"], json!(pid(&holder).as_raw_nonzero().get()));
    assert!(shown["token"].as_u64().unwrap() > 0);
    assert!(shown["remaining_ms"].as_u64().unwrap() <= Duration::from_secs(60).as_millis().try_into().unwrap());
    assert!(shown["since"].as_str().unwrap().ends_with('Z'));
    assert!(shown["host"].is_string() && shown["owner"].is_string());
    assert_eq!((&shown["mode"], &shown["holders"][0]["owner"]), (&json!("exclusive"), &shown["owner"]));
    assert_eq!(shown.as_object().unwrap().len(), 11);
    assert_eq!(shown.get("waiters"), Some(&Value::Null), "file locks have no queue");

    let text = done(&mut locks.lockctl(&["inspect", "a"])).await;
    assert!(text.stdout.starts_with("\"a\" is held by pid "), "{text:?}");
    let text = done(&mut locks.lockctl(&["inspect", "b"])).await;
    assert_eq!((text.status, text.stdout.as_str()), (Some(0), "\"b\" is free\n"));
}

#[tokio::test]
async fn a_read_creates_nothing() {
    let locks = Locks::new();
    assert_eq!(locks.inspect("a").await, Value::Null);
    assert_eq!(locks.json(&["list", "--json"]).await, json!([]));
    let result = locks.json(&["release", "a", "--force", "--json"]).await;
    assert_eq!(result, json!({ "name": "a", "released": false, "removed": [], "holders": [] }));
    for args in [&["inspect", "a"][..], &["list"]] {
        let output = done(&mut locks.lockctl(args)).await;
        assert_eq!(output.status, Some(0));
        assert!(output.stderr.contains("locks does not exist"), "{output:?}");
    }
    assert!(!locks.path("locks").exists());
}

#[tokio::test]
async fn the_error_for_a_damaged_record_has_a_remedy() {
    let locks = Locks::new();
    assert_eq!(done(&mut locks.run("a", &[], "true")).await.status, Some(0));
    for record in fs::read_dir(locks.path("locks/a")).unwrap() {
        fs::write(record.unwrap().path(), "garbage").unwrap();
    }
    let refused = done(&mut locks.run("a", &[], "true")).await;
    assert!(refused.status == Some(77) && refused.stderr.contains("lockctl release --force"), "{refused:?}");
    let shown = done(&mut locks.lockctl(&["inspect", "a"])).await.stdout;
    assert!(shown.starts_with("\"a\" is held by owner unknown: record 1 is damaged"), "{shown}");
    assert_eq!(done(&mut locks.lockctl(&["release", "--force", "a"])).await.status, Some(0));
    assert_eq!(done(&mut locks.run("a", &["-n"], "true")).await.status, Some(0));
}

#[tokio::test]
async fn names_are_listed_so_that_they_can_not_pass_for_others() {
    let locks = Locks::new();
    let _holder = locks.holder("a\u{202e}b\u{2028}c", &[]).await;
    let text = done(&mut locks.lockctl(&["list"])).await.stdout;
    assert!(text.lines().nth(1).unwrap().starts_with(r"a\u{202e}b\u{2028}c  "), "{text}");
}

#[tokio::test]
async fn locks_are_listed_by_prefix() {
    let locks = Locks::new();
    assert_eq!(locks.json(&["list", "--json"]).await, json!([]));
    let _holders =
        (locks.holder("jobs/1", &[]).await, locks.holder("jobs/2", &[]).await, locks.holder("other", &[]).await);
    let names = |list: Value| {
        let mut names: Vec<_> =
            list.as_array().unwrap().iter().map(|holder| holder["name"].as_str().unwrap().to_owned()).collect();
        names.sort();
        names
    };
    assert_eq!(names(locks.json(&["list", "--json"]).await), ["jobs/1", "jobs/2", "other"]);
    assert_eq!(names(locks.json(&["list", "jobs/", "--json"]).await), ["jobs/1", "jobs/2"]);
    let text = done(&mut locks.lockctl(&["list", "jobs/"])).await.stdout;
    let lines: Vec<_> = text.lines().collect();
    assert!(lines[0].starts_with("NAME    TOKEN") && lines[1].starts_with("jobs/") && lines.len() == 3, "{text}");
}

#[tokio::test]
async fn a_forced_release_ends_the_holders_command() {
    let locks = Locks::new();
    let (holder, members) = locks.holder("a", &["--ttl", "3s"]).await;
    let token = locks.inspect("a").await["token"].as_u64().unwrap();
    let wrong = (token + 1).to_string();
    let result = locks.json(&["release", "a", "--force", "--if-token", &wrong, "--json"]).await;
    assert_eq!((&result["released"], &result["removed"]), (&json!(false), &json!([])));
    assert_eq!(result["holders"][0]["token"], token);
    assert!(members.into_iter().all(is_alive));

    let result = locks.json(&["release", "a", "--force", "--if-token", &token.to_string(), "--json"]).await;
    assert_eq!((&result["released"], &result["holders"]), (&json!(true), &json!([])));
    assert_eq!(result["removed"][0]["token"], token);
    let holder = finished(holder).await;
    assert_eq!(holder.status, Some(70), "{holder:?}");
    assert!(!members.into_iter().any(is_alive));

    let text = done(&mut locks.lockctl(&["release", "a", "--force"])).await;
    assert_eq!((text.status, text.stdout.as_str()), (Some(0), "\"a\" was not held\n"));
}

#[tokio::test]
async fn the_promises_of_every_backend_are_shown() {
    let locks = Locks::new();
    let backends = locks.json(&["backends", "--json"]).await;
    let file = backends.as_array().unwrap().iter().find(|backend| backend["scheme"] == "file").unwrap();
    assert_eq!((&file["scope"], &file["fencing"]), (&json!("host"), &json!("durable")));
    for field in ["expiry_slack_ms", "ttl_min_ms", "ttl_max_ms"] {
        assert!(file[field].is_u64(), "{field} of {file}");
    }
    let text = done(&mut locks.lockctl(&["backends", "--details"])).await.stdout;
    assert!(text.starts_with("scheme ") && text.contains("\nfencing ") && text.contains("durable"), "{text}");
}

#[tokio::test]
async fn the_doctor_distinguishes_a_suitable_service_from_an_unsuitable_one() {
    let directory = crate::support::permanent_directory();
    let locks = Locks::at(format!("file:{}/locks", directory.path().display()));
    let (finding, status) = locks.diagnosis("writing").await;
    assert_eq!((&finding["level"], status), (&json!("good"), 0), "{finding}");
    let text = done(&mut locks.lockctl(&["doctor"])).await.stdout;
    assert!(text.starts_with(locks.url()) && text.ends_with("The service passed the preflight checks.\n"), "{text}");

    fs::write(locks.path("file"), "").unwrap();
    let url = format!("file:{}", locks.path("file").display());
    let refused = done(&mut locks.lockctl(&["doctor", "--url", &url])).await;
    assert_ne!(refused.status, Some(0), "{refused:?}");
    assert!(
        refused.stdout.contains("refused  directory") && refused.stdout.contains("failed the preflight checks"),
        "{refused:?}"
    );
}

#[tokio::test]
async fn a_comparison_of_two_backends_shows_only_their_differences() {
    let locks = Locks::new();
    let text = done(&mut locks.lockctl(&["backends", "--compare", "file", "memory"])).await.stdout;
    let scopes = format!("Scope\n  file    {}\n  memory  {}\n", Scope::Host.meaning(), Scope::Process.meaning());
    assert!(text.contains(&scopes), "{text}");
    assert!(!text.contains("Supports listing locks"), "{text}");
    let changes = locks.json(&["backends", "--json", "--compare", "file", "file"]).await;
    assert_eq!(changes, json!([]));
    let changes = locks.json(&["backends", "--json", "--compare", "file", "memory"]).await;
    assert_eq!(changes[0]["aspect"], "Who is excluded", "programs match on the released keys");
    let unknown = done(&mut locks.lockctl(&["backends", "--compare", "file", "fiel"])).await;
    assert_eq!(unknown.status, Some(64));
    assert!(unknown.stderr.contains("unknown backend \"fiel\": expected one of file"), "{unknown:?}");
}

#[tokio::test]
async fn a_subcommand_of_another_tool_gets_a_suggestion() {
    for (theirs, ours) in [("status", "inspect"), ("unlock", "release"), ("ls", "list"), ("inspct", "inspect")] {
        let refused = done(&mut Locks::new().lockctl(&[theirs, "a"])).await;
        assert!(refused.status == Some(64) && refused.stderr.contains(&format!("'{ours}'")), "{refused:?}");
    }
}
