//! The fields of a kubeconfig. A relative path in a field is resolved against the directory of that kubeconfig file.
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine};
use lock_core::internal::{read_large_text, show_path};
use lock_core::{Result, Secret};
use lock_net::Pem;
use serde_json::Value;

use super::cluster_access::invalid;
use super::yaml::{self, Fault, Size};

/// A whole file, or one of its contexts, clusters or users.
#[derive(Default)]
pub(super) struct Section {
    pub(super) file: PathBuf,
    pub(super) fields: Value,
}

impl Section {
    pub(super) fn read(file: PathBuf, size: &mut Size) -> Result<Self> {
        let shown = show_path(&file);
        let text =
            read_large_text(&file).map_err(|error| invalid(format!("cannot read the kubeconfig {shown}: {error}")))?;
        Self::parse(file, &text, size)
    }

    pub(super) fn parse(file: PathBuf, text: &str, size: &mut Size) -> Result<Self> {
        let fields = yaml::parse(text, size)
            .map_err(|Fault(fault)| invalid(format!("the kubeconfig {} {fault}", show_path(&file))))?;
        Ok(Self { file, fields })
    }

    /// Looks up `name` in a list such as `users: [{name: ..., user: ...}]`. A missing name equals an empty one.
    pub(super) fn entry(&self, kind: &str, name: &str) -> Option<Self> {
        let is_match = |entry: &&Value| entry["name"] == name || (name.is_empty() && entry["name"].is_null());
        let entry = self.fields[format!("{kind}s")].as_array()?.iter().find(is_match)?;
        Some(Self { file: self.file.clone(), fields: entry[kind].clone() })
    }

    pub(super) fn has(&self, field: &str) -> bool {
        !self.fields[field].is_null() && self.fields[field] != ""
    }

    pub(super) fn text(&self, field: &str) -> Option<&str> {
        self.fields[field].as_str().filter(|text| !text.is_empty())
    }

    pub(super) fn path(&self, field: &str) -> Option<PathBuf> {
        let directory = self.file.parent().unwrap_or(Path::new(""));
        Some(directory.join(self.text(field)?))
    }

    /// Returns the PEM text embedded in the field `{field}-data`. If there is none, reads the file that `field` names.
    pub(super) fn pem(&self, field: &str) -> Result<Option<Pem>> {
        let Some(data) = self.text(&format!("{field}-data")) else {
            let Some(file) = self.path(field) else { return Ok(None) };
            return Ok(Some(Pem::read(&file)?));
        };
        let origin = format!("in {field}-data of {}", show_path(&self.file));
        let bytes = BASE64_STANDARD.decode(data.replace(char::is_whitespace, ""));
        let bytes = bytes.map_err(|_| invalid(format!("invalid base64 {origin}")))?;
        Ok(Some(Pem { text: Secret::new(String::from_utf8_lossy(&bytes)), origin }))
    }
}
