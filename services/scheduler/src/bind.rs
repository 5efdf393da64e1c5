//! Writes bindings: many in one call, each of which succeeds or fails by itself.

use std::{sync::Arc, time::Duration};

use api_client::{Backoff, Client, Error, PodBinding};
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
/// If the call or the store fails, some bindings may have been written, or may be yet. They are fenced and each pod is read, so
/// that resources assumed on a node are released only if the pod is not bound to it.
pub async fn bind(client: &Client, bindings: Vec<Binding>) -> Vec<BindResult> {
    let request = bindings.iter().map(|Binding { pod, node, .. }| PodBinding {
        namespace: pod.key.namespace.to_string(),
        name: pod.key.name.to_string(),
        uid: pod.uid.clone(),
        node: node.to_string(),
    });
    let answer = client.bind(request.collect()).await;
    let may_arrive_late = match &answer {
        Ok(statuses) => {
            statuses.iter().any(|status| status.code >= 500 && Error::from_status(status.clone()).may_be_stored())
        }
        Err(error) => error.may_be_stored(),
    };
    let (statuses, missing) = match answer {
        Ok(statuses) => (statuses, "the API server did not return a result for this binding".to_owned()),
        Err(error) => {
            warn!(%error, bindings = bindings.len(), "cannot bind pods");
            (Vec::new(), error.to_string())
        }
    };
    if may_arrive_late {
        client.fence_earlier_writes().granted().await;
    }
    let (mut statuses, mut results) = (statuses.into_iter(), Vec::with_capacity(bindings.len()));
    for binding in bindings {
        let failure = match statuses.next() {
            Some(status) if status.status == "Success" => None,
            Some(status) if status.code < 500 => Some(status.message),
            unknown => {
                let message = unknown.map_or_else(|| missing.clone(), |status| status.message);
                (!is_bound(client, &binding).await).then_some(message)
            }
        };
        results.push(result(binding, failure));
    }
    results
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

/// Asks until the API answers. The end of the term ends the task.
async fn is_bound(client: &Client, Binding { pod, node, .. }: &Binding) -> bool {
    let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
    loop {
        match client.get::<Pod>(&pod.key.namespace, &pod.key.name).await {
            Ok(found) => return objects::pod::spec(&found).node_name == **node,
            Err(Error::Unavailable(_) | Error::Timeout(_) | Error::TooManyRequests(_)) => {}
            Err(_) => return false,
        }
        tokio::time::sleep(backoff.wait()).await;
    }
}

#[cfg(test)]
mod tests {
    use api_client::Fence;
    use client_testing::fake::FakeApi;
    use objects::fencing::Token;

    use super::*;
    use crate::testing::pod;

    #[tokio::test]
    async fn a_binding_that_is_stored_despite_its_error_keeps_its_resources() {
        let (client, api) = FakeApi::start().await;
        let stored = api.put(&pod("stored").spec(|spec| spec.node_name = "n1".to_owned()).build());
        let lost = api.put(&pod("lost").build());
        #[allow(clippy::result_large_err, reason = "the hook's signature")]
        api.refuse(|_, _, _| Err(api_client::error::failure(504, "Timeout", "no answer")));
        let binding =
            |pod| Binding { pod: PodRequirements::of(pod), node: "n1".into(), claims: Vec::new(), devices: Vec::new() };
        let results = bind(&client, vec![binding(&stored), binding(&lost)]).await;
        assert_eq!((results[0].failure.as_deref(), results[1].failure.as_deref()), (None, Some("no answer")));
    }

    #[tokio::test]
    async fn a_binding_may_arrive_until_the_leader_has_a_new_token() {
        let (client, api) = FakeApi::start().await;
        let fence = Fence::new(Token { lease: "kube-scheduler", revision: 1 });
        let (client, late) = (client.with_fence(fence.clone()), api.put(&pod("late").build()));
        #[allow(clippy::result_large_err, reason = "the hook's signature")]
        api.refuse(|_, _, _| Err(api_client::error::failure(504, "Timeout", "no answer")));
        let binding =
            Binding { pod: PodRequirements::of(&late), node: "n1".into(), claims: Vec::new(), devices: Vec::new() };
        let (results, ()) = tokio::join!(bind(&client, vec![binding]), async {
            fence.outdated().await;
            api.put(&pod("late").spec(|spec| spec.node_name = "n1".to_owned()).build());
            fence.advance(2);
        });
        assert_eq!(results[0].failure, None);
    }
}
