//! Validation of a pod's volumes. Follows `ValidateVolumes`, as far as the rules of single fields do not.

use std::collections::{BTreeMap, BTreeSet};

use model::validate;
use prost::{
    Message,
    encoding::{DecodeContext, decode_key, skip_field},
};
use proto::{
    k8s::core::v1::{
        Container, CsiVolumeSource, DownwardApiVolumeFile, LocalObjectReference, ProjectedVolumeSource, Volume,
        VolumeProjection, VolumeSource,
    },
    quantity,
};

use super::container::{validate_field, validate_resource};
pub(in crate::registry::kind) use crate::registry::kind::persistentvolume::source::validate_nfs;
use crate::registry::{
    Causes,
    field_rules::unreserved_path,
    kind::{
        persistentvolume::{
            cloud,
            source::{is_below, require_one, sources, validate_token_seconds},
        },
        persistentvolumeclaim::{validate_claim_spec, validate_template_metadata},
    },
};

/// Of several sources, the first one here counts.
#[rustfmt::skip]
const SOURCES: &[&str] = &[
    "emptyDir", "hostPath", "gitRepo", "gcePersistentDisk", "awsElasticBlockStore", "secret", "nfs", "iscsi", "glusterfs", "flocker",
    "persistentVolumeClaim", "rbd", "cinder", "cephfs", "quobyte", "downwardAPI", "fc", "flexVolume", "configMap", "azureFile",
    "vsphereVolume", "photonPersistentDisk", "portworxVolume", "azureDisk", "storageos", "projected", "scaleIO", "csi", "ephemeral",
    "image",
];
/// Pod fields for files (downward API).
const FILE_FIELDS: &[&str] =
    &["metadata.annotations", "metadata.labels", "metadata.name", "metadata.namespace", "metadata.uid"];

/// Validates the volumes, and returns their names.
pub(super) fn validate<'a>(volumes: &'a [Volume], field: &str, causes: &mut Causes) -> BTreeSet<&'a str> {
    let (mut names, none) = (BTreeMap::<&str, String>::new(), VolumeSource::default());
    for (index, volume) in volumes.iter().enumerate() {
        let field = format!("{field}[{index}]");
        let source = volume.volume_source.as_ref().unwrap_or(&none);
        validate_source(source, &field, causes);
        cloud::validate_of_pod(source, &volume.name, &field, causes);
        require_one(&sources("k8s.api.core.v1.VolumeSource", &source.encode_to_vec(), SOURCES), &field, causes);
        // An invalid volume does not take its name.
        if names
            .get(volume.name.as_str())
            .is_some_and(|first| !causes.iter().any(|cause| is_below(&cause.field, first)))
        {
            causes.duplicate(format!("{field}.name"), &volume.name);
        } else {
            names.insert(&volume.name, field);
        }
    }
    names.into_keys().collect()
}

fn validate_source(source: &VolumeSource, field: &str, causes: &mut Causes) {
    let limit = source.empty_dir.as_ref().and_then(|directory| directory.size_limit.as_ref());
    if limit.is_some_and(|limit| quantity::parse(&limit.string).is_ok_and(|limit| limit.is_negative())) {
        causes.forbidden(format!("{field}.emptyDir.sizeLimit"), "SizeLimit field must be a valid resource quantity");
    }
    validate_nfs(source.nfs.as_ref(), field, causes);
    if let Some(map) = &source.config_map {
        require_name(map.local_object_reference.as_ref(), &format!("{field}.configMap"), causes);
    }
    if let Some(fields) = &source.downward_api {
        validate_files(&fields.items, &format!("{field}.downwardAPI"), causes);
    }
    if let Some(projected) = &source.projected {
        validate_projected(projected, &format!("{field}.projected"), causes);
    }
    if let Some(CsiVolumeSource { node_publish_secret_ref: Some(secret), .. }) = &source.csi {
        require_name(Some(secret), &format!("{field}.csi.nodePublishSecretRef"), causes);
        if !secret.name.is_empty() {
            causes.invalid_each(format!("{field}.csi.name"), &secret.name, validate::dns_subdomain(&secret.name));
        }
    }
    if let Some(template) = source.ephemeral.as_ref().and_then(|ephemeral| ephemeral.volume_claim_template.as_ref()) {
        let field = format!("{field}.ephemeral.volumeClaimTemplate");
        validate_template_metadata(template.metadata.as_ref(), &format!("{field}.metadata"), causes);
        validate_claim_spec(&template.spec.clone().unwrap_or_default(), &format!("{field}.spec"), causes);
    }
}

fn validate_projected(projected: &ProjectedVolumeSource, volume: &str, causes: &mut Causes) {
    let mut paths = BTreeSet::new();
    for (index, projection) in projected.sources.iter().enumerate() {
        let field = format!("{volume}.sources[{index}]");
        if sources("k8s.api.core.v1.VolumeProjection", &projection.encode_to_vec(), &[]).len() > 1 {
            causes.forbidden(&field, "may not specify more than 1 volume type per source");
        }
        if let Some(secret) = &projection.secret {
            require_name(secret.local_object_reference.as_ref(), &format!("{field}.secret"), causes);
        }
        if let Some(map) = &projection.config_map {
            require_name(map.local_object_reference.as_ref(), &format!("{field}.configMap"), causes);
        }
        if let Some(fields) = &projection.downward_api {
            validate_files(&fields.items, &format!("{field}.downwardAPI"), causes);
        }
        if let Some(token) = &projection.service_account_token {
            validate_token_seconds(token.expiration_seconds, &format!("{field}.serviceAccountToken"), causes);
            if token.path.is_empty() {
                causes.required(format!("{volume}.path"), "");
            }
            causes.invalid_each(format!("{volume}.path"), &token.path, unreserved_path(&token.path));
        }
        for path in paths_of(projection).filter(|path| !path.is_empty()) {
            if !paths.insert(path) {
                causes.invalid(volume, path, "conflicting duplicate paths");
            }
        }
    }
}

/// The files that a source names. Those of a ConfigMap or Secret without items are unknown here, and tokens do not count.
fn paths_of(projection: &VolumeProjection) -> impl Iterator<Item = &str> {
    let VolumeProjection { secret, config_map, downward_api, .. } = projection;
    let secret = secret.iter().flat_map(|secret| &secret.items).map(|item| &item.path);
    let config_map = config_map.iter().flat_map(|map| &map.items).map(|item| &item.path);
    let fields = downward_api.iter().flat_map(|fields| &fields.items).map(|item| &item.path);
    secret.chain(config_map).chain(fields).map(String::as_str)
}

/// Kubernetes blames these files without `items` and their index.
fn validate_files(files: &[DownwardApiVolumeFile], field: &str, causes: &mut Causes) {
    let items = format!("{field}.items[");
    causes.retain(|cause| {
        let rest =
            cause.field.strip_prefix(&items).and_then(|rest| rest.split_once(']')).map(|(_, rest)| rest.to_owned());
        cause.field = rest.map_or_else(|| std::mem::take(&mut cause.field), |rest| format!("{field}{rest}"));
        true
    });
    for file in files {
        match (&file.field_ref, &file.resource_field_ref) {
            (Some(reference), other) => {
                validate_field(reference, FILE_FIELDS, &format!("{field}.fieldRef"), causes);
                if other.is_some() {
                    causes.invalid(
                        field,
                        "resource",
                        "fieldRef and resourceFieldRef can not be specified simultaneously",
                    );
                }
            }
            (None, Some(reference)) => {
                let field = format!("{field}.resourceFieldRef");
                if reference.container_name.is_empty() {
                    causes.required(format!("{field}.containerName"), "");
                }
                validate_resource(reference, &field, causes);
            }
            (None, None) => causes.required(field, "one of fieldRef and resourceFieldRef is required"),
        }
    }
}

fn require_name(reference: Option<&LocalObjectReference>, field: &str, causes: &mut Causes) {
    if reference.is_none_or(|reference| reference.name.is_empty()) {
        causes.required(format!("{field}.name"), "");
    }
}

/// Variables come only from files in emptyDirs.
pub(super) fn validate_env_files(container: &Container, volumes: &[Volume], field: &str, causes: &mut Causes) {
    for (index, variable) in container.env.iter().enumerate() {
        let Some(file) = variable.value_from.as_ref().and_then(|from| from.file_key_ref.as_ref()) else { continue };
        let field = format!("{field}.env[{index}].valueFrom.fileKeyRef");
        validate_path(file.path.trim_start_matches('/'), &format!("{field}.path"), causes);
        let (field, name) = (format!("{field}.volumeName"), &file.volume_name);
        match volumes.iter().find(|volume| volume.name == *name).map(|volume| &volume.volume_source) {
            None => causes.not_found(field, name),
            Some(Some(VolumeSource { empty_dir: Some(_), .. })) => {}
            Some(_) => causes.invalid(field, name, "referenced volume must be of type emptyDir"),
        }
    }
}

fn validate_path(path: &str, field: &str, causes: &mut Causes) {
    if path.is_empty() {
        causes.required(field, "");
    } else if path.starts_with('/') {
        causes.invalid(field, path, "must be a relative path");
    } else if has_parent_reference(path) {
        causes.invalid(field, path, "must not contain '..'");
    }
}

pub(in crate::registry::kind) fn has_parent_reference(path: &str) -> bool {
    path.split('/').any(|part| part == "..")
}

/// The number of fields that are set in an encoded message.
pub(in crate::registry::kind) fn fields_set(message: &[u8]) -> usize {
    let mut rest = message;
    let mut numbers = BTreeSet::new();
    while !rest.is_empty() {
        let Ok((number, wire_type)) = decode_key(&mut rest) else { break };
        numbers.insert(number);
        if skip_field(wire_type, number, &mut rest, DecodeContext::default()).is_err() {
            break;
        }
    }
    numbers.len()
}
