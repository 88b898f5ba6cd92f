//! Responses, listings and programs' output that are too large, or never end.
use super::mock::{self, ETCD, KUBERNETES, LIMITED, MYSQL, POSTGRES, REDIS, S3, ZOOKEEPER, http};
use crate::support::shell::Shell;

const DOWNLOAD: &[u8] = b"HTTP/1.1 200 OK\r\n\r\n";

async fn expect(command: &str, url: &str, status: i32, part: &str) {
    let output = Shell::new().expect(&format!("{LIMITED} lockctl {command} --url \"$1\""), url, status, part).await;
    assert!(output.len() < 1000, "{url}: {output:.1000}");
}

pub(crate) async fn an_endless_response_is_refused() {
    for (url, head, part) in [
        (REDIS, DOWNLOAD, "Parse error"),
        (REDIS, b"$2000000000\r\n", "the limit is 32 MiB"),
        (ETCD, DOWNLOAD, "error"),
        (ZOOKEEPER, DOWNLOAD, "the server speaks HTTP"),
        (ZOOKEEPER, b"", "the limit is 64 KiB"),
        (POSTGRES, DOWNLOAD, "the limit is 32 MiB"),
        (MYSQL, DOWNLOAD, "check that the server is MySQL"),
        (KUBERNETES, DOWNLOAD, "the limit is 4 MiB"),
        (S3, DOWNLOAD, "the limit is 4 MiB"),
    ] {
        let status = if (url, head) == (REDIS, DOWNLOAD) { 76 } else { 69 };
        expect("list", &mock::endless(url, head, b"x").await, status, part).await;
    }
}

/// Small objects and arrays need the most memory for each byte of JSON.
pub(crate) async fn json_just_below_the_limit_fits_in_memory() {
    for element in [r#"{"a":1},"#, "[1],"] {
        let body = format!("[{}1]", element.repeat(4_190_000 / element.len()));
        let url = mock::responding(KUBERNETES, move |_| http("200 OK", &body)).await;
        expect("inspect job", &url, 69, "not from a Kubernetes API server").await;
    }
}

pub(crate) async fn a_listing_that_repeats_a_page_ends() {
    let objects = "<ListBucketResult><IsTruncated>true</IsTruncated>\
                   <NextContinuationToken>t</NextContinuationToken></ListBucketResult>";
    let leases = r#"{"kind": "LeaseList", "metadata": {"continue": "t"}, "items": []}"#;
    let keys = |request: &str| if request.contains("SCAN") { "*2\r\n$1\r\n7\r\n*0\r\n" } else { "+OK\r\n" }.to_owned();
    for url in [
        mock::responding(S3, move |_| http("200 OK", objects)).await,
        mock::responding(KUBERNETES, move |_| http("200 OK", leases)).await,
        mock::responding(&format!("{REDIS}?protocol=resp2"), keys).await,
    ] {
        expect("list", &url, 76, "the server repeated a page").await;
    }
}

pub(crate) async fn a_listing_that_cannot_continue_is_not_complete() {
    let page = "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>";
    expect("list", &mock::responding(S3, move |_| http("200 OK", page)).await, 69, "no NextContinuationToken").await;
}

pub(crate) async fn a_credential_program_may_log_up_to_a_limit() {
    let json = r#"echo '{"Version": 1, "AccessKeyId": "a", "SecretAccessKey": "b"}'"#;
    let url = mock::responding(S3, |_| http("404 Not Found", "<Error><Code>NoSuchKey</Code></Error>")).await;
    let shell = Shell::new();
    shell.write("config", "[default]\ncredential_process = sh program\n");
    for (program, status, part) in [
        (format!("{json}; head -c 200000 /dev/zero"), 0, "free"),
        (format!("echo \"$({json}; echo done)\""), 0, "free"),
        (format!("{json}; head -c 200000 /dev/zero; exit 1"), 77, "failed"),
        (format!("{json}; exec yes"), 77, "the limit is 1 MiB"),
        ("exec head -c 2000000 /dev/zero".to_owned(), 77, "the limit is 1 MiB"),
    ] {
        shell.write("program", program);
        shell.expect(r#"AWS_CONFIG_FILE=config lockctl inspect job --url "$1""#, &url, status, part).await;
    }
}
