//! Endpoints and EndpointSlices: defaults and validation of addresses, ports and hints.

use std::{collections::BTreeSet, net::IpAddr};

use apiserver_request::Causes;
use objects::{label, validate};
use proto::{
    Kind,
    k8s::{
        core::v1::{EndpointAddress, EndpointSubset, Endpoints},
        discovery::v1::{Endpoint, EndpointHints, EndpointSlice},
        meta::v1::Time,
    },
};

use crate::Strategy;

/// The rules of these fields refuse longer lists, whose elements are not looked at.
const ENDPOINTS_MAX: usize = 1000;
const PORTS_MAX: usize = 20_000;

const HINTS_MAX: usize = 8;
const SLICE_CONTROLLERS: &[&str] = &["endpointslice-controller.k8s.io", "endpointslicemirroring-controller.k8s.io"];

type Problems = fn(&str) -> Vec<String>;

pub(super) struct AllEndpoints;

impl Strategy for AllEndpoints {
    type Object = Endpoints;

    fn validate(&self, endpoints: &Endpoints, causes: &mut Causes) {
        for (index, subset) in endpoints.subsets.iter().enumerate() {
            validate_subset(subset, &format!("subsets[{index}]"), causes);
        }
    }

    fn validate_update(&self, new: &Endpoints, old: &Endpoints, causes: &mut Causes) {
        // Earlier versions took more for valid.
        if new.subsets != old.subsets {
            self.validate(new, causes);
        }
    }

    /// Follows `endpointsWarnings`.
    fn warnings(&self, new: &Endpoints, _old: Option<&Endpoints>) -> Vec<String> {
        let mut warnings = Vec::new();
        if is_managed_by(new, label::ENDPOINTS_MANAGED_BY, &["endpoint-controller"]) {
            return warnings;
        }
        for (index, subset) in new.subsets.iter().enumerate() {
            for (name, addresses) in address_lists(subset) {
                for (at, address) in addresses.iter().enumerate() {
                    warnings
                        .extend(validate::ip_warnings(format_args!("subsets[{index}].{name}[{at}].ip"), &address.ip));
                }
            }
        }
        warnings
    }
}

fn is_managed_by(object: &impl Kind, label: &str, controllers: &[&str]) -> bool {
    object.meta().labels.get(label).is_some_and(|manager| controllers.contains(&manager.as_str()))
}

fn address_lists(subset: &EndpointSubset) -> [(&'static str, &[EndpointAddress]); 2] {
    [("addresses", &subset.addresses), ("notReadyAddresses", &subset.not_ready_addresses)]
}

fn validate_subset(subset: &EndpointSubset, field: &str, causes: &mut Causes) {
    if subset.addresses.is_empty() && subset.not_ready_addresses.is_empty() {
        causes.required(field, "must specify `addresses` or `notReadyAddresses`");
    }
    for (name, addresses) in address_lists(subset) {
        for (at, address) in addresses.iter().enumerate() {
            validate_address(address, &format!("{field}.{name}[{at}]"), causes);
        }
    }
    for (at, port) in subset.ports.iter().enumerate() {
        if port.name.is_empty() && subset.ports.len() > 1 {
            causes.required(format!("{field}.ports[{at}].name"), "");
        }
    }
}

fn validate_address(address: &EndpointAddress, field: &str, causes: &mut Causes) {
    let ip = format!("{field}.ip");
    causes.invalid_each(&ip, &address.ip, validate::ip(&address.ip));
    match validate::sloppy_ip(&address.ip) {
        Some(_) => validate_reachable(&address.ip, &ip, causes),
        None => causes.invalid(&ip, &address.ip, "must be a valid IP address"),
    }
}

/// Rejects addresses that each node has itself, and unspecified ones.
pub(super) fn validate_reachable(address: &str, field: &str, causes: &mut Causes) {
    let Some(parsed) = validate::sloppy_ip(address) else { return };
    let (is_link_local, is_multicast) = match parsed {
        IpAddr::V4(v4) => (v4.is_link_local(), v4.octets()[..3] == [224, 0, 0]),
        IpAddr::V6(v6) => (v6.segments()[0] & 0xffc0 == 0xfe80, v6.segments()[0] & 0xff0f == 0xff02),
    };
    if parsed.is_unspecified() {
        causes.invalid(field, address, format!("may not be unspecified ({address})"));
    } else if parsed.is_loopback() {
        causes.invalid(field, address, "may not be in the loopback range (127.0.0.0/8, ::1/128)");
    } else if is_link_local {
        causes.invalid(field, address, "may not be in the link-local range (169.254.0.0/16, fe80::/10)");
    } else if is_multicast {
        causes.invalid(field, address, "may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)");
    }
}

pub(super) struct EndpointSlices;

impl Strategy for EndpointSlices {
    type Object = EndpointSlice;

    fn set_defaults(&self, slice: &mut EndpointSlice) {
        for port in &mut slice.ports {
            port.name.get_or_insert_default();
        }
    }

    fn prepare_create(&self, slice: &mut EndpointSlice, _now: Time) {
        drop_topology(slice, &[]);
    }

    /// The labels say which Service a slice belongs to, so that they count as its content. So does what is dropped.
    fn prepare_update(&self, new: &mut EndpointSlice, old: &EndpointSlice) {
        let has_other_endpoints = new.endpoints != old.endpoints;
        if has_other_endpoints {
            drop_topology(new, &old.endpoints);
        }
        let has_same_content =
            new.endpoints == old.endpoints && new.ports == old.ports && new.address_type == old.address_type;
        if has_same_content && (has_other_endpoints || new.meta().labels != old.meta().labels) {
            new.meta_mut().generation += 1;
        }
    }

    fn validate(&self, slice: &EndpointSlice, causes: &mut Causes) {
        validate_port_names(slice, causes);
        validate_endpoints(slice, causes);
    }

    fn validate_update(&self, new: &EndpointSlice, old: &EndpointSlice, causes: &mut Causes) {
        validate_port_names(new, causes);
        // Earlier versions took more for valid.
        if new.endpoints != old.endpoints {
            validate_endpoints(new, causes);
        }
        if new.address_type != old.address_type {
            causes.immutable("addressType", &new.address_type);
        }
    }

    /// Follows `warnOnDeprecatedAddressType` and `warnOnBadIPs`.
    fn warnings(&self, new: &EndpointSlice, old: Option<&EndpointSlice>) -> Vec<String> {
        let mut warnings = Vec::new();
        if old.is_none() && new.address_type == "FQDN" {
            warnings.push("spec.addressType: FQDN endpoints are deprecated".to_owned());
        }
        if is_managed_by(new, label::ENDPOINT_SLICE_MANAGED_BY, SLICE_CONTROLLERS) {
            return warnings;
        }
        for (index, endpoint) in new.endpoints.iter().enumerate() {
            for (at, address) in endpoint.addresses.iter().enumerate() {
                warnings.extend(validate::ip_warnings(format_args!("endpoints[{index}].addresses[{at}]"), address));
            }
        }
        warnings
    }
}

/// `deprecatedTopology` cannot be written. A node that the stored endpoints name only there becomes `nodeName`. Follows
/// `dropTopologyOnV1`.
fn drop_topology(slice: &mut EndpointSlice, stored: &[Endpoint]) {
    let nodes: BTreeSet<&String> =
        stored.iter().filter_map(|old| old.deprecated_topology.get(label::HOSTNAME)).collect();
    for endpoint in &mut slice.endpoints {
        let node = std::mem::take(&mut endpoint.deprecated_topology).remove(label::HOSTNAME);
        if endpoint.node_name.is_none() {
            endpoint.node_name = node.filter(|node| nodes.contains(node) && validate::dns_subdomain(node).is_empty());
        }
    }
}

fn validate_port_names(slice: &EndpointSlice, causes: &mut Causes) {
    if slice.ports.len() > PORTS_MAX {
        return;
    }
    let mut names = BTreeSet::new();
    for (index, port) in slice.ports.iter().enumerate() {
        let (field, name) = (format!("ports[{index}].name"), port.name.as_deref().unwrap_or_default());
        if !name.is_empty() {
            causes.invalid_each(&field, name, validate::dns_label(name));
        }
        if !names.insert(name) {
            causes.duplicate(field, name);
        }
    }
}

fn validate_endpoints(slice: &EndpointSlice, causes: &mut Causes) {
    if slice.endpoints.len() > ENDPOINTS_MAX {
        return;
    }
    for (index, endpoint) in slice.endpoints.iter().enumerate() {
        let field = format!("endpoints[{index}]");
        validate_addresses(endpoint, &slice.address_type, &format!("{field}.addresses"), causes);
        if let Some(hints) = &endpoint.hints {
            validate_hints(hints, &format!("{field}.hints"), causes);
        }
    }
}

fn validate_addresses(endpoint: &Endpoint, address_type: &str, field: &str, causes: &mut Causes) {
    for (index, address) in endpoint.addresses.iter().enumerate() {
        let at = format!("{field}[{index}]");
        let is_v4 = match address_type {
            "IPv4" => true,
            "IPv6" => false,
            "FQDN" if address.is_empty() => {
                causes.required(&at, "");
                continue;
            }
            "FQDN" => {
                causes.invalid_each(&at, address, domain_problems(address));
                continue;
            }
            _ => continue,
        };
        let problems = if is_v4 { validate::ip(address) } else { validate::canonical_ip(address) };
        if !problems.is_empty() {
            causes.invalid_each(&at, address, problems);
            continue;
        }
        if address.contains(':') == is_v4 {
            causes.invalid(field, address, format!("must be an {address_type} address"));
        }
        validate_reachable(address, &at, causes);
    }
}

/// A domain of at least two labels; it may end with a dot.
fn domain_problems(name: &str) -> Vec<String> {
    let name = name.strip_suffix('.').unwrap_or(name);
    let problems = validate::dns_subdomain(name);
    if !problems.is_empty() {
        return problems;
    }
    if name.contains('.') {
        return name.split('.').flat_map(validate::dns_label).collect();
    }
    vec!["should be a domain with at least two segments separated by dots".to_owned()]
}

fn validate_hints(hints: &EndpointHints, field: &str, causes: &mut Causes) {
    let zones: Vec<&str> = hints.for_zones.iter().map(|zone| zone.name.as_str()).collect();
    let nodes: Vec<&str> = hints.for_nodes.iter().map(|node| node.name.as_str()).collect();
    let lists: [(_, _, Problems); 2] =
        [("forZones", zones, validate::label_value), ("forNodes", nodes, validate::dns_subdomain)];
    for (list, names, problems) in lists {
        let field = format!("{field}.{list}");
        if names.len() > HINTS_MAX {
            causes.too_many(field, names.len(), HINTS_MAX);
            return;
        }
        let mut known = BTreeSet::new();
        for (index, name) in names.into_iter().enumerate() {
            let field = format!("{field}[{index}].name");
            if !known.insert(name) {
                causes.duplicate(&field, name);
            }
            causes.invalid_each(&field, name, problems(name));
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::kind::testing::{check, check_updates};

    #[test]
    fn endpoints_are_addresses_that_other_nodes_reach() {
        check(
            &AllEndpoints,
            "
            subsets: [{addresses: [{ip: 10.0.0.1, hostname: a}], ports: [{port: 80}]}]
            ---
            subsets:
            - {}
            - addresses: [{ip: localhost}, {ip: 127.0.0.1}, {ip: 0.0.0.0}, {ip: 169.254.1.1, nodeName: A}]
              notReadyAddresses: [{ip: 224.0.0.1, hostname: a.b}]
              ports: [{port: 0}, {name: B, port: 80, protocol: ICMP, appProtocol: a/b/c}]
            ",
            expect![[r#"
                ---
                subsets[1].addresses[3].nodeName: Invalid value: "A": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')
                subsets[1].notReadyAddresses[0].hostname: Invalid value: "a.b": must not contain dots
                subsets[1].ports[0].port: Invalid value: 0: must be between 1 and 65535, inclusive
                subsets[1].ports[1].name: Invalid value: "B": a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and end with an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')
                subsets[1].ports[1].protocol: Unsupported value: "ICMP": supported values: "SCTP", "TCP", "UDP"
                subsets[1].ports[1].appProtocol: Invalid value: "a/b/c": a qualified name must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]') with an optional DNS subdomain prefix and '/' (e.g. 'example.com/MyName')
                subsets[0]: Required value: must specify `addresses` or `notReadyAddresses`
                subsets[1].addresses[0].ip: Invalid value: "localhost": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)
                subsets[1].addresses[0].ip: Invalid value: "localhost": must be a valid IP address
                subsets[1].addresses[1].ip: Invalid value: "127.0.0.1": may not be in the loopback range (127.0.0.0/8, ::1/128)
                subsets[1].addresses[2].ip: Invalid value: "0.0.0.0": may not be unspecified (0.0.0.0)
                subsets[1].addresses[3].ip: Invalid value: "169.254.1.1": may not be in the link-local range (169.254.0.0/16, fe80::/10)
                subsets[1].notReadyAddresses[0].ip: Invalid value: "224.0.0.1": may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)
                subsets[1].ports[0].name: Required value
            "#]],
        );
        check_updates(
            &AllEndpoints,
            "
            subsets: [{addresses: [{ip: 127.0.0.1}]}]
            ---
            metadata: {labels: {a: b}}
            subsets: [{addresses: [{ip: 127.0.0.1}]}]
            ---
            subsets: [{addresses: [{ip: 127.0.0.2}]}]
            ",
            expect![[r#"
                ---
                subsets[0].addresses[0].ip: Invalid value: "127.0.0.2": may not be in the loopback range (127.0.0.0/8, ::1/128)
            "#]],
        );
    }

    #[test]
    fn a_slice_has_addresses_of_its_type() {
        check(
            &EndpointSlices,
            "
            addressType: IPv4
            endpoints: [{addresses: [10.0.0.1], hints: {forZones: [{name: a}]}}]
            ports: [{port: 80}]
            ---
            addressType: IPv4
            endpoints: [{}, {addresses: [fd00::1, x, ::1]}, {addresses: [10.0.0.1], hints: {forNodes: [{name: a}, {name: a}]}}]
            ports: [{port: 80}, {port: 81, protocol: ICMP}]
            ---
            addressType: FQDN
            endpoints: [{addresses: [example.com., localhost, A]}]
            ports: []
            ---
            endpoints: []
            ports: []
            ",
            expect![[r#"
                ---
                endpoints[0].addresses: Required value: must contain at least 1 address
                ports[1].protocol: Unsupported value: "ICMP": supported values: "SCTP", "TCP", "UDP"
                ports[1].name: Duplicate value: ""
                endpoints[1].addresses: Invalid value: "fd00::1": must be an IPv4 address
                endpoints[1].addresses[1]: Invalid value: "x": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)
                endpoints[1].addresses: Invalid value: "::1": must be an IPv4 address
                endpoints[1].addresses[2]: Invalid value: "::1": may not be in the loopback range (127.0.0.0/8, ::1/128)
                endpoints[2].hints.forNodes[1].name: Duplicate value: "a"
                ---
                endpoints[0].addresses[1]: Invalid value: "localhost": should be a domain with at least two segments separated by dots
                endpoints[0].addresses[2]: Invalid value: "A": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')
                ---
                addressType: Required value
            "#]],
        );
        check_updates(
            &EndpointSlices,
            "
            {addressType: IPv4, endpoints: [], ports: []}
            ---
            {addressType: IPv6, endpoints: [], ports: []}
            ",
            expect![[r#"
                addressType: Invalid value: "IPv6": field is immutable
            "#]],
        );
    }

    #[test]
    fn a_change_of_a_slices_labels_is_a_new_generation() {
        let mut old = EndpointSlice::default();
        old.meta_mut().generation = 3;
        let mut new = old.clone();
        EndpointSlices.prepare_update(&mut new, &old);
        assert_eq!(new.meta().generation, 3);
        new.meta_mut().labels.insert("kubernetes.io/service-name".into(), "web".into());
        EndpointSlices.prepare_update(&mut new, &old);
        assert_eq!(new.meta().generation, 4);
    }
}
