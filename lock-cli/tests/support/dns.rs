//! A replacement for the system's resolver in lockctl. It knows one name, and sends no query.
use std::fs;

use tempfile::TempDir;
use tokio::process::Command;

use super::Locks;

pub(crate) struct Dns {
    name: &'static str,
    directory: TempDir,
}

impl Dns {
    pub(crate) async fn for_name(name: &'static str, delay_ms: u32, addresses: &str) -> Self {
        let dns = Self { name, directory: TempDir::new().unwrap() };
        fs::write(dns.directory.path().join("resolver.c"), include_str!("resolver.c")).unwrap();
        let mut cc = Command::new("cc");
        cc.args("-Wall -Werror -shared -fPIC resolver.c -o resolver.so -ldl".split(' ')).current_dir(&dns.directory);
        assert!(cc.status().await.unwrap().success());
        dns.set(delay_ms, addresses);
        dns
    }

    pub(crate) fn set(&self, delay_ms: u32, addresses: &str) {
        fs::write(self.directory.path().join("records"), format!("{delay_ms} {addresses}")).unwrap();
    }

    pub(crate) fn lockctl(&self, url: &str, args: &[&str]) -> Command {
        let mut lockctl = Locks::at(url).lockctl(args);
        lockctl.env("LD_PRELOAD", self.directory.path().join("resolver.so"));
        lockctl.env("TEST_DNS", self.directory.path().join("records")).env("TEST_DNS_NAME", self.name);
        lockctl
    }
}
