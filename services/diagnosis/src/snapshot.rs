//! [`Snapshot`]: what is known of the cluster.
//!
//! An explanation asks it for objects. What it does not have, it notes as missing: [`crate::read`] reads that, and lets
//! the explanation begin again. So only what the answer needs is read.

pub mod cluster;
mod evidence;
mod redaction;
mod traffic;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::{Arc, OnceLock},
};

use api_client::{DynamicObject, Error, Target, events::WARNING, target, target_of};
use parking_lot::Mutex;
use proto::{
    Kind, Object, ObjectError, Resource,
    codec::schema,
    k8s::{
        admissionregistration::v1::{MutatingWebhookConfiguration, ValidatingWebhookConfiguration},
        apiextensions::v1::CustomResourceDefinition,
        apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
        autoscaling::v2::HorizontalPodAutoscaler,
        batch::v1::{CronJob, Job},
        coordination::v1::Lease,
        core::v1::{
            ConfigMap, Event, LimitRange, Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod,
            ReplicationController, ResourceQuota, Secret, Service, ServiceAccount,
        },
        discovery::v1::EndpointSlice,
        meta::v1::ObjectMeta,
        networking::v1::{Ingress, IngressClass, NetworkPolicy},
        policy::v1::PodDisruptionBudget,
        resource::v1::{DeviceClass, DeviceTaintRule, ResourceClaim, ResourceSlice},
        scheduling::v1::PriorityClass,
        storage::v1::{CsiDriver, CsiNode, CsiStorageCapacity, StorageClass},
    },
};
use scheduler::explain::Snapshot as SchedulerSnapshot;

use crate::{
    query::{Destination, Query, QueryResult},
    report::ObjectRef,
};

const TIMED_OUT: &str = "timed out";

/// Whether an object exists.
#[derive(Clone, Copy, Debug)]
pub enum Found<'a, K> {
    Present(&'a K),
    Absent,
    /// It was not read, or may not be.
    Unknown,
}

impl<'a, K> Found<'a, K> {
    pub fn present(self) -> Option<&'a K> {
        if let Self::Present(object) = self { Some(object) } else { None }
    }

    pub fn is_absent(&self) -> bool {
        matches!(self, Self::Absent)
    }
}

/// Objects by namespace and name.
type Table<K> = BTreeMap<(String, String), Arc<K>>;

/// A kind that explanations look into.
pub trait Stored: Resource {
    fn table(tables: &Tables) -> &Table<Self>;
    fn table_mut(tables: &mut Tables) -> &mut Table<Self>;
}

macro_rules! tables {
    ($($field:ident: $kind:ty,)*) => {
        /// The objects of these kinds, decoded.
        #[derive(Clone, Default)]
        pub struct Tables {
            $($field: Table<$kind>,)*
        }

        impl Tables {
            /// Returns whether the object is of one of these kinds.
            fn insert(&mut self, object: &Object) -> Result<bool, ObjectError> {
                match object.arm {
                    $(<$kind as Kind>::ARM => insert(&mut self.$field, object)?,)*
                    _ => return Ok(false),
                }
                Ok(true)
            }

            /// The metadata of all objects of a resource.
            fn metadata(&self, group: &str, plural: &str) -> Vec<(ObjectRef, &ObjectMeta)> {
                $(if (<$kind as Resource>::GROUP, <$kind as Resource>::PLURAL) == (group, plural) {
                    return self.$field.values().map(|object| (ObjectRef::of(&**object), object.meta())).collect();
                })*
                Vec::new()
            }
        }

        $(impl Stored for $kind {
            fn table(tables: &Tables) -> &Table<Self> {
                &tables.$field
            }

            fn table_mut(tables: &mut Tables) -> &mut Table<Self> {
                &mut tables.$field
            }
        })*
    };
}

tables! {
    accounts: ServiceAccount,
    autoscalers: HorizontalPodAutoscaler,
    budgets: PodDisruptionBudget,
    claims: PersistentVolumeClaim,
    classes: StorageClass,
    config_maps: ConfigMap,
    csi_capacities: CsiStorageCapacity,
    csi_drivers: CsiDriver,
    csi_nodes: CsiNode,
    cron_jobs: CronJob,
    daemon_sets: DaemonSet,
    definitions: CustomResourceDefinition,
    deployments: Deployment,
    device_classes: DeviceClass,
    device_taint_rules: DeviceTaintRule,
    endpoint_slices: EndpointSlice,
    events: Event,
    ingress_classes: IngressClass,
    ingresses: Ingress,
    jobs: Job,
    leases: Lease,
    limit_ranges: LimitRange,
    mutating_webhooks: MutatingWebhookConfiguration,
    namespaces: Namespace,
    network_policies: NetworkPolicy,
    nodes: Node,
    pods: Pod,
    priority_classes: PriorityClass,
    quotas: ResourceQuota,
    replica_sets: ReplicaSet,
    replication_controllers: ReplicationController,
    resource_claims: ResourceClaim,
    resource_slices: ResourceSlice,
    secrets: Secret,
    services: Service,
    stateful_sets: StatefulSet,
    validating_webhooks: ValidatingWebhookConfiguration,
    volumes: PersistentVolume,
}

fn insert<K: Kind>(table: &mut Table<K>, object: &Object) -> Result<(), ObjectError> {
    let decoded: K = object.decode_as()?;
    let meta = decoded.meta();
    table.insert((meta.namespace.clone(), meta.name.clone()), Arc::new(decoded));
    Ok(())
}

/// What is known of the cluster at one time.
#[derive(Default)]
pub struct Snapshot {
    /// Seconds since 1970.
    pub now: i64,
    /// The voters of the store by name, each with whether it responds. Empty if they are not known.
    pub voters: BTreeMap<String, bool>,
    tables: Tables,
    /// Objects of all other kinds, by group, resource, namespace and name.
    others: BTreeMap<[String; 4], Arc<DynamicObject>>,
    resources: Vec<Target>,
    /// Results that are not objects, such as logs and the history.
    results: HashMap<Query, QueryResult>,
    /// The uids of the deleted pods among the results.
    deleted: HashSet<String>,
    /// The uids of the running pods whose nodes were asked about them.
    examined: Arc<Mutex<HashSet<String>>>,
    /// What was read; or why it could not be, which is empty where the user may not read it.
    answers: HashMap<Query, Result<(), String>>,
    /// What explanations have asked for in vain; also those of copies.
    missing: Arc<Mutex<HashSet<Query>>>,
    /// What was read, and could not be understood.
    unusable: Arc<Mutex<BTreeSet<String>>>,
    /// Nothing else exists.
    is_whole: bool,
    /// Nothing that containers have printed is known.
    is_redacted: bool,
    /// Namespaced resources are not listed across all namespaces.
    is_confined: bool,
    is_for_release: bool,
    checks_routes: bool,
    /// Whether ports of pods are tried, and the network from them.
    tries_ports: bool,
    /// Namespace and name of the pod from which Services are tried; without one, any that may.
    client: Option<(String, String)>,
    cluster: OnceLock<Option<SchedulerSnapshot>>,
}

/// Reading.
impl Snapshot {
    /// Without any knowledge.
    pub fn unread(now: i64) -> Self {
        Self { now, ..Self::default() }
    }

    /// Lets explanations connect to ports of pods.
    #[must_use]
    pub fn trying_ports(self) -> Self {
        Self { tries_ports: true, ..self }
    }

    /// Makes explanations work as for a user who cannot list objects across namespaces.
    pub(crate) fn confine(&mut self) {
        self.is_confined = true;
    }

    /// Lets explanations try Services from this pod.
    #[must_use]
    pub fn from_pod(self, namespace: &str, name: &str) -> Self {
        Self { client: Some((namespace.to_owned(), name.to_owned())), ..self }
    }

    /// A whole cluster: what is not among these objects does not exist. Logs and ports are as [`Self::answer`] says, or
    /// not known.
    ///
    /// # Errors
    /// An object cannot be decoded.
    pub fn whole<'a>(now: i64, objects: impl IntoIterator<Item = (&'a Target, &'a Object)>) -> Result<Self, Error> {
        let mut snapshot = Self { now, is_whole: true, ..Self::default() };
        for (target, object) in objects {
            snapshot.insert(target, object)?;
            let resource = Target { namespace: String::new(), name: String::new(), ..target.clone() };
            if !target.namespace.is_empty() && !snapshot.resources.contains(&resource) {
                snapshot.resources.push(resource);
            }
        }
        Ok(snapshot)
    }

    /// Adds the answer to a query.
    ///
    /// # Errors
    /// An object cannot be decoded.
    pub fn answer(&mut self, query: Query, answer: Result<QueryResult, Error>) -> Result<(), Error> {
        let known = match answer {
            Ok(QueryResult::Objects(objects)) => {
                if let Query::Objects(target) = &query {
                    objects.iter().try_for_each(|object| self.insert(target, object))?;
                } else {
                    let events = target::<Event>("", "");
                    objects.iter().try_for_each(|object| self.insert(&events, object))?;
                }
                Ok(())
            }
            Ok(QueryResult::Resources(resources)) => {
                self.resources = resources;
                Ok(())
            }
            Ok(result) => {
                if let QueryResult::DeletedPods(pods) = &result {
                    let uids = pods.iter().filter_map(|one| Some(one.pod.as_ref()?.meta().uid.clone()));
                    // A node records a pod shortly before its object is removed.
                    self.deleted.extend(uids.filter(|uid| self.tables.pods.values().all(|pod| pod.meta().uid != *uid)));
                }
                self.results.insert(query.clone(), result);
                Ok(())
            }
            // A resource that the server does not have has no objects.
            Err(error) if error.is_not_found() => Ok(()),
            Err(error) if error.is_forbidden() => Err(String::new()),
            Err(error) if error.status().code == 504 => Err(TIMED_OUT.to_owned()),
            Err(error) => Err(error.to_string()),
        };
        self.answers.insert(query, known);
        self.cluster = OnceLock::new();
        Ok(())
    }

    fn insert(&mut self, target: &Target, object: &Object) -> Result<(), Error> {
        if self.is_redacted && object.arm == Pod::ARM {
            let mut pod = object.decode_as()?;
            redaction::pod(&mut pod);
            self.put(pod);
        } else if self.is_redacted && object.arm == Event::ARM {
            let mut event = object.decode_as()?;
            redaction::event(&mut event);
            self.put(event);
        } else if !self.tables.insert(object)? {
            let object = DynamicObject::of(object)?;
            let (namespace, name) = (object.metadata.namespace.clone(), object.metadata.name.clone());
            self.others.insert([target.group.clone(), target.resource.clone(), namespace, name], Arc::new(object));
        }
        Ok(())
    }

    /// Adds or replaces an object, as if it were read.
    pub fn put<K: Stored>(&mut self, object: K) {
        let key = (object.meta().namespace.clone(), object.meta().name.clone());
        K::table_mut(&mut self.tables).insert(key, Arc::new(object));
        self.cluster = OnceLock::new();
    }

    pub fn remove<K: Stored>(&mut self, namespace: &str, name: &str) {
        K::table_mut(&mut self.tables).remove(&(namespace.to_owned(), name.to_owned()));
        self.cluster = OnceLock::new();
    }

    /// A copy with the same knowledge, to change.
    pub fn copy(&self) -> Self {
        Self {
            now: self.now,
            voters: self.voters.clone(),
            tables: self.tables.clone(),
            others: self.others.clone(),
            resources: self.resources.clone(),
            results: self.results.clone(),
            deleted: self.deleted.clone(),
            examined: self.examined.clone(),
            answers: self.answers.clone(),
            is_whole: self.is_whole,
            is_redacted: self.is_redacted,
            is_confined: self.is_confined,
            is_for_release: self.is_for_release,
            checks_routes: self.checks_routes,
            tries_ports: self.tries_ports,
            client: self.client.clone(),
            missing: self.missing.clone(),
            unusable: self.unusable.clone(),
            cluster: OnceLock::new(),
        }
    }

    /// Takes what explanations have asked for in vain.
    pub fn take_missing(&self) -> HashSet<Query> {
        std::mem::take(&mut *self.missing.lock())
    }

    /// Whether more is to be read, after which explanations begin again.
    pub fn is_incomplete(&self) -> bool {
        !self.missing.lock().is_empty()
    }

    /// What could not be read, in words.
    pub fn unreadable(&self) -> Vec<String> {
        let unreadable =
            self.answers.iter().filter_map(|(query, answer)| match (query, answer.as_ref().err()?.as_str()) {
                (Query::Objects(_) | Query::Resources | Query::Events { .. } | Query::RecentLog { .. }, "") => {
                    Some(query.to_string())
                }
                (Query::Objects(_) | Query::Resources | Query::Events { .. }, reason) => {
                    Some(format!("{query} ({reason})"))
                }
                (Query::Log { .. } | Query::RecentLog { .. } | Query::Observation { .. }, TIMED_OUT) => {
                    Some(format!("{query} ({TIMED_OUT})"))
                }
                (Query::Log { .. }, "") => Some(query.to_string()),
                // Not every node, container or version provides the other evidence.
                _ => None,
            });
        unreadable.chain(self.unusable.lock().clone()).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The queries that the user has no permission for.
    pub fn forbidden(&self) -> impl Iterator<Item = &Query> {
        self.answers.iter().filter(|(_, answer)| answer.as_ref().is_err_and(String::is_empty)).map(|(query, _)| query)
    }

    /// Adds to [`Self::unreadable`].
    pub fn note_unusable(&self, what: &str) {
        self.unusable.lock().insert(what.to_owned());
    }
}

/// Asking.
impl Snapshot {
    /// Whether the answer to a query is known; notes it as missing if it was not read.
    fn is_known(&self, query: Query) -> bool {
        if self.is_whole {
            return true;
        }
        let wider = match &query {
            Query::Objects(target) if self.is_confined && spans_namespaces(target) => return false,
            Query::Objects(target) => {
                let all = Target { name: String::new(), ..target.clone() };
                vec![Query::Objects(Target { namespace: String::new(), ..all.clone() }), Query::Objects(all)]
            }
            Query::Events { namespace, .. } => {
                [namespace.as_str(), ""].map(|namespace| Query::Objects(target::<Event>(namespace, ""))).into()
            }
            _ => Vec::new(),
        };
        if wider.iter().any(|wider| self.answers.get(wider) == Some(&Ok(()))) {
            return true;
        }
        match self.answers.get(&query) {
            Some(answer) => answer.is_ok(),
            None => {
                self.missing.lock().insert(query);
                false
            }
        }
    }

    pub fn get<K: Stored>(&self, namespace: &str, name: &str) -> Found<'_, K> {
        let key = (if K::NAMESPACED { namespace.to_owned() } else { String::new() }, name.to_owned());
        if let Some(object) = K::table(&self.tables).get(&key) {
            return Found::Present(object);
        }
        let is_known = self.is_known(Query::Objects(target::<K>(namespace, name)));
        if is_known { Found::Absent } else { Found::Unknown }
    }

    /// All objects of a kind in a namespace ("" for all); `None` if they are not known.
    pub fn list<K: Stored>(&self, namespace: &str) -> Option<Vec<&Arc<K>>> {
        let is_known = self.is_known(Query::Objects(target::<K>(namespace, "")));
        let in_namespace = |object: &&Arc<K>| namespace.is_empty() || object.meta().namespace == namespace;
        is_known.then(|| K::table(&self.tables).values().filter(in_namespace).collect())
    }

    /// An object of any other kind.
    pub fn other(&self, target: &Target) -> Option<&DynamicObject> {
        let Target { group, resource, namespace, name, .. } = target;
        let key = [group, resource, namespace, name].map(String::clone);
        let found = self.others.get(&key).map(|object| &**object);
        if found.is_none() {
            self.is_known(Query::Objects(target.clone()));
        }
        found
    }

    /// The resources that a namespace may have objects of.
    pub fn resources(&self) -> &[Target] {
        self.is_known(Query::Resources);
        &self.resources
    }

    /// The metadata of the objects of any resource: all that have the target's namespace and name, where it has these.
    pub fn metadata(&self, target: &Target) -> Vec<(ObjectRef, &ObjectMeta)> {
        self.is_known(Query::Objects(target.clone()));
        let others = self.others.iter().filter(|(key, _)| key[0] == target.group && key[1] == target.resource);
        let named = |object: &DynamicObject| {
            ObjectRef::new(&object.api_version, &object.kind, &object.metadata.namespace, &object.metadata.name)
        };
        let others = others.map(|(_, object)| (named(object), &object.metadata));
        let all = self.tables.metadata(&target.group, &target.resource).into_iter().chain(others);
        let is_meant = |wanted: &str, found: &str| wanted.is_empty() || wanted == found;
        all.filter(|(_, meta)| is_meant(&target.namespace, &meta.namespace) && is_meant(&target.name, &meta.name))
            .collect()
    }

    /// The events about an object, the newest first.
    pub fn events(&self, kind: &str, namespace: &str, name: &str, uid: &str) -> Vec<&Event> {
        // Events of cluster-scoped objects are in the namespace `default`.
        let place = if namespace.is_empty() { "default" } else { namespace };
        if !self.is_known(Query::Events { namespace: place.to_owned(), name: name.to_owned() }) {
            return Vec::new();
        }
        let is_about = |event: &&Event| {
            event.involved_object.as_ref().is_some_and(|object| {
                // Events of nodes have the name as uid.
                let is_same = object.uid.is_empty() || uid.is_empty() || object.uid == uid || object.uid == name;
                object.kind == kind && object.name == name && object.namespace == namespace && is_same
            })
        };
        let mut events: Vec<&Event> = self.tables.events.values().map(|event| &**event).filter(is_about).collect();
        events.sort_by_key(|event| std::cmp::Reverse(last_seen(event)));
        events
    }

    /// The last warning about an object that has one of these reasons; of any reason if there are none.
    pub fn warning<K: Kind>(&self, object: &K, reasons: &[&str]) -> Option<&Event> {
        let meta = object.meta();
        let events = self.events(K::KIND, &meta.namespace, &meta.name, &meta.uid);
        let is_such = |event: &&Event| reasons.is_empty() || reasons.contains(&event.reason.as_str());
        events.into_iter().filter(|event| event.r#type == WARNING).find(is_such)
    }

    /// A result that is not an object. If there is none, `may_ask` records the query as missing.
    fn result(&self, query: Query, may_ask: bool) -> Option<&QueryResult> {
        let has_output = matches!(
            query,
            Query::Log { .. } | Query::RecentLog { .. } | Query::DeletedLog { .. } | Query::DeletedPods(_)
        );
        if self.is_redacted && has_output {
            return None;
        }
        if self.is_for_release && matches!(query, Query::RecentLog { .. }) {
            return None;
        }
        let known = self.results.get(&query);
        if known.is_none() && may_ask {
            self.is_known(query);
        }
        known
    }

    /// The last lines of a container's log; `None` if it cannot be read.
    pub fn log(&self, pod: &Pod, container: &str, is_previous: bool) -> Option<&str> {
        let (namespace, name) = (pod.meta().namespace.clone(), pod.meta().name.clone());
        let container = container.to_owned();
        let query = match self.is_deleted(pod) {
            true => Query::DeletedLog {
                namespace,
                pod: name,
                uid: pod.meta().uid.clone(),
                node: objects::pod::spec(pod).node_name.clone(),
                container,
                is_previous,
            },
            false => Query::Log { namespace, pod: name, container, is_previous },
        };
        let QueryResult::Log(log) = self.result(query, true)? else { return None };
        Some(log.trim_end())
    }

    /// Whether a TCP port of a pod accepts connections, or why not; `None` if that is not known.
    pub fn port(&self, pod: &Pod, port: i32, at_localhost: bool) -> Option<Result<(), &str>> {
        if self.is_for_release {
            // Simulated pods accept no connections, and cannot be observed either.
            self.observation(pod)?;
        }
        let (namespace, name) = (pod.meta().namespace.clone(), pod.meta().name.clone());
        let query = Query::Port { namespace, pod: name, port, at_localhost };
        let QueryResult::Port(accepted) = self.result(query, self.tries_ports)? else { return None };
        Some(accepted.as_ref().copied().map_err(String::as_str))
    }

    /// The addresses of a DNS name. Surveys do not resolve names.
    pub fn resolve(&self, name: &str) -> Option<&[std::net::IpAddr]> {
        let QueryResult::Addresses(found) = self.result(Query::Host(name.to_owned()), self.tries_ports)? else {
            return None;
        };
        Some(found)
    }

    /// Namespace and name of the pod from which Services are tried, if one was named.
    pub fn client(&self) -> Option<&(String, String)> {
        self.client.as_ref()
    }

    /// Whether a pod gets somewhere: the addresses of a name, or why not; `None` if that is not known.
    pub fn reach(&self, pod: &Pod, destination: Destination) -> Option<Result<&[String], &str>> {
        let (namespace, name) = (pod.meta().namespace.clone(), pod.meta().name.clone());
        let query = Query::Reach { namespace, pod: name, destination };
        let QueryResult::Reach(reached) = self.result(query, self.tries_ports)? else { return None };
        Some(reached.as_ref().map(Vec::as_slice).map_err(String::as_str))
    }

    /// The cluster as the scheduler sees it; `None` if nodes or pods are not known.
    pub fn cluster(&self) -> Option<&SchedulerSnapshot> {
        self.cluster.get_or_init(|| cluster::of(self)).as_ref()
    }
}

/// Custom resources are assumed to be namespaced.
fn spans_namespaces(list: &Target) -> bool {
    let cluster_scoped = schema().resources().iter().filter(|info| !info.resource.namespaced);
    let mut lists = cluster_scoped.map(|info| target_of(&info.resource, "", ""));
    list.namespace.is_empty()
        && list.name.is_empty()
        && !lists.any(|it| it.group == list.group && it.resource == list.resource)
}

/// Seconds since 1970.
pub fn last_seen(event: &Event) -> i64 {
    let series = event.series.as_ref().and_then(|series| series.last_observed_time.as_ref()).map(|time| time.seconds);
    let times = [
        series,
        event.last_timestamp.as_ref().map(|time| time.seconds),
        event.event_time.as_ref().map(|time| time.seconds),
        event.meta().creation_timestamp.as_ref().map(|time| time.seconds),
    ];
    times.into_iter().flatten().find(|seconds| *seconds > 0).unwrap_or_default()
}
