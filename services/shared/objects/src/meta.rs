//! `ObjectMeta`: owner references, finalizers, deletion, generated names.

use proto::k8s::meta::v1::{ObjectMeta, OwnerReference};

/// The owner reference with `controller: true`; there is at most one.
pub fn controller_of(meta: &ObjectMeta) -> Option<&OwnerReference> {
    meta.owner_references.iter().find(|owner| owner.controller == Some(true))
}

pub fn is_controlled_by(meta: &ObjectMeta, uid: &str) -> bool {
    controller_of(meta).is_some_and(|owner| owner.uid == uid)
}

/// The owner reference to `owner`, as its controller.
pub fn controlled_by<K: proto::Kind>(owner: &K) -> OwnerReference {
    OwnerReference {
        api_version: K::API_VERSION.to_owned(),
        kind: K::KIND.to_owned(),
        name: owner.meta().name.clone(),
        uid: owner.meta().uid.clone(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    }
}

/// Whether the object is terminating: it has a deletion timestamp.
pub fn is_deleting(meta: &ObjectMeta) -> bool {
    meta.deletion_timestamp.is_some()
}

pub fn has_finalizer(meta: &ObjectMeta, finalizer: &str) -> bool {
    meta.finalizers.iter().any(|present| present == finalizer)
}

/// Adds a finalizer; false if the object had it.
pub fn add_finalizer(meta: &mut ObjectMeta, finalizer: &str) -> bool {
    let is_missing = !has_finalizer(meta, finalizer);
    if is_missing {
        meta.finalizers.push(finalizer.to_owned());
    }
    is_missing
}

/// Removes a finalizer; false if the object did not have it.
pub fn remove_finalizer(meta: &mut ObjectMeta, finalizer: &str) -> bool {
    let before = meta.finalizers.len();
    meta.finalizers.retain(|present| present != finalizer);
    meta.finalizers.len() != before
}

/// "namespace/name", or the name alone for cluster-scoped objects.
pub fn key(meta: &ObjectMeta) -> String {
    if meta.namespace.is_empty() { meta.name.clone() } else { format!("{}/{}", meta.namespace, meta.name) }
}

/// The resourceVersion as a number; 0 if there is none.
pub fn revision(meta: &ObjectMeta) -> u64 {
    meta.resource_version.parse().unwrap_or(0)
}

/// A name from `generateName`: the base, shortened if necessary, and a suffix.
pub fn generated_name(base: &str, suffix: &str) -> String {
    let mut keep = base.len().min(LABEL_VALUE_BYTES_MAX.saturating_sub(suffix.len()));
    while !base.is_char_boundary(keep) {
        keep -= 1;
    }
    format!("{}{suffix}", &base[..keep])
}

/// The longest name of most kinds.
pub const NAME_BYTES_MAX: usize = 253;
pub const LABEL_VALUE_BYTES_MAX: usize = 63;

/// Appends a suffix such as `-5d8f` to a name, which is truncated if the result would exceed `bytes_max`.
pub fn derived_name(base: &str, suffix: &str, bytes_max: usize) -> String {
    let room = bytes_max.saturating_sub(suffix.len());
    if base.len() <= room {
        return format!("{base}{suffix}");
    }
    // A DNS name cannot have a dash next to a dot.
    format!("{}{suffix}", base[..base.floor_char_boundary(room)].trim_end_matches(['.', '-']))
}

#[cfg(test)]
mod tests {
    use proto::{Kind, k8s::core::v1::ReplicationController};

    use super::*;

    #[test]
    fn what_a_controller_makes_names_it_as_controller() {
        let mut web = ReplicationController::default();
        web.meta_mut().name = "web".into();
        web.meta_mut().uid = "u1".into();
        let pod = ObjectMeta { owner_references: vec![controlled_by(&web)], ..Default::default() };
        assert!(is_controlled_by(&pod, "u1"));
        assert!(!is_controlled_by(&pod, "u2"));
        assert_eq!(controller_of(&pod).unwrap().kind, "ReplicationController");
    }

    #[test]
    fn generated_names_keep_the_suffix_whole() {
        assert_eq!(generated_name("web-", "x7k2p"), "web-x7k2p");
        let long = generated_name(&"a".repeat(80), "x7k2p");
        assert_eq!(long.len(), 63);
        assert!(long.ends_with("x7k2p"));
    }

    #[test]
    fn finalizers_are_added_and_removed_once() {
        let mut meta = ObjectMeta::default();
        assert!(add_finalizer(&mut meta, "a/b"));
        assert!(!add_finalizer(&mut meta, "a/b"));
        assert!(remove_finalizer(&mut meta, "a/b"));
        assert!(!remove_finalizer(&mut meta, "a/b"));
    }

    #[test]
    fn derived_names_are_valid_at_every_limit() {
        assert_eq!(derived_name("web", "-1", 5), "web-1");
        for (bytes_max, suffix) in (3..12).flat_map(|bytes_max| [(bytes_max, "-1"), (bytes_max, ".1")]) {
            let name = derived_name("a.b--c.d", suffix, bytes_max);
            assert!(name.len() <= bytes_max && name.ends_with(suffix), "{name}");
            assert!(crate::validate::dns_subdomain(&name).is_empty(), "{name}");
        }
    }
}
