//! These only resolve a configuration. They send no request.
use super::*;

const KEYS: &str = "ACCESS_KEY_ID=id SECRET_ACCESS_KEY=secret";

/// `variables` lack their prefix `AWS_`.
fn resolve(url: &str, variables: &str) -> Result<Target> {
    let variables = variables.split_whitespace().map(|variable| variable.split_once('=').unwrap());
    let environment = Environment(variables.map(|(name, value)| (format!("AWS_{name}"), value.into())).collect());
    environment.resolve(&S3Config::from_url(&url.parse()?)?)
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
        assert_eq!(resolve(url, &format!("{KEYS} {variables}")).unwrap().bucket.to_string(), expected);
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
        ("WEB_IDENTITY_TOKEN_FILE=/token ROLE_ARN=role PROFILE=dev", "https://sts.us-east-1.amazonaws.com"),
        ("ENDPOINT_URL_STS=http://127.0.0.1:3", "http://127.0.0.1:3"),
    ] {
        variables = format!("{variables} {more}");
        let KeySource::Issued { endpoint, .. } = resolve("s3://shop", &variables).unwrap().keys else {
            panic!("{more}")
        };
        assert_eq!(endpoint.to_string(), expected);
    }
    variables = format!("{variables} {KEYS}");
    assert!(matches!(resolve("s3://shop", &variables).unwrap().keys, KeySource::Static(_)));
    assert!(matches!(resolve("s3://id:secret@shop", &variables).unwrap().keys, KeySource::Configured(..)));
}

#[test]
fn an_unusable_configuration_is_refused_without_its_secrets() {
    for (url, variables, expected) in [
        ("s3://shop", "EC2_METADATA_DISABLED=TRUE", "no credentials"),
        ("s3://shop?endpoint=http://127.0.0.1:1", "", "no credentials"),
        ("s3://shop", "CONTAINER_CREDENTIALS_FULL_URI=http://host/hunter2", "needs https://"),
        ("s3://shop", &format!("ENDPOINT_URL=http://host/{}", "a".repeat(65_470)), "AWS_ENDPOINT_URL: invalid"),
        ("s3://shop", "PROFILE=dev", "export-credentials"),
        ("s3://shop", "SECRET_ACCESS_KEY=hunter2", "AWS_ACCESS_KEY_ID is not set"),
        ("s3://shop", "WEB_IDENTITY_TOKEN_FILE=/token", "AWS_ROLE_ARN is not set"),
        ("s3://shop", "ENDPOINT_URL=https://id:hunter2@host", "AWS_ENDPOINT_URL: invalid"),
        ("s3://shop?endpoint=https://id:hunter2%40host", KEYS, "endpoint"),
        ("s3://shop?endpoint=http://127.0.0.999", KEYS, "cannot use the endpoint"),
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
fn only_the_endpoints_of_s3_count_as_amazon() {
    for host in ["s3.amazonaws.com", "s3.cn-north-1.amazonaws.com.cn", "s3-fips.dualstack.us-east-1.amazonaws.com"] {
        assert!(super::is_amazon_s3(host), "{host}");
    }
    for host in ["s3.elb.amazonaws.com", "s3-1.us-east-1.elb.amazonaws.com", "s3.amazonaws.com.example", "s3.example"] {
        assert!(!super::is_amazon_s3(host), "{host}");
    }
}
