//! The syntax of the files in `~/.aws`, and the limits on their size.
use lock_lab::Port;
use lock_matrix::interceptor::{self, response};

use super::aws::{Client, signer};
use super::home::Home;
use crate::support::service::assert_failed;

const KEYS: &str = "aws_access_key_id = id\naws_secret_access_key = secret";

/// A `credential_process` whose key ID is the length of its argument.
const PROCESS: &str = r#"echo "{\"Version\": 1, \"AccessKeyId\": \"${#1}\", \"SecretAccessKey\": \"secret\"}""#;

pub(super) async fn each_spelling_gives_the_same_key_and_region(client: Client) {
    let unused = Port::reserve().unwrap();
    let (address, log) = interceptor::start(unused.address(), |_| Some(response("403 X", ""))).await;
    for (profile, config, id, region) in [
        ("default", "[default]\nregion = aws-global\nKEYS", "id", "us-east-1"),
        ("default", "[default]\nregion = us-west-2-fips\nKEYS", "id", "us-west-2"),
        ("#1", "[profile #1]\nKEYS", "id", "us-east-1"),
        (r"a\$", "[profile \"a\\$\"]\nKEYS", "id", "us-east-1"),
        ("dev", "[profiles dev]\nKEYS", "id", "us-east-1"),
        ("dev", "[profile dev]\rregion = eu-west-1\r\r\nKEYS", "id", "eu-west-1"),
        ("dev", "[DEFAULT]\nKEYS\n[profile dev]\n[DEFAULT]\nregion = eu-west-1", "id", "eu-west-1"),
        ("default", "[default]\ncredential_process = sh process \"a\\$b\"", "4", "us-east-1"),
    ] {
        let home = Home::new();
        home.write(".aws/config", config.replace("KEYS", KEYS));
        home.write("process", PROCESS);
        let setup = format!("export AWS_ENDPOINT_URL=http://{address} AWS_PROFILE='{profile}'");
        let done = client.write(&home, &setup).await;
        let requests = std::mem::take(&mut *log.lock().unwrap());
        assert_eq!(requests.first().and_then(signer), Some((id.into(), region.into())), "{config}: {done:?}");
    }
}

pub(super) async fn an_oversized_file_is_refused_with_its_limit() {
    let unused = Port::reserve().unwrap();
    let role = |number| format!("[profile {number}]\nsource_profile = {}\n", (number + 1) % 5000);
    let defaults = String::from_iter((0..5000).map(|number| format!("key{number} = value\n")));
    let cycle = format!("[DEFAULT]\nrole_arn = role\n{defaults}{}", String::from_iter((0..5000).map(role)));
    let sso = "[profile 0]\nsso_account_id = 1\nsso_role_name = a\nsso_region = a\nsso_start_url = work";
    // The name is the SHA-1 of the start URL.
    let cache = "mkdir -p .aws/sso/cache; ln -s /dev/zero .aws/sso/cache/e274eeff768c6396088ec6eb091f4bf4d47ab1e0.json";
    for (config, setup, message) in [
        (String::new(), "export AWS_CONFIG_FILE=/dev/zero", "the limit is 16 MiB"),
        ("[a]\n".repeat(200_001), "", "too many sections and keys: the limit is 200000"),
        (format!("[a]\nb =\n{}", format!(" {}\n", "c".repeat(1000)).repeat(1100)), "", "the limit is 1 MiB"),
        (cycle, "", "is part of a cycle"),
        (sso.to_owned(), cache, "the limit is 1 MiB"),
    ] {
        let home = Home::new();
        home.write(".aws/config", config);
        let setup = format!("export AWS_ENDPOINT_URL=http://{} AWS_PROFILE=0; {setup}", unused.address());
        assert_failed(&Client::Lockctl.write(&home, &setup).await, 78, message);
    }
}
