//! Validation of a container's environment, and of the downward API. Follows `ValidateEnv` and `ValidateEnvFrom`.

use std::{cell::LazyCell, collections::BTreeMap};

use apiserver_request::Causes;
use objects::validate;
use proto::k8s::core::v1::{
    Container, EnvVar, LocalObjectReference, ObjectFieldSelector, PodSpec, ResourceFieldSelector,
};

use super::members::Member;
use crate::field_path::LazyPath;

/// Pod fields for environment variables, besides single labels and annotations.
const ENV_FIELDS: &[&str] = &[
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
];
/// Further fields that the downward API knows by name.
const OTHER_FIELDS: &[&str] =
    &["metadata.annotations", "metadata.labels", "spec.restartPolicy", "spec.schedulerName", "status.phase"];
/// Container resources for the downward API, besides huge pages.
const RESOURCE_FIELDS: &[&str] = &[
    "limits.cpu",
    "limits.ephemeral-storage",
    "limits.memory",
    "requests.cpu",
    "requests.ephemeral-storage",
    "requests.memory",
];
const BYTE_DIVISORS: &[&str] = &["1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei"];
const ONLY_ONE: &str = "may not have more than one field specified at a time";

pub(super) fn validate(container: &Container, field: &str, causes: &mut Causes) {
    for (index, variable) in container.env.iter().enumerate().filter(|(_, variable)| variable.value_from.is_some()) {
        validate_source(variable, format_args!("{field}.env[{index}].valueFrom"), causes);
    }
    for (index, source) in container.env_from.iter().enumerate() {
        let references = [
            source.config_map_ref.as_ref().map(|it| ("configMapRef", name_of(it.local_object_reference.as_ref()))),
            source.secret_ref.as_ref().map(|it| ("secretRef", name_of(it.local_object_reference.as_ref()))),
        ];
        for (kind, name) in references.into_iter().flatten() {
            let field = format!("{field}.envFrom[{index}].{kind}.name");
            if name.is_empty() {
                causes.required(field, "");
                continue;
            }
            // Kubernetes checks it as a `generateName`, which may end with a dash.
            let whole = name.strip_suffix('-').filter(|stem| !stem.is_empty()).map(|stem| format!("{stem}a"));
            causes.invalid_each(field, name, validate::dns_subdomain(whole.as_deref().unwrap_or(name)));
        }
        let detail = match references {
            [None, None] => "must specify one of: `configMapRef` or `secretRef`",
            [Some(_), Some(_)] => ONLY_ONE,
            _ => continue,
        };
        causes.invalid(format!("{field}.envFrom"), "", detail);
    }
}

fn name_of(reference: Option<&LocalObjectReference>) -> &str {
    reference.map_or("", |reference| &reference.name)
}

fn validate_source(variable: &EnvVar, field: impl LazyPath, causes: &mut Causes) {
    let Some(from) = &variable.value_from else { return };
    if let Some(reference) = &from.field_ref {
        validate_field(reference, ENV_FIELDS, format_args!("{field}.fieldRef"), causes);
    }
    if let Some(reference) = &from.resource_field_ref {
        validate_resource(reference, false, format_args!("{field}.resourceFieldRef"), causes);
    }
    let keys = [
        from.config_map_key_ref.as_ref().map(|it| ("configMapKeyRef", name_of(it.local_object_reference.as_ref()))),
        from.secret_key_ref.as_ref().map(|it| ("secretKeyRef", name_of(it.local_object_reference.as_ref()))),
    ];
    for (kind, name) in keys.into_iter().flatten() {
        causes.invalid_each(format_args!("{field}.{kind}.name"), name, validate::dns_subdomain(name));
    }
    let others = [from.field_ref.is_some(), from.resource_field_ref.is_some(), from.file_key_ref.is_some()];
    let detail = match keys.iter().flatten().count() + others.iter().filter(|is_set| **is_set).count() {
        0 => "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or `fileKeyRef`",
        _ if !variable.value.is_empty() => "may not be specified when `value` is not empty",
        1 => return,
        _ => ONLY_ONE,
    };
    causes.invalid(field, "", detail);
}

/// A pod field of the downward API; `supported` are those that this place takes. Follows `validateObjectFieldSelector`.
pub(super) fn validate_field(
    reference: &ObjectFieldSelector,
    supported: &[&str],
    field: impl LazyPath,
    causes: &mut Causes,
) {
    let ObjectFieldSelector { api_version, field_path } = reference;
    let at_path = format_args!("{field}.fieldPath");
    if api_version.is_empty() {
        return causes.required(format!("{field}.apiVersion"), "");
    }
    if field_path.is_empty() {
        return causes.required(at_path, "");
    }
    let path = if field_path == "spec.host" { "spec.nodeName" } else { field_path.as_str() };
    let subscripted = path.strip_suffix("']").and_then(|path| path.split_once("['"));
    let problem = match subscripted.filter(|(map, _)| !map.is_empty()) {
        _ if api_version != "v1" => format!("unsupported pod version: {api_version}"),
        Some(("metadata.labels", key)) => {
            return causes.harmless(|causes| causes.invalid_each(field, key, validate::qualified_name(key)));
        }
        Some(("metadata.annotations", key)) => {
            let key = key.to_lowercase();
            return causes.harmless(|causes| causes.invalid_each(field, &key, validate::qualified_name(&key)));
        }
        Some(_) => format!("field label does not support subscript: {path}"),
        None if supported.contains(&path) => return,
        None if ENV_FIELDS.contains(&path) || OTHER_FIELDS.contains(&path) => {
            return causes.not_supported(at_path, path, supported);
        }
        None => format!("field label not supported: {path}"),
    };
    causes.invalid(at_path, field_path, format!("error converting fieldPath: {problem}"));
}

/// A container resource of the downward API. Follows `validateContainerResourceFieldSelector`.
pub(super) fn validate_resource(
    reference: &ResourceFieldSelector,
    is_volume: bool,
    field: impl LazyPath,
    causes: &mut Causes,
) {
    let resource = reference.resource.as_str();
    let name = resource.strip_prefix("limits.").or_else(|| resource.strip_prefix("requests.")).unwrap_or_default();
    let is_huge = name.starts_with("hugepages-");
    if is_volume && reference.container_name.is_empty() {
        causes.required(format!("{field}.containerName"), "");
    } else if !is_huge {
        causes.one_of(format_args!("{field}.resource"), resource, RESOURCE_FIELDS);
    }
    let Some(divisor) = reference.divisor.as_ref().map(|it| it.amount()).filter(|it| !it.is_zero()) else { return };
    let (divisors, separator, kind) = match name {
        "cpu" => (&["1m", "1"][..], " and ", "cpu"),
        "memory" => (BYTE_DIVISORS, ", ", "memory"),
        "ephemeral-storage" => (BYTE_DIVISORS, ", ", "local ephemeral storage"),
        _ if is_huge => (BYTE_DIVISORS, ", ", "hugepages"),
        _ => return,
    };
    if !divisors.contains(&divisor.to_string().as_str()) {
        let detail =
            format!("only divisor's values {} are supported with the {kind} resource", divisors.join(separator));
        causes.harmless(|causes| causes.invalid(format!("{field}.divisor"), resource, detail));
    }
}

/// Variables come only from files in emptyDirs (KEP-3721).
pub(super) fn validate_file_volumes(spec: &PodSpec, members: &[Member<'_>], causes: &mut Causes) {
    let volumes = spec
        .volumes
        .iter()
        .map(|volume| (&volume.name, volume.volume_source.as_ref().is_some_and(|source| source.empty_dir.is_some())));
    let is_empty_dir = LazyCell::new(|| volumes.collect::<BTreeMap<&String, bool>>());
    for Member { field, container, .. } in members {
        for (index, variable) in container.env.iter().enumerate() {
            let Some(file) = variable.value_from.as_ref().and_then(|from| from.file_key_ref.as_ref()) else { continue };
            let (field, name) = (format!("{field}.env[{index}].valueFrom.fileKeyRef.volumeName"), &file.volume_name);
            match is_empty_dir.get(name) {
                None => causes.not_found(field, name),
                Some(false) => causes.invalid(field, name, "referenced volume must be of type emptyDir"),
                Some(true) => {}
            }
        }
    }
}
