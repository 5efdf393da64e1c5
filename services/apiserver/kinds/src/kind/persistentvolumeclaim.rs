//! PersistentVolumeClaims: a claim stays as it was made, but for its size and what the binder fills in.

use apiserver_request::Causes;
use objects::{
    phase,
    pod::defaults::{legacy::pair_data_sources, round_up, set_in_claim_template},
    resources::{Amount, Quantities},
    validate,
    volume::{CLASS_ANNOTATION, FILESYSTEM, READ_WRITE_ONCE_POD, STORAGE, requested},
};
use prost::Message;
use proto::{
    Kind,
    k8s::{
        core::v1::{PersistentVolumeClaim, PersistentVolumeClaimSpec},
        meta::v1::{ObjectMeta, Time},
        resource::Quantity,
    },
};

use super::volume_source::sources;
use crate::{Strategy, meta};

const ACCESS_MODES: &[&str] = &["ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", READ_WRITE_ONCE_POD];
pub(super) const VOLUME_MODES: &[&str] = &["Block", FILESYSTEM];
const RESIZE_STATUSES: &[&str] = &[
    "ControllerResizeInProgress",
    "ControllerResizeInfeasible",
    "NodeResizeInProgress",
    "NodeResizeInfeasible",
    "NodeResizePending",
];
pub(super) const CLASS_ANNOTATION_WARNING: &str = r#"metadata.annotations[volume.beta.kubernetes.io/storage-class]: deprecated since v1.8; use "storageClassName" attribute instead"#;

pub(super) struct PersistentVolumeClaims;

impl Strategy for PersistentVolumeClaims {
    type Object = PersistentVolumeClaim;

    fn set_defaults(&self, claim: &mut PersistentVolumeClaim) {
        set_in_claim_template(claim.spec.get_or_insert_default());
        default_status(claim);
    }

    fn prepare_create(&self, claim: &mut PersistentVolumeClaim, _now: Time) {
        default_status(claim);
        prepare_data_sources(claim.spec.get_or_insert_default(), &PersistentVolumeClaimSpec::default());
    }

    fn prepare_update(&self, new: &mut PersistentVolumeClaim, old: &PersistentVolumeClaim) {
        prepare_data_sources(new.spec.get_or_insert_default(), &old.spec.clone().unwrap_or_default());
    }

    fn prepare_status(&self, new: &mut PersistentVolumeClaim, _old: &PersistentVolumeClaim) {
        default_status(new);
    }

    fn validate(&self, claim: &PersistentVolumeClaim, causes: &mut Causes) {
        validate_claim_spec(&claim.spec.clone().unwrap_or_default(), "spec", causes);
    }

    /// Follows `ValidatePersistentVolumeClaimUpdate`.
    fn validate_update(&self, new: &PersistentVolumeClaim, old: &PersistentVolumeClaim, causes: &mut Causes) {
        self.validate(new, causes);
        // An earlier version may have stored it without defaults.
        let mut old = old.clone();
        self.set_defaults(&mut old);
        let (now, mut before) = (new.spec.clone().unwrap_or_default(), old.spec.clone().unwrap_or_default());
        pair_data_sources(&mut before);
        let class = |claim: &PersistentVolumeClaim| claim.meta().annotations.get(CLASS_ANNOTATION).cloned();
        let (was, is) = (class(&old), class(new));
        // The class may be set once. It may move from the annotation to the field that replaced it.
        let gets_class = before.storage_class_name.is_none() && (was.is_none() || was == now.storage_class_name);
        if gets_class {
            before.storage_class_name.clone_from(&now.storage_class_name);
        }
        if !(gets_class && is.is_none()) && was.unwrap_or_default() != is.as_deref().unwrap_or_default() {
            causes.immutable(format!("metadata.annotations.{CLASS_ANNOTATION}"), &is.unwrap_or_default());
        }
        if now.volume_mode != before.volume_mode {
            causes.immutable("volumeMode", now.volume_mode());
        }
        let status = old.status.clone().unwrap_or_default();
        if status.current_volume_attributes_class_name.is_some()
            && now.volume_attributes_class_name().is_empty()
            && now.volume_attributes_class_name != before.volume_attributes_class_name
        {
            let to = if now.volume_attributes_class_name.is_some() { "empty string" } else { "nil" };
            let detail = format!("update to {to} is forbidden when status.currentVolumeAttributesClassName is not nil");
            causes.forbidden("spec.volumeAttributesClassName", detail);
        }
        if allowed(before, &now, status.phase == phase::claim::BOUND) != now {
            let detail = "spec is immutable after creation except resources.requests and volumeAttributesClassName for \
                          bound claims";
            causes.forbidden("spec", detail);
        }
        let capacity = status.capacity.get(STORAGE).and_then(Amount::of).unwrap_or_default();
        // After an expansion that failed, a smaller one may be tried.
        if requested(new) < requested(&old) && requested(new) <= capacity {
            causes.forbidden("spec.resources.requests.storage", "field can not be less than status.capacity");
        }
    }

    /// Follows `ValidatePersistentVolumeClaimStatusUpdate`.
    fn validate_status(&self, claim: &PersistentVolumeClaim, _old: &PersistentVolumeClaim, causes: &mut Causes) {
        let Some(status) = &claim.status else { return };
        let (statuses, allocated) = ("status.allocatedResourceStatuses", "status.allocatedResources");
        for (name, value) in &status.allocated_resource_statuses {
            validate_resource_name(name, statuses, causes);
            causes.supported(statuses, value, RESIZE_STATUSES);
        }
        let mut amounts: Vec<_> = status.capacity.iter().map(|entry| ("status.capacity", entry)).collect();
        let named =
            status.allocated_resources.iter().filter(|(name, _)| validate_resource_name(name, allocated, causes));
        amounts.extend(named.map(|entry| (allocated, entry)));
        for (field, (name, quantity)) in amounts {
            if Amount::of(quantity).is_some_and(|amount| amount < Amount::default()) {
                causes.invalid(format!("{field}[{name}]"), &quantity.string, "must be a valid resource quantity");
            }
        }
    }

    fn warnings(&self, claim: &PersistentVolumeClaim, _old: Option<&PersistentVolumeClaim>) -> Vec<String> {
        let class =
            claim.meta().annotations.contains_key(CLASS_ANNOTATION).then(|| CLASS_ANNOTATION_WARNING.to_owned());
        class.into_iter().chain(claim.spec.iter().flat_map(|spec| claim_spec_warnings(spec, "spec"))).collect()
    }
}

/// Follows `GetWarningsForPersistentVolumeClaimSpec`.
pub(super) fn claim_spec_warnings(spec: &PersistentVolumeClaimSpec, field: &str) -> Vec<String> {
    let lists = spec.resources.iter().flat_map(|all| [("requests", &all.requests), ("limits", &all.limits)]);
    let warning = |(name, list): (&str, &Quantities)| {
        let size = list.get(STORAGE).and_then(Amount::of).filter(|size| *size != Amount::count(size.value()))?;
        Some(format!(
            "{field}.resources.{name}[storage]: fractional byte value \"{size}\" is invalid, must be an integer"
        ))
    };
    lists.filter_map(warning).collect()
}

/// Returns whether the name is valid.
fn validate_resource_name(name: &str, field: &str, causes: &mut Causes) -> bool {
    let problems = validate::qualified_name(name);
    if !problems.is_empty() {
        causes.invalid_each(field, name, problems);
    } else if name != STORAGE && (!name.contains('/') || name.contains("kubernetes.io/")) {
        causes.not_supported(field, name, &[STORAGE]);
    } else {
        return true;
    }
    false
}

/// The old spec with the changes that an update may make.
fn allowed(
    mut spec: PersistentVolumeClaimSpec,
    now: &PersistentVolumeClaimSpec,
    is_bound: bool,
) -> PersistentVolumeClaimSpec {
    if spec.volume_name.is_empty() {
        spec.volume_name.clone_from(&now.volume_name);
    }
    if is_bound {
        let size = now.resources.as_ref().and_then(|resources| resources.requests.get(STORAGE)).cloned();
        spec.resources.get_or_insert_default().requests.extend(size.map(|size| (STORAGE.to_owned(), size)));
        spec.volume_attributes_class_name.clone_from(&now.volume_attributes_class_name);
    }
    spec
}

fn default_status(claim: &mut PersistentVolumeClaim) {
    let status = claim.status.get_or_insert_default();
    if status.phase.is_empty() {
        phase::claim::PENDING.clone_into(&mut status.phase);
    }
    round_up(&mut status.capacity);
    round_up(&mut status.allocated_resources);
}

/// Drops the sources that Kubernetes drops, unless the stored claim has one: those in other namespaces, and a `dataSource`
/// alone that is neither a claim nor a snapshot (KEP-1495).
fn prepare_data_sources(spec: &mut PersistentVolumeClaimSpec, old: &PersistentVolumeClaimSpec) {
    if old.data_source_ref.is_none() {
        spec.data_source_ref.take_if(|source| !source.namespace().is_empty());
    }
    if old.data_source.is_none() && old.data_source_ref.is_none() && spec.data_source_ref.is_none() {
        spec.data_source.take_if(|source| {
            let kind = (source.api_group(), source.kind.as_str());
            !matches!(kind, ("", "PersistentVolumeClaim") | ("snapshot.storage.k8s.io", "VolumeSnapshot"))
        });
    }
    // `dataSourceRef` is a newer form of `dataSource`. Old clients read the one, provisioners the other.
    pair_data_sources(spec);
}

/// The metadata of a template of claims has only labels and annotations. Follows `ValidateTemplateObjectMeta`.
pub(super) fn validate_template_metadata(metadata: Option<&ObjectMeta>, field: &str, causes: &mut Causes) {
    let Some(metadata) = metadata else { return };
    meta::validate_annotations(&metadata.annotations, &format!("{field}.annotations"), causes);
    meta::validate_labels(&metadata.labels, &format!("{field}.labels"), causes);
    let others = ObjectMeta { labels: Default::default(), annotations: Default::default(), ..metadata.clone() };
    let mut names = sources("k8s.api.meta.v1.ObjectMeta", &others.encode_to_vec(), &[]);
    names.dedup();
    for name in names {
        causes.forbidden(format!("{field}.{}", if name == "uid" { "uID" } else { name }), "cannot be set");
    }
}

/// Validates a claim's spec, or that of a claim template.
pub(super) fn validate_claim_spec(spec: &PersistentVolumeClaimSpec, field: &str, causes: &mut Causes) {
    if spec.access_modes.is_empty() {
        causes.required(format!("{field}.accessModes"), "at least 1 access mode is required");
    }
    meta::validate_selector(spec.selector.as_ref(), &format!("{field}.selector"), causes);
    validate_access_modes(&spec.access_modes, field, causes);
    let requests = spec.resources.as_ref().map(|resources| &resources.requests);
    let size = format!("{field}.resources[storage]");
    match requests.and_then(|requests| requests.get(STORAGE)) {
        None => causes.required(size, ""),
        Some(quantity) => validate_positive(quantity, &size, causes),
    }
    if let Some(class) = spec.storage_class_name.as_deref().filter(|class| !class.is_empty()) {
        causes.invalid_each(format!("{field}.storageClassName"), class, validate::dns_subdomain(class));
    }
    if let Some(mode) = spec.volume_mode.as_deref().filter(|mode| !VOLUME_MODES.contains(mode)) {
        causes.not_supported(format!("{field}.volumeMode"), mode, VOLUME_MODES);
    }
    validate_data_sources(spec, field, causes);
    if let Some(class) = spec.volume_attributes_class_name.as_deref().filter(|class| !class.is_empty()) {
        causes.invalid_each(format!("{field}.volumeAttributesClassName"), class, validate::dns_subdomain(class));
    }
}

pub(super) fn validate_access_modes(modes: &[String], field: &str, causes: &mut Causes) {
    let field = format!("{field}.accessModes");
    for mode in modes.iter().filter(|mode| !ACCESS_MODES.contains(&mode.as_str())) {
        causes.not_supported(&field, mode, ACCESS_MODES);
    }
    let (of_one_pod, others): (Vec<&String>, Vec<_>) = modes.iter().partition(|mode| *mode == READ_WRITE_ONCE_POD);
    if !of_one_pod.is_empty() && others.iter().any(|mode| ACCESS_MODES.contains(&mode.as_str())) {
        causes.forbidden(field, "may not use ReadWriteOncePod with other access modes");
    }
}

pub(super) fn validate_positive(quantity: &Quantity, field: &str, causes: &mut Causes) {
    if Amount::of(quantity).is_none_or(|amount| amount <= Amount::default()) {
        causes.invalid(field, &quantity.string, "must be greater than zero");
    }
}

fn validate_data_sources(spec: &PersistentVolumeClaimSpec, field: &str, causes: &mut Causes) {
    let local = spec.data_source.as_ref().map(|source| (&source.api_group, &source.kind, &source.name));
    let other = spec.data_source_ref.as_ref().map(|source| (&source.api_group, &source.kind, &source.name));
    for (path, source) in [("dataSource", local), ("dataSourceRef", other)] {
        let Some((group, kind, name)) = source else { continue };
        let field = format!("{field}.{path}");
        for (part, _) in [("name", name), ("kind", kind)].into_iter().filter(|(_, value)| value.is_empty()) {
            causes.required(format!("{field}.{part}"), "");
        }
        match group.as_deref().unwrap_or_default() {
            "" if kind == PersistentVolumeClaim::KIND => {}
            "" => causes.invalid(field, kind, "must be 'PersistentVolumeClaim' when referencing the default apiGroup"),
            group => causes.invalid_each(format!("{field}.apiGroup"), group, validate::dns_subdomain(group)),
        }
    }
    let namespace = spec.data_source_ref.as_ref().map_or("", |source| source.namespace());
    if !namespace.is_empty() {
        causes.invalid_each(format!("{field}.dataSourceRef.namespace"), namespace, validate::dns_label(namespace));
    }
    let detail = match (local, other) {
        (Some(_), Some(_)) if !namespace.is_empty() => "may not be specified when dataSourceRef.namespace is specified",
        (Some(local), Some(other)) if local != other => "must match dataSourceRef",
        _ => return,
    };
    causes.invalid(field, &format!("{field}.dataSource"), detail);
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::kind::testing::check_updates;

    #[test]
    fn only_a_bound_claim_grows_and_none_shrinks() {
        check_updates(
            &PersistentVolumeClaims,
            "
            spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}
            ---
            spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}, volumeName: a, storageClassName: b}
            ---
            spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 3Gi}}}
            ",
            expect![[r#"
                ---
                spec: Forbidden: spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims
            "#]],
        );
        check_updates(
            &PersistentVolumeClaims,
            "
            spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}, volumeName: a}
            status: {phase: Bound, capacity: {storage: 2Gi}}
            ---
            spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 3Gi}}, volumeName: a}
            ---
            spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, volumeName: a}
            ---
            spec: {accessModes: [ReadWriteMany], resources: {requests: {storage: 2Gi}}, volumeName: b}
            ",
            expect![[r#"
                ---
                spec.resources.requests.storage: Forbidden: field can not be less than status.capacity
                ---
                spec: Forbidden: spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims
            "#]],
        );
    }
}
