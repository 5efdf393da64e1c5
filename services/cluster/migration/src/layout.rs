//! The keys of objects in Kubernetes' store and in ours. Pure.
//!
//! Kubernetes leaves the group out of the key of a built-in resource, and has other names for five.

use apiserver_storage::keys::ROOT;
use proto::codec::schema;

/// Groups of built-in resources that are in Kubernetes' keys too: those of other servers in its process.
const NAMED_GROUPS: [&str; 2] = ["apiextensions.k8s.io", "apiregistration.k8s.io"];

/// Group and plural, and Kubernetes' name.
const RENAMED: [(&str, &str, &str); 5] = [
    ("", "endpoints", "services/endpoints"),
    ("", "nodes", "minions"),
    ("", "replicationcontrollers", "controllers"),
    ("", "services", "services/specs"),
    ("networking.k8s.io", "ingresses", "ingress"),
];

/// Below [`ROOT`]: what a control plane keeps for itself, and makes anew.
const RECORDS: [&str; 4] = ["forestay/", "masterleases/", "peerserverleases/", "ranges/"];

/// Events get a lease of this many seconds in the new store, as API servers give them.
pub(crate) const EVENT_SECONDS: i64 = 3600;

/// The parts of an object's key in either store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StorageKey<'a> {
    pub group: &'a str,
    pub plural: &'a str,
    /// `[<namespace>/]<name>`
    pub path: &'a str,
}

/// Whether a key of either store is no object, and so is left behind.
pub fn is_record(key: &str) -> bool {
    let is_below_root =
        key.strip_prefix(ROOT).is_some_and(|rest| RECORDS.iter().any(|prefix| rest.starts_with(prefix)));
    is_below_root || key == "compact_rev_key" || key.starts_with("/forestay/")
}

impl<'a> StorageKey<'a> {
    /// `None` for a key of a built-in resource that Forestay lacks, and for one that is no object's.
    pub fn in_kubernetes(key: &'a str) -> Option<Self> {
        let rest = key.strip_prefix(ROOT)?;
        let renamed = RENAMED.iter().find_map(|(group, plural, name)| {
            Some(Self { group, plural, path: rest.strip_prefix(name)?.strip_prefix('/')? })
        });
        let (first, path) = rest.split_once('/')?;
        if renamed.is_some() || first.contains('.') {
            return renamed.or_else(|| Self::in_forestay(key));
        }
        // Events are in two groups, and stored in the core one.
        let all = schema().resources().iter().map(|info| &info.resource);
        let group = all.filter(|it| it.plural == first && it.group != "metrics.k8s.io").map(|it| &it.group).min()?;
        Some(Self { group, plural: first, path })
    }

    pub fn in_forestay(key: &'a str) -> Option<Self> {
        let (first, rest) = key.strip_prefix(ROOT)?.split_once('/')?;
        if schema().resource("", first).is_some() {
            return Some(Self { group: "", plural: first, path: rest });
        }
        rest.split_once('/').map(|(plural, path)| Self { group: first, plural, path })
    }

    pub fn is_built_in(self) -> bool {
        schema().resource(self.group, self.plural).is_some()
    }

    /// Kubernetes stores these as JSON, and all others as protobuf.
    pub fn is_json_in_kubernetes(self) -> bool {
        !self.is_built_in() || NAMED_GROUPS.contains(&self.group)
    }

    /// Whether this is a Lease of a control plane's process, which its successors would have to wait for.
    pub fn is_held_by_control_plane(self) -> bool {
        let name = self.path.strip_prefix("kube-system/").filter(|_| self.plural == "leases" && self.is_built_in());
        name.is_some_and(|name| {
            ["kube-controller-manager", "kube-scheduler"].contains(&name) || name.starts_with("apiserver-")
        })
    }

    pub fn key_in_forestay(self) -> String {
        let Self { group, plural, path } = self;
        format!("{ROOT}{group}{}{plural}/{path}", if group.is_empty() { "" } else { "/" })
    }

    pub fn key_in_kubernetes(self) -> String {
        if self.is_json_in_kubernetes() {
            return self.key_in_forestay();
        }
        let renamed = RENAMED.iter().find(|(group, plural, _)| (*group, *plural) == (self.group, self.plural));
        format!("{ROOT}{}/{}", renamed.map_or(self.plural, |(.., name)| name), self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_lead_to_each_other() {
        for (theirs, ours) in [
            ("pods/default/web", "pods/default/web"),
            ("minions/n1", "nodes/n1"),
            ("services/specs/default/web", "services/default/web"),
            ("ingress/default/web", "networking.k8s.io/ingresses/default/web"),
            ("ingressclasses/web", "networking.k8s.io/ingressclasses/web"),
            ("controllerrevisions/default/web-1", "apps/controllerrevisions/default/web-1"),
            ("events/default/web.1", "events/default/web.1"),
            ("example.com/pods/default/web", "example.com/pods/default/web"),
            ("apiregistration.k8s.io/apiservices/v1.", "apiregistration.k8s.io/apiservices/v1."),
        ] {
            let (theirs, ours) = (format!("{ROOT}{theirs}"), format!("{ROOT}{ours}"));
            assert_eq!(StorageKey::in_kubernetes(&theirs).unwrap().key_in_forestay(), ours);
            assert_eq!(StorageKey::in_forestay(&ours).unwrap().key_in_kubernetes(), theirs);
        }
        assert_eq!(
            ["/registry/podsecuritypolicy/a", "/calico/a/b", "/registry/"].map(StorageKey::in_kubernetes),
            [None; 3]
        );
    }
}
