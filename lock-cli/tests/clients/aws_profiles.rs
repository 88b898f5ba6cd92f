use std::time::Duration;

use lock_core::Clock;
use lock_lab::{MINIO_KEYS, Port};
use serde_json::json;

use super::aws::{Aws, CHAINED_ROLE, Client, EXPIRY, root_variables};
use super::home::Home;
use crate::support::service::{assert_failed, assert_ran};

const PAST: &str = "2020-01-01T00:00:00Z";

/// Returns a home with these files, in which a word in capitals stands for the settings of a source.
pub(super) fn home(aws: &Aws, config: &str, credentials: &str) -> Home {
    let (root_id, root_secret) = MINIO_KEYS;
    let expand = |text: &str| {
        text.replace("ROOT", &format!("aws_access_key_id = {root_id}\naws_secret_access_key = {root_secret}"))
            .replace("READER", &aws.reader.in_profile())
            .replace("DECOY", "aws_access_key_id = decoy\naws_secret_access_key = s3cret")
            .replace("CHAINED", &format!("role_arn = {CHAINED_ROLE}\nexternal_id = outside"))
            .replace("REAL_ROLE", "role_arn = arn:aws:iam::123456789012:role/real")
            .replace("PROCESS", "credential_process = sh -c 'true ; cat \"issued keys\"'")
            .replace("WEB", "role_arn = arn:aws:iam::123456789012:role/web\nweb_identity_token_file = token")
            .replace("SSO", "sso_account_id = 123456789012\nsso_role_name = Deploy")
    };
    let home = Home::new();
    let portal = "sso_start_url = https://portal.example\nsso_region = eu-west-1";
    let mut config = expand(config).replace("PORTAL", portal);
    // Each name is the SHA-1 of the session's name, or of the portal's URL.
    for (session, name, token, expiry, refresh) in [
        ("work", "e274eeff768c6396088ec6eb091f4bf4d47ab1e0", "valid-s3cret", EXPIRY, None),
        ("'[Team #2]'", "2cf784f8e03f76597feb4207bbfbff3e1146ec19", "valid-s3cret", EXPIRY, None),
        ("stale", "a4e976a3d3fc6d0b40453de216fbbe2e9aaecdc4", "old-s3cret", PAST, Some("refresh-s3cret")),
        ("ended", "ba92ed73c97b30bcc4639724ab6aa8ae87f92601", "old-s3cret", PAST, None),
        ("revoked", "8375cdf2758cf48c9c9ab140326bdaef30f59406", "old-s3cret", EXPIRY, None),
        ("unused", "aec8e48476a201b0dd585412178b13a7fc6ebeba", "valid-s3cret", "2100-01-01T00:00:00UTC", None),
    ] {
        config += &format!("\n[sso-session {session}]\n{portal}");
        let mut cached = json!({ "accessToken": token, "expiresAt": expiry });
        if let Some(refresh) = refresh {
            cached = json!({
                "accessToken": token, "expiresAt": expiry, "refreshToken": refresh, "clientId": "client",
                "clientSecret": "client-s3cret", "registrationExpiresAt": EXPIRY,
            });
        }
        home.write(&format!(".aws/sso/cache/{name}.json"), cached.to_string());
    }
    home.write(".aws/config", config);
    home.write(".aws/credentials", expand(credentials));
    home.write("issued keys", aws.issued.json(EXPIRY));
    home.write("token", "web-s3cret");
    home
}

pub(super) async fn each_source_has_its_place_in_the_order(client: Client) {
    let aws = Aws::start().await;
    let (root_id, root_secret) = MINIO_KEYS;
    let root = Some(root_id);
    let issued = Some(&*aws.issued.id);
    let container = Some(&*aws.container.id);
    let dev = "export AWS_PROFILE=dev";
    let web = "export AWS_WEB_IDENTITY_TOKEN_FILE=token AWS_ROLE_ARN=arn:aws:iam::123456789012:role/web";
    let indented = format!("[default]\n  AWS_ACCESS_KEY_ID: {root_id}\n  aws_secret_access_key={root_secret}");
    for (setup, config, credentials, expected) in [
        ("", "", "", container),
        (dev, "[profile dev]\noutput = json", "[default]\nDECOY", container),
        ("", "[default]\nDECOY", "[default]\nROOT", root),
        ("", "", &*indented, root),
        ("export AWS_DEFAULT_PROFILE='a b'", "[profile 'a b']\nROOT", "[default]\nDECOY", root),
        ("mv .aws/config moved; export AWS_CONFIG_FILE='~/moved'", "[default]\nROOT", "", root),
        (&format!("{dev}; {}", root_variables()), "[profile dev]\nDECOY", "", root),
        (dev, "[profile dev]\nPROCESS\nDECOY", "", issued),
        ("mv .aws/config moved; export AWS_CONFIG_FILE='$HOME/moved'", "[default]\nROOT", "", root),
        (dev, "", "[DEFAULT]\nROOT\n[dev]", root),
        ("mv .aws/credentials .boto", "", "[Credentials]\nROOT", root),
        ("mv .aws/credentials .boto; export BOTO_CONFIG=/dev/null", "", "[Credentials]\nROOT", container),
        ("mv .aws/credentials moved; export BOTO_CONFIG=moved", "", "[Credentials]\nROOT", root),
        ("mv issued* '#1'", "[default]\ncredential_process = cat #1", "", issued),
        (
            &format!("{web}; unset AWS_WEB_IDENTITY_TOKEN_FILE"),
            "[default]\nREAL_ROLE\nweb_identity_token_file = token",
            "",
            issued,
        ),
        (dev, "[profile dev]\nPROCESS", "[dev]\nROOT", root),
        (web, "", "[default]\nDECOY", issued),
        (dev, "[profile dev]\nWEB", "[dev]\nDECOY", issued),
        (dev, "[profile dev]\nSSO\nsso_session = work", "[dev]\nDECOY", issued),
        (dev, "[profile dev]\nSSO\nsso_session = stale", "", issued),
        (dev, "[profile dev]\nSSO\nsso_session = [Team #2]", "", issued),
        (dev, "[profile dev]\nSSO\nPORTAL", "", issued),
        (dev, "[profile dev]\nCHAINED\nsource_profile = dev", "[dev]\nROOT", issued),
        (dev, "[profile dev]\nCHAINED\ncredential_source = EcsContainer", "", issued),
        (dev, "[profile dev]\nCHAINED\nsource_profile = b\n[profile b]\nSSO\nsso_session = work", "", issued),
        (
            dev,
            "[profile dev]\nCHAINED\nsource_profile = b\n[profile b]\nREAL_ROLE\nsource_profile = c",
            "[c]\nROOT",
            issued,
        ),
        // MinIO issues new keys.
        (&format!("{dev}; {web}"), "[profile dev]\nREAL_ROLE\nsource_profile = b", "[b]\nROOT", None),
    ] {
        let done = client.write(&home(&aws, config, credentials), &format!("{}; {setup}", aws.variables())).await;
        let case = format!("{setup} {config:?} {credentials:?}: {done:?}");
        assert_eq!((done.status, &*done.stderr), (Some(0), ""), "{case}");
        let [(id, _)] = &aws.signers()[..] else { panic!("{case}") };
        assert_eq!(
            [root, issued, container].into_iter().find(|known| *known == Some(id)).flatten(),
            expected,
            "{case}"
        );
    }
    let config = format!("[default]\nregion = eu-north-1\nendpoint_url = http://{}\nROOT", aws.address);
    assert_eq!(client.write(&home(&aws, &config, ""), "").await.status, Some(0));
    assert_eq!(aws.signers(), [(root_id.into(), "eu-north-1".into())]);
}

/// `next` runs after lockctl has refreshed it.
pub(super) async fn a_refreshed_sso_token_is_stored(next: Client) {
    let aws = Aws::start().await;
    let home = home(&aws, "[default]\nSSO\nsso_session = stale", "");
    for client in [Client::Lockctl, next] {
        assert_eq!(client.write(&home, &aws.variables()).await.status, Some(0));
    }
    assert_eq!(aws.log.lock().unwrap().iter().filter(|request| request.head.starts_with("POST /token")).count(), 1);
    let files = home.run("grep -l client-s3cret .aws/sso/cache/* | xargs grep -l next-s3cret | xargs stat -c %a").await;
    assert_eq!(files.stdout, "600\n");
}

/// The default profile and the container's role would work.
pub(super) async fn a_failing_source_is_not_replaced(client: Client) {
    let aws = Aws::start().await;
    for (config, status, message) in [
        ("", 78, "the profile \"dev\" does not exist"),
        ("[profile dev]\ns3cret", 78, "invalid line 2"),
        ("[profile dev]\naws_access_key_id = decoy", 78, "aws_secret_access_key is not set"),
        ("[profile dev]\ncredential_process = false s3cret", 77, "failed (exit status: 1)"),
        ("[profile dev]\ncredential_process = echo s3cret", 78, "printed no JSON"),
        ("[profile dev]\nSSO\nsso_session = ended", 77, "aws sso login"),
        ("[profile dev]\nSSO\nsso_session = revoked", 77, "aws sso login"),
        ("[profile dev]\nSSO\nsso_session = typo", 78, "sso_session does not exist"),
        ("[profile dev]\nCHAINED", 78, "either source_profile or credential_source"),
        ("[profile dev]\nCHAINED\nsource_profile = typo", 78, "\"typo\" does not exist"),
        ("[profile dev]\nCHAINED\nsource_profile = dev", 78, "cycle"),
        ("[profile dev]\nCHAINED\nsource_profile = b\n[profile b]\noutput = json", 78, "it has no credentials"),
        ("[profile dev]\nCHAINED\nsource_profile = b\n[profile b]\nDECOY", 77, "cannot assume the role"),
    ] {
        let setup = format!("{} AWS_PROFILE=dev", aws.variables());
        let done = client.write(&home(&aws, config, "[default]\nROOT"), &setup).await;
        assert!(done.status != Some(0) && aws.signers().is_empty(), "{config}: {done:?}");
        if client == Client::Lockctl {
            assert_failed(&done, status, message);
            assert!(!done.stderr.contains("s3cret"), "{done:?}");
        }
    }
}

pub(super) async fn an_unsupported_source_is_named_and_a_supported_one_is_shown() {
    let aws = Aws::start().await;
    let chained = format!("from the profile \"default\": SSO, as the role Deploy, then the role {CHAINED_ROLE}");
    for (config, status, message) in [
        ("[default]\nCHAINED\nsource_profile = b\nmfa_serial = a\n[profile b]\nROOT", 78, "has mfa_serial"),
        ("[default]\nlogin_session = arn", 78, "has login_session"),
        ("[default]\nCHAINED\nsource_profile = b\n[profile b]\nSSO\nsso_session = work", 0, &*chained),
        ("[default]\nDECOY", 77, "from the profile \"default\": aws_access_key_id"),
        ("[default]", 0, "from the container's role"),
    ] {
        let doctor = format!("{} AWS_PROFILE=default; lockctl doctor --url s3://shop/ci", aws.variables());
        let done = home(&aws, config, "").run(&doctor).await;
        assert!(done.status == Some(status) && done.stdout.contains(message), "{config}: {done:?}");
    }
}

pub(super) async fn a_holder_refreshes_the_keys_of_its_profile_and_keeps_its_server() {
    let aws = Aws::start().await;
    let config = |address| format!("[default]\nPROCESS\nendpoint_url = http://{address}");
    let home = home(&aws, &config(aws.address), "");
    let expiry = humantime::format_rfc3339(Clock::wall() + Duration::from_secs(20));
    home.write("issued keys", aws.issued.json(&expiry.to_string()));
    home.write("next", aws.container.json(EXPIRY));
    let unused = Port::reserve().unwrap();
    let edit = format!("sed -i s/{}/{}/ .aws/config; mv next 'issued keys'", aws.address, unused.address());
    let script = format!("lockctl run --url s3://shop/ci --ttl 6s job -- sh -c \"{edit}; sleep 16; echo ran\"");
    assert_ran(&home.run(&script).await);
    let ids = Vec::from_iter(aws.signers().into_iter().map(|(id, _)| id));
    assert_eq!(ids, [aws.issued.id, aws.container.id]);
}

/// The keys expire after 20 s, so the holder reads the files again after 10 s.
pub(super) async fn a_job_that_changes_its_profile_keeps_its_lock() {
    let aws = Aws::start().await;
    let other = Port::reserve().unwrap();
    let job = async |name: &str, changed: &str| {
        let home = home(&aws, "[default]\nPROCESS", "");
        let expiry = humantime::format_rfc3339(Clock::wall() + Duration::from_secs(20));
        home.write("issued keys", aws.issued.json(&expiry.to_string()));
        home.write("changed", changed);
        let command = "mv changed .aws/config; sleep 18; echo ran";
        let run = format!("lockctl run --url s3://shop/ci --ttl 6s {name} -c '{command}'");
        assert_ran(&home.run(&format!("{} AWS_PROFILE=default; {run}", aws.variables())).await);
    };
    let reader = format!("[default]\n{}", aws.reader.in_profile());
    let elsewhere = format!("[default]\nendpoint_url = http://{}\n{}", other.address(), aws.container.in_profile());
    tokio::join!(job("a", &reader), job("b", &elsewhere), job("c", ""), job("d", "invalid"));
    let ids = Vec::from_iter(aws.signers().into_iter().map(|(id, _)| id));
    assert!(ids.contains(&aws.reader.id), "the file was not read again");
    assert!(!ids.contains(&aws.container.id), "the keys for another server were sent");
}
