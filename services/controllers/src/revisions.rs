//! ControllerRevisions: the history of the pod templates of StatefulSets and DaemonSets, for `kubectl rollout history`
//! and `undo`.

use std::{collections::BTreeMap, fmt::Debug, ops::ControlFlow, sync::Arc};

use api_client::Reflector;
use controller_runtime::{Action, Watches};
use objects::{
    label,
    meta::{LABEL_VALUE_BYTES_MAX, NAME_BYTES_MAX, controlled_by, derived_name, is_deleting},
    pod::defaults::legacy::make_same_pods,
};
use prost::Message;
use proto::{
    Kind, codec,
    k8s::{
        apps::v1::{ControllerRevision, DaemonSet, StatefulSet},
        core::v1::PodTemplateSpec,
        runtime::RawExtension,
    },
};
use serde_json::{Value, json};

use crate::{
    adoption::{self, Adopter},
    content_hash::content_hash,
    ownership::{BY_CONTROLLER, ClaimedObjects, adopt, claim, release},
};

/// Bytes of the owner's name in that of a revision: there has to be room for the hash.
const PREFIX_BYTES_MAX: usize = 223;

/// A kind whose pod templates are kept as ControllerRevisions.
pub trait HasRevisions: Adopter + Clone + Debug {
    /// The label that holds a revision's hash.
    const HASH_LABEL: &'static str;
    const REVISION_NAME_BYTES_MAX: usize;
    /// Whether revisions need a hash, those in use count toward the limit, and copies of the present one are deleted:
    /// <https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/controller/daemon/update.go>.
    const HAS_STRICT_HISTORY: bool;

    fn template(&self) -> Option<&PodTemplateSpec>;
    /// How often the name of a new revision belonged to another one.
    fn collision_count(&self) -> i32;
    fn with_collision_count(&self, count: i32) -> Self;
    fn history_limit(&self) -> i32;
}

macro_rules! has_revisions {
    ($kind:ty, $hash_label:expr, $name_bytes_max:expr, $is_strict:expr) => {
        impl HasRevisions for $kind {
            const HASH_LABEL: &'static str = $hash_label;
            const REVISION_NAME_BYTES_MAX: usize = $name_bytes_max;
            const HAS_STRICT_HISTORY: bool = $is_strict;

            fn template(&self) -> Option<&PodTemplateSpec> {
                self.spec.as_ref()?.template.as_ref()
            }

            fn collision_count(&self) -> i32 {
                self.status.as_ref().and_then(|status| status.collision_count).unwrap_or(0)
            }

            fn with_collision_count(&self, count: i32) -> Self {
                let mut counted = self.clone();
                counted.status.get_or_insert_default().collision_count = Some(count);
                counted
            }

            fn history_limit(&self) -> i32 {
                self.spec.as_ref().and_then(|spec| spec.revision_history_limit).unwrap_or(10)
            }
        }
    };
}

// The pods of a StatefulSet have the name of their revision as a label.
has_revisions!(StatefulSet, "controller.kubernetes.io/hash", LABEL_VALUE_BYTES_MAX, false);
has_revisions!(DaemonSet, label::CONTROLLER_REVISION_HASH, NAME_BYTES_MAX, true);

/// The labels that the pods of the present template get.
pub fn template_labels<O: HasRevisions>(owner: &O) -> &BTreeMap<String, String> {
    static NONE: BTreeMap<String, String> = BTreeMap::new();
    owner.template().and_then(|template| template.metadata.as_ref()).map_or(&NONE, |meta| &meta.labels)
}

/// The revisions that an owner sees.
#[derive(Clone, Debug, Default)]
pub struct Revisions {
    /// Those that it controls, and those that it can adopt.
    pub seen: Vec<Arc<ControllerRevision>>,
    /// The one under the name that a revision of the present template would get, whoever controls it.
    pub same_name: Option<Arc<ControllerRevision>>,
}

/// The history of an owner's templates, with a revision of the present one.
#[derive(Clone, Debug)]
pub struct History {
    /// The oldest first.
    revisions: Vec<Arc<ControllerRevision>>,
    pub present: Arc<ControllerRevision>,
    /// Gives the present revision the highest number, where an earlier template came back.
    pub renumbering: Option<Action>,
}

/// Keeps the revisions of a kind of owners, and enqueues the owners when they change.
pub fn watch<O: HasRevisions>(watches: Watches) -> Watches {
    adoption::watch::<O, ControllerRevision>(watches)
}

pub fn observe<O: HasRevisions>(caches: &Reflector, owner: &O) -> Revisions {
    let (cache, namespace) = (caches.cache::<ControllerRevision>(), &owner.meta().namespace);
    let owned = cache.by_index(BY_CONTROLLER, &owner.meta().uid);
    let owned = owned.into_iter().filter(|revision| revision.meta().namespace == *namespace);
    let same_name = owner.template().and_then(data).and_then(|data| cache.get(namespace, &name(owner, &data)));
    Revisions {
        seen: owned.chain(adoption::orphans::<ControllerRevision>(caches, owner.meta(), &owner.selector())).collect(),
        same_name,
    }
}

/// The owner's history, or the writes that come before there is one.
pub fn history<O: HasRevisions>(owner: &O, revisions: &Revisions) -> ControlFlow<Vec<Action>, History> {
    let selector = owner.selector();
    let Some((wanted, data)) = owner.template().and_then(|template| Some((template, data(template)?))) else {
        return ControlFlow::Break(Vec::new());
    };
    let ClaimedObjects { mut members, adoptable, strays } =
        claim(owner, &revisions.seen, |labels| selector.matches(labels));
    if !adoptable.is_empty() || !strays.is_empty() {
        let released = strays.iter().map(|revision| release(owner, &**revision));
        return ControlFlow::Break(released.chain(adoptable.iter().map(|it| adopt(owner, &**it))).collect());
    }
    let labeled: Vec<Action> =
        members.iter().filter(|_| O::HAS_STRICT_HISTORY).filter_map(|revision| add_hash_label::<O>(revision)).collect();
    if !labeled.is_empty() {
        return ControlFlow::Break(labeled);
    }
    members.sort_by_key(|revision| {
        let created = revision.meta().creation_timestamp.map_or(0, |time| time.seconds);
        (revision.revision, created, revision.meta().name.clone())
    });
    // Users can set the number, also to the highest one.
    let next = members.last().map_or(0, |revision| revision.revision).saturating_add(1);
    if let Some(present) = find(&members, &data).or_else(|| find_same_pods(&members, wanted)) {
        let is_newest = members.last().is_some_and(|last| last.meta().name == present.meta().name);
        let renumbered = ControllerRevision { revision: next, ..ControllerRevision::clone(&present) };
        let renumbering = (!is_newest && present.revision != next)
            .then(|| Action::update(&renumbered).remark(format!("revision={next}")));
        return ControlFlow::Continue(History { revisions: members, present, renumbering });
    }
    match &revisions.same_name {
        // One that an owner of the same name left behind: garbage collection takes it, then there will be another.
        Some(same) if raw(same) == data => {
            ControlFlow::Continue(History { revisions: members, present: same.clone(), renumbering: None })
        }
        // A foreground deletion removes the revisions. The status still needs one, but it is not stored again.
        _ if is_deleting(owner.meta()) => {
            let present = Arc::new(new_revision(owner, data, next));
            ControlFlow::Continue(History { revisions: members, present, renumbering: None })
        }
        Some(_) => {
            let count = owner.collision_count().saturating_add(1);
            let counted = Action::update_status(&owner.with_collision_count(count));
            ControlFlow::Break(vec![counted.remark(format!("collisions={count}"))])
        }
        None => ControlFlow::Break(vec![Action::create(&new_revision(owner, data, next))]),
    }
}

/// A revision without a hash gets its name as one.
fn add_hash_label<O: HasRevisions>(revision: &ControllerRevision) -> Option<Action> {
    let meta = revision.meta();
    if meta.labels.contains_key(O::HASH_LABEL) || meta.name.len() > LABEL_VALUE_BYTES_MAX {
        return None;
    }
    let mut labeled = revision.clone();
    labeled.meta_mut().labels.insert(O::HASH_LABEL.to_owned(), meta.name.clone());
    Some(Action::update(&labeled))
}

impl History {
    pub fn find(&self, name: &str) -> Option<&Arc<ControllerRevision>> {
        self.revisions.iter().find(|revision| revision.meta().name == name)
    }

    /// Deletes revisions beyond the owner's limit, the oldest first. Those in use stay.
    pub fn truncation<O: HasRevisions>(&self, owner: &O, is_used: impl Fn(&ControllerRevision) -> bool) -> Vec<Action> {
        // Below zero is no limit.
        let Ok(limit) = usize::try_from(owner.history_limit()) else { return Vec::new() };
        let (copies, past): (Vec<&ControllerRevision>, Vec<&ControllerRevision>) = self
            .revisions
            .iter()
            .map(|revision| &**revision)
            .filter(|revision| revision.meta().name != self.present.meta().name && !is_deleting(revision.meta()))
            .partition(|revision| O::HAS_STRICT_HISTORY && raw(revision) == raw(&self.present));
        let is_unused = |revision: &&ControllerRevision| !is_used(revision);
        let counted = past.iter().filter(|revision| O::HAS_STRICT_HISTORY || !is_used(revision)).count();
        let surplus = past.into_iter().filter(is_unused).take(counted.saturating_sub(limit));
        surplus.chain(copies.into_iter().filter(is_unused)).map(Action::delete).collect()
    }
}

/// The revision with this data.
fn find(revisions: &[Arc<ControllerRevision>], wanted: &[u8]) -> Option<Arc<ControllerRevision>> {
    let is_equal = |revision: &&Arc<ControllerRevision>| raw(revision) == wanted;
    // Another program may have written the same template in other bytes.
    let is_same =
        |revision: &&Arc<ControllerRevision>| template(revision).and_then(|it| data(&it)).as_deref() == Some(wanted);
    revisions.iter().rev().find(is_equal).or_else(|| revisions.last().filter(is_same)).cloned()
}

/// The latest revision whose template differs from this one only in the defaults of another version.
fn find_same_pods(revisions: &[Arc<ControllerRevision>], wanted: &PodTemplateSpec) -> Option<Arc<ControllerRevision>> {
    revisions.iter().rev().find(|revision| template(revision).is_some_and(|it| make_same_pods(&it, wanted))).cloned()
}

fn raw(revision: &ControllerRevision) -> &[u8] {
    revision.data.as_ref().map_or(&[], |data| &data.raw)
}

/// The template that a revision keeps; `None` where its data is something else.
pub fn template(revision: &ControllerRevision) -> Option<PodTemplateSpec> {
    let data: Value = serde_json::from_slice(raw(revision)).ok()?;
    let message = codec::schema().message("k8s.api.core.v1.PodTemplateSpec")?;
    let decoded = codec::value_to_proto(message, data.pointer("/spec/template")?).ok()?;
    PodTemplateSpec::decode(decoded.bytes.as_slice()).ok()
}

/// What a revision keeps of its owner: the strategic merge patch that gives it this template back, in Kubernetes' form.
fn data(template: &PodTemplateSpec) -> Option<Vec<u8>> {
    let message = codec::schema().message("k8s.api.core.v1.PodTemplateSpec")?;
    let mut template = codec::proto_to_value(message, &template.encode_to_vec(), None).ok()?;
    template.as_object_mut()?.insert("$patch".to_owned(), "replace".into());
    let mut patch = json!({ "spec": { "template": template } });
    patch.sort_all_objects();
    Some(patch.to_string().into_bytes())
}

fn hash<O: HasRevisions>(owner: &O, data: &[u8]) -> String {
    // A StatefulSet and a DaemonSet may have the same name and template.
    let apart = format!("{}{}", O::KIND, owner.collision_count());
    content_hash(data.iter().copied().chain(apart.into_bytes()))
}

fn name<O: HasRevisions>(owner: &O, data: &[u8]) -> String {
    let prefix: String = owner.meta().name.chars().take(PREFIX_BYTES_MAX).collect();
    derived_name(prefix.trim_end_matches('.'), &format!("-{}", hash(owner, data)), O::REVISION_NAME_BYTES_MAX)
}

fn new_revision<O: HasRevisions>(owner: &O, data: Vec<u8>, revision: i64) -> ControllerRevision {
    let mut made = ControllerRevision { revision, ..Default::default() };
    let meta = made.meta_mut();
    meta.name = name(owner, &data);
    meta.namespace.clone_from(&owner.meta().namespace);
    meta.labels.clone_from(template_labels(owner));
    meta.labels.insert(O::HASH_LABEL.to_owned(), hash(owner, &data));
    meta.annotations.clone_from(&owner.meta().annotations);
    meta.owner_references = vec![controlled_by(owner)];
    made.data = Some(RawExtension { raw: data });
    made
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::{core::v1::Container, meta::v1::LabelSelector};

    use super::*;
    use crate::testing::{check, labels, named};

    fn web(image: &str) -> StatefulSet {
        let mut set: StatefulSet = named("web");
        set.meta_mut().annotations = labels(&[("kubernetes.io/change-cause", image)]);
        let spec = set.spec.get_or_insert_default();
        spec.selector = Some(LabelSelector { match_labels: labels(&[("app", "web")]), ..Default::default() });
        let template = spec.template.get_or_insert_default();
        template.metadata.get_or_insert_default().labels = labels(&[("app", "web")]);
        template.spec.get_or_insert_default().containers =
            vec![Container { name: "c".into(), image: image.into(), ..Default::default() }];
        set
    }

    /// The revision that the owner makes of its template, under this number.
    fn made(set: &StatefulSet, number: i64) -> Arc<ControllerRevision> {
        let mut revision = new_revision(set, data(set.template().unwrap()).unwrap(), number);
        revision.meta_mut().uid = format!("{}-uid", revision.meta().name);
        Arc::new(revision)
    }

    fn seen(seen: &[Arc<ControllerRevision>]) -> Revisions {
        Revisions { seen: seen.to_vec(), same_name: None }
    }

    fn first(history: ControlFlow<Vec<Action>, History>) -> Vec<Action> {
        match history {
            ControlFlow::Break(actions) => actions,
            ControlFlow::Continue(history) => panic!("{history:?}"),
        }
    }

    fn ready(history: ControlFlow<Vec<Action>, History>) -> History {
        match history {
            ControlFlow::Continue(history) => history,
            ControlFlow::Break(actions) => panic!("{actions:?}"),
        }
    }

    /// `kubectl rollout undo` sends these bytes as a patch, and compares them with its own.
    #[test]
    fn a_revision_keeps_its_template_as_the_patch_that_brings_it_back() {
        let revision = made(&web("a"), 1);
        expect![[r#"{"spec":{"template":{"$patch":"replace","metadata":{"labels":{"app":"web"}},"spec":{"containers":[{"image":"a","name":"c","resources":{}}]}}}}"#]]
            .assert_eq(std::str::from_utf8(raw(&revision)).unwrap());
        assert_eq!(template(&revision).as_ref().and_then(data).unwrap(), raw(&revision));
        assert_eq!(revision.meta().annotations["kubernetes.io/change-cause"], "a");
        assert!(revision.meta().name.ends_with(&revision.meta().labels["controller.kubernetes.io/hash"]));
    }

    #[test]
    fn a_new_template_gets_a_revision_and_an_old_one_its_own_back_with_a_new_number() {
        let (one, two) = (made(&web("a"), 1), made(&web("b"), 2));
        check(
            first(history(&web("c"), &seen(&[one.clone(), two.clone()]))),
            expect![[r#"
            create controllerrevision/web-944769bbf
        "#]],
        );
        let back = ready(history(&web("a"), &seen(&[two.clone(), one.clone()])));
        assert_eq!(back.present, one);
        check(
            back.renumbering,
            expect![[r#"
            update controllerrevision/web-64bfb779 revision=3
        "#]],
        );
        assert_eq!(ready(history(&web("b"), &seen(&[one, two]))).renumbering, None);
    }

    #[test]
    fn after_the_highest_number_there_is_no_higher_one() {
        let (highest, old) = (made(&web("a"), i64::MAX), made(&web("b"), 1));
        let back = ready(history(&web("b"), &seen(&[highest.clone(), old]))).renumbering.unwrap();
        assert!(back.to_string().ends_with("revision=9223372036854775807"), "{back}");
        let renumbered = made(&web("b"), i64::MAX);
        for image in ["a", "b"] {
            let revisions = seen(&[highest.clone(), renumbered.clone()]);
            assert_eq!(ready(history(&web(image), &revisions)).renumbering, None);
        }
    }

    #[test]
    fn the_same_template_in_other_bytes_is_no_change() {
        let mut written_elsewhere = ControllerRevision::clone(&made(&web("a"), 1));
        let data = r#"{"spec": {"template": {"spec": {"containers": [{"name": "c", "image": "a"}]},
            "metadata": {"creationTimestamp": null, "labels": {"app": "web"}}, "$patch": "replace"}}}"#;
        written_elsewhere.data = Some(RawExtension { raw: data.into() });
        let revisions = seen(&[Arc::new(written_elsewhere)]);
        assert_eq!(ready(history(&web("a"), &revisions)).renumbering, None);
    }

    #[test]
    fn a_template_gets_its_revision_of_0_2_back() {
        let (mut stored, mut sent) = (web("a"), web("a"));
        let template = |set: &StatefulSet| set.template().unwrap().spec.clone().unwrap();
        let (mut old, mut new) = (template(&stored), template(&sent));
        objects::pod::defaults::set(&mut old);
        objects::pod::defaults::set_in_template(&mut new);
        for (set, spec) in [(&mut stored, old), (&mut sent, new)] {
            set.spec.as_mut().unwrap().template.as_mut().unwrap().spec = Some(spec);
        }
        let first = made(&stored, 1);
        assert_eq!(ready(history(&sent, &seen(&[first.clone(), made(&web("b"), 2)]))).present, first);
    }

    #[test]
    fn a_name_that_belongs_to_another_template_leads_to_the_next_one() {
        let set = web("a");
        let mut other = ControllerRevision::clone(&made(&set, 1));
        other.data = Some(RawExtension { raw: b"{}".to_vec() });
        let revisions = Revisions { seen: Vec::new(), same_name: Some(Arc::new(other)) };
        check(
            first(history(&set, &revisions)),
            expect![[r#"
            status statefulset/web collisions=1
        "#]],
        );
        assert_ne!(made(&set.with_collision_count(1), 1).meta().name, made(&set, 1).meta().name);
    }

    #[test]
    fn history_keeps_what_the_limit_allows_and_what_is_in_use() {
        let revisions: Vec<_> = (1..).zip(["a", "b", "c", "d", "e"]).map(|(at, image)| made(&web(image), at)).collect();
        let mut set = web("e");
        set.spec.as_mut().unwrap().revision_history_limit = Some(1);
        let history = ready(history(&set, &seen(&revisions)));
        let deleted = |used: usize| {
            let is_used = |revision: &ControllerRevision| revision.meta().name == revisions[used].meta().name;
            history.truncation(&set, is_used).len()
        };
        assert_eq!((deleted(4), deleted(0)), (3, 2));
        set.spec.as_mut().unwrap().revision_history_limit = Some(-1);
        assert_eq!(history.truncation(&set, |_| false), []);
    }
}
