//! Which updates are heartbeats, and which requests could notice that one is not stored. Pure.

use apiserver_auth::attributes::Attributes;
use apiserver_kinds::AnyObject;
use objects::{
    annotation::{MEASURED_USE, RENEWED_BY},
    fencing,
};
use proto::{
    Kind, Resource,
    k8s::{coordination::v1::Lease, core::v1::Node},
};

pub(super) const NODE_LEASES: &str = "kube-node-lease";
const LEADER_LEASES: &str = fencing::NAMESPACE;
/// Each has a Lease of its name, and is the user `system:NAME`.
const ELECTED: [&str; 2] = fencing::LEASES;
const NODE_USER: &str = "system:node:";

/// The objects that carry heartbeats with one API server. A reader of one has no effect on the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Carrier {
    /// Those of scheduler and controllers.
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
    let is_own = namespace == LEADER_LEASES && elected(user) == Some(name);
    (is_own && object.as_kind::<Lease>().is_some()).then_some(OwnUpdate { carrier: Carrier::Leases, node })
}

/// Whether a Lease of this namespace and name is that of the node which `user` is.
pub(super) fn is_own_node_lease(user: &str, namespace: &str, name: &str) -> bool {
    namespace == NODE_LEASES && user.strip_prefix(NODE_USER) == Some(name)
}

/// Whether an update changes only what the next heartbeat replaces.
pub(super) fn is_heartbeat(new: &dyn AnyObject, old: &dyn AnyObject) -> bool {
    let clear_times = |node: &mut Node| objects::node::clear_heartbeat_times(node.status.get_or_insert_default());
    new.as_kind().zip(old.as_kind()).is_some_and(|(new, old)| is_renewal(new, old))
        || new.as_kind().zip(old.as_kind()).is_some_and(|(new, old)| is_same(new, old, clear_times))
}

/// Whether an update changes only times and measured usage. It may shorten a Lease, since the longer one in the store only makes a
/// candidate wait longer. So a leader whose renewals are late now and then causes one write, and not two each time.
pub(super) fn is_renewal(new: &Lease, old: &Lease) -> bool {
    let duration = |lease: &Lease| lease.spec.as_ref()?.lease_duration_seconds;
    duration(new) <= duration(old)
        && is_same(new, old, |lease| {
            lease
                .metadata
                .get_or_insert_default()
                .annotations
                .retain(|key, _| key != MEASURED_USE && key != RENEWED_BY);
            let spec = lease.spec.get_or_insert_default();
            (spec.renew_time, spec.lease_duration_seconds) = (None, None);
        })
}

pub(super) fn has_same_usage(new: &Lease, old: &Lease) -> bool {
    Kind::meta(new).annotations.get(MEASURED_USE) == Kind::meta(old).annotations.get(MEASURED_USE)
}

fn is_same<K: Resource + PartialEq>(new: &K, old: &K, clear_times: impl Fn(&mut K)) -> bool {
    let lasting = |object: &K| {
        let mut object = object.clone();
        K::meta_mut(&mut object).resource_version.clear();
        K::meta_mut(&mut object).managed_fields.clear();
        clear_times(&mut object);
        object
    };
    lasting(new) == lasting(old)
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
    // Leaders renew without reading. It is a candidate.
    let checks_a_lease = request.verb == "get" && carrier == Carrier::Leases;
    (!is_component || checks_a_lease).then_some(carrier)
}

/// Whether a request is for Leases that may be those of nodes.
pub(super) fn covers_node_leases(request: &Attributes<'_>) -> bool {
    (request.group, request.resource) == (Lease::GROUP, Lease::PLURAL) && matches!(request.namespace, "" | NODE_LEASES)
}

/// Whether the renewals of the nodes that a request names must be in the store before it runs.
pub(super) fn observes_node_leases(user: &str, request: &Attributes<'_>) -> bool {
    covers_node_leases(request)
        && match request.verb {
            "create" => false,
            "update" => !is_own_node_lease(user, request.namespace, request.name),
            // They fill their caches. The node controller asks for newer renewals, and in another process its watch counts.
            "list" | "watch" => elected(user).is_none(),
            _ => true,
        }
}

/// Whether the Lease of scheduler or controllers is among those named; an empty part means all.
fn covers_leases(namespace: &str, name: &str) -> bool {
    matches!(namespace, "" | LEADER_LEASES) && (name.is_empty() || ELECTED.contains(&name))
}

fn elected(user: &str) -> Option<&str> {
    user.strip_prefix("system:").filter(|name| ELECTED.contains(name))
}
