//! What a sandbox gets of a real cluster's store: its objects, without secrets and without what would call its servers.

use std::collections::BTreeMap;

use anyhow::Result;
use apiserver::storage::keys::{NODE_LEASES, RANGES, ROOT};
use bytes::Bytes;
use objects::{condition::POD_SCHEDULED, phase, pod, secret_type};
use proto::{
    Kind, envelope,
    k8s::{
        apiextensions::v1::{CustomResourceConversion, CustomResourceDefinition},
        apiregistration::v1::ApiService,
        core::v1::{Node, Pod, PodStatus, Secret},
    },
    mvccpb::KeyValue,
};

/// Private keys and records of the real masters, and what their processes hold.
const LEFT_OUT: [&str; 3] = ["/registry/forestay/", NODE_LEASES, "/registry/coordination.k8s.io/leases/kube-system/"];
const WEBHOOKS: [&str; 2] = [
    "/registry/admissionregistration.k8s.io/mutatingwebhookconfigurations/",
    "/registry/admissionregistration.k8s.io/validatingwebhookconfigurations/",
];
/// Other annotations of a Secret may repeat its data, as that of `kubectl apply` does.
const SECRETS_ANNOTATIONS: [&str; 2] = ["kubernetes.io/service-account.", "meta.helm.sh/"];

/// What was found on the way.
#[derive(Debug, Default)]
pub struct Findings {
    /// The capacity of each node.
    pub nodes: BTreeMap<String, BTreeMap<String, String>>,
    /// The keys of objects that named a webhook or another API server.
    pub disconnected: Vec<String>,
}

impl Findings {
    /// The value for the sandbox; `None` if it is left out.
    pub fn copy(&mut self, KeyValue { key, value, lease, .. }: KeyValue) -> Result<Option<Bytes>> {
        let key = String::from_utf8_lossy(&key);
        let is_below = |prefixes: &[&str]| prefixes.iter().any(|prefix| key.starts_with(prefix));
        // Events, and the addresses of API servers, have leases.
        if lease != 0 || (is_below(&LEFT_OUT) && !is_below(&[RANGES])) {
            return Ok(None);
        }
        let mut parts = key.strip_prefix(ROOT).unwrap_or_default().split('/');
        let mut is_connected = is_below(&WEBHOOKS);
        let copy = match (parts.next().unwrap_or_default(), parts.next().unwrap_or_default()) {
            _ if is_connected => None,
            ("", _) => None,
            ("secrets", _) => Some(edit(&value, empty)?),
            ("pods", _) => Some(edit(&value, restart)?),
            ("nodes", _) => Some(edit(&value, |node| self.take_over(node))?),
            ("apiextensions.k8s.io", _) => Some(edit(&value, |definition| is_connected = end_conversion(definition))?),
            ("apiregistration.k8s.io", _) => {
                let service = ApiService::decode_bytes(envelope::unwrap(&value)?.1)?;
                is_connected = service.spec.is_some_and(|spec| spec.service.is_some());
                (!is_connected).then_some(value)
            }
            _ => Some(value),
        };
        self.disconnected.extend(is_connected.then(|| key.into_owned()));
        Ok(copy)
    }

    /// Until its fake kubelet reports, nobody must call the real one.
    fn take_over(&mut self, node: &mut Node) {
        let name = node.meta().name.clone();
        let status = node.status.get_or_insert_default();
        status.addresses.clear();
        let capacity = status.capacity.iter().map(|(resource, quantity)| (resource.clone(), quantity.string.clone()));
        self.nodes.insert(name, capacity.collect());
    }
}

fn edit<K: Kind>(stored: &Bytes, change: impl FnOnce(&mut K)) -> Result<Bytes> {
    let mut object = K::decode_bytes(envelope::unwrap(stored)?.1)?;
    change(&mut object);
    Ok(envelope::wrap(K::API_VERSION, K::KIND, &object.encode_bytes()).into())
}

/// Its keys stay, so that pods which name them start.
fn empty(secret: &mut Secret) {
    // The API takes no update of these without JSON.
    let needs_json = [secret_type::DOCKER_CONFIG_JSON, secret_type::DOCKERCFG].contains(&secret.r#type.as_str());
    secret.data.values_mut().for_each(|value| *value = if needs_json { b"{}".to_vec() } else { Vec::new() });
    secret.string_data.clear();
    secret.meta_mut().annotations.retain(|key, _| SECRETS_ANNOTATIONS.iter().any(|kept| key.starts_with(kept)));
}

/// A fake node would take the containers of a running pod for lost.
fn restart(pod: &mut Pod) {
    if pod::is_terminal(pod) {
        return;
    }
    let PodStatus { mut conditions, qos_class, resource_claim_statuses, .. } = pod.status.take().unwrap_or_default();
    conditions.retain(|condition| condition.r#type == POD_SCHEDULED);
    let phase = phase::pod::PENDING.to_owned();
    pod.status = Some(PodStatus { phase, conditions, qos_class, resource_claim_statuses, ..PodStatus::default() });
}

/// Returns whether it had a webhook.
fn end_conversion(definition: &mut CustomResourceDefinition) -> bool {
    let conversion = definition.spec.as_mut().and_then(|spec| spec.conversion.as_mut());
    let Some(conversion) = conversion.filter(|conversion| conversion.webhook.is_some()) else { return false };
    *conversion = CustomResourceConversion { strategy: "None".to_owned(), webhook: None };
    true
}

#[cfg(test)]
mod tests {
    use apiserver::storage::keys::{FRONT_PROXY, SIGNING_KEYS};

    use super::*;

    #[test]
    fn keys_of_the_masters_are_left_out() {
        let is_copied = |key: &'static str| {
            Findings::default().copy(KeyValue { key: key.into(), ..KeyValue::default() }).unwrap().is_some()
        };
        assert!(![SIGNING_KEYS, FRONT_PROXY, "/forestay/upgrade/head", "compact_rev_key"].into_iter().any(is_copied));
        assert!(["/registry/forestay/ranges/nodeports/30000", "/registry/configmaps/a/b"].into_iter().all(is_copied));
    }
}
