//! Templates that Forestay 0.1 and 0.2 stored: these gave them the defaults of Pods, and lacked others.
//!
//! See `docs/design/0019-old-templates-keep-their-pods.md`.

use proto::k8s::core::v1::{
    PersistentVolumeClaimSpec, PodSpec, PodTemplateSpec, TypedLocalObjectReference, TypedObjectReference,
};

/// Whether 0.2 may have had a part in this template. It set `enableServiceLinks` in all; later only users do.
pub fn may_be_legacy(template: &PodTemplateSpec) -> bool {
    template.spec.as_ref().is_some_and(|spec| spec.enable_service_links.is_some())
}

/// Whether 0.2 would store this spec as it is.
pub fn has_all_defaults(spec: &PodSpec) -> bool {
    let mut defaulted = spec.clone();
    super::set(&mut defaulted);
    defaulted == *spec
}

/// Whether two templates differ only in defaults that one version sets and the other does not, so that their pods are the same.
pub fn make_same_pods(one: &PodTemplateSpec, other: &PodTemplateSpec) -> bool {
    (may_be_legacy(one) || may_be_legacy(other)) && with_all_defaults(one) == with_all_defaults(other)
}

/// The template with the defaults of all versions.
pub fn with_all_defaults(template: &PodTemplateSpec) -> PodTemplateSpec {
    let mut template = template.clone();
    super::remove_init_container_annotations(template.metadata.get_or_insert_default());
    let spec = template.spec.get_or_insert_default();
    super::set(spec);
    super::set_in_template(spec);
    for container in super::containers(spec) {
        container.resources.get_or_insert_default();
    }
    let volumes = spec.volumes.iter_mut().filter_map(|volume| volume.volume_source.as_mut()?.ephemeral.as_mut());
    volumes.filter_map(|volume| volume.volume_claim_template.as_mut()?.spec.as_mut()).for_each(pair_data_sources);
    template
}

/// Fills `dataSource` or `dataSourceRef` from the other, as 0.2 did in templates of claims too.
pub fn pair_data_sources(spec: &mut PersistentVolumeClaimSpec) {
    match (spec.data_source.clone(), spec.data_source_ref.clone()) {
        (Some(TypedLocalObjectReference { api_group, kind, name }), None) => {
            spec.data_source_ref = Some(TypedObjectReference { api_group, kind, name, namespace: None });
        }
        (None, Some(TypedObjectReference { api_group, kind, name, namespace }))
            if namespace.as_ref().is_none_or(String::is_empty) =>
        {
            spec.data_source = Some(TypedLocalObjectReference { api_group, kind, name });
        }
        _ => {}
    }
}

/// The pull policy that 0.2 gave to an image. It differs for `:latest` with a digest, and for malformed references.
pub fn pull_policy(image: &str) -> &'static str {
    let name = image.rsplit('/').next().unwrap_or(image);
    let tag = name.split_once(':').map(|(_, tag)| tag);
    if !image.contains('@') && tag.is_none_or(|tag| tag == "latest") { "Always" } else { "IfNotPresent" }
}
