//! [`Templates`]: one copy of each template, shared by all pods that have it.

use std::{
    collections::{HashSet, VecDeque},
    sync::Arc,
};

use proto::k8s::core::v1::{Affinity, Pod};

use crate::requirements::{PodInfo, PodRequirements, PodTemplate};

/// Unused templates are looked for once there are twice as many as were in use, and at least these.
const SWEEP_MIN: usize = 1024;
/// A pod is compared with this many templates before its own is built.
const RECENT_MAX: usize = 8;

#[derive(Clone, Debug, Default)]
pub struct Templates {
    known: HashSet<Arc<PodTemplate>>,
    /// The last ones without affinities and spread constraints, newest first.
    recent: VecDeque<Arc<PodTemplate>>,
    /// Number of templates in use when they were counted last.
    used: usize,
}

impl Templates {
    /// The shared template of a pod.
    pub fn of(&mut self, pod: &Pod) -> Arc<PodTemplate> {
        let spec = objects::pod::spec(pod);
        // Each pod of a DaemonSet names its node. No rule reads that after the binding, so these pods can share a template.
        let affinity = spec.affinity.as_ref().filter(|it| spec.node_name.is_empty() || !only_names_nodes(it));
        let is_plain = affinity.is_none() && spec.topology_spread_constraints.is_empty();
        if is_plain && let Some(recent) = self.recent.iter().find(|recent| recent.describes(pod)) {
            return recent.clone();
        }
        let template = self.shared(&Arc::new(PodTemplate::with_affinity(pod, affinity)));
        if is_plain {
            self.recent.truncate(RECENT_MAX - 1);
            self.recent.push_front(template.clone());
        }
        template
    }

    /// The pod with the shared copy of its template.
    pub fn share(&mut self, pod: &Arc<PodInfo>) -> Arc<PodInfo> {
        let template = self.shared(&pod.template);
        if Arc::ptr_eq(&template, &pod.template) {
            pod.clone()
        } else {
            Arc::new(PodInfo { template, ..PodInfo::clone(pod) })
        }
    }

    fn shared(&mut self, template: &Arc<PodTemplate>) -> Arc<PodTemplate> {
        if let Some(known) = self.known.get(template) {
            return known.clone();
        }
        if self.known.len() >= (2 * self.used).max(SWEEP_MIN) {
            self.known.retain(|template| Arc::strong_count(template) > 1);
            self.used = self.known.len();
        }
        self.known.insert(template.clone());
        template.clone()
    }

    pub fn share_requirements(&mut self, pod: PodRequirements) -> PodRequirements {
        PodRequirements { info: self.share(&pod.info), ..pod }
    }
}

/// Whether the affinity selects nodes by name, and does not concern other pods.
fn only_names_nodes(affinity: &Affinity) -> bool {
    let required = affinity.node_affinity.iter().flat_map(|it| &it.required_during_scheduling_ignored_during_execution);
    affinity.pod_affinity.is_none()
        && affinity.pod_anti_affinity.is_none()
        && required.flat_map(|it| &it.node_selector_terms).any(|term| !term.match_fields.is_empty())
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{NodeSelectorRequirement, NodeSelectorTerm};

    use super::*;
    use crate::testing::{pod, spread, term};

    #[test]
    fn bound_daemon_pods_share_a_template() {
        let daemon = |node: &str| {
            pod(node).spec(|spec| {
                let (key, operator) = (objects::node::NAME_FIELD.to_owned(), "In".to_owned());
                let match_fields = vec![NodeSelectorRequirement { key, operator, values: vec![node.to_owned()] }];
                let affinity = spec.affinity.get_or_insert_default().node_affinity.get_or_insert_default();
                let required = affinity.required_during_scheduling_ignored_during_execution.get_or_insert_default();
                required.node_selector_terms.push(NodeSelectorTerm { match_fields, ..NodeSelectorTerm::default() });
            })
        };
        let bound = |node: &str| daemon(node).spec(|spec| spec.node_name = node.to_owned());
        let mut templates = Templates::default();
        assert!(Arc::ptr_eq(&templates.of(&bound("a").build()), &templates.of(&bound("b").build())));
        for unshared in [daemon("a").build(), bound("a").apart(term("zone", "app=web")).build()] {
            assert_eq!(*templates.of(&unshared), PodTemplate::of(&unshared));
        }
    }

    #[test]
    fn template_is_reused_only_for_an_equal_pod() {
        let pods = [
            pod("a"),
            pod("a").namespace("other"),
            pod("a").labels("app=web"),
            pod("a").priority(1),
            pod("a").requests(&[("cpu", "1")]),
            pod("a").requests(&[("example.com/gpu", "1")]),
            pod("a").init_container(None, &[]),
            pod("a").host_port(80, ""),
            pod("a").replicated_by("owner"),
            pod("a").node_selector("disk", "ssd"),
            pod("a").tolerates("key", "Exists", "", ""),
            pod("a").apart(term("zone", "app=web")),
            pod("a").spread(spread("zone", 1, "app=web")),
            pod("a").spec(|spec| spec.preemption_policy = Some("Never".to_owned())),
            pod("a").init_container(None, &[]).spec(|spec| spec.init_containers[0].image = "other".to_owned()),
        ]
        .map(|pod| pod.build());
        for first in &pods {
            for second in &pods {
                let mut templates = Templates::default();
                templates.of(first);
                assert_eq!(*templates.of(second), PodTemplate::of(second));
            }
        }
    }
}
