use objects::{meta::controlled_by, taint};
use proto::k8s::core::v1::{PodSpec, Taint, Toleration, Volume};

use super::*;
use crate::{
    node::plan::unknown,
    testing::{named, now, pod},
};

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

#[test]
fn new_leader_waits_for_nodes_that_fell_silent_during_an_outage() {
    let start = Instant::now();
    let wait = |age| Evidence::new(now() - seconds(age), now(), start).until_probe(start);
    assert_eq!([3, 20, 60].map(wait), [8, 0, 40].map(seconds));
}

#[test]
fn any_sign_of_life_discards_the_evidence() {
    let (start, newer) = (Instant::now(), now() + seconds(10));
    let mut evidence = Evidence::new(now(), now(), start);
    let counts = [Some(now()), Some(now()), None, Some(now()), Some(newer), Some(now())].map(|stored| {
        evidence.record_probe(stored, start, start);
        evidence.silent_probes(start)
    });
    assert_eq!(counts, [1, 2, 0, 1, 0, 1]);
    assert_eq!(evidence.silent_probes(start + seconds(6)), 0);
    evidence.record_renewal(newer, start);
    assert_eq!((evidence.silent_probes(start), evidence.until_probe(start)), (0, OVERDUE));
}

#[test]
fn eviction_needs_two_silent_probes_and_the_taint() {
    let plans = |node: &Node, remark: &str| {
        [0, 1, 2].map(|silent_probes| {
            let (node, pods) = (Arc::new(node.clone()), vec![Arc::new(pod("a", &[]))]);
            let actions = Failover::plan(&Snapshot { node, pods, silent_probes, wake_at: now(), now: now() });
            actions.iter().any(|action| action.to_string().contains(remark))
        })
    };
    let node: Node = named("n1");
    assert_eq!(plans(&node, "Ready=Unknown"), [false, true, true]);
    let mut node = Arc::unwrap_or_clone(unknown(&Arc::new(node), now()).unwrap());
    assert_eq!(plans(&node, DISRUPTION_TARGET), [false; 3]);
    let taint = Taint { key: taint::UNREACHABLE.into(), effect: taint::NO_EXECUTE.into(), ..Taint::default() };
    node.spec.get_or_insert_default().taints.push(taint);
    assert_eq!(plans(&node, DISRUPTION_TARGET), [false, false, true]);

    let (mut marked, why) = (pod("a", &[]), "Taint manager: deleting due to NoExecute taint");
    objects::disruption::mark_target(&mut marked, "DeletionByTaintManager", why, crate::time::api_time(now()));
    let (node, pods) = (Arc::new(node), vec![Arc::new(marked)]);
    let actions = Failover::plan(&Snapshot { node, pods, silent_probes: 2, wake_at: now(), now: now() });
    assert!(matches!(actions.last(), Some(Action::Delete(it)) if it.options.grace_period_seconds == Some(0)));
}

#[test]
fn only_stateless_replicas_with_the_default_toleration_are_replaceable() {
    let (mut pod, template) = (pod("a", &[]), PodSpec::default());
    let toleration = Toleration { operator: "Exists".into(), toleration_seconds: Some(300), ..Toleration::default() };
    pod.spec.get_or_insert_default().tolerations = vec![toleration];
    assert!(!is_replaceable(&pod, &template), "a bare pod");
    pod.meta_mut().owner_references = vec![controlled_by(&named::<ReplicaSet>("web"))];
    assert!(is_replaceable(&pod, &template));
    assert!(!is_replaceable(&pod, spec(&pod)), "an explicit toleration");
    assert!(!is_replaceable(&pod, &PodSpec { node_name: "n1".into(), ..PodSpec::default() }), "a fixed node");
    let mut volume = Volume::default();
    volume.volume_source.get_or_insert_default().persistent_volume_claim = Some(Default::default());
    pod.spec.get_or_insert_default().volumes.push(volume);
    assert!(!is_replaceable(&pod, &template), "a claim");
}
