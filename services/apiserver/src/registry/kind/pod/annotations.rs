//! Annotations of pods that have an effect on security: that of mirror pods, and those that name AppArmor profiles.

use std::collections::{BTreeMap, BTreeSet};

use proto::{
    Kind,
    k8s::core::v1::{AppArmorProfile, Container, Pod, PodSpec},
};

use crate::{
    admission::{MIRROR_POD, notes},
    registry::Causes,
};

/// The container's name follows.
const APP_ARMOR: &str = "container.apparmor.security.beta.kubernetes.io/";

type Annotations = BTreeMap<String, String>;

/// For a new pod, or a template. `prefix` is the path of the template with a dot, or empty.
pub(super) fn validate(annotations: &Annotations, spec: &PodSpec, prefix: &str, causes: &mut Causes) {
    let field = |key: &str| format!("{prefix}metadata.annotations[{key}]");
    if let Some(value) = annotations.get(MIRROR_POD).filter(|_| spec.node_name.is_empty()) {
        causes.invalid(field(MIRROR_POD), value, "must set spec.nodeName if mirror pod annotation is set");
    }
    if !has_app_armor(annotations) {
        return;
    }
    let names: BTreeSet<&str> = spec.init_containers.iter().chain(&spec.containers).map(|it| &*it.name).collect();
    for (key, value) in annotations {
        let Some(container) = key.strip_prefix(APP_ARMOR) else { continue };
        if !names.contains(container) {
            causes.invalid(field(key), container, "container not found");
        }
        if !value.is_empty() && profile_of(value).is_none() {
            causes.invalid(field(key), value, format!("invalid AppArmor profile name: {value:?}"));
        }
    }
    if is_windows(spec) {
        return;
    }
    for (list, containers) in [("initContainers", &spec.init_containers), ("containers", &spec.containers)] {
        for (index, container) in containers.iter().enumerate() {
            let annotation = annotations.get(&format!("{APP_ARMOR}{}", container.name));
            let profile = own_profile(container).or(pod_profile(spec));
            let Some((annotation, profile)) = annotation.zip(profile) else { continue };
            let field = format!("{prefix}spec.{list}[{index}].securityContext.appArmorProfile");
            let annotated = profile_of(annotation).unwrap_or_default();
            if annotated.r#type != profile.r#type {
                causes.forbidden(format!("{field}.type"), "apparmor type in annotation and field must match");
            } else if annotated.localhost_profile.is_some() && annotated != *profile {
                let detail = "apparmor profile in annotation and field must match";
                causes.forbidden(format!("{field}.localhostProfile"), detail);
            }
        }
    }
}

/// Admission has looked at these annotations when the pod was created: no later write changes them.
pub(crate) fn validate_update(new: &Annotations, old: &Annotations, causes: &mut Causes) {
    let removed = old.iter().filter(|(key, value)| new.get(*key) != Some(value));
    let removed = removed.map(|(key, _)| (key, "remove or update"));
    let added = new.keys().filter(|key| !old.contains_key(*key)).map(|key| (key, "add"));
    for (key, change) in removed.chain(added) {
        let what = match key.as_str() {
            MIRROR_POD => "mirror pod annotation",
            key if key.starts_with(APP_ARMOR) => "AppArmor annotations",
            _ => continue,
        };
        causes.forbidden(format!("metadata.annotations[{key}]"), format!("may not {change} {what}"));
    }
}

/// Gives the containers of a new pod the profiles that annotations name: kubelets read only the field. Templates and stored pods
/// stay as they are, since a change of theirs would replace pods.
pub(super) fn convert_app_armor(pod: &mut Pod) {
    if !has_app_armor(&pod.meta().annotations) {
        return;
    }
    let (Some(meta), Some(spec)) = (&pod.metadata, &mut pod.spec) else { return };
    if is_windows(spec) {
        return;
    }
    let of_pod = pod_profile(spec).cloned();
    for container in spec.init_containers.iter_mut().chain(&mut spec.containers) {
        let key = format!("{APP_ARMOR}{}", container.name);
        let Some(annotation) = meta.annotations.get(&key).filter(|_| own_profile(container).is_none()) else {
            continue;
        };
        let profile = profile_of(annotation).filter(|profile| profile.localhost_profile.as_deref() != Some(""));
        if profile.is_some() && profile == of_pod {
            continue;
        }
        notes::warn(format!(
            "metadata.annotations[{key}]: deprecated since v1.30; use the \"appArmorProfile\" field instead"
        ));
        if profile.is_some() {
            container.security_context.get_or_insert_default().app_armor_profile = profile;
        }
    }
}

fn has_app_armor(annotations: &Annotations) -> bool {
    annotations.keys().any(|key| key.starts_with(APP_ARMOR))
}

fn profile_of(annotation: &str) -> Option<AppArmorProfile> {
    let (r#type, name) = match annotation {
        "unconfined" => ("Unconfined", None),
        "runtime/default" => ("RuntimeDefault", None),
        other => ("Localhost", Some(other.strip_prefix("localhost/")?.to_owned())),
    };
    Some(AppArmorProfile { r#type: r#type.to_owned(), localhost_profile: name })
}

fn own_profile(container: &Container) -> Option<&AppArmorProfile> {
    container.security_context.as_ref()?.app_armor_profile.as_ref()
}

fn pod_profile(spec: &PodSpec) -> Option<&AppArmorProfile> {
    spec.security_context.as_ref()?.app_armor_profile.as_ref()
}

fn is_windows(spec: &PodSpec) -> bool {
    spec.os.as_ref().is_some_and(|os| os.name == "windows")
}
