//! The fields of a kubeconfig. A relative path in a field is resolved against the directory of that kubeconfig file.
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine};
use lock_core::internal::{read_large_text, show_path};
use lock_core::{Result, Secret};
use lock_net::Pem;
use serde_json::Value;
use serde_saphyr::DuplicateKeyPolicy;

use super::cluster_access::invalid;

/// A whole file, or one of its contexts, clusters or users.
#[derive(Default)]
pub(super) struct Section {
    pub(super) file: PathBuf,
    pub(super) fields: Value,
}

impl Section {
    pub(super) fn read(file: PathBuf) -> Result<Self> {
        let shown = show_path(&file);
        let text =
            read_large_text(&file).map_err(|error| invalid(format!("cannot read the kubeconfig {shown}: {error}")))?;
        Self::parse(file, &text)
    }

    pub(super) fn parse(file: PathBuf, text: &str) -> Result<Self> {
        // kubectl accepts a repeated key, as in files that were joined by hand.
        let options = serde_saphyr::options! { duplicate_keys: DuplicateKeyPolicy::LastWins };
        // The parser's error message can quote a secret, so report only the line number.
        let documents: Vec<Value> = serde_saphyr::from_multiple_with_options(text, options).map_err(|error| {
            let line = error.location().map(|at| format!(" in line {}", at.line())).unwrap_or_default();
            invalid(format!("the kubeconfig {} has invalid YAML{line}", show_path(&file)))
        })?;
        Ok(Self { file, fields: documents.into_iter().next().unwrap_or_default() })
    }

    /// Looks up `name` in a list such as `users: [{name: ..., user: ...}]`.
    pub(super) fn entry(&self, kind: &str, name: &str) -> Option<Self> {
        let entry = self.fields[format!("{kind}s")].as_array()?.iter().find(|entry| entry["name"] == name)?;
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
