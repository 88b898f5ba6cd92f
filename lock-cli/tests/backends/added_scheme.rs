//! A third party's scheme gets the same treatment as a built-in one.
use lock_config::{Scheme, SchemeProperties};
use lock_file::{FileBackend, FileConfig};

use crate::support::{Locks, done};

pub(super) fn scheme() -> Scheme {
    let mut properties = SchemeProperties::default();
    properties.is_sql = true;
    properties.schema_sql = Some(|_, role| Ok(format!("GRANT TO {}", role.unwrap())));
    properties.local_path = Some(|url| Ok(url.path().into()));
    let scheme = Scheme::new("added", |url| Ok(FileBackend::new(FileConfig::new(url.path()))));
    scheme.with_properties(properties).with_timeout_options()
}

pub(super) async fn lockctl_uses_its_properties() {
    let directory = tempfile::tempdir().unwrap();
    for (options, command, expected) in [
        ("connect_timeout=0", &["schema", "--role", "app"][..], "GRANT TO app"),
        ("op_timeout=0", &["list"], "invalid op_timeout 0"),
        ("", &["list"], "/locks does not exist"),
        ("", &["doctor", "--json"], "added://app@host/"),
    ] {
        let locks = Locks::at(format!("added://app@host{}/locks?{options}", directory.path().display()));
        let output = done(&mut locks.by(std::env::current_exe().unwrap()).lockctl(command)).await;
        assert!(output.stdout.contains(expected) || output.stderr.contains(expected), "{output:?}");
    }
}
