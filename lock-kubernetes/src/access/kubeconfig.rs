//! Reads one context from kubeconfig files. As in kubectl, the first file that defines a name wins, and a relative
//! path starts at the file that contains it.
use std::env;
use std::path::{self, Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine};
use lock_core::internal::{excerpt, read_text, show_path};
use lock_core::{Password, Result, Secret, Tls, read_files};
use lock_net::{Certificates, Pem};
use serde_json::{Value, json};

use super::plugin::Plugin;
use super::server::{Access, FILE_REFRESH, invalid};

/// To ignore one of these would change the route or the identity.
const UNSUPPORTED: [&str; 4] = ["proxy-url", "auth-provider", "as", "username"];

/// A whole file, or one of its contexts, clusters or users.
struct Section {
    file: PathBuf,
    fields: Value,
}

/// Returns the name of the context, and its configuration.
pub(super) async fn load(files: Vec<PathBuf>, context: Option<String>) -> Result<(String, Access)> {
    let (context, mut access, plugin) = read_files(move || select(&read_all(files)?, context)).await?;
    if let Some(plugin) = plugin {
        plugin.authenticate(&mut access).await?;
    }
    Ok((context, access))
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

fn select(files: &[Section], name: Option<String>) -> Result<(String, Access, Option<Plugin>)> {
    let name = name.or_else(|| files.iter().find_map(|file| file.text("current-context")).map(str::to_owned));
    let name = name.ok_or_else(|| invalid("the kubeconfig has no current-context; add context=NAME to the URL"))?;
    let context = find(files, "context", &name)?;
    let cluster = find(files, "cluster", context.text("cluster").unwrap_or_default())?;
    let user = match context.text("user") {
        Some(user) => find(files, "user", user)?,
        None => Section { file: PathBuf::new(), fields: Value::Null },
    };
    let mut tls = cluster.text("tls-server-name").into_iter().fold(Tls::new(), Tls::with_server_name);
    if cluster.fields["insecure-skip-tls-verify"] == true {
        tls = tls.without_verification();
    }
    let identity = match (user.pem("client-certificate")?, user.pem("client-key")?) {
        (Some(_), None) => return Err(invalid("the kubeconfig has a client-certificate without a client-key")),
        (certificate, key) => certificate.zip(key),
    };
    if user.has("token") && user.text("token").is_none() {
        return Err(invalid("invalid token in the kubeconfig: expected a string in quotes"));
    }
    let token = user.path("tokenFile").map(|file| Password::InFile(file).read()).transpose()?;
    let access = Access {
        server: cluster.text("server").unwrap_or_default().parse()?,
        tls,
        certificates: Certificates { ca: cluster.pem("certificate-authority")?, identity },
        token: token.or_else(|| user.text("token").map(Secret::new)),
        refresh_after: FILE_REFRESH,
    };
    let needs_plugin = access.token.is_none() && access.certificates.identity.is_none() && user.has("exec");
    let plugin = needs_plugin.then(|| Plugin::new(&user.fields["exec"], &user.file, cluster_info(&cluster, &access)));
    Ok((name, access, plugin.transpose()?))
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
    let section = files.iter().find_map(|file| file.entry(kind, name));
    let section = section.ok_or_else(|| invalid(format!("the kubeconfig has no {kind} \"{}\"", excerpt(name))))?;
    match UNSUPPORTED.into_iter().find(|field| section.has(field)) {
        Some(field) => Err(invalid(format!(
            "the kubeconfig field \"{field}\" is not supported; run `kubectl proxy`, and set server= to its address"
        ))),
        None => Ok(section),
    }
}

impl Section {
    fn read(file: PathBuf) -> Result<Self> {
        let shown = show_path(&file);
        let text = read_text(&file).map_err(|error| invalid(format!("cannot read the kubeconfig {shown}: {error}")))?;
        // The parser's message can quote a secret.
        let documents: Vec<Value> = serde_saphyr::from_multiple(&text).map_err(|error| {
            let line = error.location().map(|at| format!(" in line {}", at.line())).unwrap_or_default();
            invalid(format!("the kubeconfig {shown} has invalid YAML{line}"))
        })?;
        Ok(Self { file, fields: documents.into_iter().next().unwrap_or_default() })
    }

    /// Looks up `name` in a list such as `users: [{name: ..., user: ...}]`.
    fn entry(&self, kind: &str, name: &str) -> Option<Self> {
        let entry = self.fields[format!("{kind}s")].as_array()?.iter().find(|entry| entry["name"] == name)?;
        Some(Self { file: self.file.clone(), fields: entry[kind].clone() })
    }

    fn has(&self, field: &str) -> bool {
        !self.fields[field].is_null() && self.fields[field] != ""
    }

    fn text(&self, field: &str) -> Option<&str> {
        self.fields[field].as_str().filter(|text| !text.is_empty())
    }

    fn path(&self, field: &str) -> Option<PathBuf> {
        Some(self.file.parent().unwrap_or(Path::new("")).join(self.text(field)?))
    }

    /// Returns the embedded form of `field`, or else the file that it names.
    fn pem(&self, field: &str) -> Result<Option<Pem>> {
        let Some(data) = self.text(&format!("{field}-data")) else {
            return self.path(field).as_deref().map(Pem::read).transpose();
        };
        let origin = format!("in {field}-data of {}", show_path(&self.file));
        let bytes = BASE64_STANDARD.decode(data.replace(char::is_whitespace, ""));
        let bytes = bytes.map_err(|_| invalid(format!("invalid base64 {origin}")))?;
        Ok(Some(Pem { text: Secret::new(String::from_utf8_lossy(&bytes)), origin }))
    }
}
