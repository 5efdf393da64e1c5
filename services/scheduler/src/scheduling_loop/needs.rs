//! Which resources must be readable to schedule a pod. Pure.

use std::collections::BTreeSet;

use api_client::unreadable::qualified;

use crate::requirements::PodRequirements;

/// By group and plural.
pub type Resources = BTreeSet<(String, String)>;

const OF_ALL_PODS: [&str; 3] = ["pods", "nodes", "namespaces"];

pub fn of_all_pods() -> Resources {
    OF_ALL_PODS.map(|plural| (String::new(), plural.to_owned())).into()
}

/// Why a pod has to wait, if it needs one of the `unreadable` resources.
pub fn blocker(unreadable: &Resources, pod: &PodRequirements, preempts: bool) -> Option<String> {
    let (group, plural) = unreadable.iter().find(|(group, plural)| match (group.as_str(), plural.as_str()) {
        ("storage.k8s.io", _) | ("", "persistentvolumes" | "persistentvolumeclaims") => {
            !pod.claims.is_empty() || !pod.disks.is_empty()
        }
        ("resource.k8s.io", _) => !pod.resource_claims.is_empty() || !pod.extended_requests.is_empty(),
        ("policy", _) => preempts,
        // Services and Leases only affect how pods are spread.
        (_, plural) => OF_ALL_PODS.contains(&plural),
    })?;
    Some(format!("the scheduler cannot read {}; run `stay doctor` for details", qualified(group, plural)))
}
