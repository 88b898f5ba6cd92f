//! The recipe for a lock across the steps of one job.
use std::time::Duration;

use lock_matrix::{Kind, Options, until};

use crate::markdown::blocks;
use crate::terminal::Terminal;

pub(crate) async fn the_lock_is_held_from_the_first_step_to_the_last(kind: Kind) {
    let [first, last] = blocks("guide/recipes.md", "A lock across the steps of one job", "sh").try_into().unwrap();
    let mut terminal = Terminal::for_code("").await;
    let url = terminal.start(kind, Options::default()).await.url();
    let step = async |script: &str| terminal.run("sh", &format!("export LOCK_URL='{url}'\n{script}")).await;
    let lock = lock_config::connect(&url).await.unwrap().lock("deploy");

    step(&first).await.expect_success();
    let token = lock.inspect().await.unwrap().unwrap().token.unwrap();
    let recorded_token = terminal.lines_of("holder.token");
    let other_job = step(&first.replace("--wait 10m", "--wait 1s")).await;
    step(&last).await.expect_success();
    assert_eq!(recorded_token, [token.to_string()]);
    assert_eq!(other_job.status, Some(1), "{other_job:#?}");
    // The lease would last for 30 s, so only a release frees the lock within this wait.
    lock.clone().wait(Duration::from_secs(10)).await.unwrap().finish().await.unwrap();

    // Without the last step, the end of the `sleep` releases the lock.
    step(&first.replace("sleep 3600", "sleep 1")).await.expect_success();
    until(async || lock.inspect().await.unwrap().is_none()).await;
}
