//! PodTopologyLabels admission: a pod gets the labels of its node that say in which zone and region it runs.

use apiserver_kinds::AnyObject;
use apiserver_request::status_error::Result;
use proto::k8s::{core::v1::Pod, meta::v1::ObjectMeta};

use crate::{cluster::Cluster, rule::Attempt};

pub(super) fn applies(_: &Attempt<'_>, object: &dyn AnyObject) -> bool {
    object.as_kind::<Pod>().is_some_and(objects::pod::is_scheduled)
}

pub(super) async fn admit(attempt: &Attempt<'_>, object: &mut dyn AnyObject) -> Result<()> {
    let Some(pod) = object.as_kind_mut::<Pod>() else { return Ok(()) };
    if let Some(spec) = &pod.spec {
        set(attempt.cluster, &spec.node_name, pod.metadata.get_or_insert_default());
    }
    Ok(())
}

/// Adds the labels of a node to a pod or Binding. Labels with these keys are replaced.
pub fn set(cluster: &Cluster, node: &str, meta: &mut ObjectMeta) {
    if !node.is_empty()
        && let Some(labels) = cluster.cache.topology(node)
    {
        meta.labels.extend(labels.iter().map(|(key, value)| (key.clone(), value.clone())));
    }
}
