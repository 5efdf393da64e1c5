//! `/runningpods`: the pods of which the runtime runs anything, whatever the API says. Pure.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use proto::{
    Kind,
    k8s::core::v1::{Container, Pod},
};

use crate::{
    pod::snapshot::{container, spec},
    runtime::ContainerSummary,
};

/// Each has its name and its running containers, with their images if the pod is `known`. Follows `GetRunningPods`.
pub fn running_pods(summaries: &[ContainerSummary], known: &[Arc<Pod>]) -> Vec<Arc<Pod>> {
    let known: HashMap<&str, &Pod> = known.iter().map(|pod| (pod.meta().uid.as_str(), &**pod)).collect();
    let mut pods = BTreeMap::new();
    for summary in summaries.iter().filter(|summary| summary.running) {
        let key = &summary.pod;
        let pod: &mut Pod = pods.entry(key).or_default();
        let meta = pod.meta_mut();
        (meta.namespace, meta.name, meta.uid) = (key.namespace.clone(), key.name.clone(), key.uid.clone());
        let containers = &mut pod.spec.get_or_insert_default().containers;
        if let Some(name) = &summary.container {
            let wanted = known.get(key.uid.as_str()).and_then(|pod| container(spec(pod), name));
            let image = wanted.map(|wanted| wanted.image.clone()).unwrap_or_default();
            containers.push(Container { name: name.clone(), image, ..Default::default() });
        }
    }
    pods.into_values().map(Arc::new).collect()
}
