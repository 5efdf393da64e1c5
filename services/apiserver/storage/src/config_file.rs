//! Configuration files in YAML or JSON, with an apiVersion and a kind, as kube-apiserver reads them.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use objects::yaml::Document;
use serde::de::DeserializeOwned;

/// Reads the single document of a file.
///
/// # Errors
/// Names the file, and the place of what is wrong.
pub fn read<T: DeserializeOwned>(path: &Path, api_versions: &[&str], kind: &str) -> Result<(Document, T)> {
    let text = user_files::text::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    parse(&text, &path.display().to_string(), api_versions, kind)
}

/// As [`read`], from the text of the file `source`.
pub fn parse<T: DeserializeOwned>(
    text: &str,
    source: &str,
    api_versions: &[&str],
    kind: &str,
) -> Result<(Document, T)> {
    let mut documents = user_files::documents::parse(text, source)?;
    let Some(mut document) = documents.pop().filter(|_| documents.is_empty()) else {
        bail!("{source} must contain exactly one document: a {kind} with apiVersion {}", api_versions[0]);
    };
    let found = |field: &str| document.value.get(field).and_then(|value| value.as_str()).unwrap_or_default();
    ensure!(
        api_versions.contains(&found("apiVersion")) && found("kind") == kind,
        "{source} has kind {:?} and apiVersion {:?}: use `apiVersion: {}` and `kind: {kind}`",
        found("kind"),
        found("apiVersion"),
        api_versions[0]
    );
    if let Some(fields) = document.value.as_object_mut() {
        fields.retain(|name, _| name != "apiVersion" && name != "kind" && name != "metadata");
    }
    let value =
        serde_json::from_value(document.value.clone()).with_context(|| format!("cannot read {source} as a {kind}"))?;
    Ok((document, value))
}
