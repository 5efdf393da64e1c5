//! The Endpoints that remain after a Service's selector was removed. Pure.

use std::sync::Arc;

use objects::{
    label,
    pod::{is_terminal, status},
};
use proto::k8s::{
    core::v1::{EndpointAddress, Endpoints, Pod},
    discovery::v1::EndpointSlice,
};

use super::{
    plan::is_managed,
    slices::{MIRRORED, OF_PODS},
    subsets::addresses,
};
use crate::packed::Packed;

/// Whether mirroring must not begin, because manual slices have replaced the Endpoints or one of their pods is gone.
/// Versions up to 0.4 ignored such Endpoints, so users had no reason to delete them. `pod` looks up a namespace and name.
pub fn is_stale(
    endpoints: &Packed<Endpoints>,
    slices: &[Arc<Packed<EndpointSlice>>],
    pod: impl Fn(&str, &str) -> Option<Arc<Pod>>,
) -> bool {
    let is_by = |slice: &Arc<Packed<EndpointSlice>>, manager: &str| {
        slice.metadata.labels.get(label::ENDPOINT_SLICE_MANAGED_BY).is_some_and(|by| by == manager)
    };
    if !is_managed(&endpoints.metadata) || slices.iter().any(|slice| is_by(slice, MIRRORED)) {
        return false;
    }
    let is_gone = |address: &EndpointAddress| {
        let Some(target) = address.target_ref.as_ref().filter(|target| target.kind == "Pod") else { return false };
        pod(&target.namespace, &target.name)
            .is_none_or(|pod| is_terminal(&pod) || status(&pod).pod_ips.iter().all(|it| it.ip != address.ip))
    };
    let endpoints = endpoints.unpack();
    slices.iter().any(|slice| !is_by(slice, OF_PODS))
        || endpoints.subsets.iter().flat_map(addresses).any(|(address, _)| is_gone(address))
}
