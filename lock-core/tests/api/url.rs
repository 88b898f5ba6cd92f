//! The URL grammar: what is parsed, what is rejected, and that a password is never shown.
use lock_core::{ErrorKind, LockUrl};
use proptest::prelude::*;

/// The parts of a URL as one line, the password exposed.
fn parts(url: &LockUrl) -> String {
    let mut parts = vec![url.scheme().to_owned()];
    parts.extend(url.user().map(|user| format!("user={user}")));
    parts.extend(url.password().map(|password| format!("password={}", password.expose())));
    parts.extend(url.hosts().iter().map(|host| match host.port() {
        Some(port) => format!("host={} port={port}", host.name()),
        None => format!("host={}", host.name()),
    }));
    if !url.path().is_empty() {
        parts.push(format!("path={}", url.path()));
    }
    parts.extend(url.options().map(|(name, value)| format!("{name}={value}")));
    parts.join(" ")
}

#[test]
fn every_form_is_read_and_shown_masked() {
    for (text, expected, shown) in [
        ("file:", "file", "file:"),
        ("memory:?", "memory", "memory:"),
        ("FILE:/var/lib", "file path=/var/lib", "file:/var/lib"),
        ("file:///var/lib", "file path=/var/lib", "file:/var/lib"),
        ("file:////var", "file path=//var", "file:////var"),
        ("file:/a%20b%2Fc d", "file path=/a b/c d", "file:/a%20b/c%20d"),
        (
            "file:/x?shared=true&note=a=b%26c",
            "file path=/x shared=true note=a=b&c",
            "file:/x?shared=true&note=a%3Db%26c",
        ),
        ("file:?empty=", "file empty=", "file:?empty="),
        ("file:/a=1,b=2", "file path=/a=1,b=2", "file:/a%3D1%2Cb%3D2"),
        ("x:?context=a@b", "x context=a@b", "x:?context=a%40b"),
        ("jdbc:mysql://h/db?password=a@b", "jdbc+mysql host=h path=/db password=a@b", "jdbc+mysql://h/db?password=***"),
        ("me:/p@%?:/@tcp(h:1)/db", "mysql user=me password=/p@%?:/ host=h port=1 path=/db", "mysql://me:***@h:1/db"),
        (
            "mysql://me:%40@unix(/s)/db?a=b",
            "mysql user=me password=@ path=/db socket=/s a=b",
            "mysql://me:***@/db?socket=/s&a=b",
        ),
        ("redis://h", "redis host=h", "redis://h"),
        ("redis://h/", "redis host=h path=/", "redis://h/"),
        ("redis://me@h:6379/0", "redis user=me host=h port=6379 path=/0", "redis://***@h:6379/0"),
        ("redis://me@h?password_file=p", "redis user=me host=h password_file=p", "redis://me@h?password_file=p"),
        ("\u{feff} redis://h/0\r\n", "redis host=h path=/0", "redis://h/0"),
        ("file:/a,b/o'brien/day=1", "file path=/a,b/o'brien/day=1", "file:/a%2Cb/o%27brien/day%3D1"),
        ("etcd://h/my app/ล็", "etcd host=h path=/my app/ล็", "etcd://h/my%20app/%E0%B8%A5%E0%B9%87"),
        ("x:?prefix={a},b:&dn=CN=a,O=b", "x prefix={a},b: dn=CN=a,O=b", "x:?prefix=%7Ba%7D%2Cb:&dn=CN%3Da%2CO%3Db"),
        ("postgres://app_1@h", "postgres user=app_1 host=h", "postgres://***@h"),
        ("redis://me:pw@h", "redis user=me password=pw host=h", "redis://me:***@h"),
        ("redis://:pw@h", "redis password=pw host=h", "redis://:***@h"),
        ("redis://me:@h", "redis user=me password= host=h", "redis://***:***@h"),
        ("redis://m%40e:a%2F%40%3A@h", "redis user=m@e password=a/@: host=h", "redis://m%40e:***@h"),
        ("redis://a:b:c@h", "redis user=a password=b:c host=h", "redis://a:***@h"),
        ("redis://@h", "redis host=h", "redis://h"),
        (
            "etcd://a:1,b,10.0.0.3:65535/p",
            "etcd host=a port=1 host=b host=10.0.0.3 port=65535 path=/p",
            "etcd://a:1,b,10.0.0.3:65535/p",
        ),
        ("etcd://[::1]:2379,[fe80::2]", "etcd host=::1 port=2379 host=fe80::2", "etcd://[::1]:2379,[fe80::2]"),
        ("redis+unix:///run/redis.sock", "redis+unix path=/run/redis.sock", "redis+unix:/run/redis.sock"),
        ("redis+unix://:pw@/run/r", "redis+unix password=pw path=/run/r", "redis+unix://:***@/run/r"),
        ("x://h?Sentinel_Password=s3cret", "x host=h Sentinel_Password=s3cret", "x://h?Sentinel_Password=***"),
    ] {
        let url: LockUrl = text.parse().unwrap_or_else(|error| panic!("{text}: {error}"));
        assert_eq!(parts(&url), expected, "{text}");
        assert_eq!(url.to_string(), shown, "{text}");
    }
}

#[test]
fn debug_shows_only_option_values_that_are_known_to_be_harmless() {
    let url: LockUrl = "x://h?prefix=a:&ca=/ca&db=1&pasword=hunter2&password_file=hunter2".parse().unwrap();
    assert_eq!(format!("{url:?}"), "LockUrl(x://h?prefix=a:&ca=/ca&db=1&pasword=***&password_file=***)");
}

#[test]
fn every_slip_is_refused_with_its_place_and_what_is_expected() {
    for (text, expected) in [
        ("", "empty string; expected scheme://host:port or file:/path"),
        ("localhost", "missing scheme"),
        ("/var/lib", "missing scheme"),
        (":/x", "missing scheme"),
        ("1x:/y", "missing scheme"),
        ("re_dis://h", "missing scheme"),
        ("'redis://h'", "leading quotation mark"),
        ("file:locks", "no '/' follows the scheme"),
        ("file:~/locks", "no '/' follows the scheme"),
        ("file:/x\ny", "control character '\\n' at byte 7"),
        ("file:/x%00", "the path has a percent-encoded control character"),
        ("file:/x%zz", "the path has a '%' without two hexadecimal digits"),
        ("file:/x%4", "the path has a '%' without two hexadecimal digits"),
        ("file:/%", "the path has a '%' without two hexadecimal digits"),
        ("file:/%+1x", "the path has a '%' without two hexadecimal digits"),
        ("file:/x%FF", "the path is not UTF-8"),
        ("file:/x#y", "'@' or '#' in the path; write %40 and %23"),
        ("redis://h/a@b", "'@' or '#' in the path"),
        ("redis://h?a=b@c", "'@' or '#' in the options"),
        ("redis://a#b@h", "'@' or '#' in the user or password"),
        ("redis://a:b@c@h", "'@' or '#' in the hosts"),
        ("redis://,", "host 1 is empty; expected host or host:port"),
        ("redis://a,,b", "host 2 is empty"),
        ("redis://a,", "host 2 is empty"),
        ("redis://:6379", "host 1 is empty"),
        ("redis://me@:6379", "host 1 is empty"),
        ("redis://h:", "host 1 has an invalid port; expected 1 to 65535"),
        ("redis://h:0", "host 1 has an invalid port"),
        ("redis://h:65536", "host 1 has an invalid port"),
        ("redis://h:+80", "host 1 has an invalid port"),
        ("redis://g,h:http", "host 2 has an invalid port"),
        ("redis://fe80::1:6379", "an IPv6 address in brackets"),
        ("redis://[::1", "host 1 is not an IPv6 address in brackets"),
        ("redis://[::g]", "host 1 is not an IPv6 address in brackets"),
        ("redis://[::1]6379", "host 1 has an invalid port"),
        ("redis://a b", "host 1 has a space"),
        ("redis://a%20b", "host 1 has an invalid name"),
        ("redis://h\u{f6}st", "host 1 has an invalid name"),
        ("file:?shared", "option 1 is not of the form name=value"),
        ("file:?=true", "option 1 is not of the form name=value"),
        ("file:?a=1&", "option 2 is not of the form name=value"),
        ("file:?a=1&%61=2", "option 2 has the same name as option 1"),
        ("file:?a=%zz", "option 1 has a '%' without"),
        ("file:?a=%0A", "option 1 has a percent-encoded control character"),
    ] {
        let error = text.parse::<LockUrl>().expect_err(text);
        assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{text}");
        assert!(error.to_string().starts_with("invalid lock URL: "), "{text}: {error}");
        assert!(error.to_string().contains(expected), "{text}: {error}");
    }
}

#[test]
fn an_error_never_shows_a_password_nor_what_may_be_one() {
    for text in [
        "hunter2@h",
        "default:hunter2",
        "hunter2_://h@h",
        "redis://default:hunter2",
        "redis://:hunter2",
        "redis://me:hunter2%zz@h",
        "redis://me:hunter2%FF@h",
        "redis://me:hunter2@h:port",
        "redis://me:hunter2/x@h",
        "redis://hunter2/x@h",
        "redis://me:hunter2?x@h",
        "redis://me:x@hunter2@h",
        "redis://me:x/hunter2@h",
        "redis://me:x?hunter2@h",
        "redis://me:x%0ahunter2@h",
    ] {
        let error = text.parse::<LockUrl>().expect_err(text);
        assert!(!format!("{error} {error:?}").contains("hunter2"), "{text}: {error}");
    }
}

/// Text in which every special character of the grammar is frequent.
fn noise() -> impl Strategy<Value = String> {
    "([a-z0-9:/@?#&=%,\\[\\].+ é*\\-]|%[0-9a-f]{2}|://|\\PC){0,40}"
}

fn encoded(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}

/// A valid URL with the given password.
fn url_with(password: &'static str) -> impl Strategy<Value = String> {
    let host = "[a-z][a-z0-9.-]{0,6}(:[1-9][0-9]{0,3})?|\\[::[0-9a-f]{1,4}\\](:[1-9][0-9]{0,3})?";
    let hosts = proptest::collection::vec(host, 1..4).prop_map(|hosts| hosts.join(","));
    let options = proptest::collection::vec("\\PC{0,6}", 0..3).prop_map(|values| {
        let options: Vec<_> = values.iter().enumerate().map(|(i, value)| format!("o{i}={}", encoded(value))).collect();
        if options.is_empty() { String::new() } else { format!("?{}", options.join("&")) }
    });
    ("[a-z]{2,5}", "\\PC{0,4}", hosts, "\\PC{0,8}", options).prop_map(move |(scheme, user, hosts, path, options)| {
        format!("{scheme}://{}:{}@{hosts}/{}{options}", encoded(&user), encoded(password), encoded(&path))
    })
}

proptest! {
    #[test]
    fn no_text_makes_it_panic_and_what_is_read_survives_display(text in noise()) {
        if let Ok(url) = text.parse::<LockUrl>()
            && url.password().is_none()
        {
            prop_assert_eq!(url.to_string().parse::<LockUrl>().unwrap(), url);
        }
    }

    #[test]
    fn a_url_survives_display_but_for_its_password(text in url_with("***")) {
        let url: LockUrl = text.parse().unwrap();
        prop_assert_eq!(url.to_string().parse::<LockUrl>().unwrap(), url);
    }

    #[test]
    fn a_password_is_never_shown(text in url_with("hunter2")) {
        let url: LockUrl = text.parse().unwrap();
        prop_assert_eq!(url.password().unwrap().expose(), "hunter2");
        let shown = format!("{url} {url:?}");
        prop_assert!(!shown.contains("hunter2"), "{}", shown);
    }

    #[test]
    fn no_single_slip_lets_an_error_show_the_password(
        text in url_with("hunter2"),
        at in any::<prop::sample::Index>(),
        typo in "[@:/?#%,\\[ ]?",
        replaces in any::<bool>(),
    ) {
        let at = at.index(text.len());
        // All of the text is ASCII, since the rest is percent-encoded.
        let rest = if replaces { &text[at + 1..] } else { &text[at..] };
        let broken = format!("{}{typo}{rest}", &text[..at]);
        if let Err(error) = broken.parse::<LockUrl>() {
            let shown = format!("{error} {error:?}");
            prop_assert!(!shown.contains("hunter2"), "{}: {}", broken, shown);
        }
    }
}
