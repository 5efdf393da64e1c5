//! Writes bindings: many in one call, each of which succeeds or fails by itself.

use std::sync::Arc;

use api_client::{Client, PodBinding};
use proto::k8s::core::v1::Pod;
use tracing::{Level, debug, enabled, info, warn};

use crate::{
    cache::{ClaimBinding, DeviceBinding},
    requirements::PodRequirements,
    spans,
};

#[derive(Clone, Debug)]
pub struct Binding {
    pub pod: PodRequirements,
    pub node: Arc<str>,
    /// The volumes of claims that have waited for this pod. They are bound first.
    pub claims: Vec<ClaimBinding>,
    /// Its ResourceClaims. They are reserved for it next.
    pub devices: Vec<DeviceBinding>,
}

#[derive(Debug)]
pub struct BindResult {
    pub binding: Binding,
    /// Why the pod was not bound; `None` if it was.
    pub failure: Option<String>,
}

/// Binds pods; the results are in the order of `bindings`.
///
/// If the call itself fails, some bindings may have been written. Each pod is then read, so that resources assumed on a
/// node are released only if the pod is not bound to it.
pub async fn bind(client: &Client, bindings: Vec<Binding>) -> Vec<BindResult> {
    let request = bindings.iter().map(|Binding { pod, node, .. }| PodBinding {
        namespace: pod.key.namespace.to_string(),
        name: pod.key.name.to_string(),
        uid: pod.uid.clone(),
        node: node.to_string(),
    });
    match client.bind(request.collect()).await {
        Ok(statuses) => {
            let failures = statuses.into_iter().map(|status| (status.status != "Success").then_some(status.message));
            let missing = std::iter::repeat(Some("the API server returned no result for this binding".to_owned()));
            bindings
                .into_iter()
                .zip(failures.chain(missing))
                .map(|(binding, failure)| result(binding, failure))
                .collect()
        }
        Err(error) => {
            warn!(%error, bindings = bindings.len(), "cannot bind pods");
            let mut results = Vec::with_capacity(bindings.len());
            for binding in bindings {
                let failure = (!is_bound(client, &binding).await).then(|| error.to_string());
                results.push(result(binding, failure));
            }
            results
        }
    }
}

fn result(binding: Binding, failure: Option<String>) -> BindResult {
    let is_logged = failure.is_some() || enabled!(Level::DEBUG);
    let _span = is_logged.then(|| spans::bind(&binding.pod.key, &binding.node).entered());
    match &failure {
        None => debug!("bound"),
        Some(failure) => info!(failure, "binding failed"),
    }
    BindResult { binding, failure }
}

async fn is_bound(client: &Client, Binding { pod, node, .. }: &Binding) -> bool {
    let found: Result<Pod, _> = client.get(&pod.key.namespace, &pod.key.name).await;
    let bound_to = found.ok().and_then(|found| found.spec).map(|spec| spec.node_name);
    bound_to.as_deref() == Some(&**node)
}
