//! What stays, and needs something that goes.

use std::collections::{BTreeMap, BTreeSet};

use objects::{
    pod::{is_live, is_ready, spec},
    selector::Labels,
    volume::{claims_of, is_reachable, local},
};
use proto::{
    Kind,
    k8s::{
        core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod, Service, ServiceAccount},
        networking::v1::Ingress,
    },
};

use super::trial::Trial;
use crate::{configuration, ingress, refusal::webhook, remedies::template_owner, report::ObjectRef, steps::listed};

/// Services whose ready pods may all be down at once.
pub fn of_services(trial: &mut Trial<'_>) {
    let before = trial.before;
    let namespaces: BTreeSet<String> = trial.down.iter().map(|pod| pod.namespace.clone()).collect();
    for namespace in namespaces {
        let (services, pods) = (before.list::<Service>(&namespace), before.list::<Pod>(&namespace));
        let pods = pods.unwrap_or_default();
        for service in services.unwrap_or_default() {
            let object = ObjectRef::of(&**service);
            let selector = service.spec.as_ref().map(|spec| &spec.selector).filter(|selector| !selector.is_empty());
            let selector = selector.map_or_else(Labels::nothing, Labels::exactly);
            let serving =
                pods.iter().filter(|pod| is_live(pod) && is_ready(pod) && selector.matches(&pod.meta().labels));
            let serving: Vec<ObjectRef> = serving.map(|pod| ObjectRef::of(&***pod)).collect();
            if serving.is_empty()
                || !serving.iter().all(|pod| trial.down.contains(pod))
                || trial.impact.deleted.contains(&object)
            {
                continue;
            }
            let is_replaced = |pod: &ObjectRef| {
                let mut placed = trial.impact.replacements.iter().filter(|one| one.pod.problem.is_empty());
                placed.any(|one| one.workload.namespace == pod.namespace && one.pod.name == pod.name)
            };
            let until = if serving.iter().any(is_replaced) { " until a replacement is ready" } else { "" };
            trial.add(object.clone(), true, format!("would have no ready pod{until}"));
            of_webhooks(trial, &object);
        }
    }
}

/// Webhooks that refuse requests while this Service does not answer.
fn of_webhooks(trial: &mut Trial<'_>, service: &ObjectRef) {
    for one in webhook::all(trial.before).unwrap_or_default() {
        if one.is_required
            && one.service().as_ref() == Some(service)
            && !trial.impact.deleted.contains(&one.configuration)
        {
            let finding =
                format!("requests reviewed by {:?} would fail without {service} in {}", one.name, service.namespace);
            trial.add(one.configuration, true, finding);
        }
    }
}

/// Claims whose volumes no other node can reach.
pub fn of_local_volumes(trial: &mut Trial<'_>, lost: &[String]) {
    if lost.is_empty() {
        return;
    }
    let (volumes, nodes) = (trial.before.list::<PersistentVolume>(""), trial.before.list::<Node>(""));
    let nodes = nodes.unwrap_or_default();
    for volume in volumes.unwrap_or_default() {
        let reaching = nodes.iter().filter(|node| is_reachable(volume, &node.meta().labels));
        let reaching: Vec<&String> = reaching.map(|node| &node.meta().name).collect();
        let claim = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref());
        if let Some(claim) = claim.filter(|_| !reaching.is_empty() && reaching.iter().all(|node| lost.contains(node))) {
            let object = ObjectRef::named::<PersistentVolumeClaim>(&claim.namespace, &claim.name);
            if trial.switched_claims.contains(&object) {
                continue;
            }
            trial.lost_claims.insert(object.clone());
            trial.add(object, true, format!("its files are accessible only from {}", listed(&reaching)));
        }
    }
}

/// What a deletion of these objects leaves without them.
pub fn of_deleted(trial: &mut Trial<'_>, gone: &BTreeSet<ObjectRef>) {
    for namespace in
        gone.iter().map(|object| &object.namespace).filter(|name| !name.is_empty()).collect::<BTreeSet<_>>()
    {
        of_pods(trial, namespace, gone);
        for ingress in trial.before.list::<Ingress>(namespace).unwrap_or_default() {
            let object = ObjectRef::of(&**ingress);
            for needed in ingress::needed(ingress).iter().filter(|one| gone.contains(one) && !gone.contains(&object)) {
                trial.add(object.clone(), true, format!("needs {needed}"));
            }
        }
    }
    for object in gone {
        if *object == ObjectRef::named::<Service>(&object.namespace, &object.name) {
            of_webhooks(trial, object);
        } else if *object == ObjectRef::named::<PersistentVolumeClaim>(&object.namespace, &object.name) {
            of_claim(trial, object);
        }
    }
}

fn of_pods(trial: &mut Trial<'_>, namespace: &str, gone: &BTreeSet<ObjectRef>) {
    let mut needs: BTreeMap<ObjectRef, BTreeSet<String>> = BTreeMap::new();
    let pods = trial.before.list::<Pod>(namespace).unwrap_or_default();
    for pod in pods.into_iter().filter(|pod| is_live(pod) && !gone.contains(&ObjectRef::of(&***pod))) {
        let claims =
            claims_of(pod).into_iter().map(|used| ObjectRef::named::<PersistentVolumeClaim>(namespace, &used.claim));
        for claim in claims.filter(|claim| gone.contains(claim)) {
            trial.add(claim, false, format!("would remain as long as {} uses it", template_owner(pod)));
        }
        // Each namespace gets its default account back.
        let account = Some(&spec(pod).service_account_name).filter(|name| *name != "default");
        let account = account.map(|name| ObjectRef::named::<ServiceAccount>(namespace, name));
        for needed in configuration::needed(pod).into_iter().chain(account).filter(|needed| gone.contains(needed)) {
            needs.entry(template_owner(pod)).or_default().insert(needed.to_string());
        }
    }
    for (workload, needed) in needs {
        trial.add(workload, true, format!("new pods cannot start without {}", listed(&Vec::from_iter(needed))));
    }
}

fn of_claim(trial: &mut Trial<'_>, object: &ObjectRef) {
    let claim = trial.before.get::<PersistentVolumeClaim>(&object.namespace, &object.name).present();
    let name = claim.and_then(|claim| claim.spec.as_ref()).map(|spec| &spec.volume_name);
    let Some(name) = name.filter(|name| !name.is_empty()) else { return };
    let volume = trial.before.get::<PersistentVolume>("", name).present();
    let policy =
        volume.and_then(|volume| volume.spec.as_ref()).map(|spec| spec.persistent_volume_reclaim_policy.as_str());
    let finding = match (policy, volume.is_some_and(local::is_local)) {
        (Some("Retain"), _) => {
            return trial.add(
                object.clone(),
                false,
                format!("its volume {name} would be kept because of its reclaim policy"),
            );
        }
        (None, _) => format!("the files in its volume {name} would be deleted, unless its reclaim policy is Retain"),
        (Some(_), true) => {
            "its files would be deleted; `stay undo` can restore them for as long as the node retains them".to_owned()
        }
        (Some(_), false) => format!("its volume {name} and its files would be permanently deleted"),
    };
    trial.add(object.clone(), true, finding);
}
