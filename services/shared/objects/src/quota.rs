//! ResourceQuotas: their scopes, which say what objects they count, and what objects use ([`usage`]).

pub mod usage;

use std::collections::BTreeSet;

use proto::k8s::core::v1::{PersistentVolumeClaim, Pod, PodAffinityTerm, ResourceQuota};

use crate::pod::{Qos, qos, spec};

/// The scope of claims; all others are of pods.
const VOLUME_ATTRIBUTES_CLASS: &str = "VolumeAttributesClass";

/// A condition on the pods or claims that a quota counts.
struct Requirement<'a> {
    scope: &'a str,
    operator: &'a str,
    values: &'a [String],
}

/// Whether the quota counts objects of all kinds. With scopes it counts only pods, or only claims.
pub fn covers_all(quota: &ResourceQuota) -> bool {
    requirements(quota).next().is_none()
}

/// Whether the quota counts this pod.
pub fn covers(quota: &ResourceQuota, pod: &Pod) -> bool {
    requirements(quota).all(|requirement| holds(&requirement, pod))
}

/// Whether the quota counts this claim.
pub fn covers_claim(quota: &ResourceQuota, claim: &PersistentVolumeClaim) -> bool {
    let classes = attributes_classes(claim);
    requirements(quota).all(|Requirement { scope, operator, values }| {
        let is_named = classes.iter().any(|class| values.iter().any(|value| value == class));
        scope == VOLUME_ATTRIBUTES_CLASS
            && match operator {
                "In" => is_named,
                "NotIn" => classes.is_empty() || classes.iter().any(|class| !values.iter().any(|value| value == class)),
                "DoesNotExist" => classes.is_empty(),
                _ => !classes.is_empty(),
            }
    })
}

/// The VolumeAttributesClasses that a claim has, had or gets.
fn attributes_classes(claim: &PersistentVolumeClaim) -> BTreeSet<&str> {
    let wanted = claim.spec.as_ref().and_then(|spec| spec.volume_attributes_class_name.as_deref());
    let status = claim.status.as_ref();
    let current = status.and_then(|status| status.current_volume_attributes_class_name.as_deref());
    let target = status.and_then(|status| status.modify_volume_status.as_ref());
    let target = target.map(|target| target.target_volume_attributes_class_name.as_str());
    [wanted, current, target].into_iter().flatten().filter(|class| !class.is_empty()).collect()
}

fn requirements(quota: &ResourceQuota) -> impl Iterator<Item = Requirement<'_>> {
    let spec = quota.spec.as_ref();
    let scopes = spec.into_iter().flat_map(|spec| &spec.scopes);
    let selected = spec.and_then(|spec| spec.scope_selector.as_ref()).into_iter();
    let scopes = scopes.map(|scope| Requirement { scope, operator: "Exists", values: &[] });
    scopes.chain(selected.flat_map(|selector| &selector.match_expressions).map(|rule| Requirement {
        scope: &rule.scope_name,
        operator: &rule.operator,
        values: &rule.values,
    }))
}

fn holds(Requirement { scope, operator, values }: &Requirement<'_>, pod: &Pod) -> bool {
    let class = &spec(pod).priority_class_name;
    match (*scope, *operator) {
        ("PriorityClass", "In") => values.contains(class),
        ("PriorityClass", "NotIn") => !values.contains(class),
        (VOLUME_ATTRIBUTES_CLASS, _) => false,
        (scope, "DoesNotExist") => !is_in_scope(scope, pod),
        (scope, _) => is_in_scope(scope, pod),
    }
}

fn is_in_scope(scope: &str, pod: &Pod) -> bool {
    match scope {
        "BestEffort" => qos(spec(pod)) == Qos::BestEffort,
        "NotBestEffort" => qos(spec(pod)) != Qos::BestEffort,
        "Terminating" => spec(pod).active_deadline_seconds.is_some_and(|seconds| seconds >= 0),
        "NotTerminating" => spec(pod).active_deadline_seconds.is_none_or(|seconds| seconds < 0),
        "PriorityClass" => !spec(pod).priority_class_name.is_empty(),
        "CrossNamespacePodAffinity" => has_cross_namespace_affinity(pod),
        _ => false,
    }
}

fn has_cross_namespace_affinity(pod: &Pod) -> bool {
    let affinity = spec(pod).affinity.clone().unwrap_or_default();
    let (near, apart) = (affinity.pod_affinity.unwrap_or_default(), affinity.pod_anti_affinity.unwrap_or_default());
    let preferred = near.preferred_during_scheduling_ignored_during_execution;
    let preferred = preferred.into_iter().chain(apart.preferred_during_scheduling_ignored_during_execution);
    let required = near.required_during_scheduling_ignored_during_execution;
    let required = required.into_iter().chain(apart.required_during_scheduling_ignored_during_execution);
    let is_beyond = |term: PodAffinityTerm| !term.namespaces.is_empty() || term.namespace_selector.is_some();
    required.chain(preferred.filter_map(|weighted| weighted.pod_affinity_term)).any(is_beyond)
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{
        PersistentVolumeClaimSpec, PodSpec, ResourceQuotaSpec, ScopeSelector, ScopedResourceSelectorRequirement,
    };

    use super::*;

    fn quota(scopes: &[&str], rules: &[(&str, &str, &[&str])]) -> ResourceQuota {
        let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        let rule = |(scope, operator, values): &(&str, &str, &[&str])| ScopedResourceSelectorRequirement {
            scope_name: (*scope).to_owned(),
            operator: (*operator).to_owned(),
            values: texts(values),
        };
        let scope_selector =
            (!rules.is_empty()).then(|| ScopeSelector { match_expressions: rules.iter().map(rule).collect() });
        let spec = ResourceQuotaSpec { scopes: texts(scopes), scope_selector, ..Default::default() };
        ResourceQuota { spec: Some(spec), ..Default::default() }
    }

    fn pod(class: &str, deadline: Option<i64>) -> Pod {
        let spec =
            PodSpec { priority_class_name: class.into(), active_deadline_seconds: deadline, ..Default::default() };
        Pod { spec: Some(spec), ..Default::default() }
    }

    #[test]
    fn scopes_and_rules_must_all_hold() {
        let plain = quota(&[], &[]);
        assert!(covers_all(&plain) && covers(&plain, &pod("", None)));
        let ending = quota(&["Terminating", "BestEffort"], &[]);
        assert!(!covers_all(&ending) && covers(&ending, &pod("", Some(5))) && !covers(&ending, &pod("", None)));
        let urgent = quota(&["Terminating"], &[("PriorityClass", "In", &["high", "top"])]);
        assert!(covers(&urgent, &pod("top", Some(5))));
        assert!(!covers(&urgent, &pod("low", Some(5))) && !covers(&urgent, &pod("top", None)));
    }

    #[test]
    fn claims_are_counted_by_their_attributes_class() {
        let claim = |class: Option<&str>| PersistentVolumeClaim {
            spec: Some(PersistentVolumeClaimSpec {
                volume_attributes_class_name: class.map(str::to_owned),
                ..Default::default()
            }),
            ..Default::default()
        };
        let fast = quota(&[], &[(VOLUME_ATTRIBUTES_CLASS, "In", &["fast"])]);
        assert!(covers_claim(&fast, &claim(Some("fast"))) && !covers_claim(&fast, &claim(Some("slow"))));
        assert!(!covers_claim(&fast, &claim(None)) && !covers(&fast, &pod("", None)));
        assert!(
            !covers_claim(&quota(&["BestEffort"], &[]), &claim(None)) && covers_claim(&quota(&[], &[]), &claim(None))
        );
    }

    #[test]
    fn a_selector_alone_makes_a_quota_count_pods_only() {
        let classless = quota(&[], &[("PriorityClass", "DoesNotExist", &[])]);
        assert!(!covers_all(&classless));
        assert!(covers(&classless, &pod("", None)) && !covers(&classless, &pod("high", None)));
        assert!(covers(&quota(&[], &[("PriorityClass", "NotIn", &["high"])]), &pod("low", None)));
    }
}
