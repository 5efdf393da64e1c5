//! PodDisruptionBudgets, as far as preemption respects them: it violates one only if no other node would do.

use std::sync::Arc;

use objects::selector::Labels;
use proto::{Kind, k8s::policy::v1::PodDisruptionBudget};

use crate::requirements::PodInfo;

#[derive(Clone, Debug)]
pub struct Budget {
    namespace: String,
    selector: Labels,
    allowed: i32,
    /// Names of pods whose eviction the budget's status includes already.
    disrupted: Vec<String>,
}

impl Budget {
    pub fn of(budget: &PodDisruptionBudget) -> Self {
        let status = budget.status.clone().unwrap_or_default();
        Self {
            namespace: budget.meta().namespace.clone(),
            selector: objects::disruption::selector(budget),
            allowed: status.disruptions_allowed,
            disrupted: status.disrupted_pods.into_keys().collect(),
        }
    }

    /// Whether evicting the pod counts. As in kube-scheduler, an empty selector matches nothing here.
    fn counts(&self, pod: &PodInfo) -> bool {
        self.namespace == *pod.key.namespace
            && !self.selector.is_everything()
            && !pod.labels.is_empty()
            && self.selector.matches(&pod.labels)
            && !self.disrupted.iter().any(|name| *name == *pod.key.name)
    }
}

/// Splits pods into those whose eviction, after that of the ones before, would violate a budget, and the others.
pub fn split(pods: &[Arc<PodInfo>], budgets: &[Budget]) -> (Vec<Arc<PodInfo>>, Vec<Arc<PodInfo>>) {
    let mut allowed: Vec<i32> = budgets.iter().map(|budget| budget.allowed).collect();
    pods.iter().cloned().partition(|pod| {
        let mut is_violated = false;
        for (_, allowed) in budgets.iter().zip(&mut allowed).filter(|(budget, _)| budget.counts(pod)) {
            *allowed -= 1;
            is_violated |= *allowed < 0;
        }
        is_violated
    })
}

#[cfg(test)]
mod tests {
    use proto::k8s::meta::v1::LabelSelector;

    use super::*;
    use crate::testing::{pod, selector};

    #[test]
    fn only_selected_undisrupted_pods_consume_a_budget() {
        let pods = ["a", "b", "c"].map(|name| pod(name).namespace("shop").labels("app=db").info());
        for (namespace, selector, disrupted, violations) in [
            ("shop", selector("app=db"), "other", 2),
            ("shop", selector("app=db"), "a", 1),
            ("shop", LabelSelector::default(), "other", 0),
            ("blog", selector("app=db"), "other", 0),
        ] {
            let selector = Labels::of(Some(&selector)).unwrap();
            let budgets = [Budget {
                namespace: namespace.to_owned(),
                selector,
                allowed: 1,
                disrupted: vec![disrupted.to_owned()],
            }];
            assert_eq!(split(&pods, &budgets).0.len(), violations, "{budgets:?}");
        }
    }
}
