//! Fuzz targets for URLs, configuration files and kubeconfigs. Nothing here opens a connection.
use lock_cli::fuzzing::parse_file;
use lock_config::LockConfig;
use lock_core::{ErrorKind, LockUrl};
use lock_kubernetes::fuzzing::parse_kubeconfig;

pub(crate) const SECRET: &str = "Zq7Xw9Kv";

/// Plants a secret at each place in `text` where a password would be.
fn plant(text: &str) -> String {
    // If a URL names a password file, the parser takes a single word before the '@' for a user name, which is not
    // secret. Add a colon in that case, so that the secret is still in the password's position.
    let colon = if text.contains("_file") { ":" } else { "" };
    let text = text.replace(SECRET, "_");
    // The same holds for the name of a Kubernetes context, such as `admin@prod`.
    let (before_context, context) = text.split_at(text.find("context=").unwrap_or(text.len()));
    let mut text = before_context.replace('@', &format!("{colon}{SECRET}@"));
    text += &context.replace('@', &format!(":{SECRET}@"));
    for separator in [',', ';', '?', '&'] {
        text = text.replace(&format!("{separator}password="), &format!("{separator}password={SECRET}"));
    }
    text
}

fn check_message(message: &str) {
    assert!(!message.contains(SECRET), "a secret is shown: {message}");
    assert!(!message.contains(char::is_control), "a control character is shown: {message:?}");
}

fn check_config(config: &LockConfig) {
    if let Err(error) = config.builder() {
        assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
        check_message(&format!("{error} {error:?}"));
    }
    if let Ok(url) = config.url() {
        check_message(&format!("{url:?}"));
    }
}

pub(crate) fn check_url(text: &str) {
    check_config(&LockConfig::from(&plant(text)));
    if let Ok(url) = text.parse::<LockUrl>() {
        let shown = url.to_string();
        if !shown.contains("***") {
            assert_eq!(shown.parse::<LockUrl>().ok().as_ref(), Some(&url), "{text:?} is shown as {shown}");
        }
        assert!(text.contains('%') || url.path().trim() == url.path(), "whitespace in the namespace of {text:?}");
    }
}

pub(crate) fn check_file(text: &str) {
    let text = plant(text);
    for name in ["c", "c.json", "c.yaml"] {
        match parse_file(name, &text) {
            Ok((config, warnings)) => {
                check_config(&config);
                check_message(&warnings.concat());
            }
            Err(message) => check_message(&message),
        }
    }
}

/// Plants a secret in each credential of a kubeconfig.
fn plant_in_kubeconfig(text: &str) -> String {
    let mut text = text.replace(SECRET, "_");
    // Inside a quoted string or a block scalar, a credential's key is part of another value, which an error may show.
    if text.contains(['"', '\'', '|', '>']) {
        return text;
    }
    for key in ["token", "password", "client-key-data", "value"] {
        text = text.replace(&format!("{key}: "), &format!("{key}: {SECRET}"));
    }
    text.replace("://user:", &format!("://user:{SECRET}@"))
}

pub(crate) fn check_kubeconfig(text: &str) {
    // With slashes only in URLs, each file that the text names is in the kubeconfig's directory, which does not exist.
    let text = Vec::from_iter(text.split("://").map(|part| part.replace('/', "_"))).join("://");
    match parse_kubeconfig("/nonexistent/config".into(), &plant_in_kubeconfig(&text)) {
        Ok(server) => check_message(&server),
        Err(error) => {
            assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
            check_message(&format!("{error} {error:?}"));
        }
    }
}
