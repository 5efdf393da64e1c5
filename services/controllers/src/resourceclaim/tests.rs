use std::sync::Arc;

use expect_test::expect;
use proto::{
    Kind,
    k8s::{
        core::v1::{Pod, PodResourceClaim},
        resource::v1::{AllocationResult, ResourceClaim, ResourceClaimTemplate},
    },
};

use super::{ClaimSnapshot, Entry, PodSnapshot, plan};
use crate::testing::{ago, check, named, pod, running};

/// A pod that wants a GPU by a template, and shares a claim with others.
fn gpu_pod() -> Pod {
    let mut pod = pod("web", &[]);
    let own = PodResourceClaim {
        name: "gpu".into(),
        resource_claim_template_name: Some("one-gpu".into()),
        ..Default::default()
    };
    let shared =
        PodResourceClaim { name: "net".into(), resource_claim_name: Some("uplink".into()), ..Default::default() };
    pod.spec.get_or_insert_default().resource_claims = vec![own, shared];
    pod
}

fn observed(pod: &Pod, claims: &[ResourceClaim], has_template: bool) -> PodSnapshot {
    let entry = |entry: &PodResourceClaim| {
        let claim_name = plan::claim_name(pod, entry);
        let claim = claims.iter().find(|claim| Some(&claim.meta().name) == claim_name.as_ref());
        let template_name = entry.resource_claim_template_name.clone();
        let template = template_name.as_ref().filter(|_| has_template).map(|name| Arc::new(named(name)));
        let template: Option<Arc<ResourceClaimTemplate>> = template;
        Entry { name: entry.name.clone(), claim_name, claim: claim.cloned().map(Arc::new), template_name, template }
    };
    let entries = pod.spec.as_ref().unwrap().resource_claims.iter().map(entry).collect();
    PodSnapshot { pod: Arc::new(pod.clone()), entries }
}

/// The claim that was made for the pod's GPU.
fn own_claim(pod: &Pod) -> ResourceClaim {
    let name = plan::claim_name(pod, &pod.spec.as_ref().unwrap().resource_claims[0]).unwrap();
    let mut claim: ResourceClaim = named(&name);
    claim.meta_mut().owner_references = vec![objects::meta::controlled_by(pod)];
    claim
}

#[test]
fn a_pod_gets_a_claim_of_its_own_and_its_status_names_it() {
    let pod = gpu_pod();
    check(
        plan::of_pod(&observed(&pod, &[], false)),
        expect![[r#"
            event pod/web Warning FailedResourceClaimCreation: PodResourceClaim gpu: resource claim template "one-gpu" not found
        "#]],
    );
    check(
        plan::of_pod(&observed(&pod, &[], true)),
        expect![[r#"
            create resourceclaim/web-gpu-7b6c8b5ccf gpu
        "#]],
    );
    check(
        plan::of_pod(&observed(&pod, &[own_claim(&pod)], true)),
        expect![[r#"
            status pod/web names its claims
        "#]],
    );
    let mut foreign = own_claim(&pod);
    foreign.meta_mut().owner_references.clear();
    check(
        plan::of_pod(&observed(&pod, &[foreign], true)),
        expect![[r#"
            event pod/web Warning FailedResourceClaimCreation: PodResourceClaim gpu: ResourceClaim web-gpu-7b6c8b5ccf was not created for this pod
        "#]],
    );
}

#[test]
fn a_claim_is_reserved_while_its_pod_runs_and_freed_afterwards() {
    let mut pod = running(gpu_pod(), "n1", "10.0.0.1");
    let mut claim = own_claim(&pod);
    claim.meta_mut().finalizers = vec![objects::resource_claim::FINALIZER.into()];
    claim.status.get_or_insert_default().allocation = Some(AllocationResult::default());
    let actions = plan::of_pod(&observed(&pod, &[claim.clone()], true));
    let reserved = actions.iter().find_map(|action| match action {
        controller_runtime::Action::UpdateStatus(write) => write.object.decode_as::<ResourceClaim>().ok(),
        _ => None,
    });
    let reserved = reserved.unwrap();
    assert!(objects::resource_claim::is_reserved_for(&reserved, &pod));

    let of_claim = |claim: &ResourceClaim, pods: &[&Pod]| {
        let pods = pods.iter().map(|pod| Arc::new(Pod::clone(pod))).collect();
        plan::of_claim(&ClaimSnapshot { claim: Arc::new(claim.clone()), pods })
    };
    check(of_claim(&reserved, &[&pod]), expect![""]);
    pod.status.get_or_insert_default().phase = "Succeeded".into();
    let freed = of_claim(&reserved, &[&pod]);
    check(
        freed.clone(),
        expect![[r#"
            status resourceclaim/web-gpu-7b6c8b5ccf without pods that have ended
        "#]],
    );
    let controller_runtime::Action::UpdateStatus(write) = &freed[0] else { panic!("{freed:?}") };
    let mut freed: ResourceClaim = write.object.decode_as().unwrap();
    assert!(freed.status.clone().unwrap_or_default().allocation.is_none());
    check(
        of_claim(&freed, &[&pod]),
        expect![[r#"
            delete resourceclaim/web-gpu-7b6c8b5ccf
        "#]],
    );
    freed.meta_mut().deletion_timestamp = Some(ago(1));
    check(
        of_claim(&freed, &[&pod]),
        expect![[r#"
            update resourceclaim/web-gpu-7b6c8b5ccf
        "#]],
    );
}

#[test]
fn the_end_of_a_pod_concerns_the_claim_for_its_extended_resources() {
    let mut pod = pod("web", &[]);
    let status = pod.status.get_or_insert_default().extended_resource_claim_status.get_or_insert_default();
    status.resource_claim_name = "web-extended-resources-x".into();
    assert_eq!(super::claim_names(&pod), ["web-extended-resources-x"]);
}

#[test]
fn pod_deleted_before_scheduling_gives_up_its_claims() {
    let mut pod = gpu_pod();
    let (own, mut shared): (_, ResourceClaim) = (own_claim(&pod), named("uplink"));
    shared.meta_mut().finalizers = vec![objects::resource_claim::FINALIZER.into()];
    let planned = |pod: &Pod| {
        [&own, &shared].map(|claim| {
            let snapshot = ClaimSnapshot { claim: Arc::new(claim.clone()), pods: vec![Arc::new(pod.clone())] };
            plan::of_claim(&snapshot).iter().map(ToString::to_string).collect::<String>()
        })
    };
    assert_eq!(planned(&pod), ["", ""]);
    pod.meta_mut().deletion_timestamp = Some(ago(1));
    assert_eq!(planned(&pod), ["delete resourceclaim/web-gpu-7b6c8b5ccf", "update resourceclaim/uplink"]);
}

#[test]
fn foreign_claim_is_replaced_and_an_owned_one_is_reused() {
    let mut pod = gpu_pod();
    let entries = pod.spec.clone().unwrap().resource_claims;
    let (own, foreign): (_, ResourceClaim) = (own_claim(&pod), named("other"));
    let statuses = &mut pod.status.get_or_insert_default().resource_claim_statuses;
    statuses.push(Default::default());
    (statuses[0].name, statuses[0].resource_claim_name) = ("gpu".into(), Some("other".into()));
    assert!(plan::replacement(&pod, &entries[0], Some(&foreign), None).unwrap().starts_with("web-gpu-"));
    assert_eq!(plan::replacement(&pod, &entries[0], Some(&own), None), None);
    assert_eq!(plan::replacement(&pod, &entries[1], Some(&foreign), None), None);

    let mut snapshot = observed(&pod, &[], true);
    snapshot.entries[0].claim_name = plan::replacement(&pod, &entries[0], None, Some(&own));
    snapshot.entries[0].claim = Some(Arc::new(own));
    let actions = plan::of_pod(&snapshot);
    let controller_runtime::Action::UpdateStatus(write) = &actions[0] else { panic!("{actions:?}") };
    assert_eq!(super::claim_names(&write.object.decode_as::<Pod>().unwrap()), ["web-gpu-7b6c8b5ccf", "uplink"]);
}
