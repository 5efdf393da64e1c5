//! Pods of one template share cached results. No decision may depend on which pods were scheduled before.

use std::sync::Arc;

use proptest::prelude::*;
use proto::k8s::{core::v1::PodResourceClaim, policy::v1::PodDisruptionBudget, resource::v1::ResourceClaim};

use super::{
    extended_resources::{GPU, add_class, add_devices},
    incremental::{self, Cluster, Step, any_node, any_step},
    volumes::{bind, limit},
};
use crate::{
    cache::{ClusterCache, claim_key},
    filter::devices,
    plugin::Plugin,
    preemption::{self, Budget, Preemption},
    profile::Profile,
    requirements::PodRequirements,
    resources::CpuMemory,
    schedule::{Decision, NodeSample, schedule},
    testing::{ZONE, cache, manifest, node, pod},
    verdicts,
};

/// A pending pod. All fields except `template` are inputs that the template does not contain.
#[derive(Clone, Debug)]
struct Pending {
    /// One of the two templates of a test case.
    template: usize,
    name: u8,
    claim: Option<u8>,
    /// 0 is a claim that has not been created from its template yet.
    resource_claim: Option<u8>,
    has_other_profile: bool,
}

#[derive(Clone, Debug)]
enum Event {
    Cluster(Step),
    Attempt { pod: Pending, start: usize, is_applied: bool },
    Nominate { pod: Pending, node: Option<u8> },
    Claim { name: u8, zone: Option<u8> },
    VolumeLimit { node: u8, count: i32 },
    ResourceClaim { name: u8, exists: bool },
    DeviceClass { exists: bool },
    Devices { node: u8, count: usize },
    Budget { allowed: u8 },
    Usage { node: u8, is_reported: bool },
}

/// The index for [`incremental::template`], a priority, a CPU request, and whether it requests a device.
type Template = (usize, i32, &'static str, bool);

fn any_template() -> impl Strategy<Value = Template> {
    (0..incremental::TEMPLATES, 0..8, prop::sample::select(vec!["300m", "1", "2"]), prop::bool::weighted(0.2))
}

prop_compose! {
    fn any_pending()(template in 0..2usize, name in 0..4u8, claim in prop::option::weighted(0.25, 0..2u8),
                     resource_claim in prop::option::weighted(0.25, 0..3u8),
                     has_other_profile in prop::bool::weighted(0.1)) -> Pending {
        Pending { template, name, claim, resource_claim, has_other_profile }
    }
}

fn any_event() -> impl Strategy<Value = Event> {
    prop_oneof![
        10 => any_step().prop_map(Event::Cluster),
        30 => (any_pending(), 0..6usize, prop::bool::weighted(0.3))
            .prop_map(|(pod, start, is_applied)| Event::Attempt { pod, start, is_applied }),
        3 => (any_pending(), prop::option::weighted(0.8, 0..6u8)).prop_map(|(pod, node)| Event::Nominate { pod, node }),
        2 => (0..2u8, prop::option::weighted(0.8, 0..3u8)).prop_map(|(name, zone)| Event::Claim { name, zone }),
        1 => (0..6u8, 0..2).prop_map(|(node, count)| Event::VolumeLimit { node, count }),
        2 => (1..3u8, prop::bool::weighted(0.8)).prop_map(|(name, exists)| Event::ResourceClaim { name, exists }),
        1 => prop::bool::weighted(0.8).prop_map(|exists| Event::DeviceClass { exists }),
        2 => (0..6u8, 0..3usize).prop_map(|(node, count)| Event::Devices { node, count }),
        1 => (0..2u8).prop_map(|allowed| Event::Budget { allowed }),
        1 => (0..6u8, any::<bool>()).prop_map(|(node, is_reported)| Event::Usage { node, is_reported }),
    ]
}

struct Scenario {
    cluster: Cluster,
    templates: [Template; 2],
    other_profile: Arc<Profile>,
    budgets: Arc<[Budget]>,
}

impl Scenario {
    fn new(templates: [Template; 2]) -> Self {
        let filters = [Plugin::NodeResourcesFit, Plugin::VolumeBinding, Plugin::DynamicResources].into_iter().collect();
        let profile = Profile { filters, ..Profile::clone(Profile::shared_default()) };
        Self { cluster: Cluster::default(), templates, other_profile: Arc::new(profile), budgets: Arc::default() }
    }

    fn requirements(&mut self, pending: &Pending) -> PodRequirements {
        let (index, priority, cpu, has_device) = self.templates[pending.template];
        let requests: Vec<_> = [("cpu", cpu)].into_iter().chain(has_device.then_some((GPU, "1"))).collect();
        let name = format!("pending-{}-{}", pending.template, pending.name);
        let mut pod = incremental::template(index, &name).priority(priority).requests(&requests);
        if let Some(claim) = pending.claim {
            pod = pod.uses(&[&format!("c{claim}")]);
        }
        let resource_claim = pending.resource_claim.map(|name| PodResourceClaim {
            name: "device".to_owned(),
            resource_claim_name: (name > 0).then(|| format!("r{name}")),
            resource_claim_template_name: (name == 0).then(|| "template".to_owned()),
        });
        let mut pod = pod.spec(|spec| spec.resource_claims.extend(resource_claim)).requirements();
        if pending.has_other_profile {
            pod.profile = self.other_profile.clone();
        }
        self.cluster.cache.remove_pod(&pod.key);
        self.cluster.cache.share_template(pod)
    }

    /// Compares each result with that of a clone of the cache, which starts without cached results.
    fn attempt(&mut self, pending: &Pending, start: usize, is_applied: bool) {
        let (pod, sample) = (self.requirements(pending), NodeSample { start, feasible_max: 3 });
        let cache = &mut self.cluster.cache;
        let decision = schedule(cache, &pod, sample);
        assert_eq!(decision, schedule(&cache.clone(), &pod, sample));
        match decision {
            Decision::Bind { node, .. } if is_applied => {
                devices::assume(cache, &pod, &node).unwrap();
                cache.assume(&pod, &node);
            }
            Decision::Bind { .. } => {}
            Decision::Unschedulable(error) => {
                let (cached, uncached) = (verdicts::of(cache, &pod), verdicts::of(&cache.clone(), &pod));
                assert_eq!(cached.iter().collect::<Vec<_>>(), uncached.iter().collect::<Vec<_>>());
                let plan = |cache: &ClusterCache| preemption::plan(cache, &pod, &error, &self.budgets, start);
                let preemption = plan(cache);
                assert_eq!(preemption, plan(&cache.clone()));
                if is_applied && let Preemption::Evict { node, .. } = preemption {
                    cache.nominations.nominate(&pod, &node);
                }
            }
        }
    }

    fn apply(&mut self, event: Event) {
        let cache = &mut self.cluster.cache;
        match event {
            Event::Cluster(step) => self.cluster.apply(step),
            Event::Attempt { pod, start, is_applied } => self.attempt(&pod, start, is_applied),
            Event::Nominate { pod, node } => {
                let pod = self.requirements(&pod);
                match node {
                    Some(node) => self.cluster.cache.nominations.nominate(&pod, &format!("n{node}")),
                    None => self.cluster.cache.nominations.clear(&pod.key),
                }
            }
            Event::Claim { name, zone: Some(zone) } => bind(cache, &format!("c{name}"), &[(ZONE, &zone.to_string())]),
            Event::Claim { name, zone: None } => {
                cache.volumes.observe_claim(claim_key("default", &format!("c{name}")), None)
            }
            Event::VolumeLimit { node, count } => _ = limit(cache, &format!("n{node}"), count),
            Event::ResourceClaim { name, exists } => {
                let request = "{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 1}}";
                let text = format!(
                    "metadata: {{namespace: default, name: r{name}}}\nspec: {{devices: {{requests: [{request}]}}}}"
                );
                let claim = manifest::<ResourceClaim>(&text).pop().filter(|_| exists).map(Arc::new);
                cache.devices.observe_claim(&claim_key("default", &format!("r{name}")), claim);
            }
            Event::DeviceClass { exists: true } => add_class(cache, "gpu", 2020),
            Event::DeviceClass { exists: false } => cache.observe_device_class("gpu", None),
            Event::Devices { node, count } => add_devices(cache, &format!("n{node}"), count),
            Event::Budget { allowed } => {
                let budget = "metadata: {namespace: default}\nspec: {selector: {matchLabels: {app: web}}}";
                let text = format!("{budget}\nstatus: {{disruptionsAllowed: {allowed}}}");
                self.budgets = manifest::<PodDisruptionBudget>(&text).iter().map(Budget::of).collect();
            }
            Event::Usage { node, is_reported } => {
                cache.observe_usage(&format!("n{node}"), is_reported.then(CpuMemory::default))
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn cached_decisions_equal_uncached_decisions(
        templates in [any_template(), any_template()],
        nodes in prop::collection::vec(any_node(), 1..5),
        events in prop::collection::vec(any_event(), 1..120),
    ) {
        let mut scenario = Scenario::new(templates);
        nodes.into_iter().for_each(|node| scenario.cluster.apply(Step::PutNode(Box::new(node))));
        events.into_iter().for_each(|event| scenario.apply(event));
    }
}

#[test]
fn missing_claim_does_not_block_similar_pod_without_claims() {
    let mut cache = cache([node("n1")]);
    let [waits, plain] =
        [pod("waits").uses(&["missing"]), pod("plain")].map(|pod| cache.share_template(pod.requirements()));
    assert!(matches!(schedule(&cache, &waits, NodeSample::default()), Decision::Unschedulable(_)));
    assert!(matches!(schedule(&cache, &plain, NodeSample::default()), Decision::Bind { .. }));
}
