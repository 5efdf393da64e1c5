//! Validation of a pod's volumes. Follows `ValidateVolumes`, as far as the rules of single fields do not.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
};

use apiserver_request::Causes;
use objects::validate;
use proto::{
    k8s::core::v1::{
        CsiVolumeSource, DownwardApiVolumeFile, LocalObjectReference, ProjectedVolumeSource, Volume, VolumeProjection,
        VolumeSource,
    },
    quantity,
};
use smallvec::SmallVec;

use super::{
    certificates::{validate_bundle, validate_certificate},
    env::{validate_field, validate_resource},
};
use crate::{
    field_path::{FieldPath, LazyPath, field_path},
    field_rules::unreserved_path,
    kind::{
        cloud_volume,
        persistentvolumeclaim::{validate_claim_spec, validate_template_metadata},
        volume_source::{is_below, require_one, validate_nfs, validate_token_seconds},
    },
};

/// Pod fields for files (downward API).
const FILE_FIELDS: &[&str] =
    &["metadata.annotations", "metadata.labels", "metadata.name", "metadata.namespace", "metadata.uid"];

pub(super) fn validate(volumes: &[Volume], field: &str, causes: &mut Causes) {
    let (mut names, none) = (BTreeMap::<&str, FieldPath>::new(), VolumeSource::default());
    for (index, volume) in volumes.iter().enumerate() {
        let field = field_path!("{field}[{index}]");
        let source = volume.volume_source.as_ref().unwrap_or(&none);
        validate_source(source, &field, causes);
        cloud_volume::validate_of_pod(source, &volume.name, &field, causes);
        require_one(&sources(source), &field, causes);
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
}

/// The JSON names of the sources that are set. Of several sources, the first one counts.
fn sources(source: &VolumeSource) -> SmallVec<[&'static str; 2]> {
    let all = [
        ("emptyDir", source.empty_dir.is_some()),
        ("hostPath", source.host_path.is_some()),
        ("gitRepo", source.git_repo.is_some()),
        ("gcePersistentDisk", source.gce_persistent_disk.is_some()),
        ("awsElasticBlockStore", source.aws_elastic_block_store.is_some()),
        ("secret", source.secret.is_some()),
        ("nfs", source.nfs.is_some()),
        ("iscsi", source.iscsi.is_some()),
        ("glusterfs", source.glusterfs.is_some()),
        ("flocker", source.flocker.is_some()),
        ("persistentVolumeClaim", source.persistent_volume_claim.is_some()),
        ("rbd", source.rbd.is_some()),
        ("cinder", source.cinder.is_some()),
        ("cephfs", source.cephfs.is_some()),
        ("quobyte", source.quobyte.is_some()),
        ("downwardAPI", source.downward_api.is_some()),
        ("fc", source.fc.is_some()),
        ("flexVolume", source.flex_volume.is_some()),
        ("configMap", source.config_map.is_some()),
        ("azureFile", source.azure_file.is_some()),
        ("vsphereVolume", source.vsphere_volume.is_some()),
        ("photonPersistentDisk", source.photon_persistent_disk.is_some()),
        ("portworxVolume", source.portworx_volume.is_some()),
        ("azureDisk", source.azure_disk.is_some()),
        ("storageos", source.storageos.is_some()),
        ("projected", source.projected.is_some()),
        ("scaleIO", source.scale_io.is_some()),
        ("csi", source.csi.is_some()),
        ("ephemeral", source.ephemeral.is_some()),
        ("image", source.image.is_some()),
    ];
    all.into_iter().filter_map(|(name, is_set)| is_set.then_some(name)).collect()
}

fn validate_source(source: &VolumeSource, field: &str, causes: &mut Causes) {
    let limit = source.empty_dir.as_ref().and_then(|directory| directory.size_limit.as_ref());
    if limit.is_some_and(|limit| quantity::parse(&limit.string).is_ok_and(|limit| limit.is_negative())) {
        causes.forbidden(format!("{field}.emptyDir.sizeLimit"), "SizeLimit field must be a valid resource quantity");
    }
    validate_nfs(source.nfs.as_ref(), field, causes);
    if let Some(map) = &source.config_map {
        require_name(map.local_object_reference.as_ref(), format_args!("{field}.configMap"), causes);
    }
    if let Some(fields) = &source.downward_api {
        validate_files(&fields.items, format_args!("{field}.downwardAPI"), causes);
    }
    if let Some(projected) = &source.projected {
        validate_projected(projected, format_args!("{field}.projected"), causes);
    }
    if let Some(CsiVolumeSource { node_publish_secret_ref: Some(secret), .. }) = &source.csi {
        require_name(Some(secret), format_args!("{field}.csi.nodePublishSecretRef"), causes);
        if !secret.name.is_empty() {
            causes.invalid_each(format_args!("{field}.csi.name"), &secret.name, validate::dns_subdomain(&secret.name));
        }
    }
    if let Some(template) = source.ephemeral.as_ref().and_then(|ephemeral| ephemeral.volume_claim_template.as_ref()) {
        let field = field_path!("{field}.ephemeral.volumeClaimTemplate");
        validate_template_metadata(template.metadata.as_ref(), &field_path!("{field}.metadata"), causes);
        validate_claim_spec(&template.spec.clone().unwrap_or_default(), &field_path!("{field}.spec"), causes);
    }
}

fn validate_projected(projected: &ProjectedVolumeSource, volume: impl LazyPath, causes: &mut Causes) {
    let mut paths = BTreeSet::new();
    for (index, projection) in projected.sources.iter().enumerate() {
        let field = format_args!("{volume}.sources[{index}]");
        if source_count(projection) > 1 {
            causes.forbidden(field, "may not specify more than 1 volume type per source");
        }
        if let Some(secret) = &projection.secret {
            require_name(secret.local_object_reference.as_ref(), format_args!("{field}.secret"), causes);
        }
        if let Some(map) = &projection.config_map {
            require_name(map.local_object_reference.as_ref(), format_args!("{field}.configMap"), causes);
        }
        if let Some(fields) = &projection.downward_api {
            validate_files(&fields.items, format_args!("{field}.downwardAPI"), causes);
        }
        if let Some(token) = &projection.service_account_token {
            validate_token_seconds(token.expiration_seconds, format_args!("{field}.serviceAccountToken"), causes);
            if token.path.is_empty() {
                causes.required(format!("{volume}.path"), "");
            }
            causes.invalid_each(format_args!("{volume}.path"), &token.path, unreserved_path(&token.path));
        }
        if let Some(bundle) = &projection.cluster_trust_bundle {
            validate_bundle(bundle, &field_path!("{field}.clusterTrustBundle"), causes);
        }
        if let Some(certificate) = &projection.pod_certificate {
            validate_certificate(certificate, &field_path!("{field}.podCertificate"), causes);
        }
        for path in paths_of(projection).filter(|path| !path.is_empty()) {
            if !paths.insert(path) {
                causes.invalid(volume, path, "conflicting duplicate paths");
            }
        }
    }
}

fn source_count(projection: &VolumeProjection) -> usize {
    let VolumeProjection {
        secret,
        downward_api,
        config_map,
        service_account_token,
        cluster_trust_bundle,
        pod_certificate,
    } = projection;
    let are_set = [
        secret.is_some(),
        downward_api.is_some(),
        config_map.is_some(),
        service_account_token.is_some(),
        cluster_trust_bundle.is_some(),
        pod_certificate.is_some(),
    ];
    are_set.into_iter().filter(|is_set| *is_set).count()
}

/// The files that a source names. Those of a ConfigMap or Secret without items are unknown here, and tokens do not count.
fn paths_of(projection: &VolumeProjection) -> impl Iterator<Item = &str> {
    let VolumeProjection { secret, config_map, downward_api, cluster_trust_bundle, pod_certificate, .. } = projection;
    let secret = secret.iter().flat_map(|secret| &secret.items).map(|item| &item.path);
    let config_map = config_map.iter().flat_map(|map| &map.items).map(|item| &item.path);
    let fields = downward_api.iter().flat_map(|fields| &fields.items).map(|item| &item.path);
    let bundle = cluster_trust_bundle.iter().map(|bundle| &bundle.path);
    let certificate = pod_certificate
        .iter()
        .flat_map(|source| [&source.credential_bundle_path, &source.key_path, &source.certificate_chain_path]);
    secret.chain(config_map).chain(fields).chain(bundle).chain(certificate).map(String::as_str)
}

/// Kubernetes blames these files without `items` and their index.
fn validate_files(files: &[DownwardApiVolumeFile], field: impl LazyPath, causes: &mut Causes) {
    let items = LazyCell::new(|| field_path!("{field}.items["));
    causes.retain(|cause| {
        let rest = cause
            .field
            .strip_prefix(items.as_str())
            .and_then(|rest| rest.split_once(']'))
            .map(|(_, rest)| rest.to_owned());
        cause.field = rest.map_or_else(|| std::mem::take(&mut cause.field), |rest| format!("{field}{rest}"));
        true
    });
    for file in files {
        match (&file.field_ref, &file.resource_field_ref) {
            (Some(reference), other) => {
                validate_field(reference, FILE_FIELDS, format_args!("{field}.fieldRef"), causes);
                if other.is_some() {
                    causes.invalid(
                        field,
                        "resource",
                        "fieldRef and resourceFieldRef can not be specified simultaneously",
                    );
                }
            }
            (None, Some(reference)) => {
                validate_resource(reference, true, format_args!("{field}.resourceFieldRef"), causes)
            }
            (None, None) => causes.required(field, "one of fieldRef and resourceFieldRef is required"),
        }
    }
}

fn require_name(reference: Option<&LocalObjectReference>, field: impl LazyPath, causes: &mut Causes) {
    if reference.is_none_or(|reference| reference.name.is_empty()) {
        causes.required(format!("{field}.name"), "");
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use proto::codec::schema;

    use super::*;

    #[test]
    fn every_volume_source_of_the_schema_is_recognized() {
        let message = schema().message("k8s.api.core.v1.VolumeSource").unwrap();
        for field in &schema()[message].fields {
            let mut raw = Vec::<u8>::new();
            prost::encoding::message::encode(field.number, &(), &mut raw);
            let source = VolumeSource::decode(raw.as_slice()).unwrap();
            assert_eq!(sources(&source).as_slice(), [field.json_name]);
        }
    }
}
