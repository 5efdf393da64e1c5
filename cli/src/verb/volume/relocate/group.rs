//! Decides which volumes move together. Pure.

use anyhow::{Context as _, bail, ensure};
use health::inventory::Inventory;
use objects::{
    meta::{controller_of, is_deleting},
    pod::{is_scheduled, is_terminal},
    volume::{Layout, NodeSupport, capacity, claims_of, local, moves::Member},
};
use proto::{
    Kind as _,
    k8s::core::v1::{Node, PersistentVolume, Pod},
};
use volume_record::State;

#[derive(Debug, Default)]
pub struct Group {
    pub source: String,
    pub members: Vec<Member>,
    /// In the order of the members.
    pub volumes: Vec<PersistentVolume>,
    pub pods: Vec<Pod>,
}

/// A claim, and all claims with built-in volumes that share a pod with it, directly or through other claims.
pub fn group(inventory: &Inventory, pods: &[Pod], namespace: &str, first: &str) -> anyhow::Result<Group> {
    let volume_of = |name: &str| {
        let volume = inventory.volume_of(inventory.claim(namespace, name)?)?;
        Some((volume, local::node(volume)?, local::directory(volume)?))
    };
    ensure!(inventory.claim(namespace, first).is_some(), "claim {first:?} not found in namespace {namespace}");
    let (_, source, _) = volume_of(first).with_context(|| format!("claim {first} has no built-in volume to move"))?;
    let mut group = Group { source: source.to_owned(), ..Group::default() };
    let mut others: Vec<&Pod> = pods.iter().filter(|pod| !is_terminal(pod) && !is_deleting(pod.meta())).collect();
    let mut waiting = vec![first.to_owned()];
    while let Some(claim) = waiting.pop() {
        let is_new = group.members.iter().all(|member| member.claim != claim);
        let Some((volume, _, directory)) = volume_of(&claim).filter(|found| is_new && found.1 == source) else {
            continue;
        };
        for pod in others.extract_if(.., |pod| claims_of(pod).iter().any(|used| used.claim == claim)) {
            waiting.extend(claims_of(pod).into_iter().filter(|used| !used.is_ephemeral).map(|used| used.claim));
            group.pods.push(pod.clone());
        }
        group.members.push(Member {
            claim,
            volume: volume.meta().name.clone(),
            directory: directory.to_owned(),
            layout: None,
        });
        group.volumes.push(volume.clone());
    }
    Ok(group)
}

impl Group {
    /// Marks those of `claims` that have another layout.
    pub fn convert(&mut self, claims: &[String], layout: Option<Layout>) {
        for (member, volume) in self.members.iter_mut().zip(&self.volumes) {
            member.layout = layout.filter(|layout| claims.contains(&member.claim) && *layout != Layout::of(volume));
        }
    }

    /// On the same node, the other volumes need no copy.
    pub fn keep_converted(&mut self) {
        self.members.retain(|member| member.layout.is_some());
        let members = &self.members;
        self.volumes.retain(|volume| members.iter().any(|member| member.volume == volume.meta().name));
        self.pods
            .retain(|pod| claims_of(pod).iter().any(|used| members.iter().any(|member| member.claim == used.claim)));
    }

    /// Whether `node` has a current copy of every volume, and none is converted.
    pub fn can_switch_to(&self, node: &str) -> bool {
        self.members.iter().zip(&self.volumes).all(|(member, volume)| {
            member.layout.is_none()
                && volume_record::read(volume)
                    .is_some_and(|record| record.state == State::Paired && record.is_peer(node))
        })
    }

    /// Why `node` cannot hold the images, as a predicate for its name.
    pub fn image_obstacle(&self, node: &Node) -> Option<String> {
        let (support, mut bytes) = (NodeSupport::of(node), 0_u64);
        self.members.iter().zip(&self.volumes).find_map(|(member, volume)| {
            let layout = member.layout.unwrap_or_else(|| Layout::of(volume));
            if layout.is_image() {
                bytes = bytes.saturating_add(capacity(volume).value().unsigned_abs());
            }
            NodeSupport::obstacle(support.as_ref(), layout, bytes)
        })
    }

    /// Fails if stopping a pod would lose it or its volume.
    pub fn check_pods(&self, stays: bool) -> anyhow::Result<()> {
        for pod in &self.pods {
            let name = &pod.meta().name;
            match controller_of(pod.meta()) {
                None if is_scheduled(pod) => {
                    bail!("pod {name} has no controller to replace it: delete it, move the volume, and create it again")
                }
                Some(owner) if owner.kind == "DaemonSet" && !stays => {
                    bail!("pod {name} of a DaemonSet cannot leave its node")
                }
                _ => {}
            }
            for used in claims_of(pod).iter().filter(|used| used.is_ephemeral) {
                let is_member = self.members.iter().any(|member| member.claim == used.claim);
                ensure!(!is_member, "claim {} cannot move, because it is deleted with pod {name}", used.claim);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use objects::volume::PROVISIONED_BY;
    use proto::k8s::core::v1::{PersistentVolumeClaim, Volume};

    use super::*;

    fn pod(claims: [&str; 2]) -> Pod {
        let mut pod = Pod::default();
        let spec = pod.spec.get_or_insert_default();
        spec.node_name = "n1".into();
        for claim in claims {
            let mut volume = Volume::default();
            let source = volume.volume_source.get_or_insert_default();
            source.persistent_volume_claim.get_or_insert_default().claim_name = claim.into();
            spec.volumes.push(volume);
        }
        pod
    }

    #[test]
    fn claims_that_share_pods_move_together() {
        let mut inventory = Inventory::default();
        for name in ["a", "b", "c", "d"] {
            let (mut claim, mut volume) = (PersistentVolumeClaim::default(), PersistentVolume::default());
            let meta = claim.meta_mut();
            (meta.name, meta.uid) = (name.into(), name.into());
            local::set_location(&mut volume, &Node::default(), format!("/v/{name}"));
            volume.meta_mut().annotations.insert(PROVISIONED_BY.into(), local::PROVISIONER.into());
            volume.spec.as_mut().unwrap().claim_ref = Some(api_client::events::reference(&claim));
            inventory.claims.push(claim);
            inventory.volumes.push(volume);
        }
        let pods = [["b", "c"], ["a", "b"], ["c", "nfs"], ["nfs", "d"]].map(pod);
        let found = group(&inventory, &pods, "", "a").unwrap();
        assert_eq!(Vec::from_iter(found.members.iter().map(|member| member.claim.as_str())), ["a", "b", "c"]);
        assert!(found.check_pods(false).unwrap_err().to_string().contains("no controller"));
    }
}
