//! Namespaces: the finalizer `kubernetes` delays the deletion until all objects of the namespace are deleted.

use apiserver_request::Causes;
use objects::{finalizer, label, phase};
use proto::k8s::{core::v1::Namespace, meta::v1::Time};

use crate::{Strategy, meta};

pub(super) struct Namespaces;

impl Strategy for Namespaces {
    type Object = Namespace;

    fn prepare_create(&self, namespace: &mut Namespace, _now: Time) {
        let spec = namespace.spec.get_or_insert_default();
        if !spec.finalizers.iter().any(|name| name == finalizer::NAMESPACE) {
            spec.finalizers.push(finalizer::NAMESPACE.to_owned());
        }
        namespace.status.get_or_insert_default().phase = phase::namespace::ACTIVE.to_owned();
        label(namespace);
    }

    fn rename(&self, namespace: &mut Namespace, name: String) {
        proto::Kind::meta_mut(namespace).name = name;
        label(namespace);
    }

    fn prepare_update(&self, new: &mut Namespace, old: &Namespace) {
        // Only the subresource finalize changes the finalizers.
        new.spec.clone_from(&old.spec);
        label(new);
    }

    fn prepare_status(&self, new: &mut Namespace, _old: &Namespace) {
        let status = new.status.get_or_insert_default();
        if status.phase.is_empty() {
            status.phase = phase::namespace::ACTIVE.to_owned();
        }
        label(new);
    }

    fn validate(&self, namespace: &Namespace, causes: &mut Causes) {
        for finalizer in namespace.spec.iter().flat_map(|spec| &spec.finalizers) {
            meta::validate_finalizer(finalizer, "spec.finalizers", causes);
        }
    }

    fn validate_status(&self, new: &Namespace, _old: &Namespace, causes: &mut Causes) {
        let phase = new.status.as_ref().map_or("", |status| status.phase.as_str());
        let (expected, why) = if proto::Kind::meta(new).deletion_timestamp.is_some() {
            (phase::namespace::TERMINATING, "is not empty")
        } else {
            (phase::namespace::ACTIVE, "is empty")
        };
        if phase != expected {
            let detail = format!("may only be '{expected}' if `deletionTimestamp` {why}");
            causes.invalid("status.Phase", phase, detail);
        }
    }

    fn validate_name(&self, name: &str) -> Vec<String> {
        objects::validate::dns_label(name)
    }

    fn mark_deleted(&self, namespace: &mut Namespace) {
        namespace.status.get_or_insert_default().phase = phase::namespace::TERMINATING.to_owned();
    }

    fn is_held(&self, namespace: &Namespace) -> bool {
        namespace.spec.as_ref().is_some_and(|spec| !spec.finalizers.is_empty())
    }
}

fn label(namespace: &mut Namespace) {
    let meta = proto::Kind::meta_mut(namespace);
    if !meta.name.is_empty() {
        meta.labels.insert(label::NAMESPACE_NAME.to_owned(), meta.name.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_namespace_name_is_a_dns_label() {
        let longest = "a".repeat(63);
        for name in ["a", "team-1", "1st", &longest] {
            assert!(Namespaces.validate_name(name).is_empty(), "{name}");
        }
        let too_long = "a".repeat(64);
        // Names of other kinds may have dots.
        for name in ["", "team.one", "Team", "team_1", "-team", "team-", "téam", &too_long] {
            assert!(!Namespaces.validate_name(name).is_empty(), "{name}");
        }
    }
}
