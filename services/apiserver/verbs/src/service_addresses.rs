//! The addresses of Services as objects: ServiceCIDRs, of which the cluster's own range is one, and an IPAddress for each
//! cluster IP.
//!
//! A ServiceCIDR gives addresses as soon as it exists, and none once it is being deleted. The controllers keep it for a while
//! then, so that every apiserver has seen the deletion before they look for addresses in use.
//!
//! A Service's IPAddress is written and removed in the transaction of the Service (`handlers/allocation.rs`).

use std::sync::Arc;

use apiserver_kinds::{
    ipaddress::{ALLOCATOR, MANAGED_BY},
    meta,
};
use apiserver_storage::keys;
use bytes::Bytes;
use ipnet::IpNet;
use objects::{condition, ip_family::Cidrs};
use prost::Message;
use proto::{
    Kind, Resource,
    k8s::{
        meta::v1::Time,
        networking::v1::{IpAddress, IpAddressSpec, ParentReference, ServiceCidr},
    },
};

const FAMILY: &str = "ipaddress.kubernetes.io/ip-family";
pub(crate) const DEFAULT_RANGE: &str = "kubernetes";

/// The ranges that Services get their addresses from. `own` is that of the cluster, until its ServiceCIDR exists.
pub(crate) fn ranges(own: Cidrs, known: &[Arc<ServiceCidr>]) -> Vec<IpNet> {
    let is_ready = |range: &&Arc<ServiceCidr>| {
        let conditions = range.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
        let is_refused =
            condition::find(conditions, condition::READY).is_some_and(|ready| ready.status != condition::TRUE);
        range.meta().deletion_timestamp.is_none() && !is_refused
    };
    let has_own = known.iter().any(|range| range.meta().name == DEFAULT_RANGE);
    let own = own.iter().filter(|_| !has_own).map(|range| range.trunc());
    let cidrs = known.iter().filter(is_ready).flat_map(|range| range.spec.iter().flat_map(|spec| &spec.cidrs));
    let mut ranges: Vec<IpNet> = own.chain(cidrs.filter_map(|cidr| cidr.parse().ok())).collect();
    ranges.sort();
    // An address of two ranges is not twice as likely.
    ranges.dedup_by(|next, kept| kept.contains(&*next));
    ranges
}

/// The key of an IPAddress.
pub(crate) fn key(address: &str) -> String {
    format!("{}{}/{}/{address}", keys::ROOT, IpAddress::GROUP, IpAddress::PLURAL)
}

/// The stored form of a Service's IPAddress.
pub(crate) fn stored(address: &str, namespace: &str, service: &str, now: Time) -> Bytes {
    let parent = ParentReference {
        group: String::new(),
        resource: "services".to_owned(),
        namespace: namespace.to_owned(),
        name: service.to_owned(),
    };
    let mut object = IpAddress { spec: Some(IpAddressSpec { parent_ref: Some(parent) }), ..IpAddress::default() };
    let meta = object.meta_mut();
    meta.name = address.to_owned();
    let family = if address.contains(':') { "IPv6" } else { "IPv4" };
    meta.labels =
        [(FAMILY, family), (MANAGED_BY, ALLOCATOR)].map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    meta::fill_system_fields(meta, false, now);
    proto::envelope::wrap(IpAddress::API_VERSION, IpAddress::KIND, &object.encode_to_vec()).into()
}
