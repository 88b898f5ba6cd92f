//! The host that a client requests from a proxy, which connects to none of them.
use lock_lab::Port;

use super::aws::Client;
use super::home::Home;
use super::tunnel::Tunnel;

const KEYS: &str = "aws_access_key_id = id\naws_secret_access_key = secret";

pub(super) async fn the_region_and_the_settings_select_the_host(client: Client) {
    let closed = Port::reserve().unwrap();
    let tunnel = Tunnel::to(closed.address()).await;
    let fips = "use_fips_endpoint = true";
    let dual_stack = "use_dualstack_endpoint = true";
    let both = "AWS_USE_FIPS_ENDPOINT=true AWS_USE_DUALSTACK_ENDPOINT=True";
    let ignored = "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true AWS_ENDPOINT_URL_STS=https://127.0.0.1:1";
    // The host of S3, and that of STS.
    for (region, variables, settings, s3, sts) in [
        ("eu-west-1", ignored, "", "s3.R.amazonaws.com", "sts.R.amazonaws.com"),
        ("us-west-2", "", fips, "s3-fips.R.amazonaws.com", "sts-fips.R.amazonaws.com"),
        ("us-west-2", "AWS_USE_FIPS_ENDPOINT=false", fips, "s3.R.amazonaws.com", "sts.R.amazonaws.com"),
        ("us-west-2", "", dual_stack, "s3.dualstack.R.amazonaws.com", "sts.R.api.aws"),
        ("us-west-2", "", &format!("s3 =\n  {dual_stack}"), "s3.dualstack.R.amazonaws.com", "sts.R.amazonaws.com"),
        ("us-west-2", both, "", "s3-fips.dualstack.R.amazonaws.com", "sts-fips.R.api.aws"),
        ("us-gov-west-1", "", fips, "s3-fips.R.amazonaws.com", "sts.R.amazonaws.com"),
        ("fips-us-west-2", "", "", "s3-fips.us-west-2.amazonaws.com", "sts-fips.us-west-2.amazonaws.com"),
        ("us-gov-west-1-fips", "", "", "s3-fips.us-gov-west-1.amazonaws.com", "sts.us-gov-west-1.amazonaws.com"),
        ("cn-north-1", "", dual_stack, "s3.dualstack.R.amazonaws.com.cn", "sts.R.api.amazonwebservices.com.cn"),
        ("eusc-de-east-1", "", "", "s3.R.amazonaws.eu", "sts.R.amazonaws.eu"),
        ("us-iso-east-1", "", "", "s3.R.c2s.ic.gov", "sts.R.c2s.ic.gov"),
        ("us-isob-east-1", "", "", "s3.R.sc2s.sgov.gov", "sts.R.sc2s.sgov.gov"),
        ("us-isof-south-1", "", "", "s3.R.csp.hci.ic.gov", "sts.R.csp.hci.ic.gov"),
        ("eu-isoe-west-1", "", "", "s3.R.cloud.adc-e.uk", "sts.R.cloud.adc-e.uk"),
    ] {
        let role = format!("role_arn = arn:aws:iam::123456789012:role/a\nsource_profile = b\n[profile b]\n{KEYS}");
        for (source, host) in [(KEYS, &*format!("shop.{s3}")), (&role, sts)] {
            let home = Home::new();
            home.write(".aws/config", format!("[default]\nregion = {region}\n{settings}\n{source}"));
            // Without the password, the proxy denies each request.
            let setup = format!("export HTTPS_PROXY=http://{} OPTIONS=?proxy=true {variables}", tunnel.address);
            let done = client.write(&home, &setup).await;
            assert_eq!(tunnel.targets(), [format!("{}:443", host.replace('R', region))], "{settings}: {done:?}");
        }
    }
}
