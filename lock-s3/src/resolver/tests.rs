//! These tests only resolve a configuration. They send no request.
use lock_core::{Password, Secret, Tls};
use lock_net::SharedTimeouts;
use lock_net::http::{Programs, Router};

use super::*;
use crate::credentials::{Services, Sso};
use crate::network::Network;

const KEYS: &str = "ACCESS_KEY_ID=id SECRET_ACCESS_KEY=secret";

/// Resolves `config` with the given environment. `variables` is a space-separated list of `NAME=VALUE`, and `AWS_` is
/// prepended to each name. `config_file` is the content of `~/.aws/config`.
fn resolve_config(config: &S3Config, variables: &str, config_file: &str) -> Result<Target> {
    let home = tempfile::tempdir().unwrap();
    std::fs::create_dir(home.path().join(".aws")).unwrap();
    std::fs::write(home.path().join(".aws/config"), config_file).unwrap();
    let variables = variables.split_whitespace().map(|variable| variable.split_once('=').unwrap());
    let variables = variables.map(|(name, value)| (format!("AWS_{name}"), value.into())).collect();
    let environment = Environment { variables, home: Some(home.path().into()) };
    super::resolve(config, &environment, &SharedFiles::read(&environment), ProfileKeys::Used)
}

fn parse(url: &str) -> Result<S3Config> {
    S3Config::from_url(&url.parse()?)
}

fn resolve(url: &str, variables: &str) -> Result<Target> {
    resolve_config(&parse(url)?, variables, "")
}

#[test]
fn with_tls_refuses_a_plaintext_endpoint_from_any_source() {
    for (url, variables, config_file) in [
        ("s3://shop?endpoint=http://host", "", ""),
        ("s3://shop", "ENDPOINT_URL=http://host", ""),
        ("s3://shop", "PROFILE=default", "[default]\ncredential_process = keys\nendpoint_url = http://host"),
    ] {
        let config = parse(url).unwrap();
        assert!(resolve_config(&config, variables, config_file).is_ok());
        let error = resolve_config(&config.with_tls(Tls::new()), variables, config_file).err().unwrap();
        assert_eq!(error.kind(), lock_core::ErrorKind::InvalidConfig);
        assert_eq!(error.to_string(), "with_tls requires an endpoint with https://, not http://host");
    }
}

#[test]
fn with_login_overrides_the_url_and_the_variables_and_hides_its_secret() {
    let config = parse("s3://old:old@shop").unwrap().with_login("new", Password::Given(Secret::new("hunter2")));
    let target = resolve_config(&config, KEYS, "").unwrap();
    let KeySource::Configured(key) = target.keys else { panic!("the keys are from the environment") };
    assert_eq!(key.id.expose(), "new");
    assert_eq!(key.secret.read().unwrap().expose(), "hunter2");
    assert!(!format!("{config:?}").contains("hunter2"));
}

#[test]
fn the_url_overrides_the_variables_for_the_address() {
    for (url, variables, expected) in [
        ("s3://shop", "REGION=", "https://shop.s3.us-east-1.amazonaws.com"),
        ("s3://shop", "REGION=a DEFAULT_REGION=b", "https://shop.s3.a.amazonaws.com"),
        ("s3://shop?region=cn-north-1", "REGION=a", "https://shop.s3.cn-north-1.amazonaws.com.cn"),
        ("s3://shop.example", "DEFAULT_REGION=b", "https://s3.b.amazonaws.com/shop.example"),
        ("s3://shop", "ENDPOINT_URL=http://[::1]:9000/", "http://[::1]:9000/shop"),
        ("s3://shop", "ENDPOINT_URL=http://a ENDPOINT_URL_S3=https://B:443/s3", "https://b/s3/shop"),
        ("s3://shop?endpoint=https://c&path_style=false", "ENDPOINT_URL_S3=invalid", "https://shop.c"),
    ] {
        let location = resolve(url, &format!("{KEYS} {variables}")).unwrap().location;
        assert_eq!(location.bucket(&parse(url).unwrap()).unwrap().to_string(), expected);
    }
}

#[test]
fn the_first_source_of_keys_that_is_set_is_selected() {
    let mut variables = String::new();
    for (more, expected) in [
        ("EC2_METADATA_DISABLED=false ACCESS_KEY_ID=", "http://169.254.169.254"),
        ("EC2_METADATA_SERVICE_ENDPOINT=http://127.0.0.1:1/", "http://127.0.0.1:1"),
        ("CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1:2/keys?a=b", "http://127.0.0.1:2"),
        ("CONTAINER_CREDENTIALS_RELATIVE_URI=/keys", "http://169.254.170.2"),
        ("WEB_IDENTITY_TOKEN_FILE=/token ROLE_ARN=role PROFILE=dev", "/token"),
    ] {
        variables = format!("{variables} {more}");
        let found = match resolve("s3://shop", &variables).unwrap().keys {
            KeySource::Issued(Issuer::Instance(endpoint) | Issuer::Container { endpoint, .. }) => endpoint.to_string(),
            KeySource::Issued(Issuer::WebIdentity { token_file, .. }) => token_file,
            _ => panic!("{more}"),
        };
        assert_eq!(found, expected);
    }
    variables = format!("{variables} {KEYS}");
    assert!(matches!(resolve("s3://shop", &variables).unwrap().keys, KeySource::Variables(_)));
    assert!(matches!(resolve("s3://id:secret@shop", &variables).unwrap().keys, KeySource::Configured(..)));
    for (url, variables) in [("s3://shop", "EC2_METADATA_DISABLED=TRUE"), ("s3://shop?endpoint=http://127.0.0.1:1", "")]
    {
        assert!(matches!(resolve(url, variables).unwrap().keys, KeySource::Missing), "{url}");
    }
}

#[test]
fn an_unusable_configuration_is_refused_without_its_secrets() {
    for (url, variables, expected) in [
        ("s3://shop", "CONTAINER_CREDENTIALS_FULL_URI=http://host/hunter2", "needs https://"),
        ("s3://shop", &format!("ENDPOINT_URL=http://host/{}", "a".repeat(65_470)), "AWS_ENDPOINT_URL: invalid"),
        ("s3://shop", "PROFILE=dev", "the profile \"dev\" does not exist"),
        ("s3://shop", "SECRET_ACCESS_KEY=hunter2", "AWS_ACCESS_KEY_ID is not set"),
        ("s3://shop", "WEB_IDENTITY_TOKEN_FILE=/token", "AWS_ROLE_ARN is not set"),
        ("s3://shop", "ENDPOINT_URL=https://id:hunter2@host", "AWS_ENDPOINT_URL: invalid"),
        ("s3://shop?endpoint=https://id:hunter2%40host", KEYS, "endpoint"),
        ("s3://shop?endpoint=http://127.0.0.999", KEYS, "cannot use the endpoint"),
        ("s3://shop?region=cn-north-1", "USE_FIPS_ENDPOINT=true", "no FIPS endpoint in China"),
        ("s3://shop?endpoint=http://host&ca=/ca", KEYS, "require an endpoint with https://"),
        ("s3://shop?region=a.example/", KEYS, "invalid region"),
        ("s3://shop?secret_access_key=hunter2", KEYS, "unknown option"),
        ("s3://shop?sse_kms_key=key", KEYS, "sse=aws:kms"),
        ("s3://id:hunter2@host:9000/shop", "", "?endpoint="),
        ("s3://shop.s3.amazonaws.com", KEYS, "?endpoint="),
        ("s3://shop/a//b", KEYS, "invalid prefix"),
        ("s3://shop/a/../b", KEYS, "invalid prefix"),
    ] {
        let error = resolve(url, variables).err().unwrap_or_else(|| panic!("{url} {variables}"));
        assert_eq!(error.kind(), lock_core::ErrorKind::InvalidConfig);
        assert!(error.to_string().contains(expected) && !format!("{error:?}").contains("hunter2"), "{error:?}");
    }
}

#[test]
fn a_profile_never_moves_a_client_that_has_other_keys_to_another_bucket() {
    const AMAZON: &str = "https://s3.us-east-1.amazonaws.com us-east-1";
    const WEB: &str = "WEB_IDENTITY_TOKEN_FILE=/token ROLE_ARN=role PROFILE=default";
    let minio = "endpoint_url = https://minio";
    let services = "services = own\n[services own]\ns3 =\n  endpoint_url = https://minio";
    let explicit = "ENDPOINT_URL=https://s3.us-east-1.amazonaws.com";
    for (variables, settings, location, uses_profile, warns) in [
        (KEYS, minio, AMAZON, false, true),
        (KEYS, services, AMAZON, false, true),
        (KEYS, "endpoint_url = invalid", AMAZON, false, true),
        (KEYS, "region = cn-north-1", AMAZON, false, true),
        (KEYS, "invalid", AMAZON, false, false),
        (KEYS, "region = eu-west-1", "https://s3.eu-west-1.amazonaws.com eu-west-1", false, false),
        (&format!("{KEYS} {explicit}"), minio, AMAZON, false, false),
        (&format!("{KEYS} ENDPOINT_URL=https://r2"), "region = eu-west-1", "https://r2 us-east-1", false, false),
        (WEB, minio, AMAZON, false, true),
        ("CONTAINER_CREDENTIALS_RELATIVE_URI=/keys", minio, AMAZON, false, true),
        // In the next rows, the instance's role counts as other keys, since the instance may have one. The row with
        // `explicit` is the case of a nested lockctl, which gets the endpoint of the outer one.
        ("", minio, AMAZON, false, true),
        (explicit, minio, AMAZON, false, true),
        ("DEFAULT_PROFILE=default", minio, AMAZON, false, true),
        ("", "region = us-gov-west-1", AMAZON, false, true),
        ("", "endpoint_url = https://s3.us-gov-west-1.amazonaws.com", AMAZON, false, true),
        ("", "region = eu-west-1", "https://s3.eu-west-1.amazonaws.com eu-west-1", true, false),
        ("IGNORE_CONFIGURED_ENDPOINT_URLS=true", minio, AMAZON, true, false),
        ("EC2_METADATA_DISABLED=true", minio, "https://minio us-east-1", true, false),
        ("PROFILE=default", services, "https://minio us-east-1", true, false),
        ("PROFILE=default", "region = cn-north-1", "https://s3.cn-north-1.amazonaws.com.cn cn-north-1", true, false),
    ] {
        let config = format!("[default]\ncredential_process = keys\n{settings}");
        let target = resolve_config(&parse("s3://shop").unwrap(), variables, &config).unwrap();
        let found_location = format!("{} {}", target.location.server, target.location.region);
        let found =
            (found_location.as_str(), matches!(target.keys, KeySource::Profile), target.ignored_profile.is_some());
        assert_eq!(found, (location, uses_profile, warns), "{variables}, {settings}");
    }
}

/// See <https://github.com/duckdb/duckdb-httpfs/issues/254>.
#[tokio::test]
async fn with_login_does_not_inherit_the_session_token_of_the_variables() {
    let config = parse("s3://shop").unwrap().with_login("new", Password::Given(Secret::new("hunter2")));
    let target = resolve_config(&config, &format!("{KEYS} SESSION_TOKEN=lambda"), "").unwrap();
    // Check the source before fetching the keys, since any other source could send a real request.
    assert!(matches!(target.keys, KeySource::Configured(_)));

    let variables = [("AWS_SESSION_TOKEN".to_owned(), "lambda".into())].into_iter().collect();
    let environment = Environment { variables, home: None };
    let router = Router::from_env(Some(false));
    let network = Network::read(&Authorities::System, Tls::new(), &router, SharedTimeouts::default()).unwrap();
    let services = Services {
        environment: &environment,
        endpoints: target.endpoints,
        region: "us-east-1",
        network: &network,
        programs: &Programs::default(),
    };
    let keys = target.keys.fetch(&Err(invalid("unused")), &services, &Sso::default()).await.unwrap();
    assert_eq!((keys.credential.key_id.as_str(), keys.credential.token.as_deref()), ("new", None));
}

#[test]
fn with_login_ignores_the_endpoint_of_a_profile_as_the_urls_keys_do() {
    let profile = "[default]\ncredential_process = keys\nendpoint_url = http://minio";
    let config = parse("s3://shop").unwrap();
    let target = resolve_config(&config, "PROFILE=default", profile).unwrap();
    assert_eq!(target.location.server.to_string(), "http://minio");

    let config = config.with_tls(Tls::new()).with_login("new", Password::Given(Secret::new("hunter2")));
    let target = resolve_config(&config, "PROFILE=default", profile).unwrap();
    assert_eq!(target.location.server.to_string(), "https://s3.us-east-1.amazonaws.com");
    assert!(target.ignored_profile.is_some());
}

#[test]
fn a_variables_endpoint_that_the_aws_cli_would_ignore_is_refused_unless_the_url_decides() {
    let config = |url| parse(url).unwrap();
    for (ignore, config_file) in
        [("IGNORE_CONFIGURED_ENDPOINT_URLS=true", ""), ("", "[default]\nignore_configured_endpoint_urls = True")]
    {
        for variable in ["ENDPOINT_URL", "ENDPOINT_URL_S3"] {
            let variables = format!("{KEYS} {ignore} {variable}=https://minio");
            let error = resolve_config(&config("s3://shop"), &variables, config_file).err().unwrap().to_string();
            for server in ["https://minio", "https://s3.us-east-1.amazonaws.com"] {
                assert!(error.contains(&format!("endpoint={server} ")), "{error}");
                let url = format!("s3://shop?endpoint={server}");
                let target = resolve_config(&parse(&url).unwrap(), &variables, config_file).unwrap();
                assert_eq!(target.location.server.to_string(), server);
            }
        }
    }
}

#[test]
fn an_endpoint_that_overrides_the_fips_setting_causes_a_warning() {
    for (options, warnings) in
        [("", 0), ("?endpoint=https://s3-fips.us-east-1.amazonaws.com", 0), ("?endpoint=https://minio", 1)]
    {
        let target = resolve(&format!("s3://shop{options}"), &format!("{KEYS} USE_FIPS_ENDPOINT=true")).unwrap();
        assert_eq!(target.warnings(&Environment::default()).len(), warnings, "{options}");
    }
}

#[test]
fn only_a_profile_that_no_variable_names_falls_back_on_a_role() {
    for (variables, has_fallback) in [
        (&[][..], true),
        (&[("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/keys")], true),
        (&[("AWS_EC2_METADATA_DISABLED", "true")], false),
        (&[("AWS_ENDPOINT_URL", "https://minio")], false),
        (&[("AWS_PROFILE", "default")], false),
        (&[("AWS_DEFAULT_PROFILE", "default")], false),
        (&[("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "secret")], false),
    ] {
        let owned = variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned()));
        let environment = Environment { variables: owned.collect(), home: None };
        assert_eq!(fallback_role(&parse("s3://shop").unwrap(), &environment).is_some(), has_fallback, "{variables:?}");
    }
}
