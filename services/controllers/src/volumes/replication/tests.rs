use objects::volume::{NodeSupport, PROVISIONED_BY};
use proto::k8s::core::v1::NodeCondition;
use volume_record::{INDEX_COUNT, Record, Writer};

use super::*;
use crate::{
    testing::{labels, named, now, pod, running},
    volumes::provisioner::CandidateNode,
};

fn volume(name: &str) -> PersistentVolume {
    let mut volume: PersistentVolume = named(name);
    volume.meta_mut().annotations = labels(&[(PROVISIONED_BY, Layout::Replicated.provisioner())]);
    volume.meta_mut().labels = labels(&[(local::NODE, "a")]);
    volume
}

fn alone() -> Record {
    Record::new("epoch", 0, "a", 0).claimed("a")
}

fn paired() -> Record {
    alone().with_peer(Some("b")).paired()
}

/// Nodes a, b and c, and one pod that uses a volume for each record.
fn cluster(records: &[Record], pod: &Pod) -> NamespaceVolumes {
    let host = |name: &str| {
        let mut node: Node = named(name);
        node.meta_mut().annotations.extend([NodeSupport::default().annotation()]);
        let ready = NodeCondition { r#type: "Ready".into(), status: "True".into(), ..Default::default() };
        node.status.get_or_insert_default().conditions.push(ready);
        Host {
            site: CandidateNode { node: Arc::new(node), volumes: 0, promised_bytes: 0 },
            requested: Resources::default(),
        }
    };
    let members = records.iter().enumerate().map(|(at, record)| Member {
        volume: Arc::new(volume(&at.to_string())),
        record: record.clone(),
        claim: None,
        class: None,
        pods: vec![Arc::new(pod.clone())],
        fixed_volumes: Vec::new(),
        rebuild_at: None,
    });
    NamespaceVolumes { members: members.collect(), hosts: ["a", "b", "c"].map(host).into(), now: now() }
}

fn node(cluster: &mut NamespaceVolumes, at: usize) -> &mut Node {
    Arc::make_mut(&mut cluster.hosts[at].site.node)
}

fn on_a() -> Pod {
    running(pod("db-0", &[]), "a", "10.0.0.1")
}

fn updates(actions: Vec<Action>) -> Vec<PersistentVolume> {
    let decode = |action: Action| match action {
        Action::Update(write) => Some(write.object.decode_as().unwrap()),
        _ => None,
    };
    actions.into_iter().filter_map(decode).collect()
}

/// The records that the plan writes, each of which the protocol must permit.
fn written(cluster: &NamespaceVolumes) -> Vec<Record> {
    let checked = |volume: &PersistentVolume| {
        let (at, next) = (volume.meta().name.parse::<usize>().unwrap(), volume_record::read(volume).unwrap());
        cluster.members[at].record.permits(Writer::Controller, &next).unwrap();
        next
    };
    updates(plan::plan(cluster)).iter().map(checked).collect()
}

#[test]
fn indexes_are_unique_until_they_run_out() {
    let volumes: Vec<_> = (0..=INDEX_COUNT).map(|at| Arc::new(volume(&at.to_string()))).collect();
    let created = updates(plan::create_records(&volumes));
    let indexes: BTreeSet<u16> = created.iter().map(|volume| volume_record::read(volume).unwrap().index).collect();
    assert_eq!([created.len(), indexes.len()], [usize::from(INDEX_COUNT); 2]);
}

#[test]
fn a_pods_volumes_get_one_peer_on_which_it_can_run() {
    assert_eq!(written(&cluster(&[alone(), alone()], &on_a())), vec![alone().with_peer(Some("b")); 2]);
    let mut selective = on_a();
    selective.spec.get_or_insert_default().node_selector = labels(&[("disk", "ssd")]);
    let mut cluster = cluster(&[alone()], &selective);
    node(&mut cluster, 2).meta_mut().labels = labels(&[("disk", "ssd")]);
    assert_eq!(written(&cluster), [alone().with_peer(Some("c"))]);
}

#[test]
fn a_won_claim_deletes_the_losers_pod_once() {
    let deletions = |record: Record| {
        let actions = plan::plan(&cluster(&[record.clone(), record], &on_a()));
        actions.iter().filter(|action| action.is_write()).count()
    };
    let won = paired().claimed("b");
    assert_eq!([paired(), won.restored("next"), won].map(deletions), [0, 0, 1]);
}

#[test]
fn a_cordoned_owner_hands_over_once_its_pod_is_gone() {
    for (pod, expected) in [(on_a(), vec![]), (pod("db-0", &[]), vec![paired().with_switchover(true)])] {
        let mut cluster = cluster(&[paired()], &pod);
        assert!(plan::plan(&cluster).is_empty());
        node(&mut cluster, 0).spec.get_or_insert_default().unschedulable = true;
        assert_eq!(written(&cluster), expected);
    }
}

#[test]
fn volumes_with_different_owners_are_brought_together() {
    let cluster = cluster(&[paired(), paired().handed_over()], &pod("db-0", &[]));
    assert_eq!(written(&cluster), [paired().handed_over().with_switchover(true)]);
}

#[test]
fn an_absent_copy_is_replaced_when_due_unless_the_owner_is_down() {
    let record = paired().claimed("a");
    let mut cluster = cluster(std::slice::from_ref(&record), &on_a());
    cluster.members[0].rebuild_at = Some(Timestamp::MAX);
    assert!(written(&cluster).is_empty());
    cluster.members[0].rebuild_at = Some(now());
    assert_eq!(written(&cluster), [record.with_peer(Some("c"))]);
    cluster.members[0].rebuild_at = Some(Timestamp::MAX);
    cluster.hosts.remove(1);
    assert_eq!(written(&cluster), [record.with_peer(Some("c"))]);
    node(&mut cluster, 0).status = None;
    assert!(written(&cluster).is_empty());
}

#[test]
fn paired_volumes_follow_one_that_has_failed_over() {
    let cluster = cluster(&[paired(), paired().claimed("b")], &pod("db-0", &[]));
    assert_eq!(written(&cluster), [paired().with_switchover(true)]);
}

#[test]
fn a_listening_peer_is_kept_while_the_owner_fails_to_connect() {
    let mut cluster = cluster(&[paired().claimed("a").with_peer_ready()], &on_a());
    cluster.members[0].rebuild_at = Some(now());
    assert!(written(&cluster).is_empty());
}

#[test]
fn the_claim_reports_each_change_once() {
    let (mut cluster, mut claim) = (cluster(&[paired()], &on_a()), PersistentVolumeClaim::default());
    claim.status.get_or_insert_default().phase = phase::claim::BOUND.into();
    cluster.members[0].claim = Some(Arc::new(claim));
    for reason in ["Paired", "Waiting"] {
        let Some(Action::UpdateStatus(write)) = plan::plan(&cluster).pop() else { panic!("{reason} is not reported") };
        let claim: PersistentVolumeClaim = write.object.decode_as().unwrap();
        assert_eq!(volume_record::condition::of_claim(&claim).unwrap().reason, reason);
        cluster.members[0].claim = Some(Arc::new(claim));
        assert!(plan::plan(&cluster).is_empty());
        node(&mut cluster, 0).status = None;
    }
}

#[test]
fn a_released_volume_is_kept_while_its_owner_may_be_stale() {
    let is_deleted = |record: Record, has_ready_peer: bool| {
        let mut released = volume("data");
        volume_record::write(&mut released, &record);
        released.meta_mut().finalizers.push(objects::volume::VOLUME_PROTECTION.into());
        released.status.get_or_insert_default().phase = phase::volume::RELEASED.into();
        let spec = released.spec.get_or_insert_default();
        spec.persistent_volume_reclaim_policy = "Delete".into();
        spec.claim_ref.get_or_insert_default().uid = "deleted".into();
        let snapshot = crate::volumes::volume::Snapshot {
            volume: Arc::new(released),
            claim: None,
            has_lost_node: false,
            has_ready_peer,
            now: now(),
        };
        matches!(crate::volumes::volume::plan(&snapshot)[..], [Action::Delete(_)])
    };
    assert!(is_deleted(paired(), true) && is_deleted(paired().claimed("a"), false));
    assert!(!is_deleted(paired(), false) && !is_deleted(paired().restored("next"), true));
}
