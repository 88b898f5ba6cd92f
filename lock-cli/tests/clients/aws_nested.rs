//! A job that switches to other keys, and then starts a nested lockctl.
use lock_lab::Port;

use super::aws::{Aws, EXPIRY};
use super::aws_profiles::home;
use crate::support::service::assert_failed;

pub(super) async fn a_session_token_goes_only_to_a_server_that_it_was_paired_with() {
    let aws = Aws::start().await;
    let own = format!("http://{}", aws.address);
    let unused = Port::reserve().unwrap();
    let other = format!("http://{}", unused.address());
    // The server would accept the keys of the profile "production", but the user has not sent them there.
    let keys = aws.container.in_profile();
    let config = format!(
        "[profile locks]\nPROCESS\nendpoint_url = {own}\n[profile production]\n{keys}\nendpoint_url = {other}\n\
         [profile amazon]\n{keys}\n[profile second]\n{keys}\nendpoint_url = {own}\n[profile static]\nROOT"
    );
    let exported = aws.container.variables();
    let issue_other_keys = format!("echo '{}' >'issued keys'", aws.container.json(EXPIRY));
    for (change, is_refused) in [
        ("export AWS_PROFILE=production", true),
        ("export AWS_PROFILE=amazon", true),
        (&format!("unset AWS_PROFILE; {exported}"), true),
        (&format!("unset AWS_PROFILE; export AWS_CONTAINER_CREDENTIALS_FULL_URI={own}/agent"), true),
        ("sed -i s/locks/old/ .aws/config; sed -i s/production/locks/ .aws/config", true),
        (&format!("{issue_other_keys}; sed -i s,{own},{other}, .aws/config"), true),
        (&format!("{issue_other_keys}; sed /^endpoint/d .aws/config >other; export AWS_CONFIG_FILE=other"), true),
        ("export AWS_PROFILE=second", false),
        ("export AWS_PROFILE=static", false),
        (&exported, false),
        (&format!("export AWS_PROFILE=amazon AWS_ENDPOINT_URL_S3={own}"), false),
        (&format!("export AWS_PROFILE=amazon LOCK_URL=s3://shop/ci?endpoint={own}"), false),
        (&format!("export AWS_ENDPOINT_URL={other}"), false),
    ] {
        let home = home(&aws, &config, "");
        home.write("job", format!("{change}\nlockctl run middle lockctl run -n outer true"));
        let done = home.run("AWS_PROFILE=locks lockctl run --url s3://shop/ci outer sh job").await;
        let requests = std::mem::take(&mut *aws.log.lock().unwrap());
        if is_refused {
            assert_failed(&done, 78, &format!("or set AWS_ENDPOINT_URL_S3={own} "));
            assert!(requests.iter().all(|request| !request.head.contains(&aws.container.token)), "{change}");
        } else {
            assert_failed(&done, 75, "an enclosing lockctl run already holds");
        }
    }
}
