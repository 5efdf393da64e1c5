//! Topology spread constraints of a pod.

use std::{collections::BTreeMap, sync::Arc};

use objects::selector::Labels;
use proto::k8s::core::v1::TopologySpreadConstraint;

use crate::{
    affinity::with_own_values,
    cache::ClusterCache,
    profile::DefaultSpread,
    requirements::{PodRequirements, PodTemplate},
};

pub const HOSTNAME: &str = "kubernetes.io/hostname";
pub const DO_NOT_SCHEDULE: &str = "DoNotSchedule";
pub const SCHEDULE_ANYWAY: &str = "ScheduleAnyway";
/// Topology keys and maxSkew of Kubernetes' default constraints.
const SYSTEM_DEFAULTS: [(&str, i32); 2] = [(HOSTNAME, 3), ("topology.kubernetes.io/zone", 5)];

/// Limits by how much the number of selected pods may differ between domains: the sets of nodes with the same value of
/// the topology key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SpreadConstraint {
    pub topology_key: String,
    pub max_skew: i64,
    /// With fewer domains than this, the emptiest one counts as having no pods.
    pub min_domains: i64,
    /// Selects the pods that count, in the namespace of the pod.
    selection: Selection,
    /// Whether nodes that the pod's node affinity excludes are left out.
    pub honors_affinity: bool,
    /// Whether nodes with taints that the pod does not tolerate are left out.
    pub honors_taints: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Selection {
    Labels(Labels),
    /// Default constraints count the pods of the same Services that the same object replicates.
    Siblings {
        labels: BTreeMap<String, String>,
        replicated_by: Option<String>,
    },
}

/// The constraints of a pod by `whenUnsatisfiable`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Spread {
    /// DoNotSchedule.
    pub required: Vec<Arc<SpreadConstraint>>,
    /// ScheduleAnyway.
    pub preferred: Vec<Arc<SpreadConstraint>>,
}

impl Spread {
    pub fn of(constraints: &[TopologySpreadConstraint], labels: &BTreeMap<String, String>) -> Self {
        let mut spread = Self::default();
        for constraint in constraints {
            // The API server refuses invalid selectors.
            let selector =
                with_own_values(constraint.label_selector.as_ref(), &constraint.match_label_keys, "In", labels);
            let selected = Labels::of(selector.as_ref()).unwrap_or_else(|_| Labels::nothing());
            spread.push(constraint, Selection::Labels(selected));
        }
        spread
    }

    /// The constraints that a pod without any gets from its profile. None if no other pod would count.
    pub fn default_for(cache: &ClusterCache, pod: &PodRequirements) -> Self {
        let constraint = |(key, max_skew): (&str, i32)| TopologySpreadConstraint {
            topology_key: key.to_owned(),
            max_skew,
            when_unsatisfiable: SCHEDULE_ANYWAY.to_owned(),
            ..TopologySpreadConstraint::default()
        };
        let system;
        let constraints: &[TopologySpreadConstraint] = match &pod.profile.default_spread {
            DefaultSpread::System => {
                system = SYSTEM_DEFAULTS.map(constraint);
                &system
            }
            DefaultSpread::List(constraints) => constraints,
        };
        let mut spread = Self::default();
        let labels = cache.service_labels(pod);
        if labels.is_empty() && pod.replicated_by.is_none() {
            return spread;
        }
        let labels: BTreeMap<String, String> =
            labels.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        for constraint in constraints {
            let selection = Selection::Siblings { labels: labels.clone(), replicated_by: pod.replicated_by.clone() };
            spread.push(constraint, selection);
        }
        spread
    }

    fn push(&mut self, constraint: &TopologySpreadConstraint, selection: Selection) {
        let is_required = constraint.when_unsatisfiable == DO_NOT_SCHEDULE;
        let list = if is_required { &mut self.required } else { &mut self.preferred };
        list.push(Arc::new(SpreadConstraint {
            topology_key: constraint.topology_key.clone(),
            max_skew: i64::from(constraint.max_skew),
            min_domains: constraint.min_domains.map_or(1, i64::from),
            selection,
            honors_affinity: constraint.node_affinity_policy.as_deref() != Some("Ignore"),
            honors_taints: constraint.node_taints_policy.as_deref() == Some("Honor"),
        }));
    }

    pub fn is_empty(&self) -> bool {
        self.required.is_empty() && self.preferred.is_empty()
    }
}

impl SpreadConstraint {
    /// Whether the constraint selects pods of a template, which is of the pod's namespace.
    pub fn selects(&self, template: &PodTemplate) -> bool {
        match &self.selection {
            Selection::Labels(labels) => labels.matches(&template.labels),
            Selection::Siblings { labels, replicated_by } => {
                (replicated_by.is_none() || template.replicated_by == *replicated_by)
                    && labels.iter().all(|(key, value)| template.labels.get(key) == Some(value))
            }
        }
    }

    /// Whether the constraint counts a pod of its namespace. An empty selector counts none, as in Kubernetes.
    pub fn counts(&self, template: &PodTemplate, is_terminating: bool) -> bool {
        let is_everything = matches!(&self.selection, Selection::Labels(labels) if labels.is_everything());
        !is_terminating && !is_everything && self.selects(template)
    }
}
