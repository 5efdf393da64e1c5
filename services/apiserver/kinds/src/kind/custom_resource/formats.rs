//! Warnings about formats that no value is checked for.

use std::collections::BTreeSet;

use model::structural::is_known_format;
use proto::k8s::apiextensions::v1::CustomResourceDefinition;

use super::schema;

/// One warning for each unknown format in the schemas of a definition, unless the stored one has it.
pub(super) fn warnings(new: &CustomResourceDefinition, old: Option<&CustomResourceDefinition>) -> Vec<String> {
    let known = old.map(unknown_formats).unwrap_or_default();
    unknown_formats(new).difference(&known).map(|format| format!("unrecognized format {format:?}")).collect()
}

fn unknown_formats(definition: &CustomResourceDefinition) -> BTreeSet<&str> {
    let versions = definition.spec.iter().flat_map(|spec| &spec.versions);
    let parts =
        versions.filter_map(|version| version.schema.as_ref()?.open_apiv3_schema.as_ref()).flat_map(schema::parts);
    let unknown = parts.filter(|part| !part.format.is_empty() && !is_known_format(&part.r#type, &part.format));
    unknown.map(|part| part.format.as_str()).collect()
}
