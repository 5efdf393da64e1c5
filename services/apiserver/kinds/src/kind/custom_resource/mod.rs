//! CustomResourceDefinitions: defaults and validation of names, versions, columns, subresources and schemas.

mod conversion;
mod deletion;
mod formats;
mod schema;
mod structure;
mod version;

use std::collections::BTreeSet;

use apiserver_request::Causes;
use objects::{annotation::API_APPROVED, validate};
use proto::{
    Kind,
    k8s::{
        apiextensions::v1::{
            CustomResourceConversion, CustomResourceDefinition, CustomResourceDefinitionNames,
            CustomResourceDefinitionSpec, CustomResourceDefinitionStatus, CustomResourceDefinitionVersion,
            WebhookConversion,
        },
        meta::v1::Time,
    },
};
use serde_json::json;

use crate::Strategy;

const SCOPES: &[&str] = &["Cluster", "Namespaced"];
const APPROVAL_RULES: &str = "see https://github.com/kubernetes/enhancements/pull/1111";

pub(super) struct CustomResourceDefinitions;

impl Strategy for CustomResourceDefinitions {
    type Object = CustomResourceDefinition;

    fn set_defaults(&self, definition: &mut CustomResourceDefinition) {
        let spec = definition.spec.get_or_insert_default();
        let names = spec.names.get_or_insert_default();
        if names.singular.is_empty() {
            names.singular = names.kind.to_lowercase();
        }
        if names.list_kind.is_empty() && !names.kind.is_empty() {
            names.list_kind = format!("{}List", names.kind);
        }
        let conversion = spec.conversion.get_or_insert_with(|| CustomResourceConversion {
            strategy: "None".to_owned(),
            ..CustomResourceConversion::default()
        });
        conversion.webhook.take_if(|webhook| *webhook == WebhookConversion::default());
        let config = conversion.webhook.as_mut().and_then(|webhook| webhook.client_config.as_mut());
        if let Some(service) = config.and_then(|config| config.service.as_mut()) {
            service.port.get_or_insert(443);
        }
    }

    fn prepare_create(&self, definition: &mut CustomResourceDefinition, _now: Time) {
        note_stored_version(definition);
    }

    fn prepare_update(&self, new: &mut CustomResourceDefinition, _old: &CustomResourceDefinition) {
        note_stored_version(new);
    }

    fn prepare_status(&self, new: &mut CustomResourceDefinition, _old: &CustomResourceDefinition) {
        if new.status.as_ref().is_none_or(|status| status.stored_versions.is_empty()) {
            note_stored_version(new);
        }
    }

    fn is_held(&self, definition: &CustomResourceDefinition) -> bool {
        deletion::is_held(definition)
    }

    fn mark_deleted(&self, definition: &mut CustomResourceDefinition) {
        deletion::mark(definition);
    }

    fn validate(&self, definition: &CustomResourceDefinition, causes: &mut Causes) {
        let spec = definition.spec.clone().unwrap_or_default();
        let meta = definition.meta();
        let plural = spec.names.as_ref().map_or("", |names| names.plural.as_str());
        for (field, name) in [("metadata.generateName", &meta.generate_name), ("metadata.name", &meta.name)] {
            if !name.is_empty() && *name != format!("{plural}.{}", spec.group) {
                causes.invalid(field, name, "must be spec.names.plural+\".\"+spec.group");
            }
        }
        validate_spec(&spec, causes);
        validate_stored_versions(&definition.status.clone().unwrap_or_default(), &spec.versions, causes);
        validate_approval(definition, &spec.group, causes);
    }

    fn warnings(&self, new: &CustomResourceDefinition, old: Option<&CustomResourceDefinition>) -> Vec<String> {
        formats::warnings(new, old)
    }

    fn validate_update(&self, new: &CustomResourceDefinition, old: &CustomResourceDefinition, causes: &mut Causes) {
        let (spec, old_spec) = (new.spec.clone().unwrap_or_default(), old.spec.clone().unwrap_or_default());
        validate_spec(&spec, causes);
        let (names, old_names) = (spec.names.unwrap_or_default(), old_spec.names.unwrap_or_default());
        let is_established = objects::custom_resource::is_established(old);
        // The first two are part of the keys of stored objects.
        for (field, value, old_value, is_fixed) in [
            ("spec.scope", &spec.scope, &old_spec.scope, is_established),
            ("spec.names.kind", &names.kind, &old_names.kind, is_established),
            ("spec.group", &spec.group, &old_spec.group, true),
            ("spec.names.plural", &names.plural, &old_names.plural, true),
        ] {
            if is_fixed && value != old_value {
                causes.immutable(field, value);
            }
        }
        if is_established {
            conversion::validate_bundle(spec.conversion.as_ref(), old_spec.conversion.as_ref(), causes);
        }
        validate_stored_versions(&new.status.clone().unwrap_or_default(), &spec.versions, causes);
        if new.meta().annotations.get(API_APPROVED) != old.meta().annotations.get(API_APPROVED) {
            validate_approval(new, &spec.group, causes);
        }
    }

    fn validate_status(&self, new: &CustomResourceDefinition, _old: &CustomResourceDefinition, causes: &mut Causes) {
        let names = new.status.as_ref().and_then(|status| status.accepted_names.as_ref());
        if let Some(names) = names {
            validate_names(names, "status.acceptedNames", causes);
        }
    }
}

/// Objects may be stored in each version that was a storage version.
fn note_stored_version(definition: &mut CustomResourceDefinition) {
    let versions = definition.spec.iter().flat_map(|spec| &spec.versions);
    let Some(stored) = versions.into_iter().find(|version| version.storage).map(|version| version.name.clone()) else {
        return;
    };
    let status = definition.status.get_or_insert_default();
    if !status.stored_versions.contains(&stored) {
        status.stored_versions.push(stored);
    }
}

fn validate_stored_versions(
    status: &CustomResourceDefinitionStatus,
    versions: &[CustomResourceDefinitionVersion],
    causes: &mut Causes,
) {
    let field = "status.storedVersions";
    if status.stored_versions.is_empty() {
        causes.invalid_json(field, "[]", "must have at least one stored version");
        return;
    }
    // An entry counts for one version.
    let mut entries: BTreeSet<&String> = status.stored_versions.iter().collect();
    for version in versions.iter().filter(|version| !entries.remove(&version.name) && version.storage) {
        let detail = format!("must have the storage version {}", version.name);
        causes.invalid_json(field, json!(status.stored_versions), detail);
    }
    for (index, stored) in status.stored_versions.iter().enumerate() {
        if !versions.iter().any(|version| version.name == *stored) {
            let detail = format!(
                "missing from spec.versions; {stored} was previously a storage version, and must remain in \
                 spec.versions until a storage migration ensures no data remains persisted in {stored} and removes {stored} from \
                 status.storedVersions"
            );
            causes.invalid(format!("{field}[{index}]"), stored, detail);
        }
    }
}

fn validate_spec(spec: &CustomResourceDefinitionSpec, causes: &mut Causes) {
    let problems = validate::dns_subdomain(&spec.group);
    if spec.group.is_empty() {
        causes.required("spec.group", "");
    } else if !problems.is_empty() {
        causes.invalid("spec.group", &spec.group, problems.join(","));
    } else if !spec.group.contains('.') {
        causes.invalid("spec.group", &spec.group, "should be a domain with at least one dot");
    }
    causes.one_of("spec.scope", &spec.scope, SCOPES);
    version::validate_all(&spec.versions, causes);
    let names: BTreeSet<&str> = spec.versions.iter().map(|version| version.name.as_str()).collect();
    if names.len() < spec.versions.len() {
        causes.invalid_json("spec.versions", json!(names), "must contain unique version names");
    }
    if spec.versions.iter().filter(|version| version.storage).count() != 1 {
        let detail = "must have exactly one version marked as storage version";
        causes.invalid_json("spec.versions", json!(names), detail);
    }
    let names = spec.names.clone().unwrap_or_default();
    for (part, name) in [
        ("plural", &names.plural),
        ("singular", &names.singular),
        ("kind", &names.kind),
        ("listKind", &names.list_kind),
    ] {
        if name.is_empty() {
            causes.required(format!("spec.names.{part}"), "");
        }
    }
    validate_names(&names, "spec.names", causes);
    if let Some(conversion) = &spec.conversion {
        conversion::validate(conversion, causes);
    }
    if spec.preserve_unknown_fields {
        if let Some(conversion) = spec.conversion.as_ref().filter(|conversion| conversion.strategy != "None") {
            let detail = "must be None if spec.preserveUnknownFields is true";
            causes.invalid("spec.conversion.strategy", &conversion.strategy, detail);
        }
        let detail = "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema \
                      instead";
        causes.invalid_json("spec.preserveUnknownFields", true, detail);
    }
}

/// Validates the names that are there.
fn validate_names(names: &CustomResourceDefinitionNames, field: &str, causes: &mut Causes) {
    let parts = [
        ("plural", &names.plural),
        ("singular", &names.singular),
        ("kind", &names.kind),
        ("listKind", &names.list_kind),
    ];
    for (part, name) in parts.into_iter().filter(|(_, name)| !name.is_empty()) {
        let is_kind = part.to_lowercase().ends_with("kind");
        let problems = validate::dns1035_label(&if is_kind { name.to_lowercase() } else { name.clone() });
        if !problems.is_empty() {
            let intro = if is_kind { "may have mixed case, but should otherwise match: " } else { "" };
            causes.invalid(format!("{field}.{part}"), name, format!("{intro}{}", problems.join(",")));
        }
    }
    if !names.kind.is_empty() && names.kind == names.list_kind {
        causes.invalid(format!("{field}.listKind"), &names.list_kind, "kind and listKind may not be the same");
    }
    for (list, words) in [("shortNames", &names.short_names), ("categories", &names.categories)] {
        for (index, word) in words.iter().enumerate() {
            let problems = validate::dns1035_label(word);
            if !problems.is_empty() {
                causes.invalid(format!("{field}.{list}[{index}]"), word, problems.join(","));
            }
        }
    }
}

fn validate_approval(definition: &CustomResourceDefinition, group: &str, causes: &mut Causes) {
    let is_protected =
        ["k8s.io", "kubernetes.io"].iter().any(|domain| group == *domain || group.ends_with(&format!(".{domain}")));
    if !is_protected {
        return;
    }
    let field = format!("metadata.annotations[{API_APPROVED}]");
    match definition.meta().annotations.get(API_APPROVED).map(String::as_str).unwrap_or_default() {
        "" => {
            let detail = format!("protected groups must have approval annotation {API_APPROVED:?}, {APPROVAL_RULES}");
            causes.required(field, &detail);
        }
        approval if approval.starts_with("unapproved") => {}
        approval if approval.split_once("://").is_some_and(|(scheme, rest)| !scheme.is_empty() && !rest.is_empty()) => {
        }
        approval => {
            let detail = format!(
                "protected groups must have approval annotation {API_APPROVED:?} with either a URL or a reason starting \
                 with \"unapproved\", {APPROVAL_RULES}"
            );
            causes.invalid(field, approval, detail);
        }
    }
}
