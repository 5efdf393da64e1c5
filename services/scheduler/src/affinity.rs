//! Pod affinity and anti-affinity: the terms of a pod, each of which selects other pods and says what counts as near.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use objects::selector::Labels;
use proto::k8s::{
    core::v1::{Affinity, PodAffinityTerm, WeightedPodAffinityTerm},
    meta::v1::{LabelSelector, LabelSelectorRequirement},
};

use crate::requirements::PodTemplate;

/// Labels of the namespaces, for terms with a `namespaceSelector`.
pub type NamespaceLabels = HashMap<Arc<str>, BTreeMap<String, String>>;

/// Selects pods in some namespaces. Nodes with the same value of the topology key are near each other.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AffinityTerm {
    pub topology_key: String,
    selector: Labels,
    namespaces: Vec<Arc<str>>,
    /// Selects further namespaces.
    namespace_selector: Labels,
}

/// The namespaces that terms can select pods in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Namespaces {
    /// By their labels.
    Any,
    These(BTreeSet<Arc<str>>),
}

impl Default for Namespaces {
    fn default() -> Self {
        Self::These(BTreeSet::new())
    }
}

/// A preferred term. A negative weight repels.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Preference {
    pub term: AffinityTerm,
    /// `None` for a required term: a pod that has to be near others attracts them in turn.
    weight: Option<i64>,
}

impl Preference {
    pub fn weight(&self, required_affinity_weight: i64) -> i64 {
        self.weight.unwrap_or(required_affinity_weight)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodAffinity {
    /// One pod has to match all of these, near the pod's node in each topology.
    pub required: Vec<AffinityTerm>,
    /// No pod that matches one of these may be near the pod's node.
    pub required_anti: Vec<AffinityTerm>,
    pub preferred: Vec<Preference>,
    /// How the pod, once on a node, attracts and repels others: by its preferences, and by its required affinity.
    pub attractions: Vec<Preference>,
    /// The namespaces of the required anti-affinity, and of the attractions.
    pub anti_namespaces: Namespaces,
    pub attracted_namespaces: Namespaces,
}

impl PodAffinity {
    pub fn of(affinity: Option<&Affinity>, namespace: &Arc<str>, labels: &BTreeMap<String, String>) -> Self {
        let Some(affinity) = affinity else { return Self::default() };
        let term = |term: &PodAffinityTerm| AffinityTerm::of(term, namespace, labels);
        let terms = |terms: &[PodAffinityTerm]| -> Vec<AffinityTerm> { terms.iter().map(term).collect() };
        let preferences = |terms: &[WeightedPodAffinityTerm], sign: i64| -> Vec<Preference> {
            let preference = |weighted: &WeightedPodAffinityTerm| Preference {
                term: term(&weighted.pod_affinity_term.clone().unwrap_or_default()),
                weight: Some(sign * i64::from(weighted.weight)),
            };
            terms.iter().map(preference).collect()
        };
        let mut all = Self::default();
        if let Some(near) = &affinity.pod_affinity {
            all.required = terms(&near.required_during_scheduling_ignored_during_execution);
            all.preferred.extend(preferences(&near.preferred_during_scheduling_ignored_during_execution, 1));
        }
        if let Some(apart) = &affinity.pod_anti_affinity {
            all.required_anti = terms(&apart.required_during_scheduling_ignored_during_execution);
            all.preferred.extend(preferences(&apart.preferred_during_scheduling_ignored_during_execution, -1));
        }
        let required = all.required.iter().map(|term| Preference { term: term.clone(), weight: None });
        all.attractions = all.preferred.iter().cloned().chain(required).collect();
        all.anti_namespaces = Namespaces::of(all.required_anti.iter());
        all.attracted_namespaces = Namespaces::of(all.attractions.iter().map(|attraction| &attraction.term));
        all
    }
}

impl Namespaces {
    /// Those of all these terms.
    pub fn of<'a>(terms: impl Iterator<Item = &'a AffinityTerm>) -> Self {
        let mut these = BTreeSet::new();
        for term in terms {
            if term.namespace_selector != Labels::nothing() {
                return Self::Any;
            }
            these.extend(term.namespaces.iter().cloned());
        }
        Self::These(these)
    }
}

impl AffinityTerm {
    fn of(term: &PodAffinityTerm, namespace: &Arc<str>, labels: &BTreeMap<String, String>) -> Self {
        // The API server refuses invalid selectors.
        let selected = |selector: Option<&LabelSelector>| Labels::of(selector).unwrap_or_else(|_| Labels::nothing());
        let is_own = term.namespaces.is_empty() && term.namespace_selector.is_none();
        let matching = with_own_values(term.label_selector.as_ref(), &term.match_label_keys, "In", labels);
        let selector = with_own_values(matching.as_ref(), &term.mismatch_label_keys, "NotIn", labels);
        Self {
            topology_key: term.topology_key.clone(),
            selector: selected(selector.as_ref()),
            namespaces: match is_own {
                true => vec![namespace.clone()],
                false => term.namespaces.iter().map(|name| name.as_str().into()).collect(),
            },
            namespace_selector: selected(term.namespace_selector.as_ref()),
        }
    }

    pub fn selects_namespace(&self, namespace: &str, labels: &NamespaceLabels) -> bool {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        self.namespaces.iter().any(|listed| **listed == *namespace)
            || self.namespace_selector.matches(labels.get(namespace).unwrap_or(&NONE))
    }

    pub fn selects(&self, pod: &PodTemplate, labels: &NamespaceLabels) -> bool {
        self.selector.matches(&pod.labels) && self.selects_namespace(&pod.namespace, labels)
    }
}

/// The selector with the pod's own values of `matchLabelKeys` or `mismatchLabelKeys`. The API server adds them to new
/// pods; those of a manifest have none yet. A value that was added stays in effect when the pod is relabeled.
pub fn with_own_values(
    selector: Option<&LabelSelector>,
    keys: &[String],
    operator: &str,
    labels: &BTreeMap<String, String>,
) -> Option<LabelSelector> {
    let original = selector?;
    let is_missing = |key: &&String| {
        !original.match_expressions.iter().any(|it| it.key == **key && it.operator == operator && it.values.len() == 1)
    };
    let mut selector = original.clone();
    selector.match_expressions.extend(keys.iter().filter(is_missing).filter_map(|key| {
        let values = vec![labels.get(key)?.clone()];
        Some(LabelSelectorRequirement { key: key.clone(), operator: operator.to_owned(), values })
    }));
    Some(selector)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::selector;

    #[test]
    fn relabeling_does_not_change_merged_label_keys() {
        let keys = ["tenant".to_owned()];
        for operator in ["In", "NotIn"] {
            let stored =
                with_own_values(Some(&selector("app=db")), &keys, operator, &selector("tenant=a").match_labels);
            assert_eq!(stored.as_ref().unwrap().match_expressions[0].values, ["a"]);
            assert_eq!(with_own_values(stored.as_ref(), &keys, operator, &selector("tenant=b").match_labels), stored);
        }
    }
}
