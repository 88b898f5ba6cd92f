//! What the tests of Kubernetes, MySQL and S3 share.
use serde_json::{Value, json};

use crate::support::{Locks, done, lockctl};

pub(super) async fn migrates_tokens_and_jobs_in_both_directions(service: &Locks) {
    let run = async |config: &Value, args: &str| {
        let output = done(lockctl().env("LOCK_CONFIG", config.to_string()).args(args.split(' '))).await;
        assert_eq!(output.status, Some(0), "{output:?}");
        output.stdout
    };
    let token = async |config: &Value| run(config, "run a printenv LOCK_TOKEN").await.trim().parse::<u64>().unwrap();
    let [first, last] = [Locks::new(), Locks::new()];
    let job = "run --once-per 366d job echo ran";
    let mut config = json!({ "url": first.url() });
    assert_eq!(run(&config, job).await, "ran\n");
    for next in [service, &last] {
        let before = token(&config).await;
        config["migrate_to"] = next.url().into();
        let during = token(&config).await;
        config = run(&config, "migrate switch --json").await.parse().unwrap();
        assert_eq!(config["url"], next.url());
        assert!(before < during && during < token(&config).await);
        assert_eq!(run(&config, job).await, "");
    }
}
