//! No ordinal, address or volume is had twice.

use std::collections::BTreeMap;

use objects::{load_balancer, meta, pod};
use proto::{
    Kind, Resource,
    k8s::{
        core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod, Service},
        storage::v1::VolumeAttachment,
    },
};

use super::step::{Step, Verdict, require, violation};

/// The node of each pod that was removed before its kubelet reported its end, by name.
#[derive(Default)]
pub(super) struct Ordinals(BTreeMap<String, String>);

impl Ordinals {
    /// The store keeps names unique. On nodes they are so only if a pod stays on one, and outlasts its containers.
    pub fn check(&mut self, step: Step<'_>) -> Verdict {
        for change in step.changes::<Pod>() {
            match change {
                (Some(removed), None) if pod::is_scheduled(removed) && !pod::is_terminal(removed) => {
                    self.0.insert(meta::key(removed.meta()), pod::spec(removed).node_name.clone());
                }
                (None, Some(created)) => {
                    if let Some(node) = self.0.get(&meta::key(created.meta())) {
                        return Err(violation("ordinal", created, &format!("is created, but may still run on {node}")));
                    }
                }
                (Some(before), Some(after)) if pod::is_scheduled(before) => {
                    let node = &pod::spec(before).node_name;
                    require!(pod::spec(after).node_name == *node, "ordinal", after, "has moved from {node}");
                }
                _ => {}
            }
        }
        Ok(())
    }
}

pub(super) fn check(step: Step<'_>) -> Verdict {
    unique(step, "address", service_addresses)?;
    unique::<Node>(step, "address", |node| node.spec.iter().flat_map(|spec| spec.pod_cidrs.clone()).collect())?;
    unique::<PersistentVolumeClaim>(step, "volume", |claim| {
        claim.spec.iter().map(|spec| spec.volume_name.clone()).collect()
    })?;
    // All volumes of the workload are ReadWriteOnce.
    unique::<VolumeAttachment>(step, "volume", |attachment| {
        attachment.spec.iter().filter_map(|spec| spec.source.as_ref()?.persistent_volume_name.clone()).collect()
    })?;
    for volume in step.written::<PersistentVolume>() {
        let holder = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref()).map(|reference| &reference.uid);
        for claim in step.state.all::<PersistentVolumeClaim>() {
            let is_bound = claim.spec.as_ref().is_some_and(|spec| spec.volume_name == volume.meta().name);
            require!(!is_bound || holder == Some(&claim.meta().uid), "volume", claim, "has lost its volume");
        }
    }
    Ok(())
}

/// No written object shares one of its values with another of its kind.
fn unique<K: Resource>(step: Step<'_>, invariant: &'static str, values: fn(&K) -> Vec<String>) -> Verdict {
    for object in step.written::<K>() {
        let own = values(object);
        for other in step.state.all::<K>().filter(|other| other.meta().uid != object.meta().uid) {
            for value in values(other).iter().filter(|value| !value.is_empty()) {
                require!(!own.contains(value), invariant, object, "shares {value} with {}", other.meta().name);
            }
        }
    }
    Ok(())
}

fn service_addresses(service: &Service) -> Vec<String> {
    let Some(spec) = &service.spec else { return Vec::new() };
    let ports =
        spec.ports.iter().filter(|port| port.node_port != 0).map(|port| format!("node port {}", port.node_port));
    let external = load_balancer::addresses(service).map(|address| address.to_string());
    spec.cluster_ips.iter().cloned().chain(ports).chain(external).collect()
}
