//! The workflow for S3, on MinIO. The tests of lock-s3 apply the policy, and those of lockctl the lifecycle rules.
use lock_lab::{MINIO_KEYS, Server, minio};

use crate::markdown::only;
use crate::terminal::Terminal;

pub(crate) async fn two_runs_of_the_workflow_do_not_overlap() {
    let server = Server::start(minio).await.unwrap();
    let workflow = only("backends/s3.md", "GitHub Actions", "yaml");
    let (_, last_step) = workflow.rsplit_once("- run: ").unwrap();
    let step = last_step.trim().replace("./deploy", "/usr/local/bin/reindex");
    let (id, secret) = MINIO_KEYS;
    let script = format!(
        "export AWS_ACCESS_KEY_ID={id} AWS_SECRET_ACCESS_KEY={secret} AWS_SESSION_TOKEN= AWS_REGION=eu-west-1\n\
         export AWS_ENDPOINT_URL_S3=http://{}\n({step}) &\n({step})\nwait $!",
        server.address()
    );
    let terminal = Terminal::for_code("").await;
    terminal.run("sh", &script).await.expect_success();
    assert_eq!(terminal.lines_of("runs"), ["deploy", "deploy"]);
    assert_eq!(terminal.lines_of("overlaps"), [""; 0]);
}
