//! Annotations of pods that have a meaning: that of mirror pods, the deletion cost, and the predecessors of fields.

use std::collections::{BTreeMap, BTreeSet};

use apiserver_request::Causes;
use objects::annotation::{self, CONFIG_MIRROR};
use prost::Message;
use proto::{
    Kind,
    codec::{schema, value_to_proto},
    k8s::core::v1::{AppArmorProfile, Container, Pod, PodSpec, Toleration},
};
use serde_json::{Value, json};

use super::{
    members::{Member, members},
    os::is_windows,
    security::is_valid_app_armor,
    values::{validate_descending, validate_toleration},
};

/// The container's name follows.
pub(super) const APP_ARMOR: &str = "container.apparmor.security.beta.kubernetes.io/";
pub(super) const APP_ARMOR_DEPRECATED: &str = "deprecated since v1.30; use the \"appArmorProfile\" field instead";
/// The container's name follows.
pub(super) const SECCOMP: &str = "container.seccomp.security.alpha.kubernetes.io/";
pub(super) const SECCOMP_OF_POD: &str = "seccomp.security.alpha.kubernetes.io/pod";
const TOLERATIONS: &str = "scheduler.alpha.kubernetes.io/tolerations";

pub type Annotations = BTreeMap<String, String>;

/// The annotations at `field`, of a pod or a template. Follows `ValidatePodSpecificAnnotations`.
pub(super) fn validate(annotations: &Annotations, spec: &PodSpec, field: &str, causes: &mut Causes) {
    let mut containers: Option<BTreeSet<String>> = None;
    for (key, value) in annotations {
        let at_key = || format!("{field}[{key}]");
        if key == CONFIG_MIRROR && spec.node_name.is_empty() {
            causes.invalid(at_key(), value, "must set spec.nodeName if mirror pod annotation is set");
        } else if key == annotation::POD_DELETION_COST && !is_cost(value) {
            causes.harmless(|causes| causes.invalid(at_key(), value, "must be a 32bit integer"));
        } else if key == TOLERATIONS && !value.is_empty() {
            causes.harmless(|causes| validate_tolerations(value, field, causes));
        } else if key == SECCOMP_OF_POD || key.starts_with(SECCOMP) {
            match seccomp_of(value) {
                Some((_, path)) => validate_descending(path.unwrap_or_default(), &format!("{field}.{key}"), causes),
                None => causes.harmless(|causes| {
                    causes.invalid(format!("{field}.{key}"), value, "must be a valid seccomp profile")
                }),
            }
        } else if let Some(container) = key.strip_prefix(APP_ARMOR) {
            let names = || members(spec, "").iter().map(|member| member.container.name.clone()).collect();
            if !containers.get_or_insert_with(names).contains(container) {
                causes.harmless(|causes| causes.invalid(at_key(), container, "container not found"));
            }
            if !value.is_empty() && app_armor_of(value).is_none() {
                causes.invalid(at_key(), value, format!("invalid AppArmor profile name: {value:?}"));
            }
        }
    }
}

fn is_cost(text: &str) -> bool {
    text.parse::<i32>().is_ok() && (text == "0" || !text.starts_with(['+', '0']))
}

fn validate_tolerations(text: &str, field: &str, causes: &mut Causes) {
    let Some(tolerations) = parse_tolerations(text) else {
        return causes.invalid(field, TOLERATIONS, "must be a JSON list of tolerations");
    };
    for (index, toleration) in tolerations.iter().enumerate() {
        validate_toleration(toleration, &format!("{field}.{TOLERATIONS}[{index}]"), causes);
    }
}

fn parse_tolerations(text: &str) -> Option<Vec<Toleration>> {
    let spec = json!({ "tolerations": serde_json::from_str::<Value>(text).ok()? });
    let encoded = value_to_proto(schema().message("k8s.api.core.v1.PodSpec")?, &spec).ok()?;
    Some(PodSpec::decode(encoded.bytes.as_slice()).ok()?.tolerations)
}

/// A profile that both an annotation and a field name is the same in both. For a new pod, or a template; `field` is the path of
/// its spec. Follows `validateSeccompAnnotationsAndFields` and `validateAppArmorAnnotationsAndFieldsMatchOnCreate`.
pub(super) fn validate_profiles_agree(annotations: &Annotations, spec: &PodSpec, field: &str, causes: &mut Causes) {
    if !annotations.keys().any(|key| key == SECCOMP_OF_POD || key.starts_with(SECCOMP) || key.starts_with(APP_ARMOR)) {
        return;
    }
    let members = members(spec, field);
    let of_pod = spec.security_context.as_ref().and_then(|context| context.seccomp_profile.as_ref());
    let of_containers = members.iter().map(|Member { field, container, .. }| {
        let own = container.security_context.as_ref().and_then(|context| context.seccomp_profile.as_ref());
        (field.as_str(), format!("{SECCOMP}{}", container.name), own)
    });
    for (field, key, profile) in [(field, SECCOMP_OF_POD.to_owned(), of_pod)].into_iter().chain(of_containers) {
        let Some((annotation, profile)) = annotations.get(&key).zip(profile) else { continue };
        let set = (profile.r#type.as_str(), profile.localhost_profile.as_deref());
        let field = format!("{field}.securityContext.seccompProfile");
        causes.harmless(|causes| compare("seccomp", seccomp_of(annotation).unwrap_or_default(), set, &field, causes));
    }
    for Member { field, container, .. } in members.iter().filter(|_| !is_windows(spec)) {
        let annotation = annotations.get(&format!("{APP_ARMOR}{}", container.name));
        let Some((annotation, profile)) = annotation.zip(own_profile(container).or(pod_profile(spec))) else {
            continue;
        };
        let annotated = app_armor_of(annotation).unwrap_or_default();
        let [annotated, set] = [&annotated, profile].map(|it| (it.r#type.as_str(), it.localhost_profile.as_deref()));
        compare("apparmor", annotated, set, &format!("{field}.securityContext.appArmorProfile"), causes);
    }
}

/// The type of a profile, and its name on the node.
type Profile<'a> = (&'a str, Option<&'a str>);

fn compare(kind: &str, annotated: Profile<'_>, set: Profile<'_>, field: &str, causes: &mut Causes) {
    if !matches!(set.0, "Localhost" | "RuntimeDefault" | "Unconfined") {
        return;
    }
    if annotated.0 != set.0 {
        causes.forbidden(format!("{field}.type"), format!("{kind} type in annotation and field must match"));
    } else if annotated.1.is_some() && annotated.1 != set.1 {
        let detail = format!("{kind} profile in annotation and field must match");
        causes.forbidden(format!("{field}.localhostProfile"), detail);
    }
}

/// Admission has looked at these annotations when the pod was created: no later write changes them.
pub fn validate_update(new: &Annotations, old: &Annotations, causes: &mut Causes) {
    let removed = old.iter().filter(|(key, value)| new.get(*key) != Some(value));
    let removed = removed.map(|(key, _)| (key, "remove or update"));
    let added = new.keys().filter(|key| !old.contains_key(*key)).map(|key| (key, "add"));
    for (key, change) in removed.chain(added) {
        let what = match key.as_str() {
            CONFIG_MIRROR => "mirror pod annotation",
            key if key.starts_with(APP_ARMOR) => "AppArmor annotations",
            _ => continue,
        };
        causes.forbidden(format!("metadata.annotations[{key}]"), format!("may not {change} {what}"));
    }
}

/// Gives the containers of a new pod the profiles that annotations name: kubelets read only the field. Templates and stored pods
/// stay as they are, since a change of theirs would replace pods. Follows `applyAppArmorVersionSkew`.
pub(super) fn convert_app_armor(pod: &mut Pod) -> Vec<String> {
    let mut warnings = Vec::new();
    if !pod.meta().annotations.keys().any(|key| key.starts_with(APP_ARMOR)) {
        return warnings;
    }
    let (Some(meta), Some(spec)) = (&pod.metadata, &mut pod.spec) else { return warnings };
    if is_windows(spec) {
        return warnings;
    }
    let of_pod = pod_profile(spec).cloned();
    for container in spec.init_containers.iter_mut().chain(&mut spec.containers) {
        let key = format!("{APP_ARMOR}{}", container.name);
        let Some(annotation) = meta.annotations.get(&key).filter(|_| own_profile(container).is_none()) else {
            continue;
        };
        let profile = app_armor_of(annotation).filter(is_valid_app_armor);
        if profile.is_some() && profile == of_pod {
            continue;
        }
        warnings.push(format!("metadata.annotations[{key}]: {APP_ARMOR_DEPRECATED}"));
        if profile.is_some() {
            container.security_context.get_or_insert_default().app_armor_profile = profile;
        }
    }
    warnings
}

fn seccomp_of(annotation: &str) -> Option<Profile<'_>> {
    Some(match annotation {
        "unconfined" => ("Unconfined", None),
        "runtime/default" | "docker/default" => ("RuntimeDefault", None),
        other => ("Localhost", Some(other.strip_prefix("localhost/")?)),
    })
}

pub(super) fn app_armor_of(annotation: &str) -> Option<AppArmorProfile> {
    let (r#type, name) = match annotation {
        "unconfined" => ("Unconfined", None),
        "runtime/default" => ("RuntimeDefault", None),
        other => ("Localhost", Some(other.strip_prefix("localhost/")?.to_owned())),
    };
    Some(AppArmorProfile { r#type: r#type.to_owned(), localhost_profile: name })
}

pub(super) fn own_profile(container: &Container) -> Option<&AppArmorProfile> {
    container.security_context.as_ref()?.app_armor_profile.as_ref()
}

pub(super) fn pod_profile(spec: &PodSpec) -> Option<&AppArmorProfile> {
    spec.security_context.as_ref()?.app_armor_profile.as_ref()
}
