//! Validation of volumes.

use std::collections::BTreeSet;

use model::validate;
use prost::{
    Message,
    encoding::{DecodeContext, decode_key, skip_field},
};
use proto::{
    k8s::core::v1::{
        Container, DownwardApiVolumeFile, KeyToPath, LocalObjectReference, NfsVolumeSource,
        ServiceAccountTokenProjection, Volume, VolumeProjection, VolumeSource,
    },
    quantity,
};

use super::container::{validate_field, validate_resource};
use crate::registry::{Causes, kind::persistentvolumeclaim::validate_claim_spec};

const MEDIA: &[&str] = &["", "Memory"];
const HOST_PATH_TYPES: &[&str] =
    &["", "BlockDevice", "CharDevice", "Directory", "DirectoryOrCreate", "File", "FileOrCreate", "Socket"];
/// Pod fields for files (downward API).
const FILE_FIELDS: &[&str] =
    &["metadata.annotations", "metadata.labels", "metadata.name", "metadata.namespace", "metadata.uid"];
/// rwxrwxrwx
const MODE_MAX: i32 = 0o777;
/// Shortest lifetime of a service account token, as in Kubernetes.
const TOKEN_SECONDS_MIN: i64 = 600;
const TOKEN_SECONDS_MAX: i64 = 1 << 32;

/// Validates the volumes, and returns their names.
pub(super) fn validate<'a>(volumes: &'a [Volume], field: &str, causes: &mut Causes) -> BTreeSet<&'a str> {
    let mut names = BTreeSet::new();
    for (index, volume) in volumes.iter().enumerate() {
        let field = format!("{field}[{index}]");
        if volume.name.is_empty() {
            causes.required(format!("{field}.name"), "");
        } else {
            causes.invalid_each(format!("{field}.name"), &volume.name, validate::dns_label(&volume.name));
        }
        if !names.insert(volume.name.as_str()) {
            causes.duplicate(format!("{field}.name"), &volume.name);
        }
        match &volume.volume_source {
            Some(source) => validate_source(source, &field, causes),
            None => validate_source(&VolumeSource::default(), &field, causes),
        }
    }
    names
}

fn validate_source(source: &VolumeSource, field: &str, causes: &mut Causes) {
    match fields_set(&source.encode_to_vec()) {
        0 => causes.required(field, "must specify a volume type"),
        1 => {}
        _ => causes.forbidden(field, "may not specify more than 1 volume type"),
    }
    if let Some(path) = &source.host_path {
        let field = format!("{field}.hostPath");
        if path.path.is_empty() {
            causes.required(format!("{field}.path"), "");
        } else if has_parent_reference(&path.path) {
            causes.invalid(format!("{field}.path"), &path.path, "must not contain '..'");
        }
        let kind = path.r#type.as_deref().unwrap_or_default();
        if !HOST_PATH_TYPES.contains(&kind) {
            causes.not_supported(format!("{field}.type"), kind, HOST_PATH_TYPES);
        }
    }
    if let Some(directory) = &source.empty_dir {
        if !MEDIA.contains(&directory.medium.as_str()) && !directory.medium.starts_with("HugePages") {
            causes.not_supported(format!("{field}.emptyDir.medium"), &directory.medium, MEDIA);
        }
        let limit = directory.size_limit.as_ref().map(|limit| limit.string.as_str()).unwrap_or("0");
        if quantity::parse(limit).is_ok_and(|limit| limit.is_negative()) {
            let detail = "SizeLimit field must be a valid resource quantity";
            causes.invalid(format!("{field}.emptyDir.sizeLimit"), limit, detail);
        }
    }
    if let Some(nfs) = &source.nfs {
        validate_nfs(nfs, &format!("{field}.nfs"), causes);
    }
    if let Some(secret) = &source.secret {
        let field = format!("{field}.secret");
        if secret.secret_name.is_empty() {
            causes.required(format!("{field}.secretName"), "");
        }
        validate_mode(secret.default_mode, &format!("{field}.defaultMode"), causes);
        validate_items(&secret.items, &field, causes);
    }
    if let Some(map) = &source.config_map {
        let field = format!("{field}.configMap");
        require_name(map.local_object_reference.as_ref(), &field, causes);
        validate_mode(map.default_mode, &format!("{field}.defaultMode"), causes);
        validate_items(&map.items, &field, causes);
    }
    if let Some(fields) = &source.downward_api {
        let field = format!("{field}.downwardAPI");
        validate_mode(fields.default_mode, &format!("{field}.defaultMode"), causes);
        validate_files(&fields.items, &field, causes);
    }
    if let Some(projected) = &source.projected {
        let field = format!("{field}.projected");
        validate_mode(projected.default_mode, &format!("{field}.defaultMode"), causes);
        let mut paths = BTreeSet::new();
        for (index, projection) in projected.sources.iter().enumerate() {
            validate_projection(projection, &format!("{field}.sources[{index}]"), causes);
            for path in paths_of(projection).filter(|path| !path.is_empty()) {
                if !paths.insert(path) {
                    causes.invalid(&field, path, "conflicting duplicate paths");
                }
            }
        }
    }
    if source.persistent_volume_claim.as_ref().is_some_and(|claim| claim.claim_name.is_empty()) {
        causes.required(format!("{field}.persistentVolumeClaim.claimName"), "");
    }
    if let Some(ephemeral) = &source.ephemeral {
        let field = format!("{field}.ephemeral.volumeClaimTemplate");
        match &ephemeral.volume_claim_template {
            None => causes.required(field, ""),
            Some(template) => {
                let spec = template.spec.clone().unwrap_or_default();
                validate_claim_spec(&spec, &format!("{field}.spec"), causes);
            }
        }
    }
}

/// For pods and PersistentVolumes.
pub(in crate::registry::kind) fn validate_nfs(nfs: &NfsVolumeSource, field: &str, causes: &mut Causes) {
    if nfs.server.is_empty() {
        causes.required(format!("{field}.server"), "");
    } else if nfs.server.starts_with('-') {
        // Kubelets before version 0.3 would pass it to `mount` as an option.
        causes.invalid(format!("{field}.server"), &nfs.server, "must be a host name or an IP address");
    }
    if nfs.path.is_empty() {
        causes.required(format!("{field}.path"), "");
    } else if !nfs.path.starts_with('/') {
        causes.invalid(format!("{field}.path"), &nfs.path, "must be an absolute path");
    }
}

fn validate_projection(projection: &VolumeProjection, field: &str, causes: &mut Causes) {
    match fields_set(&projection.encode_to_vec()) {
        0 => causes.required(field, "must specify a source"),
        1 => {}
        _ => causes.forbidden(field, "may not specify more than 1 volume type"),
    }
    if let Some(secret) = &projection.secret {
        require_name(secret.local_object_reference.as_ref(), &format!("{field}.secret"), causes);
        validate_items(&secret.items, &format!("{field}.secret"), causes);
    }
    if let Some(map) = &projection.config_map {
        require_name(map.local_object_reference.as_ref(), &format!("{field}.configMap"), causes);
        validate_items(&map.items, &format!("{field}.configMap"), causes);
    }
    if let Some(fields) = &projection.downward_api {
        validate_files(&fields.items, &format!("{field}.downwardAPI"), causes);
    }
    if let Some(token) = &projection.service_account_token {
        validate_token(token, &format!("{field}.serviceAccountToken"), causes);
    }
}

/// The files that a source names. Those of a ConfigMap or Secret without items are unknown here.
fn paths_of(projection: &VolumeProjection) -> impl Iterator<Item = &str> {
    let VolumeProjection { secret, config_map, downward_api, service_account_token, .. } = projection;
    let secret = secret.iter().flat_map(|secret| &secret.items).map(|item| &item.path);
    let config_map = config_map.iter().flat_map(|map| &map.items).map(|item| &item.path);
    let fields = downward_api.iter().flat_map(|fields| &fields.items).map(|item| &item.path);
    let token = service_account_token.iter().map(|token| &token.path);
    secret.chain(config_map).chain(fields).chain(token).map(String::as_str)
}

fn validate_token(token: &ServiceAccountTokenProjection, field: &str, causes: &mut Causes) {
    validate_path(&token.path, &format!("{field}.path"), causes);
    if let Some(seconds) = token.expiration_seconds.filter(|seconds| *seconds < TOKEN_SECONDS_MIN) {
        let detail = "may not specify a duration less than 10 minutes";
        causes.invalid_number(format!("{field}.expirationSeconds"), seconds, detail);
    }
    if let Some(seconds) = token.expiration_seconds.filter(|seconds| *seconds > TOKEN_SECONDS_MAX) {
        let detail = "may not specify a duration larger than 2^32 seconds";
        causes.invalid_number(format!("{field}.expirationSeconds"), seconds, detail);
    }
}

fn validate_items(items: &[KeyToPath], field: &str, causes: &mut Causes) {
    for (index, item) in items.iter().enumerate() {
        let field = format!("{field}.items[{index}]");
        if item.key.is_empty() {
            causes.required(format!("{field}.key"), "");
        }
        validate_path(&item.path, &format!("{field}.path"), causes);
        validate_mode(item.mode, &format!("{field}.mode"), causes);
    }
}

fn validate_files(files: &[DownwardApiVolumeFile], field: &str, causes: &mut Causes) {
    for (index, file) in files.iter().enumerate() {
        let field = format!("{field}.items[{index}]");
        validate_path(&file.path, &format!("{field}.path"), causes);
        validate_mode(file.mode, &format!("{field}.mode"), causes);
        match (&file.field_ref, &file.resource_field_ref) {
            (Some(_), Some(_)) => {
                causes.invalid(&field, "", "fieldRef and resourceFieldRef can not be specified simultaneously");
            }
            (Some(reference), None) => {
                validate_field(reference, FILE_FIELDS, &format!("{field}.fieldRef"), causes);
            }
            (None, Some(reference)) => {
                let field = format!("{field}.resourceFieldRef");
                if reference.container_name.is_empty() {
                    causes.required(format!("{field}.containerName"), "");
                }
                validate_resource(reference, &field, causes);
            }
            (None, None) => causes.required(&field, "one of fieldRef and resourceFieldRef is required"),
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

fn validate_mode(mode: Option<i32>, field: &str, causes: &mut Causes) {
    if let Some(mode) = mode.filter(|mode| !(0..=MODE_MAX).contains(mode)) {
        let detail = "must be a number between 0 and 0777 (octal), both inclusive";
        causes.invalid_number(field, i64::from(mode), detail);
    }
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
