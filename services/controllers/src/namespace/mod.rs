//! Namespace deletion: pods first, so that nothing runs without what it relies on; then everything else; then the
//! namespace itself.
//!
//! Deleting begins after a grace period: a client that deletes the objects of a manifest one by one, the namespace
//! first, still finds the others.
//!
//! A namespace is let go only if the objects of every resource that the server has are known to be gone, also of a custom
//! resource that was defined a moment ago.

mod conditions;
mod unwatched;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use api_client::{Client, Error, Partial, Reflector, Target};
use controller_runtime::{Action, Controller, Key, Watches, action::Deletion};
use jiff::{SignedDuration, Timestamp};
use objects::finalizer;
use parking_lot::Mutex;
use proto::{
    Kind,
    k8s::{
        core::v1::{Event, Namespace, Pod},
        meta::v1::Preconditions,
    },
    schema::Resource,
};

use crate::{
    catalog::{self, Catalog},
    discovery::ResourceChanges,
    remaining::Remaining,
};

/// Time until the resources of the server are compared again with those that are watched.
const DISCOVERY_INTERVAL: SignedDuration = SignedDuration::from_secs(1);

/// The index of terminating namespaces, by their name and by "".
const TERMINATING: &str = "terminating";

/// Objects that are created in every namespace.
const DEFAULT_OBJECTS: [(&str, &str); 2] = [("serviceaccounts", "default"), ("configmaps", "kube-root-ca.crt")];

pub struct Namespaces {
    client: Client,
    catalog: Arc<Catalog>,
    changes: ResourceChanges,
    deletion_grace: Duration,
    /// When each namespace was first seen to be deleted, with its uid: the clock of another machine wrote its
    /// deletionTimestamp.
    seen: Mutex<HashMap<String, (String, Instant)>>,
    /// For namespaces that are being deleted.
    discoveries: Mutex<HashMap<Key, (Discovery, unwatched::Lists)>>,
    /// The error of the last attempt to delete content.
    failures: Mutex<HashMap<Key, String>>,
}

/// Whether the objects of all resources of the server are in the caches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Discovery {
    #[default]
    Complete,
    /// Some resources are not watched, and may have objects.
    Incomplete,
    /// The server does not list its resources, or the objects of one of them.
    Failed(String),
}

impl Namespaces {
    /// The content of a namespace is deleted `deletion_grace` after the namespace.
    pub fn new(client: Client, catalog: Arc<Catalog>, changes: ResourceChanges, deletion_grace: Duration) -> Self {
        let (seen, discoveries, failures) = Default::default();
        Self { client, catalog, changes, deletion_grace, seen, discoveries, failures }
    }

    async fn discover(&self, caches: &Reflector) -> Discovery {
        let resources = match self.client.resources().await {
            Ok(resources) => resources,
            Err(error) => return Discovery::Failed(error.to_string()),
        };
        let mut content = resources.iter().filter(|resource| resource.namespaced && catalog::is_watched(resource));
        if content.all(|Resource { group, plural, .. }| {
            caches.is_watched(group, plural) || caches.is_unreadable(group, plural)
        }) {
            return Discovery::Complete;
        }
        self.changes.notify();
        Discovery::Incomplete
    }

    fn unreadable(&self, caches: &Reflector) -> Vec<(String, String)> {
        caches.unreadable().into_iter().filter(|(group, plural)| self.catalog.is_namespaced(group, plural)).collect()
    }

    /// The rest of the grace period.
    fn wait(&self, namespace: &Namespace) -> Duration {
        let (meta, mut seen) = (namespace.meta(), self.seen.lock());
        let known = seen.get(&meta.name).filter(|(uid, _)| *uid == meta.uid);
        let seen_at = known.map_or_else(Instant::now, |(_, seen_at)| *seen_at);
        seen.insert(meta.name.clone(), (meta.uid.clone(), seen_at));
        self.deletion_grace.saturating_sub(seen_at.elapsed())
    }
}

/// The objects of one resource that a namespace still has.
#[derive(Clone, Debug)]
pub struct RemainingObjects {
    pub group: String,
    pub plural: String,
    pub count: usize,
    /// The number of objects with each finalizer.
    pub finalizers: BTreeMap<String, usize>,
    /// The objects, if there is only one or if some are due for deletion.
    pub objects: Vec<Arc<Partial>>,
}

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub namespace: Arc<Namespace>,
    /// Resources with objects in the namespace.
    pub contents: Vec<RemainingObjects>,
    pub discovery: Discovery,
    /// Why content could not be deleted.
    pub failure: Option<String>,
    /// The end of the grace period.
    pub begins_at: Timestamp,
    pub now: Timestamp,
}

impl Controller for Namespaces {
    type Snapshot = Snapshot;
    const NAME: &'static str = "namespace";

    fn watches(&self, watches: Watches) -> Watches {
        // Pods are deleted first, so nothing can be done while they are unreadable.
        watches.watch::<Pod>().each::<Namespace>().index::<Namespace>(TERMINATING, |namespace| {
            let meta = namespace.meta();
            if objects::meta::is_deleting(meta) { vec![meta.name.clone(), String::new()] } else { Vec::new() }
        })
    }

    fn watches_of(&self, watches: Watches, Resource { group, plural, namespaced, .. }: &Resource) -> Watches {
        if !namespaced {
            return watches;
        }
        watches
            .on_meta(group, plural, |caches, before, after| {
                let is_same = before.zip(after).is_some_and(|(old, new)| {
                    old.uid == new.uid
                        && old.deletion_timestamp == new.deletion_timestamp
                        && old.finalizers == new.finalizers
                });
                after
                    .or(before)
                    .filter(|_| !is_same)
                    .map(|meta| terminating(caches, &meta.namespace))
                    .unwrap_or_default()
            })
            .aggregate_meta::<Remaining>(group, plural)
            .map_coverage(group, plural, |caches| terminating(caches, ""))
    }

    async fn fetch(&self, caches: &Reflector, key: &Key, _: Timestamp) {
        let namespace = caches.cache::<Namespace>().get("", &key.name);
        if namespace.is_some_and(|namespace| objects::meta::is_deleting(namespace.meta())) {
            let discovery = self.discover(caches).await;
            let lists = unwatched::list_all(&self.client, self.unreadable(caches), &key.name).await;
            self.discoveries.lock().insert(key.clone(), (discovery, lists));
        } else {
            self.discoveries.lock().remove(key);
            self.failures.lock().remove(key);
        }
    }

    fn executed(&self, key: &Key, result: Result<(), &Error>) {
        match result {
            Ok(()) => drop(self.failures.lock().remove(key)),
            // The next plan decides again.
            Err(error) if error.is_conflict() => {}
            Err(error) => drop(self.failures.lock().insert(key.clone(), error.to_string())),
        }
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let namespaces = caches.cache::<Namespace>();
        let Some(namespace) = namespaces.get("", &key.name) else {
            self.seen.lock().remove(&key.name);
            return None;
        };
        if !objects::meta::is_deleting(namespace.meta()) {
            return None;
        }
        let wait = SignedDuration::try_from(self.wait(&namespace)).unwrap_or(SignedDuration::MAX);
        let has_pods = caches.count_in("", "pods", &key.name) > 0;
        let content = |resource: (String, String)| {
            let count = Some(caches.count_in(&resource.0, &resource.1, &key.name)).filter(|count| *count > 0)?;
            let counts = caches.aggregate(|remaining: &Remaining| remaining.in_namespace(&resource, &key.name));
            let (group, plural) = resource;
            let is_due = wait.is_zero() && (!has_pods || group.is_empty() && plural == "pods");
            let has_waiting = awaits_dependents(&group, &plural, counts.finalizers.keys());
            let needs_objects = count == 1 || is_due && (counts.terminating < count || has_waiting);
            let objects = if needs_objects { caches.metadata(&group, &plural)?.list_in(&key.name) } else { Vec::new() };
            Some(RemainingObjects { group, plural, count, finalizers: counts.finalizers, objects })
        };
        let unreadable = self.unreadable(caches);
        let watched = self.catalog.namespaced().into_iter().filter(|resource| !unreadable.contains(resource));
        let mut contents: Vec<_> = watched.filter_map(content).collect();
        // Not known yet if the deletion has arrived since `fetch`.
        let fetched = self.discoveries.lock().get(key).cloned();
        let (mut discovery, mut lists) = fetched.unwrap_or((Discovery::Incomplete, unwatched::Lists::new()));
        for resource in &unreadable {
            match lists.remove(resource) {
                Some(Ok(listed)) if listed.count == 0 => continue,
                Some(Ok(listed)) => contents.push(listed),
                Some(Err(error)) => discovery = Discovery::Failed(error),
                None => {}
            }
            if discovery == Discovery::Complete {
                discovery = Discovery::Incomplete;
            }
        }
        let failure = self.failures.lock().get(key).cloned();
        let begins_at = process_runtime::clock::later(now, wait);
        Some(Snapshot { namespace, contents, discovery, failure, begins_at, now })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

fn terminating(caches: &Reflector, name: &str) -> Vec<Key> {
    caches.cache::<Namespace>().by_index(TERMINATING, name).iter().map(|namespace| Key::of(&**namespace)).collect()
}

/// The next stage of the deletion. A stage ends when the deleted objects are gone from the caches.
pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let Snapshot { namespace, contents, discovery, begins_at, now, .. } = snapshot;
    let finalizers = namespace.spec.as_ref().map(|spec| spec.finalizers.as_slice()).unwrap_or_default();
    if finalizers.is_empty() {
        return Vec::new();
    }
    let updated = conditions::update(snapshot);
    let again = Action::WakeAt(process_runtime::clock::later(*now, DISCOVERY_INTERVAL));
    if contents.is_empty() {
        if *discovery != Discovery::Complete {
            let updated = updated.filter(|_| matches!(discovery, Discovery::Failed(_)));
            return updated.into_iter().chain([again]).collect();
        }
        // Other finalizers may keep the namespace, so its conditions have to be up to date.
        if let Some(updated) = updated.filter(|_| conditions::has_problems(namespace)) {
            return vec![updated];
        }
        if !finalizers.iter().any(|finalizer| finalizer == finalizer::NAMESPACE) {
            return Vec::new();
        }
        let mut finalized = Namespace::clone(namespace);
        finalized.spec.get_or_insert_default().finalizers.retain(|finalizer| finalizer != finalizer::NAMESPACE);
        return vec![Action::Clear(events(namespace)), Action::update_part(&finalized, "finalize")];
    }
    if begins_at > now && !contents.iter().all(has_only_defaults) {
        return vec![Action::WakeAt(*begins_at)];
    }
    let is_pods = |content: &&RemainingObjects| content.group.is_empty() && content.plural == "pods";
    let has_pods = contents.iter().any(|content| is_pods(&content));
    let stage = contents.iter().filter(|content| !has_pods || is_pods(content));
    let leave = stage.flat_map(|content| {
        let staying = content.objects.iter().filter(|object| {
            !objects::meta::is_deleting(&object.metadata)
                || awaits_dependents(&content.group, &content.plural, object.metadata.finalizers.iter())
        });
        staying.map(|object| delete(content, object))
    });
    // No event reports the deletion of an object that is not watched.
    updated.into_iter().chain(leave).chain((*discovery != Discovery::Complete).then_some(again)).collect()
}

/// Such objects are deleted again in the background, which also releases owners that wait for each other. Pods are not,
/// because their policy cannot change during the grace period.
fn awaits_dependents<'a>(group: &str, plural: &str, mut finalizers: impl Iterator<Item = &'a String>) -> bool {
    (group, plural) != ("", "pods")
        && finalizers.any(|name| name == finalizer::FOREGROUND_DELETION || name == finalizer::ORPHAN)
}

/// Whether the namespace has only its default objects, without changes by a user.
fn has_only_defaults(content: &RemainingObjects) -> bool {
    let is_untouched = |object: &Arc<Partial>| {
        let meta = &object.metadata;
        DEFAULT_OBJECTS.contains(&(content.plural.as_str(), meta.name.as_str()))
            && meta.annotations.is_empty()
            && meta.labels.is_empty()
    };
    content.group.is_empty() && content.count == 1 && content.objects.iter().all(is_untouched)
}

/// Without a precondition on the resourceVersion: later changes do not matter.
fn delete(content: &RemainingObjects, object: &Partial) -> Action {
    let mut action = Action::delete_partial(&content.group, &content.plural, object);
    if let Action::Delete(Deletion { options, .. }) = &mut action {
        options.preconditions = Some(Preconditions { uid: Some(object.metadata.uid.clone()), resource_version: None });
        options.propagation_policy = Some("Background".to_owned());
    }
    action
}

/// Events are too many to be watched, so they are deleted as a collection. A new namespace of this name must not have
/// them.
fn events(namespace: &Namespace) -> Target {
    api_client::target::<Event>(&namespace.meta().name, "")
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proptest::prelude::*;
    use proto::k8s::meta::v1::ObjectMeta;

    use super::*;
    use crate::testing::{ago, check, named, now};

    fn leaving() -> Namespace {
        let mut namespace: Namespace = named("web");
        namespace.meta_mut().deletion_timestamp = Some(ago(1));
        namespace.spec.get_or_insert_default().finalizers = vec!["kubernetes".into()];
        namespace
    }

    fn content(plural: &str, kind: &str, names: &[&str]) -> RemainingObjects {
        let partial = |name: &&str| {
            let metadata = ObjectMeta {
                name: (*name).to_owned(),
                namespace: "web".into(),
                uid: format!("{name}-uid"),
                ..Default::default()
            };
            Arc::new(Partial { api_version: "v1".into(), kind: kind.into(), metadata })
        };
        RemainingObjects {
            group: String::new(),
            plural: plural.into(),
            count: names.len(),
            finalizers: BTreeMap::new(),
            objects: names.iter().map(partial).collect(),
        }
    }

    fn snapshot(contents: Vec<RemainingObjects>) -> Snapshot {
        let (discovery, failure) = (Discovery::Complete, None);
        Snapshot { namespace: Arc::new(leaving()), contents, discovery, failure, begins_at: now(), now: now() }
    }

    #[test]
    fn pods_go_before_what_they_rely_on() {
        let contents = vec![content("configmaps", "ConfigMap", &["m"]), content("pods", "Pod", &["a", "b"])];
        check(
            plan(&snapshot(contents)),
            expect![[r#"
            status namespace/web configmaps. has 1 resource instances, pods. has 2 resource instances
            delete pod/a
            delete pod/b
        "#]],
        );
        check(
            plan(&snapshot(vec![content("configmaps", "ConfigMap", &["m"])])),
            expect![[r#"
            status namespace/web configmaps. has 1 resource instances
            delete configmap/m
        "#]],
        );
    }

    /// `kubectl delete -f` of a file with a namespace did not find the rest of the file.
    #[test]
    fn content_is_left_alone_at_first() {
        let begins_at = now() + SignedDuration::from_secs(5);
        let maps = |names: &[&str]| content("configmaps", "ConfigMap", names);
        let used = Snapshot { begins_at, ..snapshot(vec![maps(&["kube-root-ca.crt", "mine"])]) };
        check(
            plan(&used),
            expect![[r#"
            wake at 1970-01-12T13:46:45Z
        "#]],
        );
        // Nobody will ask for what nobody made.
        let unused = Snapshot { begins_at, ..snapshot(vec![maps(&["kube-root-ca.crt"])]) };
        check(
            plan(&unused),
            expect![[r#"
            status namespace/web configmaps. has 1 resource instances
            delete configmap/kube-root-ca.crt
        "#]],
        );
    }

    #[test]
    fn namespace_with_only_foreign_finalizers_is_emptied() {
        let mut namespace = leaving();
        namespace.spec.get_or_insert_default().finalizers = vec!["example.com/hold".into()];
        let held = |contents| plan(&Snapshot { namespace: Arc::new(namespace.clone()), ..snapshot(contents) });
        assert_eq!(held(vec![content("pods", "Pod", &["a"])])[1].to_string(), "delete pod/a");
        assert!(held(vec![]).is_empty());
    }

    #[test]
    fn owners_that_wait_for_dependents_are_deleted_again() {
        for (name, is_deleted) in [("foregroundDeletion", true), ("orphan", true), ("example.com/hold", false)] {
            let mut maps = content("configmaps", "ConfigMap", &["m"]);
            let meta = &mut Arc::make_mut(&mut maps.objects[0]).metadata;
            (meta.deletion_timestamp, meta.finalizers) = (Some(ago(1)), vec![name.to_owned()]);
            let actions = plan(&snapshot(vec![maps]));
            assert_eq!(actions.iter().any(|action| matches!(action, Action::Delete(_))), is_deleted, "{name}");
        }
    }

    #[test]
    fn an_empty_namespace_is_let_go() {
        check(
            plan(&snapshot(vec![])),
            expect![[r#"
            clear events of web
            finalize namespace/web
        "#]],
        );
    }

    #[test]
    fn an_emptied_namespace_that_others_hold_names_nothing_that_is_gone() {
        let updated = plan(&snapshot(vec![content("configmaps", "ConfigMap", &["m"])]));
        let Action::UpdateStatus(write) = &updated[0] else { panic!("a status: {updated:?}") };
        let mut emptied = Snapshot { namespace: Arc::new(write.object.decode_as().unwrap()), ..snapshot(vec![]) };
        let updated = plan(&emptied);
        let [Action::UpdateStatus(write)] = updated.as_slice() else { panic!("a status: {updated:?}") };
        emptied.namespace = Arc::new(write.object.decode_as().unwrap());
        let conditions = emptied.namespace.status.clone().unwrap().conditions;
        assert!(conditions.iter().all(|condition| condition.status == "False"), "{conditions:?}");
        check(
            plan(&emptied),
            expect![[r#"
            clear events of web
            finalize namespace/web
        "#]],
        );
    }

    #[test]
    fn what_is_leaving_already_is_waited_for() {
        let mut pods = content("pods", "Pod", &["a"]);
        let mut pod = Partial::clone(&pods.objects[0]);
        pod.metadata.deletion_timestamp = Some(ago(1));
        pods.finalizers.insert("example.com/hold".into(), 1);
        pods.objects = vec![Arc::new(pod)];
        let plan = plan(&snapshot(vec![pods]));
        let Action::UpdateStatus(write) = &plan[0] else { panic!("a status: {plan:?}") };
        let updated: Namespace = write.object.decode_as().unwrap();
        let conditions = updated.status.unwrap().conditions.into_iter();
        let problems: Vec<String> = conditions.filter(|it| it.status == "True").map(|it| it.message).collect();
        assert_eq!(
            problems,
            [
                "Some resources are remaining: pods. has 1 resource instances",
                "Some content in the namespace has finalizers remaining: example.com/hold in 1 resource instances"
            ]
        );
        assert_eq!(plan.len(), 1);
    }

    /// Objects of a new custom resource stayed behind, and appeared in the next namespace of that name.
    #[test]
    fn a_namespace_waits_until_all_resources_are_watched() {
        let incomplete = Snapshot { discovery: Discovery::Incomplete, ..snapshot(vec![]) };
        check(
            plan(&incomplete),
            expect![[r#"
            wake at 1970-01-12T13:46:41Z
        "#]],
        );
        let mut failed = Snapshot { discovery: Discovery::Failed("no answer".into()), ..snapshot(vec![]) };
        let actions = plan(&failed);
        let [Action::UpdateStatus(write), Action::WakeAt(_)] = actions.as_slice() else { panic!("{actions:?}") };
        let updated: Namespace = write.object.decode_as().unwrap();
        let condition = &updated.status.as_ref().unwrap().conditions[0];
        assert_eq!(
            (condition.r#type.as_str(), condition.status.as_str()),
            ("NamespaceDeletionDiscoveryFailure", "True")
        );
        failed.namespace = Arc::new(updated);
        assert!(!plan(&failed).iter().any(Action::is_write), "the same failure is no news");
    }

    proptest! {
        #[test]
        fn namespaces_settle(pods in 0usize..5, maps in 0usize..5) {
            let (pods, maps): (Vec<String>, Vec<String>) =
                ((0..pods).map(|at| format!("p{at}")).collect(), (0..maps).map(|at| format!("m{at}")).collect());
            let refs = |names: &[String], plural, kind| content(plural, kind, &names.iter().map(String::as_str).collect::<Vec<_>>());
            let mut contents = vec![refs(&pods, "pods", "Pod"), refs(&maps, "configmaps", "ConfigMap")];
            let mut namespace = Arc::new(leaving());
            for _ in 0..6 {
                contents.retain(|content| !content.objects.is_empty());
                let actions = plan(&Snapshot { namespace: namespace.clone(), ..snapshot(contents.clone()) });
                for action in actions {
                    match action {
                        Action::Delete(gone) => contents.iter_mut().for_each(|content| {
                            content.objects.retain(|object| object.metadata.name != gone.target.name);
                        }),
                        Action::Update(write) | Action::UpdateStatus(write) => {
                            namespace = Arc::new(write.object.decode_as().unwrap());
                        }
                        _ => {}
                    }
                }
            }
            prop_assert!(contents.is_empty());
            prop_assert!(namespace.spec.as_ref().unwrap().finalizers.is_empty());
        }
    }
}
