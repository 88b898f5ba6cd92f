//! A default profile that does not work, beside the role of a container.
use lock_lab::MINIO_KEYS;

use super::aws::{Aws, Client};
use super::aws_profiles::home;
use crate::support::service::assert_failed;
use crate::support::version::Version;

/// Commands, the content of `~/.aws/config`, and a part of the resulting error.
const BROKEN_PROFILES: [(&str, &str, &str); 9] = [
    ("", "[default]\nDECOY", "the keys are from the profile \"default\": aws_access_key_id"),
    ("", "[default]\nREADER", "no permission to write"),
    ("", "[default]\ns3cret", "invalid line 2"),
    ("", "[default]\naws_access_key_id = decoy", "aws_secret_access_key is not set"),
    ("", "[default]\ncredential_process = false", "failed (exit status: 1)"),
    ("", "[default]\nSSO\nsso_session = ended", "aws sso login"),
    ("", "[default]\nlogin_session = arn", "has login_session"),
    ("", "[default]\nCHAINED\nsource_profile = b\n[profile b]\nDECOY", "cannot assume the role"),
    ("mv .aws/config .boto; echo [default] >.aws/config", "[Credentials]\nDECOY", "from boto's configuration file"),
];

const WEB_IDENTITY: &str = "export AWS_WEB_IDENTITY_TOKEN_FILE=token AWS_ROLE_ARN=arn:aws:iam::123456789012:role/web";

pub(super) async fn the_role_replaces_a_broken_profile_unless_a_variable_names_it() {
    let aws = Aws::start().await;
    let write = async |setup: &str, config| {
        aws.signers();
        Client::Lockctl.write(&home(&aws, config, ""), &format!("{}\n{setup}", aws.variables())).await
    };
    let last_signer = || aws.signers().pop().map(|(id, _)| id);
    for (setup, config, cause) in BROKEN_PROFILES {
        let done = write(setup, config).await;
        assert_failed(&done, 0, "the keys are from the container's role, since the default profile does not work");
        assert!(done.stderr.contains(cause) && !done.stderr.contains("s3cret"), "{done:?}");
        assert_eq!(last_signer().as_ref(), Some(&aws.container.id), "{config}");

        for more in [
            "export AWS_PROFILE=default",
            "export AWS_DEFAULT_PROFILE=default",
            "export AWS_CONTAINER_CREDENTIALS_FULL_URI=$AWS_ENDPOINT_URL/no-such-bucket",
        ] {
            let done = write(&format!("{setup}\n{more}"), config).await;
            assert!(matches!(done.status, Some(77 | 78)) && done.stderr.contains(cause), "{more}: {done:?}");
            assert_ne!(last_signer().as_ref(), Some(&aws.container.id), "{more}, {config}");
        }
    }

    let done = write(WEB_IDENTITY, "[default]\nCHAINED\nsource_profile = b\n[profile b]\nDECOY").await;
    assert_failed(&done, 0, "the keys are from a web identity");
    let done = write("OPTIONS=?connect_timeout=2s", "[default]\ncredential_process = sh -c 'exec sleep 60 2>&-'").await;
    assert_failed(&done, 0, "has not finished");
    assert_eq!(write("", "[default]\nROOT").await.stderr, "");
    assert_eq!(aws.signers(), [(MINIO_KEYS.0.into(), "us-east-1".into())]);
}

/// With each setup that works with `release`, this lockctl is refused a lock that the release holds, and then gets it.
pub(super) async fn the_setups_of_a_release_reach_the_same_locks(release: &'static str) {
    let aws = Aws::start().await;
    let root = super::aws::root_variables();
    let no_variable = "unset AWS_ENDPOINT_URL AWS_CONTAINER_CREDENTIALS_FULL_URI; export AWS_PROFILE=default";
    let own_endpoint = format!("[default]\nROOT\nendpoint_url = http://{}", aws.address);
    let mut setups = vec![
        ("", ""),
        ("", "[default]\nROOT"),
        ("", "[default]\nDECOY\nendpoint_url = http://127.0.0.1:1"),
        (&root, "[default]\nDECOY"),
        (&root, "invalid"),
        (WEB_IDENTITY, "[default]\nDECOY"),
        ("export AWS_USE_FIPS_ENDPOINT=true AWS_USE_DUALSTACK_ENDPOINT=true", ""),
    ];
    if release == "b632b36b" {
        setups.extend(BROKEN_PROFILES.map(|(setup, config, _)| (setup, config)));
        setups.push((WEB_IDENTITY, "[default]\nCHAINED\nsource_profile = b\n[profile b]\nDECOY"));
    } else {
        setups.extend([
            (no_variable, own_endpoint.as_str()),
            ("export AWS_CONTAINER_CREDENTIALS_FULL_URI=$AWS_ENDPOINT_URL/no-such-bucket", "[default]\nPROCESS"),
            ("export AWS_PROFILE=dev", "[profile dev]\nSSO\nsso_session = work"),
            ("export AWS_PROFILE=dev", "[profile dev]\nCHAINED\ncredential_source = EcsContainer"),
            ("mv .aws/config .boto; unset AWS_CONTAINER_CREDENTIALS_FULL_URI", "[Credentials]\nROOT"),
        ]);
    }

    let released = Version::Released(release).binary();
    for (setup, config) in setups {
        // The second run is not nested, so it finds the bucket by itself.
        let script = format!(
            "{}\n{setup}\nexport LOCK_URL=s3://shop/ci; mkfifo held finished
             {} run job -c 'echo >held; cat finished' &
             cat held; lockctl run -n job true; echo $? >finished
             wait $! && lockctl run -n job true",
            aws.variables(),
            released.display()
        );
        let done = home(&aws, config, "").run(&script).await;
        assert_eq!((done.status, done.stdout.trim()), (Some(0), "75"), "{setup} {config:?}: {done:?}");
    }
}
