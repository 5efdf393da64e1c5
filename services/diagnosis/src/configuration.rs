//! ConfigMaps, Secrets and keys that a pod refers to and that do not exist.

use std::collections::BTreeSet;

use objects::annotation::HOT_RELOAD;
use proto::{
    Kind,
    forestay::api::v1::Change,
    k8s::core::v1::{ConfigMap, Container, KeyToPath, LocalObjectReference, Pod, Secret},
};
use shell_command::{Command, command};

use crate::{
    deleted,
    outdated::{self, Outdated},
    remedies::{self, argument, template_owner},
    report::ObjectRef,
    snapshot::{Found, Snapshot, Stored},
    steps::{ABSENT, Cause, Steps, listed},
};

/// For this time, a changed file that a program may not have reread is a problem. Afterwards it is a warning.
const RELOAD_SECONDS: i64 = 3600;

/// A reference that must hold before the pod starts.
struct Reference<'a> {
    is_secret: bool,
    name: &'a str,
    /// The keys that it needs; empty for all that there are.
    keys: Vec<&'a str>,
    /// Below the pod's spec, without `optional`.
    field: String,
    /// What needs it: `container "web"`.
    user: String,
}

/// The first reference to something that does not exist.
pub fn explain(snapshot: &Snapshot, pod: &Pod, steps: &mut Steps) -> Option<Cause> {
    references(pod).into_iter().find_map(|reference| match reference.is_secret {
        true => check::<Secret>(snapshot, pod, &reference, steps, |secret| secret.data.keys().collect()),
        false => check::<ConfigMap>(snapshot, pod, &reference, steps, |map| {
            map.data.keys().chain(map.binary_data.keys()).collect()
        }),
    })
}

/// The ConfigMaps and Secrets that changed after the pod read them.
pub fn outdated(snapshot: &Snapshot, pod: &Pod) -> Vec<Outdated> {
    let sources: BTreeSet<ObjectRef> = outdated::sources(pod).into_iter().collect();
    let changes: Vec<Change> =
        sources.iter().filter_map(deleted::target).flat_map(|it| snapshot.changes(it)).cloned().collect();
    outdated::of_pod(snapshot, pod, &changes)
}

/// The configuration of a running pod has been changed or deleted.
pub fn of_running(snapshot: &Snapshot, pod: &Pod, steps: &mut Steps) -> Option<Cause> {
    let stale = outdated(snapshot, pod).into_iter().min_by_key(|one| (one.is_refreshed, -one.time))?;
    if let Some(missing) = explain(snapshot, pod, steps) {
        return Some(missing.followed_by("The pod is still running, but a new one cannot start."));
    }
    let source = &stale.source;
    let change = snapshot.changes(deleted::target(source)?).iter().find(|change| change.revision == stale.revision)?;
    let pods = snapshot.list::<Pod>(&source.namespace).unwrap_or_default();
    let is_stale = |other: &Pod| {
        objects::pod::is_live(other)
            && template_owner(other) == template_owner(pod)
            && outdated(snapshot, other).iter().any(|one| one.source == *source)
    };
    let names: BTreeSet<String> = pods
        .into_iter()
        .map(|it| &**it)
        .filter(|it| is_stale(it))
        .chain([pod])
        .map(|it| ObjectRef::of(it).to_string())
        .collect();
    let why = match stale.is_refreshed {
        true => "unless the application rereads its files",
        false => "because environment variables and subPath mounts are updated only by a restart",
    };
    let (changed, names) = (deleted::sentence(snapshot, change), listed(&Vec::from_iter(names)));
    let text = format!("{changed} The old version is still in use in {names}, {why}.");
    // Software that rotates files, such as certificates, expects their readers to reload them.
    if stale.is_refreshed && (snapshot.now - stale.time / 1000 > RELOAD_SECONDS || change.user.starts_with("system:")) {
        steps.warn(text);
        return None;
    }
    steps.problem(source.clone(), "changed after the pod started");
    let cause = Cause::new(text).with([outdated::remedy(pod)]);
    Some(match stale.is_refreshed {
        true => cause.run(
            "If the application does reload its files, add an annotation to indicate this",
            command!("stay annotate {} {}=true", argument(source), HOT_RELOAD),
        ),
        false => cause,
    })
}

/// The ConfigMap or Secret that the kubelet has missed was made or completed since. Holds only where [`explain`] finds nothing.
pub fn corrected(snapshot: &Snapshot, pod: &Pod, kind: &str, name: &str, steps: &mut Steps) -> Option<Cause> {
    match kind.eq_ignore_ascii_case(Secret::KIND) {
        true => exists_now::<Secret>(snapshot, pod, name, steps),
        false => exists_now::<ConfigMap>(snapshot, pod, name, steps),
    }
}

fn exists_now<K: Stored>(snapshot: &Snapshot, pod: &Pod, name: &str, steps: &mut Steps) -> Option<Cause> {
    let (namespace, kind) = (&pod.meta().namespace, K::KIND);
    if !matches!(snapshot.get::<K>(namespace, name), Found::Present(_)) {
        return None;
    }
    steps.ok(ObjectRef::named::<K>(namespace, name), "now has the required data");
    let text = format!("The {kind} {name:?} now has the data that {} needs.", ObjectRef::of(pod));
    Some(Cause::new(text).advise("Wait: the node retries every few seconds"))
}

fn check<K: Stored>(
    snapshot: &Snapshot,
    pod: &Pod,
    reference: &Reference<'_>,
    steps: &mut Steps,
    keys_of: fn(&K) -> BTreeSet<&String>,
) -> Option<Cause> {
    let Reference { name, keys, field, user, .. } = reference;
    let (namespace, kind) = (&pod.meta().namespace, K::KIND);
    let word = Command::from(if reference.is_secret { "secret generic" } else { "configmap" });
    let optional =
        format!("Or start the pod without it: set {} to true", remedies::field(pod, &format!("{field}.optional")));
    match snapshot.get::<K>(namespace, name) {
        Found::Unknown => None,
        Found::Absent => {
            steps.problem(ObjectRef::named::<K>(namespace, name), ABSENT);
            let valid = Vec::from_iter(keys.iter().copied().filter(|key| is_valid_key(key)));
            let keys = if valid.is_empty() { vec!["KEY"] } else { valid };
            let literals: Command = keys.iter().map(|key| command!("--from-literal={}=VALUE", key)).collect();
            let text = format!("The {kind} {name:?} does not exist, but {user} of {} needs it.", ObjectRef::of(pod));
            let create = command!("stay create {} {} -n {} {}", word, name, namespace, literals);
            Some(Cause::new(text).run("Create it", create).advise(optional))
        }
        Found::Present(object) => {
            let present = keys_of(object);
            let missing = keys.iter().find(|key| !present.iter().any(|present| present == *key))?;
            let all: Vec<&str> = present.iter().map(|key| key.as_str()).collect();
            let all = if all.is_empty() { "it has none".to_owned() } else { format!("it has {}", all.join(", ")) };
            steps.problem(
                ObjectRef::named::<K>(namespace, name),
                format!("does not contain the key {missing:?}: {all}"),
            );
            let text = format!(
                "The {kind} {name:?} does not contain the key {missing:?}, which {user} of {} needs.",
                ObjectRef::of(pod)
            );
            if !is_valid_key(missing) {
                let advice = format!("Correct the invalid key in {}", remedies::field(pod, field));
                return Some(Cause::new(text).advise(advice).advise(optional));
            }
            let part = if reference.is_secret { "stringData" } else { "data" };
            let patch = format!(r#"{{"{part}":{{"{missing}":"VALUE"}}}}"#);
            let command = command!("stay patch {}/{} -n {} -p {}", kind.to_lowercase(), name, namespace, patch);
            Some(Cause::new(text).run("Add the key", command).advise(optional))
        }
    }
}

/// A volume may name any key, but only these can exist. Others could change the meaning of a patch or a literal.
fn is_valid_key(key: &str) -> bool {
    key.chars().all(|char| char.is_ascii_alphanumeric() || "-._".contains(char))
}

/// The ConfigMaps and Secrets without which the pod does not start.
pub fn needed(pod: &Pod) -> Vec<ObjectRef> {
    let named = |one: Reference<'_>| match one.is_secret {
        true => ObjectRef::named::<Secret>(&pod.meta().namespace, one.name),
        false => ObjectRef::named::<ConfigMap>(&pod.meta().namespace, one.name),
    };
    references(pod).into_iter().map(named).collect()
}

fn references(pod: &Pod) -> Vec<Reference<'_>> {
    let mut found = Vec::new();
    let spec = objects::pod::spec(pod);
    for volume in &spec.volumes {
        let Some(source) = &volume.volume_source else { continue };
        let user = format!("volume {:?}", volume.name);
        let field = |rest: &str| format!("volumes[{}].{rest}", volume.name);
        let mut add = |is_secret, name, items, optional: Option<bool>, field| {
            if optional != Some(true) {
                found.push(Reference { is_secret, name, keys: paths(items), field, user: user.clone() });
            }
        };
        if let Some(map) = &source.config_map {
            add(false, local_name(&map.local_object_reference), &map.items, map.optional, field("configMap"));
        }
        if let Some(secret) = &source.secret {
            add(true, secret.secret_name.as_str(), &secret.items, secret.optional, field("secret"));
        }
        for part in source.projected.iter().flat_map(|projected| &projected.sources) {
            if let Some(map) = &part.config_map {
                let name = local_name(&map.local_object_reference);
                add(false, name, &map.items, map.optional, field("projected.sources[].configMap"));
            }
            if let Some(secret) = &part.secret {
                let name = local_name(&secret.local_object_reference);
                add(true, name, &secret.items, secret.optional, field("projected.sources[].secret"));
            }
        }
    }
    let lists = [("initContainers", &spec.init_containers), ("containers", &spec.containers)];
    for (list, container) in lists.into_iter().flat_map(|(list, all)| all.iter().map(move |one| (list, one))) {
        found.extend(of_container(list, container));
    }
    found
}

fn of_container<'a>(list: &str, container: &'a Container) -> Vec<Reference<'a>> {
    let mut found = Vec::new();
    let user = format!("container {:?}", container.name);
    let mut add = |is_secret, name: &'a str, key: Option<&'a str>, optional: Option<bool>, field: &str| {
        if optional != Some(true) {
            let field = format!("{list}[{}].{field}", container.name);
            found.push(Reference { is_secret, name, keys: key.into_iter().collect(), field, user: user.clone() });
        }
    };
    for from in &container.env_from {
        if let Some(map) = &from.config_map_ref {
            add(false, local_name(&map.local_object_reference), None, map.optional, "envFrom[].configMapRef");
        }
        if let Some(secret) = &from.secret_ref {
            add(true, local_name(&secret.local_object_reference), None, secret.optional, "envFrom[].secretRef");
        }
    }
    for variable in &container.env {
        let Some(from) = &variable.value_from else { continue };
        let field = |kind: &str| format!("env[{}].valueFrom.{kind}", variable.name);
        if let Some(map) = &from.config_map_key_ref {
            let name = local_name(&map.local_object_reference);
            add(false, name, Some(&map.key), map.optional, &field("configMapKeyRef"));
        }
        if let Some(secret) = &from.secret_key_ref {
            let name = local_name(&secret.local_object_reference);
            add(true, name, Some(&secret.key), secret.optional, &field("secretKeyRef"));
        }
    }
    found
}

fn paths(items: &[KeyToPath]) -> Vec<&str> {
    items.iter().map(|item| item.key.as_str()).collect()
}

fn local_name(reference: &Option<LocalObjectReference>) -> &str {
    reference.as_ref().map_or("", |reference| &reference.name)
}
