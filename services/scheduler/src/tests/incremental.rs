//! What each change keeps up to date equals what is worked out anew.

use std::{collections::BTreeMap, sync::Arc};

use proptest::prelude::*;
use proto::{
    Kind,
    k8s::core::v1::{Node, Pod, TopologySpreadConstraint},
};

use crate::{
    cache::ClusterCache,
    requirements::{PodInfo, PodKey, PodRequirements},
    schedule::{Decision, NodeSample, explain, schedule},
    testing::{HOST, NodeBuilder, PodBuilder, ZONE, node, pod, selector, spread, term},
    verdicts,
};

/// Few templates, so that what is kept for one of them is used again.
pub(super) fn template(at: usize, name: &str) -> PodBuilder {
    let small = || pod(name).requests(&[("cpu", "300m")]);
    let anyway =
        TopologySpreadConstraint { when_unsatisfiable: "ScheduleAnyway".to_owned(), ..spread("rack", 1, "app=web") };
    let mut of_team = term(HOST, "app=db");
    of_team.namespace_selector = Some(selector("team=a"));
    match at {
        0 => small(),
        1 => small().labels("app=web").replicated_by("web"),
        2 => small().labels("app=web").spread(spread(ZONE, 1, "app=web")),
        3 => small().labels("app=web").spread(spread(HOST, 2, "app=web")).spread(anyway),
        4 => small().labels("app=db").apart(term(HOST, "app=db")),
        5 => small().labels("app=db").apart(of_team).namespace("other"),
        6 => small().near(term(ZONE, "app=db")),
        7 => small().labels("app=db").near(term(ZONE, "app=db")),
        8 => small().prefers_near(10, term("rack", "app=web")).prefers_apart(50, term(HOST, "app=db")),
        9 => pod(name).requests(&[("cpu", "3")]).priority(5).labels("app=web"),
        _ => small().host_port(80, "").node_selector(ZONE, "1").tolerates("k", "Exists", "", ""),
    }
}

pub(super) const TEMPLATES: usize = 11;

#[derive(Clone, Debug)]
pub(super) enum Step {
    Schedule { name: u8, template: usize, start: usize },
    RemovePod(u8),
    TerminatePod(u8),
    PutNode(Box<NodeBuilder>),
    RemoveNode(u8),
    LabelNamespace(bool),
    PutService(bool),
    Nominate { name: u8, node: u8 },
}

prop_compose! {
    pub(super) fn any_node()(name in 0..6u8, cpu in 1..5i64, zone in prop::option::weighted(0.9, 0..3u8), rack in 0..3u8,
                  tainted in prop::bool::weighted(0.1)) -> NodeBuilder {
        let cpu = cpu.to_string();
        let mut node = node(&format!("n{name}")).allocatable(&[("cpu", &cpu), ("memory", "8Gi"), ("pods", "9")]);
        if let Some(zone) = zone { node = node.zone(&zone.to_string()); }
        if rack > 0 { node = node.label("rack", &rack.to_string()); }
        if tainted { node = node.taint("k", "", "NoSchedule"); }
        node
    }
}

pub(super) fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => (0..25u8, 0..TEMPLATES, 0..6usize).prop_map(|(name, template, start)| Step::Schedule { name, template, start }),
        4 => (0..25u8).prop_map(Step::RemovePod),
        1 => (0..25u8).prop_map(Step::TerminatePod),
        2 => any_node().prop_map(|node| Step::PutNode(Box::new(node))),
        1 => (0..6u8).prop_map(Step::RemoveNode),
        1 => any::<bool>().prop_map(Step::LabelNamespace),
        1 => any::<bool>().prop_map(Step::PutService),
        1 => (0..25u8, 0..6u8).prop_map(|(name, node)| Step::Nominate { name, node }),
    ]
}

#[derive(Default)]
pub(super) struct Cluster {
    pub cache: ClusterCache,
    nodes: BTreeMap<String, Node>,
    pods: BTreeMap<String, (Pod, String)>,
    nominated: Vec<(PodRequirements, String)>,
    is_labelled: bool,
    has_service: bool,
}

impl Cluster {
    /// The same cluster, told in one go. The nodes keep their order, by which equal ones are chosen.
    fn rebuilt(&self) -> ClusterCache {
        let mut cache = ClusterCache::default();
        describe(&mut cache, self.is_labelled, self.has_service);
        for node in self.cache.nodes() {
            cache.observe_node(&self.nodes[&*node.name]);
        }
        for (pod, node) in self.pods.values() {
            cache.observe_assigned_pod(&Arc::new(PodInfo::of(pod)), node);
        }
        for (pod, node) in &self.nominated {
            cache.nominations.nominate(pod, node);
        }
        cache
    }

    fn remove_pod(&mut self, name: &str) {
        if let Some((pod, _)) = self.pods.remove(name) {
            self.cache.remove_pod(&PodKey::new(&pod.meta().namespace, name));
        }
    }

    pub fn apply(&mut self, step: Step) {
        match step {
            Step::Schedule { name, template: at, start } => {
                let name = format!("p{name}");
                self.remove_pod(&name);
                let pod = template(at, &name);
                let requirements = self.cache.share_template(pod.clone().requirements());
                let sample = NodeSample { start, feasible_max: 3 };
                if let Decision::Bind { node, .. } = schedule(&self.cache, &requirements, sample) {
                    self.cache.assume(&requirements, &node);
                    self.pods.insert(name, (pod.build(), node.to_string()));
                }
            }
            Step::RemovePod(name) => self.remove_pod(&format!("p{name}")),
            Step::TerminatePod(name) => {
                if let Some((pod, node)) = self.pods.get_mut(&format!("p{name}")) {
                    pod.meta_mut().deletion_timestamp = Some(Default::default());
                    self.cache.observe_assigned_pod(&Arc::new(PodInfo::of(pod)), node);
                }
            }
            Step::PutNode(node) => {
                let node = node.build();
                self.cache.observe_node(&node);
                self.nodes.insert(node.meta().name.clone(), node);
            }
            Step::RemoveNode(name) => {
                self.cache.remove_node(&format!("n{name}"));
                self.nodes.remove(&format!("n{name}"));
            }
            Step::LabelNamespace(is_labelled) => self.is_labelled = is_labelled,
            Step::PutService(has_service) => self.has_service = has_service,
            Step::Nominate { name, node } => {
                let pod = template(9, &format!("nominated{name}")).requirements();
                let pod = self.cache.share_template(pod);
                self.cache.nominations.nominate(&pod, &format!("n{node}"));
                self.nominated.retain(|(nominated, _)| nominated.key != pod.key);
                self.nominated.push((pod, format!("n{node}")));
            }
        }
        describe(&mut self.cache, self.is_labelled, self.has_service);
    }
}

/// The namespace `default` belongs to a team, and a Service selects its web pods, or not.
fn describe(cache: &mut ClusterCache, is_labelled: bool, has_service: bool) {
    let team = is_labelled.then(|| ("team".to_owned(), "a".to_owned()));
    cache.observe_namespace("default", Some(&team.into_iter().collect()));
    let web = BTreeMap::from([("app".to_owned(), "web".to_owned())]);
    cache.observe_service("default", "web", has_service.then_some(&web));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, ..ProptestConfig::default() })]

    #[test]
    fn decisions_are_those_of_a_cache_that_is_built_anew(
        nodes in prop::collection::vec(any_node(), 1..6),
        steps in prop::collection::vec(any_step(), 1..50),
    ) {
        let mut cluster = Cluster::default();
        for (number, step) in nodes.into_iter().map(|node| Step::PutNode(Box::new(node))).chain(steps).enumerate() {
            cluster.apply(step);
            let rebuilt = cluster.rebuilt();
            // Each template is asked about again after some changes.
            for at in (0..TEMPLATES).filter(|at| at % 4 == number % 4) {
                let new = cluster.cache.share_template(template(at, "new").requirements());
                let sample = NodeSample { start: at, feasible_max: 4 };
                prop_assert_eq!(
                    schedule(&cluster.cache, &new, sample),
                    schedule(&rebuilt, &new, sample),
                    "template {}", at
                );
                prop_assert_eq!(explain(&cluster.cache, &new), explain(&rebuilt, &new), "template {}", at);
                let (kept, anew) = (verdicts::of(&cluster.cache, &new), verdicts::of(&rebuilt, &new));
                prop_assert!(kept.iter().eq(anew.iter()), "template {}: {:?}, not {:?}", at, kept, anew);
            }
            for (pod, _) in &cluster.nominated {
                let (kept, anew) = (verdicts::of(&cluster.cache, pod), verdicts::of(&cluster.rebuilt(), pod));
                prop_assert!(kept.iter().eq(anew.iter()), "{}: {:?}, not {:?}", pod.key, kept, anew);
            }
        }
    }
}

#[test]
fn eligible_node_is_remembered_until_its_properties_change() {
    let eligible = || node("a").zone("1");
    for changed in [node("a").zone("2"), eligible().cordoned(), eligible().taint("k", "", "NoSchedule")] {
        let mut cache = crate::testing::cache([eligible()]);
        let pod = cache.share_template(pod("p").node_selector(ZONE, "1").requirements());
        assert!(matches!(schedule(&cache, &pod, NodeSample::default()), Decision::Bind { .. }));
        let prepared = cache.prepare(&pod);
        assert_eq!(prepared.eligible, [true]);
        cache.keep(&pod, prepared);
        cache.observe_node(&changed.build());
        assert!(matches!(schedule(&cache, &pod, NodeSample::default()), Decision::Unschedulable(_)));
    }
}
