//! Which unreadable objects the caches of admission and authorization can do without. Pure.

use apiserver_storage::keys;

/// Whether the server may serve without the object at `key`. That holds for objects that only grant access, and not for those
/// that restrict it or concern all requests.
pub(crate) fn is_dispensable(key: &str) -> bool {
    let parts: Vec<&str> = key.strip_prefix(keys::ROOT).unwrap_or_default().split('/').collect();
    match parts[..] {
        // Admission lets pods run without a default account, and would ignore that it disables tokens.
        ["serviceaccounts", _, name] => name != "default",
        // A default role would take the place of one that an administrator has narrowed.
        ["rbac.authorization.k8s.io", "roles" | "rolebindings", namespace, _] => !namespace.starts_with("kube-"),
        ["pods" | "persistentvolumes", ..]
        | ["certificates.k8s.io", "podcertificaterequests", ..]
        | ["resource.k8s.io", "resourceslices", ..]
        | ["storage.k8s.io", "volumeattachments", ..] => true,
        _ => false,
    }
}
