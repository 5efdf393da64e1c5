//! Keys in the store: `/registry/[<group>/]<plural>/[<namespace>/]<name>`.

use bytes::Bytes;
use proto::codec::ResourceInfo;

/// Prefix of all objects.
pub const ROOT: &str = "/registry/";
/// Prefix of allocated values (cluster IPs, node ports), one key each.
pub const RANGES: &str = "/registry/forestay/ranges/";
/// Prefix of the endpoints of running apiservers, one key each.
pub const MASTER_LEASES: &str = "/registry/masterleases/";
/// Prefix of the leases that nodes renew as their heartbeat.
pub const NODE_LEASES: &str = "/registry/coordination.k8s.io/leases/kube-node-lease/";
/// The private keys of service-account tokens, as JSON.
pub const SIGNING_KEYS: &str = "/registry/forestay/signing-keys";
/// The authority for the certificates that API servers show to aggregated ones, as JSON.
pub const FRONT_PROXY: &str = "/registry/forestay/front-proxy";
/// Prefix of revoked client certificates, one key each, as JSON.
pub const REVOCATIONS: &str = "/registry/forestay/revocations/";
/// Prefix of the records of leaders' terms, one key for each fenced Lease.
pub const TERMS: &str = "/registry/forestay/terms/";
/// Prefix of the names of the built-in StorageClasses that were created.
pub const CREATED_STORAGE_CLASSES: &str = "/registry/forestay/created/storageclasses/";
/// Says that the first StorageClass was created, or is not wanted.
pub const STORAGE_CLASS_CREATED: &str = "/registry/forestay/created/storageclasses/standard";
/// Coordinates compaction; kube-apiserver uses the same key.
pub(crate) const COMPACTION: &str = "compact_rev_key";
/// Written with [`COMPACTION`], which watch caches do not see, so that they reach the newest revision of an idle store.
pub(crate) const COMPACTION_MARK: &str = "/registry/forestay/compaction";
/// Written for the same reason with other keys that they do not see.
pub(crate) const REVISION_MARK: &str = "/registry/forestay/revision-mark";

/// All objects of a resource.
pub fn resource_prefix(resource: &ResourceInfo) -> String {
    let named = &resource.resource;
    if named.group.is_empty() {
        format!("{ROOT}{}/", named.plural)
    } else {
        format!("{ROOT}{}/{}/", named.group, named.plural)
    }
}

/// All objects of a resource in a namespace; in all namespaces if that is empty.
pub fn prefix(resource: &ResourceInfo, namespace: &str) -> String {
    let mut prefix = resource_prefix(resource);
    if !namespace.is_empty() {
        prefix.push_str(namespace);
        prefix.push('/');
    }
    prefix
}

/// One object.
pub fn object(resource: &ResourceInfo, namespace: &str, name: &str) -> String {
    let (group, plural) = (resource.resource.group.as_str(), resource.resource.plural.as_str());
    let slash = |part: &str| if part.is_empty() { "" } else { "/" };
    [ROOT, group, slash(group), plural, "/", namespace, slash(namespace), name].concat()
}

/// The key that was last written when the present term of a fenced Lease began.
pub fn term(lease: &str) -> String {
    format!("{TERMS}{lease}")
}

/// The end of the range of all keys that begin with `prefix`.
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            return end.into();
        }
    }
    // etcd: from the key to the end of all keys.
    Bytes::from_static(b"\0")
}

/// The parts of an object's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parsed<'a> {
    /// "" for the core group.
    pub group: &'a str,
    pub plural: &'a str,
    /// Empty for a cluster-scoped object.
    pub namespace: &'a str,
    pub name: &'a str,
}

/// Parses an object's key. `is_namespaced` returns `None` for an unknown resource.
pub fn parse<'a>(key: &'a str, is_namespaced: impl Fn(&str, &str) -> Option<bool>) -> Option<Parsed<'a>> {
    let rest = key.strip_prefix(ROOT)?;
    let mut parts = rest.split('/');
    let first = parts.next()?;
    // The first part is a group or a core resource. Only the resource list tells: some groups have no dot, such as "apps".
    let (group, plural, namespaced) = match is_namespaced("", first) {
        Some(namespaced) => ("", first, namespaced),
        None => {
            let plural = parts.next()?;
            (first, plural, is_namespaced(first, plural)?)
        }
    };
    let namespace = if namespaced { parts.next()? } else { "" };
    let name = parts.next()?;
    if name.is_empty() || parts.next().is_some() {
        return None;
    }
    Some(Parsed { group, plural, namespace, name })
}

/// The key of an allocated cluster IP or node port.
pub fn allocation(pool: &str, value: &str) -> String {
    format!("{RANGES}{pool}/{value}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(group: &str, plural: &str) -> Option<bool> {
        match (group, plural) {
            ("", "pods") | ("apps", "deployments") => Some(true),
            ("", "nodes") => Some(false),
            _ => None,
        }
    }

    #[test]
    fn keys_are_parsed() {
        let parsed = |key| parse(key, scope);
        let of = |group, plural, namespace, name| Some(Parsed { group, plural, namespace, name });
        assert_eq!(parsed("/registry/pods/default/web"), of("", "pods", "default", "web"));
        assert_eq!(parsed("/registry/nodes/n1"), of("", "nodes", "", "n1"));
        assert_eq!(parsed("/registry/apps/deployments/default/web"), of("apps", "deployments", "default", "web"));
        assert_eq!(parsed("/registry/pods/default"), None);
        assert_eq!(parsed("/registry/forestay/ranges/serviceips/10.96.0.1"), None);
        assert_eq!(parsed("compact_rev_key"), None);
    }

    #[test]
    fn the_end_of_a_prefix_follows_all_its_keys() {
        assert_eq!(prefix_end(b"/a/"), Bytes::from_static(b"/a0"));
        assert_eq!(prefix_end(&[0xff, 0xff]), Bytes::from_static(b"\0"));
    }
}
