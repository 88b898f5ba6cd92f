//! Reads one context from kubeconfig files. As in kubectl, the first file that defines a name wins.
use std::env;
use std::path::{self, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine};
use lock_core::internal::{excerpt, truncate};
use lock_core::{Password, Result, Secret, read_files};
use lock_net::Pem;
use lock_net::http::{Endpoint, Programs};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::plugin::Plugin;
use super::kubeconfig_section::Section;
use super::cluster_access::{Access, Authorization, invalid};

/// A context, before its plugin has run.
struct Context {
    name: String,
    access: Access,
    plugin: Option<Plugin>,
}

/// Returns the name of the context, and its configuration.
pub(super) async fn load(
    files: Vec<PathBuf>,
    context: Option<String>,
    programs: &Programs,
) -> Result<(String, Access)> {
    let Context { name, mut access, plugin } = read_files(move || select(&read_all(files)?, context)).await?;
    if let Some(plugin) = plugin {
        plugin.authenticate(&mut access, programs).await?;
    }
    Ok((name, access))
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
    // A file of a list may have been deleted since the first load.
    if files.len() > 1 {
        files.retain(|file| file.try_exists().unwrap_or(true));
    }
    files.into_iter().map(Section::read).collect()
}

fn select(files: &[Section], name: Option<String>) -> Result<Context> {
    let name = name.or_else(|| files.iter().find_map(|file| file.text("current-context")).map(str::to_owned));
    let name = name.ok_or_else(|| invalid("the kubeconfig has no current-context; add context=NAME to the URL"))?;
    let context = find(files, "context", &name)?;
    let cluster = find(files, "cluster", context.text("cluster").unwrap_or_default())?;
    let user = context.text("user").map_or_else(|| Ok(Section::default()), |user| find(files, "user", user));
    let mut access = Access::anonymous(server(&cluster)?);
    access.proxy_url = cluster.text("proxy-url").map(Secret::new);
    if let Ok(user) = &user {
        access.impersonation = impersonation(user)?;
    }
    // kubectl uses no credentials without TLS, as behind `kubectl proxy`.
    if !access.server.has_tls {
        return Ok(Context { name, access, plugin: None });
    }
    if let Some(name) = cluster.text("tls-server-name") {
        access.tls = access.tls.with_server_name(name);
    }
    if cluster.fields["insecure-skip-tls-verify"] == true {
        access.tls = access.tls.without_verification();
    }
    let user = user?;
    access.certificates.ca = cluster.pem("certificate-authority")?;
    access.certificates.identity = identity(&user)?;
    access.authorization = authorization(&user)?;
    let mut plugin = None;
    if user.has("exec") && !access.has_credentials() {
        plugin = Some(Plugin::new(&user.fields["exec"], &user.file, cluster_info(&cluster, &access))?);
    }
    Ok(Context { name, access, plugin })
}

fn server(cluster: &Section) -> Result<Endpoint> {
    match cluster.text("server") {
        Some(server) if !server.contains("://") => format!("http://{server}").parse(),
        server => server.unwrap_or_default().parse(),
    }
}

fn identity(user: &Section) -> Result<Option<(Pem, Pem)>> {
    let Some(certificate) = user.pem("client-certificate")? else { return Ok(None) };
    let key = user.pem("client-key")?;
    Ok(Some((certificate, key.ok_or_else(|| invalid("the kubeconfig has a client-certificate without a client-key"))?)))
}

fn authorization(user: &Section) -> Result<Option<Authorization>> {
    if user.has("token") && user.text("token").is_none() {
        return Err(invalid("invalid token in the kubeconfig: expected a string in quotes"));
    }
    let in_file = user.path("tokenFile").map(|file| Password::InFile(file).read());
    let token = match (in_file, user.text("token")) {
        (Some(Ok(token)), _) => Some(token),
        (_, Some(token)) => Some(Secret::new(token)),
        (Some(Err(error)), None) => return Err(error),
        (None, None) => provider_token(&user.fields["auth-provider"])?,
    };
    if let Some(token) = token {
        return Ok(Some(Authorization::Bearer(token)));
    }
    Ok(user.text("username").map(|name| {
        let pair = format!("{name}:{}", user.text("password").unwrap_or_default());
        Authorization::Basic(Secret::new(BASE64_STANDARD.encode(pair)))
    }))
}

/// kubectl's only remaining provider is `oidc`, which keeps its current token in the kubeconfig.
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

fn impersonation(user: &Section) -> Result<Vec<(String, String)>> {
    let mut headers = Vec::new();
    let mut add = |name: &str, values: &Value| {
        let values = values.as_array().map_or(std::slice::from_ref(values), Vec::as_slice);
        for value in values.iter().filter(|value| !value.is_null() && *value != "") {
            let value =
                value.as_str().ok_or_else(|| invalid("invalid \"as\" fields in the kubeconfig: expected strings"))?;
            headers.push((format!("impersonate-{name}"), value.to_owned()));
        }
        Result::<()>::Ok(())
    };
    add("user", &user.fields["as"])?;
    add("uid", &user.fields["as-uid"])?;
    add("group", &user.fields["as-groups"])?;
    for (key, values) in user.fields["as-user-extra"].as_object().into_iter().flatten() {
        add(&format!("extra-{}", utf8_percent_encode(key, NON_ALPHANUMERIC)), values)?;
    }
    Ok(headers)
}

/// Returns the cluster in the form that a credential plugin can request.
fn cluster_info(cluster: &Section, access: &Access) -> Value {
    let ca = access.certificates.ca.as_ref().map(|ca| BASE64_STANDARD.encode(ca.text.expose()));
    json!({
        "server": cluster.fields["server"],
        "tls-server-name": access.tls.server_name(),
        "insecure-skip-tls-verify": !access.tls.verifies_server(),
        "certificate-authority-data": ca,
        "config": cluster.entry("extension", "client.authentication.k8s.io/exec").map(|extension| extension.fields),
    })
}

fn find(files: &[Section], kind: &str, name: &str) -> Result<Section> {
    files.iter().find_map(|file| file.entry(kind, name)).ok_or_else(|| {
        // An excerpt would mask `kubernetes-admin@kubernetes`.
        let is_plain = name.contains('@') && name.chars().all(|c| c.is_ascii_alphanumeric() || "-._@".contains(c));
        let shown = if is_plain { truncate(name, 200) } else { excerpt(name) };
        invalid(format!("the kubeconfig has no {kind} \"{shown}\""))
    })
}
