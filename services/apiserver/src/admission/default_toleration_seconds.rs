//! DefaultTolerationSeconds admission: a pod stays for a while on a node that is not ready or unreachable, and is then evicted.

use apiserver_kinds::{AnyObject, default_tolerations::add};
use proto::k8s::core::v1::{Pod, PodSpec, Toleration};

/// For a new object of any kind.
pub(crate) fn mutate(object: &mut dyn AnyObject, seconds: i64) {
    if let Some(pod) = object.as_kind_mut::<Pod>() {
        add(pod.spec.get_or_insert_default(), seconds);
    }
}
