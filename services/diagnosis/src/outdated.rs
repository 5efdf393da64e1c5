//! Finds pods that started with another version of a ConfigMap or Secret than the current one. Pure.
//!
//! The history gives the values at the time a container started, so reverted changes and unread keys do not count.

use std::{cmp::Reverse, collections::BTreeMap};

use objects::{annotation::HOT_RELOAD, meta::revision, pod};
use proto::{
    Kind,
    codec::{proto_to_value, schema},
    forestay::api::v1::{Change, change::Operation},
    k8s::{
        apps::v1::{DaemonSet, Deployment, StatefulSet},
        core::v1::{ConfigMap, Container, KeyToPath, LocalObjectReference, Pod, Secret, VolumeMount, VolumeSource},
        meta::v1::ObjectMeta,
    },
};
use serde_json::Value;
use shell_command::command;

use crate::{
    remedies::{argument, template_owner},
    report::{ObjectRef, Remedy},
    snapshot::{Found, Snapshot, Stored},
};

/// A ConfigMap or Secret that changed after a container read it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outdated {
    pub source: ObjectRef,
    /// The last change to the values that the container reads.
    pub revision: u64,
    /// The time of that change, in milliseconds since 1970.
    pub time: i64,
    /// The node updates the mounted files, so the program may have reloaded them. False for variables and `subPath` mounts.
    pub is_refreshed: bool,
}

/// One use of a ConfigMap or Secret by a container.
struct Input<'a> {
    is_secret: bool,
    name: &'a str,
    /// `None` for all keys.
    keys: Option<Vec<&'a str>>,
    is_refreshed: bool,
}

type Data = BTreeMap<String, Value>;

/// `changes` may be of any objects, in any order.
pub fn of_pod(snapshot: &Snapshot, pod: &Pod, changes: &[Change]) -> Vec<Outdated> {
    let mut found = Vec::new();
    for container in pod::containers(pod) {
        let Some(started) = started_at(pod, &container.name) else { continue };
        found.extend(
            merged(inputs(pod, container)).iter().filter_map(|input| input.check(snapshot, pod, started, changes)),
        );
    }
    found.sort_by_key(|one| (one.source.clone(), one.is_refreshed));
    found.dedup_by(|one, other| one.source == other.source);
    found
}

/// Joins the uses of each source, because every check copies its data. Sorts their keys.
fn merged(mut inputs: Vec<Input<'_>>) -> Vec<Input<'_>> {
    inputs.sort_by_key(|input| (input.is_secret, input.name, input.is_refreshed));
    inputs.dedup_by(|next, kept| {
        let is_same = (next.is_secret, next.name, next.is_refreshed) == (kept.is_secret, kept.name, kept.is_refreshed);
        match (&mut kept.keys, &mut next.keys) {
            _ if !is_same => {}
            (Some(keys), Some(more)) => keys.append(more),
            (keys, _) => *keys = None,
        }
        is_same
    });
    inputs.iter_mut().filter_map(|input| input.keys.as_mut()).for_each(|keys| keys.sort_unstable());
    inputs
}

/// The ConfigMaps and Secrets that a pod's containers read, including optional ones.
pub fn sources(pod: &Pod) -> Vec<ObjectRef> {
    pod::containers(pod).flat_map(|container| inputs(pod, container)).map(|input| input.source(pod)).collect()
}

/// How to make a pod read its configuration again.
pub fn remedy(pod: &Pod) -> Remedy {
    let owner = template_owner(pod);
    let (text, command) = match owner.kind.as_str() {
        Deployment::KIND | StatefulSet::KIND | DaemonSet::KIND => {
            ("Restart the pods", command!("stay rollout restart {}", argument(&owner)))
        }
        Pod::KIND => ("Recreate the pod", command!("stay replace --force -f FILE")),
        _ => ("Replace the pod", command!("stay delete {}", argument(&ObjectRef::of(pod)))),
    };
    Remedy::new(text, command)
}

impl Input<'_> {
    fn source(&self, pod: &Pod) -> ObjectRef {
        let kind = if self.is_secret { Secret::KIND } else { ConfigMap::KIND };
        ObjectRef::new(ConfigMap::API_VERSION, kind, &pod.meta().namespace, self.name)
    }

    fn check(&self, snapshot: &Snapshot, pod: &Pod, started: i64, changes: &[Change]) -> Option<Outdated> {
        let source = self.source(pod);
        // Start times have whole seconds and come from the node's clock. Revisions are exact, but a pod's can grow later.
        let is_later =
            |change: &Change| started < change.time / 1000 || (1..change.revision).contains(&revision(pod.meta()));
        let mut later: Vec<&Change> = changes.iter().filter(|one| is_of(one, &source) && is_later(one)).collect();
        if later.is_empty() {
            return None;
        }
        later.sort_by_key(|change| Reverse(change.revision));
        let read = if self.is_secret { current::<Secret> } else { current::<ConfigMap> };
        let (object, is_hot) = read(snapshot, &source)?;
        if self.is_refreshed && (is_hot || is_hot_reloaded(pod.meta())) {
            return None;
        }
        let present = self.data(&object);
        let (mut past, mut last) = (present.clone(), None);
        for change in &later {
            self.revert(&mut past, change);
            last = last.or((past != present || change.too_large).then_some(change));
        }
        let last = last.filter(|_| past != present || later.iter().any(|change| change.too_large))?;
        Some(Outdated { source, revision: last.revision, time: last.time, is_refreshed: self.is_refreshed })
    }

    /// Values that the history withholds are empty, so they count as changed.
    fn revert(&self, data: &mut Data, change: &Change) {
        let [before, after] =
            [&change.before, &change.after].map(|json| self.data(&serde_json::from_str(json).unwrap_or_default()));
        match change.operation() {
            Operation::Create | Operation::Delete => data.clear(),
            _ => data.retain(|key, _| !after.contains_key(key)),
        }
        data.extend(before);
    }

    fn data(&self, object: &Value) -> Data {
        let all = ["data", "binaryData"].into_iter().filter_map(|field| object[field].as_object()).flatten();
        all.filter(|(key, _)| self.keys.as_ref().is_none_or(|keys| keys.binary_search(&key.as_str()).is_ok()))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect()
    }
}

fn is_of(change: &Change, source: &ObjectRef) -> bool {
    (&change.api_version, &change.kind) == (&source.api_version, &source.kind)
        && change.target.as_ref().is_some_and(|of| of.namespace == source.namespace && of.name == source.name)
}

fn is_hot_reloaded(meta: &ObjectMeta) -> bool {
    meta.annotations.get(HOT_RELOAD).is_some_and(|value| value == "true")
}

/// The object as JSON, and whether its readers reload it; `None` if it is unknown.
fn current<K: Stored>(snapshot: &Snapshot, source: &ObjectRef) -> Option<(Value, bool)> {
    match snapshot.get::<K>(&source.namespace, &source.name) {
        Found::Present(object) => {
            let value = proto_to_value(schema().message(K::MESSAGE)?, &object.encode_bytes(), None).ok()?;
            Some((value, is_hot_reloaded(object.meta())))
        }
        Found::Absent => Some((Value::Null, false)),
        Found::Unknown => None,
    }
}

/// The last start of a container, in seconds since 1970. The pod's creation bounds it, in case the node's clock is behind.
fn started_at(pod: &Pod, container: &str) -> Option<i64> {
    let status = pod::container_status(pod, container)?;
    let started = [&status.state, &status.last_state].into_iter().flatten().find_map(|state| {
        let running = state.running.as_ref().and_then(|running| running.started_at.as_ref());
        running.or_else(|| state.terminated.as_ref()?.started_at.as_ref())
    })?;
    Some(started.seconds.max(pod.meta().creation_timestamp.as_ref().map_or(0, |time| time.seconds)))
}

fn inputs<'a>(pod: &'a Pod, container: &'a Container) -> Vec<Input<'a>> {
    let variable = |is_secret, reference: Option<&'a LocalObjectReference>, key: Option<&'a str>| Input {
        is_secret,
        name: name_of(reference),
        keys: key.map(|key| vec![key]),
        is_refreshed: false,
    };
    let mut found = Vec::new();
    for from in &container.env_from {
        found.extend(from.config_map_ref.iter().map(|map| variable(false, map.local_object_reference.as_ref(), None)));
        found.extend(from.secret_ref.iter().map(|secret| variable(true, secret.local_object_reference.as_ref(), None)));
    }
    for from in container.env.iter().filter_map(|one| one.value_from.as_ref()) {
        if let Some(map) = &from.config_map_key_ref {
            found.push(variable(false, map.local_object_reference.as_ref(), Some(&map.key)));
        }
        if let Some(secret) = &from.secret_key_ref {
            found.push(variable(true, secret.local_object_reference.as_ref(), Some(&secret.key)));
        }
    }
    for mount in &container.volume_mounts {
        let volume = pod::spec(pod).volumes.iter().find(|volume| volume.name == mount.name);
        if let Some(source) = volume.and_then(|volume| volume.volume_source.as_ref()) {
            found.extend(mounted(source, mount));
        }
    }
    found
}

fn mounted<'a>(source: &'a VolumeSource, mount: &'a VolumeMount) -> Vec<Input<'a>> {
    let sub_path = mount.sub_path.trim_start_matches("./");
    let files = |is_secret, name: &'a str, items: &'a [KeyToPath]| {
        let visible = items.iter().filter(|item| item.path.trim_start_matches("./").starts_with(sub_path));
        let keys = match items {
            [] => (!sub_path.is_empty()).then(|| vec![sub_path]),
            _ => Some(visible.map(|item| item.key.as_str()).collect()),
        };
        Input { is_secret, name, keys, is_refreshed: sub_path.is_empty() && mount.sub_path_expr.is_empty() }
    };
    let mut found = Vec::new();
    if let Some(map) = &source.config_map {
        found.push(files(false, name_of(map.local_object_reference.as_ref()), &map.items));
    }
    if let Some(secret) = &source.secret {
        found.push(files(true, &secret.secret_name, &secret.items));
    }
    for part in source.projected.iter().flat_map(|projected| &projected.sources) {
        if let Some(map) = &part.config_map {
            found.push(files(false, name_of(map.local_object_reference.as_ref()), &map.items));
        }
        if let Some(secret) = &part.secret {
            found.push(files(true, name_of(secret.local_object_reference.as_ref()), &secret.items));
        }
    }
    found
}

fn name_of(reference: Option<&LocalObjectReference>) -> &str {
    reference.map_or("", |reference| &reference.name)
}
