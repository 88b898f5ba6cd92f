//! Reads one context from kubeconfig files. As in kubectl, the first file that defines a name wins.
use std::collections::HashSet;
use std::env;
use std::path::{self, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine};
use lock_core::internal::{excerpt, truncate};
use lock_core::{Password, Result, Secret};
use lock_net::Pem;
use lock_net::http::Endpoint;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::cluster_access::{Access, Authorization, invalid};
use super::kubeconfig_section::Section;
use super::plugin::Plugin;
use super::settings::{Issuer, Settings};
use super::yaml::Size;

/// An API server accepts no more than this in the headers of a request.
const MAX_IMPERSONATION_MIB: usize = 1;

/// The size of a header beside its name and value, as HTTP/2 counts it.
const HEADER_OVERHEAD: usize = 32;

pub(super) struct Context {
    pub(super) name: String,
    pub(super) settings: Settings,
}

/// Reads the context with this name, or else the current one. This may block.
pub(super) fn read(files: Vec<PathBuf>, context: Option<String>) -> Result<Context> {
    select(&read_all(files)?, context)
}

/// Returns the configuration of the current context in `text`, without running its credential plugin.
#[cfg(feature = "_fuzzing")]
pub(crate) fn parse(file: PathBuf, text: &str) -> Result<Access> {
    Ok(select(&[Section::parse(file, text, &mut Size::default())?], None)?.settings.access)
}

/// Returns the absolute paths of the files that kubectl would read.
pub(super) fn default_files() -> Result<Vec<PathBuf>> {
    let files: Vec<PathBuf> = match env::var_os("KUBECONFIG").filter(|list| !list.is_empty()) {
        Some(list) => env::split_paths(&list).filter(|file| file.try_exists().unwrap_or(true)).collect(),
        None => Vec::from_iter(env::home_dir().map(|home| home.join(".kube/config"))),
    };
    if files.is_empty() {
        return Err(invalid("found no kubeconfig; check KUBECONFIG, or add kubeconfig=PATH to the URL"));
    }
    Ok(files.into_iter().map(|file| path::absolute(&file).unwrap_or(file)).collect())
}

fn read_all(mut files: Vec<PathBuf>) -> Result<Vec<Section>> {
    // If there are several files, skip any that has been deleted since the first load.
    if files.len() > 1 {
        files.retain(|file| file.try_exists().unwrap_or(true));
    }
    // A shell's profile that appends to `KUBECONFIG` can repeat a file many times.
    let mut seen = HashSet::new();
    files.retain(|file| seen.insert(file.clone()));
    let mut size = Size::default();
    files.into_iter().map(|file| Section::read(file, &mut size)).collect()
}

fn select(files: &[Section], name: Option<String>) -> Result<Context> {
    let name = name.or_else(|| files.iter().find_map(|file| file.text("current-context")).map(str::to_owned));
    let name = name.ok_or_else(|| invalid("the kubeconfig has no current-context; add context=NAME to the URL"))?;
    let context = find(files, "context", &name)?;
    let cluster = find(files, "cluster", context.text("cluster").unwrap_or_default())?;
    // An undefined user is an error only if its credentials are needed, so the `?` comes after the check for TLS.
    let user_lookup = match context.text("user") {
        Some(user_name) => find(files, "user", user_name),
        None => Ok(find(files, "user", "").unwrap_or_default()),
    };

    let mut access = Access::anonymous(server(&cluster)?);
    access.proxy_url = cluster.text("proxy-url").map(Secret::new);
    if let Ok(user) = &user_lookup {
        access.impersonation = impersonation(user)?;
    }
    // Like kubectl, send no credentials to a server without TLS, such as `kubectl proxy`.
    if !access.server.has_tls {
        return Ok(Context { name, settings: Settings { access, issuer: None } });
    }

    if let Some(server_name) = cluster.text("tls-server-name") {
        access.tls = access.tls.with_server_name(server_name);
    }
    if cluster.fields["insecure-skip-tls-verify"] == true {
        // kubectl refuses this too.
        if cluster.text("certificate-authority").or(cluster.text("certificate-authority-data")).is_some() {
            return Err(invalid(
                "the kubeconfig's cluster has both a certificate-authority and insecure-skip-tls-verify; remove \
                 insecure-skip-tls-verify to verify the server, or the authority to accept any certificate",
            ));
        }
        access.tls = access.tls.without_verification();
    }
    let user = user_lookup?;
    access.certificates.ca = cluster.pem("certificate-authority")?;
    access.certificates.identity = identity(&user)?;
    access.authorization = authorization(&user)?;

    let issuer = if let Some(file) = user.path("tokenFile") {
        Some(Issuer::Token(Password::InFile(file)))
    } else if user.has("exec") && !access.has_credentials() {
        let plugin = Plugin::new(&user.fields["exec"], &user.file, cluster_info(&cluster, &access))?;
        Some(Issuer::Plugin(Box::new(plugin)))
    } else {
        None
    };
    Ok(Context { name, settings: Settings { access, issuer } })
}

fn server(cluster: &Section) -> Result<Endpoint> {
    match cluster.text("server") {
        Some(server) if !server.contains("://") => format!("http://{server}").parse(),
        server => server.unwrap_or_default().parse(),
    }
}

fn identity(user: &Section) -> Result<Option<(Pem, Pem)>> {
    let Some(certificate) = user.pem("client-certificate")? else { return Ok(None) };
    let Some(key) = user.pem("client-key")? else {
        return Err(invalid("the kubeconfig has a client-certificate without a client-key"));
    };
    Ok(Some((certificate, key)))
}

/// Returns the credentials in the kubeconfig itself. In order of priority, they come from `token`, the `auth-provider`
/// or `username`. A `tokenFile` overrides them all, and only `token` replaces an unreadable or empty one.
fn authorization(user: &Section) -> Result<Option<Authorization>> {
    if user.has("token") && user.text("token").is_none() {
        return Err(invalid("invalid token in the kubeconfig: expected a string in quotes"));
    }
    if let Some(token) = user.text("token") {
        return Ok(Some(Authorization::Bearer(Secret::new(token))));
    }
    if user.path("tokenFile").is_some() {
        return Ok(None);
    }
    if let Some(token) = provider_token(&user.fields["auth-provider"])? {
        return Ok(Some(Authorization::Bearer(token)));
    }
    let Some(name) = user.text("username") else { return Ok(None) };
    let pair = format!("{name}:{}", user.text("password").unwrap_or_default());
    Ok(Some(Authorization::Basic(Secret::new(BASE64_STANDARD.encode(pair)))))
}

/// Returns the token of an `auth-provider`. The only provider that kubectl still supports is `oidc`, which keeps its
/// current token in the kubeconfig.
fn provider_token(provider: &Value) -> Result<Option<Secret>> {
    if provider.is_null() {
        return Ok(None);
    }
    match provider["config"]["id-token"].as_str() {
        Some(token) if provider["name"] == "oidc" => Ok(Some(Secret::new(token))),
        _ => {
            Err(invalid("an \"auth-provider\" is not supported, except for oidc with an id-token; use an exec plugin"))
        }
    }
}

/// Returns the names and values of the headers for the user's `as` fields.
fn impersonation(user: &Section) -> Result<Vec<(String, String)>> {
    let mut fields = vec![
        ("impersonate-user".to_owned(), &user.fields["as"]),
        ("impersonate-uid".to_owned(), &user.fields["as-uid"]),
        ("impersonate-group".to_owned(), &user.fields["as-groups"]),
    ];
    for (key, field) in user.fields["as-user-extra"].as_object().into_iter().flatten() {
        fields.push((format!("impersonate-extra-{}", utf8_percent_encode(key, NON_ALPHANUMERIC)), field));
    }

    let mut headers = Vec::new();
    let mut size = 0;
    for (name, field) in fields {
        for value in impersonation_values(field)? {
            size += name.len() + value.len() + HEADER_OVERHEAD;
            if size > MAX_IMPERSONATION_MIB * 1024 * 1024 {
                let limit = format!("the limit is {MAX_IMPERSONATION_MIB} MiB of headers");
                return Err(invalid(format!("the \"as\" fields in the kubeconfig are too large: {limit}")));
            }
            headers.push((name.clone(), value.to_owned()));
        }
    }
    Ok(headers)
}

/// Returns the values of `field`, which is a string or a list of strings.
fn impersonation_values(field: &Value) -> Result<Vec<&str>> {
    let values = match field {
        Value::Array(values) => values.as_slice(),
        single => std::slice::from_ref(single),
    };
    let texts = values.iter().filter(|value| !value.is_null() && *value != "").map(Value::as_str);
    texts.collect::<Option<_>>().ok_or_else(|| invalid("invalid \"as\" fields in the kubeconfig: expected strings"))
}

/// Returns the description of the cluster that a credential plugin receives if it has `provideClusterInfo` set.
fn cluster_info(cluster: &Section, access: &Access) -> Value {
    let ca = access.certificates.ca.as_ref().map(|ca| BASE64_STANDARD.encode(ca.text.expose()));
    json!({
        "server": cluster.fields["server"],
        "tls-server-name": access.tls.server_name(),
        "insecure-skip-tls-verify": !access.tls.verifies_server(),
        "certificate-authority-data": ca,
        "proxy-url": cluster.text("proxy-url"),
        "disable-compression": cluster.fields["disable-compression"] == true,
        "config": cluster.entry("extension", "client.authentication.k8s.io/exec").map(|extension| extension.fields),
    })
}

fn find(files: &[Section], kind: &str, name: &str) -> Result<Section> {
    files.iter().find_map(|file| file.entry(kind, name)).ok_or_else(|| {
        // `excerpt` masks a value with an `@`, in case it has credentials. That would hide a common name such as
        // `kubernetes-admin@kubernetes`, so a name of that form is only truncated.
        let is_user_at_cluster =
            name.contains('@') && name.chars().all(|c| c.is_ascii_alphanumeric() || "-._@".contains(c));
        let shown = if is_user_at_cluster { truncate(name, 200) } else { excerpt(name) };
        invalid(format!("the kubeconfig has no {kind} \"{shown}\""))
    })
}
