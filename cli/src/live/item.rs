//! [`Item`]: an object of the cluster as a row of a table. Pure.

use std::sync::Arc;

use api_client::{Target, events::WARNING, target};
use model::table;
use objects::{
    condition,
    pod::{self, phase},
    reason,
    resources::{Amount, Resources},
    selector::Labels,
};
use prost::Message as _;
use proto::{
    Kind,
    k8s::{
        apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
        batch::v1::{CronJob, Job},
        core::v1::{Event, Namespace, Node, Pod, PodTemplateSpec, ReplicationController},
        meta::v1::ObjectMeta,
    },
};

use super::rollout;
use crate::{output::usage, resource, session};

/// The tables, in the order of their tabs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tab {
    Nodes,
    Workloads,
    Pods,
    Events,
}

/// How a row is doing, for its colour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Health {
    #[default]
    Healthy,
    Progressing,
    Failing,
    Finished,
}

pub struct Column {
    pub title: &'static str,
    /// Where there is no room, columns of the highest rank are left out first; never those of rank 0.
    pub rank: u8,
    /// Whether the filter looks into it.
    is_searched: bool,
}

const fn text(title: &'static str, rank: u8) -> Column {
    Column { title, rank, is_searched: true }
}

const fn number(title: &'static str, rank: u8) -> Column {
    Column { title, rank, is_searched: false }
}

const NODES: &[Column] = &[
    text("NAME", 0),
    text("STATUS", 0),
    text("ROLES", 3),
    number("PODS", 2),
    number("CPU", 1),
    number("MEMORY", 1),
    number("AGE", 4),
    text("VERSION", 5),
];
const WORKLOADS: &[Column] = &[
    text("NAME", 0),
    number("READY", 0),
    text("ROLLOUT", 1),
    number("REVISION", 5),
    text("IMAGES", 4),
    number("AGE", 3),
];
const PODS: &[Column] = &[
    text("NAME", 0),
    number("READY", 1),
    text("STATUS", 0),
    number("RESTARTS", 2),
    number("CPU", 3),
    number("MEMORY", 3),
    number("AGE", 4),
    text("NODE", 5),
];
const EVENTS: &[Column] =
    &[number("LAST SEEN", 0), text("TYPE", 3), text("REASON", 1), text("OBJECT", 0), text("MESSAGE", 0)];

impl Tab {
    pub const ALL: [Self; 4] = [Self::Nodes, Self::Workloads, Self::Pods, Self::Events];

    /// Where objects of a kind are listed; namespaces are in the chooser.
    pub fn of(kind: &str) -> Option<Self> {
        match kind {
            Node::KIND => Some(Self::Nodes),
            Pod::KIND => Some(Self::Pods),
            Event::KIND => Some(Self::Events),
            Namespace::KIND => None,
            _ => Some(Self::Workloads),
        }
    }

    pub fn title(self) -> &'static str {
        match self {
            Self::Nodes => "Nodes",
            Self::Workloads => "Workloads",
            Self::Pods => "Pods",
            Self::Events => "Events",
        }
    }

    pub fn columns(self) -> &'static [Column] {
        match self {
            Self::Nodes => NODES,
            Self::Workloads => WORKLOADS,
            Self::Pods => PODS,
            Self::Events => EVENTS,
        }
    }
}

/// Names an object. Ordered as tables are.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub namespace: String,
    pub name: String,
    pub kind: &'static str,
}

/// An object, its address for requests, and its name for people.
#[derive(Clone, Debug, PartialEq)]
pub struct Subject {
    pub key: Key,
    pub target: Target,
}

impl Subject {
    /// `pod/web -n shop`
    pub fn title(&self) -> String {
        let namespace = match self.target.namespace.as_str() {
            "" => String::new(),
            namespace => format!(" -n {namespace}"),
        };
        format!("{}/{}{namespace}", self.key.kind.to_lowercase(), self.key.name)
    }
}

/// What is known of an object besides itself.
#[derive(Clone, Debug, Default)]
pub struct Measured {
    pub usage: Option<Resources>,
    /// Pods on a node.
    pub pods: usize,
    /// What keeps the pods of a workload from running.
    pub trouble: Option<String>,
}

macro_rules! items {
    ($($kind:ident,)*) => {
        #[derive(Clone, Debug)]
        pub enum Item { $($kind(Arc<$kind>),)* }

        impl Item {
            pub fn meta(&self) -> &ObjectMeta {
                match self { $(Self::$kind(object) => Kind::meta(&**object),)* }
            }

            fn kind(&self) -> &'static str {
                match self { $(Self::$kind(_) => $kind::KIND,)* }
            }

            fn target(&self) -> Target {
                let meta = self.meta();
                match self { $(Self::$kind(_) => target::<$kind>(&meta.namespace, &meta.name),)* }
            }

            /// The cells that `stay get` prints.
            fn printed(&self, now: i64) -> Vec<String> {
                let (printer, raw) = match self {
                    $(Self::$kind(object) => (table::printer($kind::API_VERSION, $kind::KIND), object.encode_to_vec()),)*
                };
                let row = printer.row(&raw, now).unwrap_or_default();
                row.cells.iter().map(ToString::to_string).collect()
            }
        }

        $(impl From<Arc<$kind>> for Item {
            fn from(object: Arc<$kind>) -> Self {
                Self::$kind(object)
            }
        })*
    };
}

items! {
    Node, Namespace, Pod, Event, Deployment, StatefulSet, DaemonSet, ReplicaSet, ReplicationController, Job, CronJob,
}

impl Item {
    pub fn key(&self) -> Key {
        let meta = self.meta();
        Key { namespace: meta.namespace.clone(), name: meta.name.clone(), kind: self.kind() }
    }

    /// What its details are about: for an event, the object that it tells of.
    pub fn subject(&self) -> Option<Subject> {
        let Self::Event(event) = self else { return Some(Subject { key: self.key(), target: self.target() }) };
        let object = event.involved_object.as_ref()?;
        let info = resource::of_kind(&object.api_version, &object.kind)?;
        let target = session::target(info, &object.namespace, &object.name);
        let key =
            Key { namespace: target.namespace.clone(), name: target.name.clone(), kind: info.resource.kind.as_str() };
        Some(Subject { key, target })
    }

    /// One text for each column of its table.
    pub fn cells(&self, now: i64, measured: &Measured) -> Vec<String> {
        let mut printed = self.printed(now);
        let mut cell = |at: usize| printed.get_mut(at).map(std::mem::take).unwrap_or_default();
        let used = |resource: &str, shown: fn(Amount) -> String| {
            measured.usage.as_ref().map_or_else(|| "-".to_owned(), |usage| shown(usage.get(resource)))
        };
        match self {
            Self::Node(node) => {
                let available = node.status.as_ref().map(|status| Resources::of(&status.allocatable));
                let available = available.unwrap_or_default();
                let share = |resource: &str, shown: fn(Amount) -> String| match &measured.usage {
                    Some(usage) => {
                        let percent = usage.get(resource).percent_of(available.get(resource));
                        format!("{} {percent}%", shown(usage.get(resource)))
                    }
                    None => "-".to_owned(),
                };
                let (cpu, memory) = (share("cpu", usage::cpu), share("memory", usage::memory));
                let status = [cell(1)].into_iter().chain(pressures(node)).collect::<Vec<_>>().join(",");
                vec![cell(0), status, cell(2), measured.pods.to_string(), cpu, memory, cell(3), cell(4)]
            }
            Self::Pod(_) => {
                let (cpu, memory) = (used("cpu", usage::cpu), used("memory", usage::small_memory));
                vec![cell(0), cell(1), cell(2), cell(3), cpu, memory, cell(4), cell(6)]
            }
            Self::Event(_) => {
                let last = match cell(8) {
                    count if count == "1" => cell(0),
                    count => format!("{} (x{count})", cell(0)),
                };
                vec![last, cell(1), cell(2), cell(3), cell(6).replace('\n', " ")]
            }
            Self::Namespace(_) => vec![cell(0)],
            workload => {
                let (rollout, meta) = (rollout::of(workload), workload.meta());
                let name = format!("{}/{}", workload.kind().to_lowercase(), meta.name);
                let ready = format!("{}/{}", rollout.ready, rollout.desired);
                let age = table::age(meta.creation_timestamp.as_ref(), now);
                let text = measured.trouble.clone().unwrap_or_else(|| rollout.text.replace('\n', " "));
                vec![name, ready, text, rollout.revision, workload.images(), age]
            }
        }
    }

    /// How it is doing, by the cells of its row.
    pub fn health(&self, cells: &[String]) -> Health {
        match self {
            Self::Node(_) => match cells.get(1).map(String::as_str) {
                Some(condition::READY) => Health::Healthy,
                Some(status) if status.starts_with("Ready,") => Health::Progressing,
                _ => Health::Failing,
            },
            Self::Pod(pod) => pod_health(pod, cells),
            Self::Event(event) if event.r#type == WARNING => Health::Failing,
            Self::Event(_) | Self::Namespace(_) => Health::Healthy,
            workload => rollout::of(workload).health,
        }
    }

    /// What the filter looks through, in lower case.
    pub fn searched(&self, cells: &[String]) -> String {
        let columns = Tab::of(self.kind()).map(Tab::columns).unwrap_or_default();
        let found = columns.iter().zip(cells).filter(|(column, _)| column.is_searched).map(|(_, cell)| cell.as_str());
        [self.meta().namespace.as_str()].into_iter().chain(found).collect::<Vec<_>>().join(" ").to_lowercase()
    }

    /// Which pods a workload has.
    pub fn selector(&self) -> Option<Labels> {
        let selector = match self {
            Self::Deployment(one) => one.spec.as_ref()?.selector.as_ref(),
            Self::StatefulSet(one) => one.spec.as_ref()?.selector.as_ref(),
            Self::DaemonSet(one) => one.spec.as_ref()?.selector.as_ref(),
            Self::ReplicaSet(one) => one.spec.as_ref()?.selector.as_ref(),
            Self::Job(one) => one.spec.as_ref()?.selector.as_ref(),
            Self::ReplicationController(one) => return Some(Labels::exactly(&one.spec.as_ref()?.selector)),
            Self::Node(_) | Self::Namespace(_) | Self::Pod(_) | Self::Event(_) | Self::CronJob(_) => return None,
        };
        Labels::of(selector).ok()
    }

    fn template(&self) -> Option<&PodTemplateSpec> {
        match self {
            Self::Deployment(one) => one.spec.as_ref()?.template.as_ref(),
            Self::StatefulSet(one) => one.spec.as_ref()?.template.as_ref(),
            Self::DaemonSet(one) => one.spec.as_ref()?.template.as_ref(),
            Self::ReplicaSet(one) => one.spec.as_ref()?.template.as_ref(),
            Self::ReplicationController(one) => one.spec.as_ref()?.template.as_ref(),
            Self::Job(one) => one.spec.as_ref()?.template.as_ref(),
            Self::CronJob(one) => one.spec.as_ref()?.job_template.as_ref()?.spec.as_ref()?.template.as_ref(),
            Self::Node(_) | Self::Namespace(_) | Self::Pod(_) | Self::Event(_) => None,
        }
    }

    fn images(&self) -> String {
        let spec = self.template().and_then(|template| template.spec.as_ref());
        let containers = spec.into_iter().flat_map(|spec| &spec.containers);
        containers.map(|container| container.image.as_str()).collect::<Vec<_>>().join(",")
    }
}

/// Conditions that say that a node lacks something.
fn pressures(node: &Node) -> impl Iterator<Item = String> {
    let conditions = node.status.iter().flat_map(|status| &status.conditions);
    conditions
        .filter(|condition| condition.r#type != condition::READY && condition.status == condition::TRUE)
        .map(|condition| condition.r#type.clone())
}

fn pod_health(pod: &Pod, cells: &[String]) -> Health {
    let [_, ready, status, ..] = cells else { return Health::Failing };
    let is_ready = ready.split_once('/').is_some_and(|(ready, total)| ready == total);
    let is_unschedulable = pod::status(pod)
        .conditions
        .iter()
        .any(|condition| condition.r#type == condition::POD_SCHEDULED && condition.reason == reason::UNSCHEDULABLE);
    match status.as_str() {
        _ if pod::phase(pod) == pod::phase::SUCCEEDED => Health::Finished,
        phase::RUNNING if is_ready => Health::Healthy,
        phase::PENDING if is_unschedulable => Health::Failing,
        phase::RUNNING | phase::PENDING | reason::CONTAINER_CREATING | reason::POD_INITIALIZING => Health::Progressing,
        "Terminating" => Health::Progressing, // literal: kubectl's word for a deleted pod
        // Init:1/3
        status if status.starts_with("Init:") && status.contains('/') => Health::Progressing,
        _ => Health::Failing,
    }
}
