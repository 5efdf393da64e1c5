//! What explanations may ask of the cluster, and the answers.

use std::fmt;

use api_client::Target;
use proto::{
    Object,
    forestay::{
        api::v1::Change,
        node::v1::{DeletedPod, ListTrafficResponse, Observation, UsageSeries},
    },
};

use crate::object_ref::ObjectRef;

/// Something to read.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Query {
    /// One object; or all of a resource, in a namespace or everywhere.
    Objects(Target),
    /// The namespaced resources whose objects can be listed and deleted.
    Resources,
    /// The events about objects of this name.
    Events { namespace: String, name: String },
    /// The last lines of a container's log.
    Log { namespace: String, pod: String, container: String, is_previous: bool },
    /// The last lines of a running container's log, with their times.
    RecentLog { namespace: String, pod: String, container: String },
    /// The last lines of a log that a node has retained.
    DeletedLog { namespace: String, pod: String, uid: String, node: String, container: String, is_previous: bool },
    /// The deleted pods of a workload, or those with the name of a pod.
    DeletedPods(ObjectRef),
    /// A pod's sockets and cgroup counters.
    Observation { namespace: String, pod: String },
    /// The space that the claims of a namespace use.
    ClaimUsage { namespace: String },
    /// The requests of a route or, without a name, of all routes of its kind in the namespace.
    Traffic(ObjectRef),
    /// How a route responds now.
    RouteCheck(ObjectRef),
    /// The latest changes of an object, a resource or a namespace.
    Changes(Target),
    /// Whether a TCP port of a pod accepts connections: at its address, or at its localhost.
    Port { namespace: String, pod: String, port: i32, at_localhost: bool },
    /// A node's copies of replicated volumes.
    VolumeCopies { node: String },
    /// The addresses of a DNS name, as this machine resolves it.
    Host(String),
    /// Where a pod gets to.
    Reach { namespace: String, pod: String, destination: Destination },
}

/// Where a pod tries to get to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Destination {
    /// A name in the cluster's domain: `web.shop.svc`.
    Name(String),
    Port {
        address: String,
        port: i32,
    },
}

/// The answer to a [`Query`].
#[derive(Clone, Debug)]
pub enum QueryResult {
    Objects(Vec<Object>),
    Resources(Vec<Target>),
    VolumeCopies(Vec<proto::forestay::node::v1::VolumeCopy>),
    Log(String),
    Addresses(Vec<std::net::IpAddr>),
    DeletedPods(Vec<DeletedPod>),
    Observation(Observation),
    Usage(Vec<UsageSeries>),
    Traffic(ListTrafficResponse),
    Changes(Vec<Change>),
    /// Why nobody accepts the connection.
    Port(Result<(), String>),
    /// The addresses of a name, none for a port; or why the pod does not get there.
    Reach(Result<Vec<String>, String>),
}

impl fmt::Display for Query {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Objects(Target { resource, namespace, name, .. }) => {
                let name = if name.is_empty() { String::new() } else { format!("/{name}") };
                match namespace.as_str() {
                    "" => write!(out, "{resource}{name}"),
                    namespace => write!(out, "{resource}{name} in {namespace}"),
                }
            }
            Self::VolumeCopies { node } => write!(out, "the volumes on {node}"),
            Self::Resources => out.write_str("the list of resources"),
            Self::Events { namespace, .. } => write!(out, "events in {namespace}"),
            Self::Log { namespace, .. } | Self::RecentLog { namespace, .. } | Self::DeletedLog { namespace, .. } => {
                write!(out, "logs in {namespace}")
            }
            Self::DeletedPods(object) => write!(out, "deleted pods in {}", object.namespace),
            Self::ClaimUsage { namespace } => write!(out, "volume usage in {namespace}"),
            Self::Traffic(route) | Self::RouteCheck(route) => write!(out, "route traffic in {}", route.namespace),
            Self::Host(name) => write!(out, "the address of {name}"),
            Self::Changes(_) => out.write_str("the history"),
            Self::Port { namespace, .. } | Self::Observation { namespace, .. } => {
                write!(out, "pod ports in {namespace}")
            }
            Self::Reach { namespace, .. } => write!(out, "the pod network in {namespace}"),
        }
    }
}
