//! lock-core: URLs and credentials.
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use lock_core::{Address, Error, Host, LockUrl, Password, Result, Secret, Settings, Tls};
use static_assertions::assert_impl_all;

use super::is;

assert_impl_all!(Address: Clone, Debug, Display, Eq, Send, Sync, Unpin);
const _: fn(Address) -> String = |value| value.host;
const _: fn(Address) -> u16 = |value| value.port;
const _: fn(Address) = |Address { host: _, port: _ }| ();

assert_impl_all!(Tls: Clone, Debug, Default, Send, Sync, Unpin);
const _: fn() -> Tls = Tls::new;

fn tls_with_ca(this: Tls, file: impl Into<PathBuf>) -> Tls {
    Tls::with_ca(this, file)
}

fn tls_with_identity(this: Tls, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Tls {
    Tls::with_identity(this, certificate, key)
}

const _: fn(&Tls) -> Option<&Path> = Tls::ca;
const _: fn(&Tls) -> Option<(&Path, &Path)> = Tls::identity;

assert_impl_all!(Password: Clone, Debug, Send, Sync, Unpin);
const _: fn(Password) = |value| match value {
    Password::Given(field) => is::<Secret>(field),
    Password::InFile(field) => is::<PathBuf>(field),
    _ => (),
};
const _: fn(&Password) -> Result<Secret> = Password::read;

async fn read_files<T: Send + 'static>(read: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    lock_core::read_files(read).await
}

fn settings_tls(this: &mut Settings<'_>) -> Result<Tls> {
    Settings::tls(this)
}

fn settings_password_or_file(this: &mut Settings<'_>) -> Result<Option<Password>> {
    Settings::password_or_file(this)
}

fn settings_login(this: &mut Settings<'_>) -> Result<Option<(String, Password)>> {
    Settings::login(this)
}

fn settings_servers(this: &mut Settings<'_>, default_port: u16) -> Result<Vec<Address>> {
    Settings::servers(this, default_port)
}

assert_impl_all!(LockUrl: Clone, Debug, Display, Eq, FromStr, Send, Sync, Unpin);

assert_impl_all!(Host: Clone, Debug, Display, Eq, Hash, Send, Sync, Unpin);
const _: fn(&Host) -> &str = Host::name;
const _: fn(&Host) -> Option<u16> = Host::port;
const _: fn(&LockUrl) -> &str = LockUrl::scheme;
const _: fn(&LockUrl) -> Option<&str> = LockUrl::user;
const _: fn(&LockUrl) -> Option<&Secret> = LockUrl::password;
const _: fn(&LockUrl) -> &[Host] = LockUrl::hosts;
const _: fn(&LockUrl) -> &str = LockUrl::path;

fn lock_url_options(this: &LockUrl) -> impl Iterator<Item = (&str, &str)> {
    LockUrl::options(this)
}

fn lock_url_with_option(this: LockUrl, name: impl Into<String>, value: impl Into<String>) -> Result<LockUrl> {
    LockUrl::with_option(this, name, value)
}

const _: fn(&LockUrl) -> Settings<'_> = LockUrl::settings;

assert_impl_all!(Secret: Clone, Debug, Display, Eq, Send, Sync, Unpin);

fn secret_new(secret: impl Into<String>) -> Secret {
    Secret::new(secret)
}

const _: fn(&Secret) -> &str = Secret::expose;

assert_impl_all!(Settings<'static>: Debug, Send, Sync, Unpin);

fn settings_user<'a>(this: &mut Settings<'a>) -> Option<&'a str> {
    Settings::user(this)
}

fn settings_password<'a>(this: &mut Settings<'a>) -> Option<&'a Secret> {
    Settings::password(this)
}

fn settings_hosts<'a>(this: &mut Settings<'a>) -> &'a [Host] {
    Settings::hosts(this)
}

fn settings_path<'a>(this: &mut Settings<'a>) -> &'a str {
    Settings::path(this)
}

fn settings_text<'a>(this: &mut Settings<'a>, name: &'static str) -> Option<&'a str> {
    Settings::text(this, name)
}

fn settings_flag<'a>(this: &mut Settings<'a>, name: &'static str) -> Result<Option<bool>> {
    Settings::flag(this, name)
}

fn settings_duration<'a>(this: &mut Settings<'a>, name: &'static str) -> Result<Option<Duration>> {
    Settings::duration(this, name)
}

fn settings_parse<'a, T: FromStr>(this: &mut Settings<'a>, name: &'static str, expected: &str) -> Result<Option<T>> {
    Settings::parse(this, name, expected)
}

fn settings_finish<'a>(this: Settings<'a>) -> Result<()> {
    Settings::finish(this)
}

fn settings_invalid<'a>(this: &Settings<'a>, why: impl Display) -> Error {
    Settings::invalid(this, why)
}

assert_impl_all!(Address: From<(&'static str, u16)>, From<(String, u16)>);
