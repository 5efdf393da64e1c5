//! Which updates are heartbeats, and which requests could notice that one is not stored. Pure.

use apiserver_auth::attributes::Attributes;
use apiserver_kinds::AnyObject;
use objects::{
    annotation::{MEASURED_USE, RENEWED_BY},
    fencing,
};
use proto::{
    Resource,
    k8s::{coordination::v1::Lease, core::v1::Node},
};

const NODE_LEASES: &str = "kube-node-lease";
const LEADER_LEASES: &str = fencing::NAMESPACE;
/// Each has a Lease of its name, and is the user `system:NAME`.
const ELECTED: [&str; 2] = fencing::LEASES;
const NODE_USER: &str = "system:node:";

/// The kinds that carry heartbeats. A reader of one has no effect on the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Carrier {
    Leases,
    Nodes,
}

/// An update by the component that an object stands for.
pub(super) struct OwnUpdate<'a> {
    pub carrier: Carrier,
    /// `None` for scheduler and controllers.
    pub node: Option<&'a str>,
}

pub(super) fn own_update<'a>(user: &'a str, object: &dyn AnyObject) -> Option<OwnUpdate<'a>> {
    let (namespace, name) = (object.meta().namespace.as_str(), object.meta().name.as_str());
    let node = user.strip_prefix(NODE_USER);
    if object.as_kind::<Node>().is_some() {
        return (node == Some(name)).then_some(OwnUpdate { carrier: Carrier::Nodes, node });
    }
    let is_own = match namespace {
        NODE_LEASES => node == Some(name),
        LEADER_LEASES => elected(user) == Some(name),
        _ => false,
    };
    (is_own && object.as_kind::<Lease>().is_some()).then_some(OwnUpdate { carrier: Carrier::Leases, node })
}

/// Whether an update changes only what the next heartbeat replaces. It may shorten a Lease, since the longer one in the store
/// only makes a candidate wait longer. So a leader whose renewals are late now and then causes one write, and not two each time.
pub(super) fn is_heartbeat(new: &dyn AnyObject, old: &dyn AnyObject) -> bool {
    fn is_same<K: Resource + PartialEq>(pair: Option<(&K, &K)>, clear_times: fn(&mut K)) -> bool {
        let lasting = |object: &K| {
            let mut object = object.clone();
            K::meta_mut(&mut object).resource_version.clear();
            K::meta_mut(&mut object).managed_fields.clear();
            clear_times(&mut object);
            object
        };
        pair.is_some_and(|(new, old)| lasting(new) == lasting(old))
    }
    let duration = |lease: &Lease| lease.spec.as_ref()?.lease_duration_seconds;
    let leases = new.as_kind::<Lease>().zip(old.as_kind::<Lease>());
    is_same(leases.filter(|(new, old)| duration(new) <= duration(old)), |lease| {
        lease.metadata.get_or_insert_default().annotations.retain(|key, _| key != MEASURED_USE && key != RENEWED_BY);
        let spec = lease.spec.get_or_insert_default();
        (spec.renew_time, spec.lease_duration_seconds) = (None, None);
    }) || is_same(new.as_kind::<Node>().zip(old.as_kind::<Node>()), |node| {
        objects::node::clear_heartbeat_times(node.status.get_or_insert_default());
    })
}

/// Whether an update gives the Lease of a component to another holder.
pub(super) fn is_takeover(new: &dyn AnyObject, old: &dyn AnyObject) -> bool {
    fn holder(object: &dyn AnyObject) -> Option<&str> {
        object.as_kind::<Lease>()?.spec.as_ref()?.holder_identity.as_deref()
    }
    holder(new).is_some_and(|next| !next.is_empty() && Some(next) != holder(old))
        && covers_leases(&old.meta().namespace, &old.meta().name)
}

/// The heartbeats that must be in the store before a request runs.
pub(super) fn observed_by(user: &str, request: &Attributes<'_>) -> Option<Carrier> {
    let resource = (request.group, request.resource);
    let carrier = if resource == (Node::GROUP, Node::PLURAL) && matches!(request.subresource, "" | "status") {
        Carrier::Nodes
    } else if resource == (Lease::GROUP, Lease::PLURAL) && covers_leases(request.namespace, request.name) {
        Carrier::Leases
    } else {
        return None;
    };
    let is_component = elected(user).is_some() || user.starts_with(NODE_USER) || user == "system:kube-proxy";
    // Leaders and kubelets renew without reading. It is a candidate, or a node that checks its health in an upgrade.
    let checks_a_lease = request.verb == "get" && carrier == Carrier::Leases;
    (!is_component || checks_a_lease).then_some(carrier)
}

/// Whether the Lease of a component is among those named; an empty part means all.
fn covers_leases(namespace: &str, name: &str) -> bool {
    matches!(namespace, "" | NODE_LEASES)
        || (namespace == LEADER_LEASES && (name.is_empty() || ELECTED.contains(&name)))
}

fn elected(user: &str) -> Option<&str> {
    user.strip_prefix("system:").filter(|name| ELECTED.contains(name))
}
