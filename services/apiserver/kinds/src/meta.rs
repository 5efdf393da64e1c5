//! Object metadata: system fields, generated names, validation.

use std::collections::BTreeMap;

use apiserver_request::{
    CUSTOM_ARM, Causes, Target,
    status_error::{Result, StatusError},
};
use objects::{finalizer, validate};
use proto::{
    codec::ResourceInfo,
    k8s::meta::v1::{LabelSelector, ObjectMeta, OwnerReference, Time},
};

/// Keys and values of an object's annotations together.
const ANNOTATIONS_BYTES_MAX: usize = 256 << 10;
const FINALIZERS: &[&str] = &[finalizer::NAMESPACE, finalizer::ORPHAN, finalizer::FOREGROUND_DELETION];
/// Groups whose finalizers need no path, such as "customresourcecleanup.apiextensions.k8s.io". Those of custom resources and of
/// core's events need none either.
const PLAIN_FINALIZERS: &[&str] = &[
    "admissionregistration.k8s.io",
    "apiextensions.k8s.io",
    "apiregistration.k8s.io",
    "coordination.k8s.io",
    "node.k8s.io",
    "policy",
];
/// Letters of generated names. Without vowels and 0, 1, 3 they do not form words.
const SUFFIX_LETTERS: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
const SUFFIX_LENGTH: usize = 5;

/// Sets namespace and name from the request, if the object has none.
///
/// # Errors
/// 400 if the object has others.
pub fn set_namespace_and_name(meta: &mut ObjectMeta, target: &Target<'_>) -> Result<()> {
    if target.resource.resource.namespaced {
        if meta.namespace.is_empty() {
            meta.namespace = target.namespace.to_owned();
        } else if meta.namespace != target.namespace {
            return Err(StatusError::bad_request(format!(
                "the namespace of the provided object does not match the namespace sent on the request: \
                 metadata.namespace is {:?}, but the request specifies {:?}",
                meta.namespace, target.namespace
            )));
        }
        if meta.namespace.is_empty() {
            return Err(StatusError::bad_request("an empty namespace may not be set during creation"));
        }
    } else {
        meta.namespace.clear();
    }
    if meta.name.is_empty() {
        meta.name = target.name.to_owned();
    } else if !target.name.is_empty() && meta.name != target.name {
        return Err(StatusError::bad_request(format!(
            "the name of the object ({}) does not match the name on the URL ({})",
            meta.name, target.name
        )));
    }
    Ok(())
}

/// Clears the fields of a new object that clients may not set. Admission sees it like that.
pub fn clear_system_fields(meta: &mut ObjectMeta) {
    meta.uid.clear();
    meta.creation_timestamp = None;
    meta.deletion_timestamp = None;
    meta.deletion_grace_period_seconds = None;
    clear_unstored(meta);
}

/// Sets uid, creation timestamp and generation of a new object, and clears what clients may not set.
pub fn fill_system_fields(meta: &mut ObjectMeta, has_generation: bool, now: Time) {
    clear_system_fields(meta);
    // `Uuid::new_v4` makes a system call. The thread's generator is cryptographically secure as well.
    meta.uid = uuid::Builder::from_random_bytes(rand::random()).into_uuid().to_string();
    meta.creation_timestamp = Some(now);
    if has_generation {
        meta.generation = 1;
    }
}

/// Copies the fields that no update may change. An attempt to start or shorten a deletion stays, for [`validate_update`] to
/// refuse. Follows `BeforeUpdate`.
pub fn keep_system_fields(new: &mut ObjectMeta, old: &ObjectMeta) {
    new.name.clone_from(&old.name);
    new.namespace.clone_from(&old.namespace);
    new.uid.clone_from(&old.uid);
    new.creation_timestamp = old.creation_timestamp;
    new.deletion_timestamp = old.deletion_timestamp.or(new.deletion_timestamp);
    // An unconditional update may be based on an earlier grace period.
    let may_be_stale = old.deletion_timestamp.is_some() && new.resource_version.is_empty();
    if may_be_stale || new.deletion_grace_period_seconds.is_none() {
        new.deletion_grace_period_seconds = old.deletion_grace_period_seconds;
    }
    new.generation = old.generation;
    clear_unstored(new);
}

/// For kinds whose status updates change no metadata. Follows `ResetObjectMetaForStatus`.
pub(crate) fn reset_for_status(new: &mut ObjectMeta, old: &ObjectMeta) {
    new.labels.clone_from(&old.labels);
    new.annotations.clone_from(&old.annotations);
    new.finalizers.clone_from(&old.finalizers);
    new.owner_references.clone_from(&old.owner_references);
    new.deletion_timestamp = old.deletion_timestamp;
}

/// The resourceVersion is the store's revision.
fn clear_unstored(meta: &mut ObjectMeta) {
    meta.resource_version.clear();
    meta.self_link.clear();
}

/// A name out of `generateName`.
pub fn generate_name(base: &str) -> String {
    let letter = |_| char::from(SUFFIX_LETTERS[rand::random_range(0..SUFFIX_LETTERS.len())]);
    let suffix: String = (0..SUFFIX_LENGTH).map(letter).collect();
    objects::meta::generated_name(base, &suffix)
}

/// Validates the metadata of any kind. Follows `ValidateObjectMeta`.
pub fn validate(
    resource: &ResourceInfo,
    meta: &ObjectMeta,
    name_problems: impl Fn(&str) -> Vec<String>,
    causes: &mut Causes,
) {
    validate_generate_name(&meta.generate_name, &name_problems, causes);
    if meta.name.is_empty() {
        causes.required("metadata.name", "name or generateName is required");
    } else {
        causes.invalid_each("metadata.name", &meta.name, name_problems(&meta.name));
    }
    if !meta.namespace.is_empty() {
        causes.invalid_each("metadata.namespace", &meta.namespace, validate::dns_label(&meta.namespace));
    }
    causes.not_negative("metadata.generation", meta.generation);
    validate_labels(&meta.labels, "metadata.labels", causes);
    validate_annotations(&meta.annotations, "metadata.annotations", causes);
    validate_owners(&meta.owner_references, causes);
    for finalizer in &meta.finalizers {
        causes.invalid_each("metadata.finalizers", finalizer, validate::qualified_name(finalizer));
    }
    if [finalizer::ORPHAN, finalizer::FOREGROUND_DELETION]
        .iter()
        .all(|name| meta.finalizers.iter().any(|set| set == name))
    {
        let detail = "finalizer orphan and foregroundDeletion cannot be both set";
        causes.invalid_json("metadata.finalizers", serde_json::json!(meta.finalizers), detail);
    }
    let (group, plural) = (resource.resource.group.as_str(), resource.resource.plural.as_str());
    if resource.arm != CUSTOM_ARM && !PLAIN_FINALIZERS.contains(&group) && plural != "events" {
        validate_finalizer_paths(&meta.finalizers, "metadata.finalizers", causes);
    }
}

/// A prefix follows the rule of names, but may end with a dash.
pub(crate) fn validate_generate_name(prefix: &str, name_problems: &dyn Fn(&str) -> Vec<String>, causes: &mut Causes) {
    if prefix.is_empty() {
        return;
    }
    let mut letters = prefix.chars();
    let masked = match (letters.next_back(), letters.next_back()) {
        // As `maskTrailingDash`, which also replaces the letter before the dash.
        (Some('-'), Some(_)) => format!("{}a", letters.as_str()),
        _ => prefix.to_owned(),
    };
    let mut problems = name_problems(&masked);
    if problems.is_empty() {
        problems = validate::path_segment(prefix);
    }
    // No generated name is "." or "..".
    if matches!(prefix, "." | "..") {
        let as_segment = validate::path_segment(prefix);
        problems.retain(|problem| !as_segment.contains(problem));
    }
    causes.invalid_each("metadata.generateName", prefix, problems);
}

/// Follows `ValidateOwnerReferences`, which names no index.
fn validate_owners(owners: &[OwnerReference], causes: &mut Causes) {
    let field = "metadata.ownerReferences";
    for owner in owners {
        let version = owner.api_version.split_once('/').map_or(owner.api_version.as_str(), |(_, version)| version);
        if version.is_empty() || version.contains('/') {
            causes.invalid(format!("{field}.apiVersion"), &owner.api_version, "version must not be empty");
        }
        for (name, value) in [("kind", &owner.kind), ("name", &owner.name), ("uid", &owner.uid)] {
            if value.is_empty() {
                causes.invalid(format!("{field}.{name}"), "", "must not be empty");
            }
        }
        if matches!(owner.api_version.as_str(), "v1" | "/v1") && owner.kind == "Event" {
            causes.invalid(field, &owner.name, "/v1, Kind=Event is disallowed from being an owner");
        }
    }
    let mut controllers = owners.iter().filter(|owner| owner.controller == Some(true));
    if let Some((first, second)) = controllers.next().zip(controllers.next()) {
        let both = format!("{}/{} and {}/{}", first.kind, first.name, second.kind, second.name);
        let detail =
            format!("Only one reference can have Controller set to true. Found \"true\" in references for {both}");
        causes.inconsistent(field, detail);
    }
}

/// A finalizer is a standard one or has a domain: `example.com/name`. Follows `validateFinalizerName`.
pub fn validate_finalizer(finalizer: &str, field: &str, causes: &mut Causes) {
    causes.invalid_each(field, finalizer, validate::qualified_name(finalizer));
    validate_finalizer_path(finalizer, field, causes);
}

/// Follows `validateKubeFinalizerName`.
pub(crate) fn validate_finalizer_paths(finalizers: &[String], field: &str, causes: &mut Causes) {
    for (index, finalizer) in finalizers.iter().enumerate() {
        validate_finalizer_path(finalizer, &format!("{field}[{index}]"), causes);
    }
}

fn validate_finalizer_path(finalizer: &str, field: &str, causes: &mut Causes) {
    if !finalizer.contains('/') && !FINALIZERS.contains(&finalizer) {
        causes.invalid(field, finalizer, "name is neither a standard finalizer name nor is it fully qualified");
    }
}

/// Validates an update of the metadata.
pub fn validate_update(new: &ObjectMeta, old: &ObjectMeta, causes: &mut Causes) {
    if new.deletion_timestamp != old.deletion_timestamp {
        causes.inconsistent("metadata.deletionTimestamp", "field is immutable");
    }
    if new.deletion_grace_period_seconds != old.deletion_grace_period_seconds {
        let seconds = new.deletion_grace_period_seconds.unwrap_or_default();
        causes.invalid_number("metadata.deletionGracePeriodSeconds", seconds, "field is immutable");
    }
    if old.deletion_timestamp.is_some() {
        let added: Vec<&str> =
            new.finalizers.iter().filter(|name| !old.finalizers.contains(name)).map(String::as_str).collect();
        if !added.is_empty() {
            causes.forbidden(
                "metadata.finalizers",
                format!(
                    "no new finalizers can be added if the object is being deleted, found new finalizers {added:?}"
                ),
            );
        }
    }
}

pub fn validate_labels(labels: &BTreeMap<String, String>, field: &str, causes: &mut Causes) {
    for (key, value) in labels {
        causes.invalid_each(field, key, validate::qualified_name(key));
        causes.invalid_each(field, value, validate::label_value(value));
    }
}

/// Validates a `LabelSelector`; an absent one is valid.
pub(crate) fn validate_selector(selector: Option<&LabelSelector>, field: &str, causes: &mut Causes) {
    let Some(selector) = selector else { return };
    validate_labels(&selector.match_labels, &format!("{field}.matchLabels"), causes);
    for (index, requirement) in selector.match_expressions.iter().enumerate() {
        let field = format!("{field}.matchExpressions[{index}]");
        match (requirement.operator.as_str(), requirement.values.is_empty()) {
            ("In" | "NotIn", true) => {
                causes.required(format!("{field}.values"), "must be specified when `operator` is 'In' or 'NotIn'");
            }
            ("Exists" | "DoesNotExist", false) => {
                let detail = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'";
                causes.forbidden(format!("{field}.values"), detail);
            }
            ("In" | "NotIn" | "Exists" | "DoesNotExist", _) => {}
            (other, _) => causes.invalid(format!("{field}.operator"), other, "not a valid selector operator"),
        }
        causes.invalid_each(format!("{field}.key"), &requirement.key, validate::qualified_name(&requirement.key));
        for (at, value) in requirement.values.iter().enumerate() {
            causes.invalid_each(format!("{field}.values[{at}]"), value, validate::label_value(value));
        }
    }
}

pub fn validate_annotations(annotations: &BTreeMap<String, String>, field: &str, causes: &mut Causes) {
    let mut total = 0;
    for (key, value) in annotations {
        causes.invalid_each(field, key, validate::qualified_name(&key.to_lowercase()));
        total += key.len() + value.len();
    }
    causes.limit_bytes(field, total, ANNOTATIONS_BYTES_MAX);
}

/// Requires a domain-prefixed path, such as `acme.io/foo`.
pub(crate) fn validate_prefixed_path(value: &str, field: &str, causes: &mut Causes) {
    match value.split_once('/') {
        _ if value.is_empty() => causes.required(field, ""),
        Some((domain, path)) if !domain.is_empty() && !path.is_empty() => {
            causes.invalid_each(field, domain, validate::dns_subdomain(domain));
            if !path.bytes().all(|b| b.is_ascii_alphanumeric() || b"/-._~%!$&'()*+,;=:".contains(&b)) {
                let detail = r"Invalid path (regex used for validation is '[A-Za-z0-9/\-._~%!$&'()*+,;=:]+')";
                causes.invalid(field, path, detail);
            }
        }
        _ => causes.invalid(field, value, "must be a domain-prefixed path (such as \"acme.io/foo\")"),
    }
}

#[cfg(test)]
mod tests {
    use proto::codec::schema;

    use super::*;

    /// Argo CD's has none, and that of CustomResourceDefinitions: a refused one kept a deleted definition for ever.
    #[test]
    fn only_finalizers_of_built_in_objects_need_a_path() {
        let mistakes = |group: &str, plural: &str| {
            let finalizers = vec!["resources-finalizer.argocd.argoproj.io".into()];
            let meta = ObjectMeta { name: "a".into(), finalizers, ..ObjectMeta::default() };
            let mut causes = Causes::default();
            validate(schema().resource(group, plural).unwrap(), &meta, |_| Vec::new(), &mut causes);
            causes.into_causes().len()
        };
        assert_eq!(mistakes("", "configmaps"), 1);
        assert_eq!(mistakes("apiextensions.k8s.io", "customresourcedefinitions"), 0);
    }
}
