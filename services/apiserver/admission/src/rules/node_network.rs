//! A node may not give itself the pod addresses or the WireGuard key of another one. With the first it would receive that
//! node's traffic, with the second it would cut that node off.

use apiserver_kinds::AnyObject;
use apiserver_request::{status_error::Result, user::node_of};
use apiserver_storage::keys;
use objects::{
    annotation::{REPLICATION_KEY, WIREGUARD_KEY},
    ip_family::Cidrs,
};
use prost::Message;
use proto::k8s::core::v1::Node;

use crate::{cache::list_all, rule::Attempt};

/// What no two nodes may share.
#[derive(Default)]
struct Claims {
    /// Each with its annotation.
    keys: Vec<(&'static str, String)>,
    pod_cidrs: Vec<Cidrs>,
}

impl Claims {
    fn of(node: &Node) -> Self {
        let cidrs = node.spec.iter().flat_map(|spec| spec.pod_cidrs.iter().chain([&spec.pod_cidr]));
        let key = |name: &'static str| Some((name, node.metadata.as_ref()?.annotations.get(name)?.clone()));
        Self {
            keys: [WIREGUARD_KEY, REPLICATION_KEY].into_iter().filter_map(key).collect(),
            pod_cidrs: cidrs.filter_map(|cidr| cidr.parse().ok()).collect(),
        }
    }

    /// What a node adds to its own by this write, if anything.
    fn added(attempt: &Attempt<'_>, object: &dyn AnyObject) -> Option<Self> {
        let node = object.as_kind::<Node>()?;
        node_of(attempt.state)?;
        let (mut new, old) = (Self::of(node), attempt.old_as::<Node>().map(Self::of).unwrap_or_default());
        new.keys.retain(|key| !old.keys.contains(key));
        // A status update does not write the spec.
        new.pod_cidrs.retain(|cidr| attempt.target.subresource != "status" && !old.pod_cidrs.contains(cidr));
        (!new.keys.is_empty() || !new.pod_cidrs.is_empty()).then_some(new)
    }

    /// The field that conflicts with those of `other`.
    fn conflict(&self, other: &Self) -> Option<String> {
        if let Some((name, _)) = self.keys.iter().find(|key| other.keys.contains(key)) {
            return Some(format!("the annotation {name} duplicates the key"));
        }
        let cidr = self.pod_cidrs.iter().find(|own| other.pod_cidrs.iter().any(|taken| own.overlaps(taken)))?;
        Some(format!("spec.podCIDRs {cidr} overlaps the pod CIDR"))
    }
}

pub(super) fn applies(attempt: &Attempt<'_>, object: &dyn AnyObject) -> bool {
    Claims::added(attempt, object).is_some()
}

/// Reads all Nodes from the store, as a cache may be behind. A kubelet causes that once per boot of its machine.
pub(super) async fn validate(attempt: &Attempt<'_>, object: &dyn AnyObject) -> Result<()> {
    let Some(added) = Claims::added(attempt, object) else { return Ok(()) };
    let (entries, _) = list_all(&attempt.cluster.objects, &keys::resource_prefix(attempt.info), 0).await?;
    for other in entries.into_iter().filter_map(|entry| Node::decode(entry.raw).ok()) {
        let name = &proto::Kind::meta(&other).name;
        if *name != object.meta().name
            && let Some(conflict) = added.conflict(&Claims::of(&other))
        {
            return Err(attempt.forbid(
                object,
                &format!("{conflict} of node {name:?}: delete that Node if its machine no longer exists"),
            ));
        }
    }
    Ok(())
}
