//! NetworkPolicies: defaults and validation of peers, ports and policy types.

use apiserver_request::Causes;
use objects::validate;
use proto::k8s::networking::v1::{IpBlock, NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec};

use crate::{Strategy, meta};

const INGRESS: &str = "Ingress";
const EGRESS: &str = "Egress";

pub(super) struct NetworkPolicies;

impl Strategy for NetworkPolicies {
    type Object = NetworkPolicy;

    fn set_defaults(&self, policy: &mut NetworkPolicy) {
        let spec = policy.spec.get_or_insert_default();
        if spec.policy_types.is_empty() {
            spec.policy_types.push(INGRESS.to_owned());
            if !spec.egress.is_empty() {
                spec.policy_types.push(EGRESS.to_owned());
            }
        }
    }

    fn validate(&self, policy: &NetworkPolicy, causes: &mut Causes) {
        validate_spec(&policy.spec.clone().unwrap_or_default(), &[], causes);
    }

    fn validate_update(&self, new: &NetworkPolicy, old: &NetworkPolicy, causes: &mut Causes) {
        let old = old.spec.clone().unwrap_or_default();
        let blocks = rules(&old).flat_map(|rule| rule.peers).filter_map(|peer| peer.ip_block.as_ref());
        let stored: Vec<&str> =
            blocks.flat_map(|block| std::iter::once(&block.cidr).chain(&block.except)).map(String::as_str).collect();
        validate_spec(&new.spec.clone().unwrap_or_default(), &stored, causes);
    }

    /// Follows `networkPolicyWarnings`.
    fn warnings(&self, new: &NetworkPolicy, _old: Option<&NetworkPolicy>) -> Vec<String> {
        let mut warnings = Vec::new();
        for Rule { field, peers_field, peers, .. } in new.spec.iter().flat_map(rules) {
            for (index, peer) in peers.iter().enumerate() {
                let Some(block) = &peer.ip_block else { continue };
                let field = format!("{field}.{peers_field}[{index}].ipBlock");
                warnings.extend(validate::cidr_warnings(format_args!("{field}.cidr"), &block.cidr));
                for (at, except) in block.except.iter().enumerate() {
                    warnings.extend(validate::cidr_warnings(format_args!("{field}.except[{at}]"), except));
                }
            }
        }
        warnings
    }
}

/// A rule of either direction, and where it stands.
struct Rule<'a> {
    field: String,
    ports: &'a [NetworkPolicyPort],
    /// `from` or `to`.
    peers_field: &'static str,
    peers: &'a [NetworkPolicyPeer],
}

fn rules(spec: &NetworkPolicySpec) -> impl Iterator<Item = Rule<'_>> {
    let ingress = spec.ingress.iter().enumerate().map(|(index, rule)| Rule {
        field: format!("spec.ingress[{index}]"),
        ports: &rule.ports,
        peers_field: "from",
        peers: &rule.from,
    });
    let egress = spec.egress.iter().enumerate().map(|(index, rule)| Rule {
        field: format!("spec.egress[{index}]"),
        ports: &rule.ports,
        peers_field: "to",
        peers: &rule.to,
    });
    ingress.chain(egress)
}

/// `stored` are the ranges of the stored policy: they stay valid.
fn validate_spec(spec: &NetworkPolicySpec, stored: &[&str], causes: &mut Causes) {
    meta::validate_selector(spec.pod_selector.as_ref(), "spec.podSelector", causes);
    for Rule { field, ports, peers_field, peers } in rules(spec) {
        for (index, port) in ports.iter().enumerate() {
            validate_port(port, &format!("{field}.ports[{index}]"), causes);
        }
        for (index, peer) in peers.iter().enumerate() {
            validate_peer(peer, &format!("{field}.{peers_field}[{index}]"), stored, causes);
        }
    }
    if spec.policy_types.len() > 2 {
        let types = serde_json::json!(spec.policy_types);
        causes.invalid_json("spec.policyTypes", types, "may not specify more than two policyTypes");
        return;
    }
    for (index, policy_type) in spec.policy_types.iter().enumerate() {
        causes.supported(format_args!("spec.policyTypes[{index}]"), policy_type, &[INGRESS, EGRESS]);
    }
}

fn validate_port(port: &NetworkPolicyPort, field: &str, causes: &mut Causes) {
    let end_field = format!("{field}.endPort");
    let end = port.end_port.map(i64::from);
    match &port.port {
        Some(first) if first.r#type == 0 => {
            let first = i64::from(first.int_val);
            for problem in validate::port(first) {
                causes.invalid_number(format!("{field}.port"), first, problem);
            }
            let Some(end) = end else { return };
            if end < first {
                causes.invalid_number(&end_field, first, "must be greater than or equal to `port`");
            }
            for problem in validate::port(end) {
                causes.invalid_number(&end_field, end, problem);
            }
        }
        Some(named) => {
            if let Some(end) = end {
                causes.invalid_number(&end_field, end, "may not be specified when `port` is non-numeric");
            }
            causes.invalid_each(format!("{field}.port"), &named.str_val, validate::port_name(&named.str_val));
        }
        None => {
            if let Some(end) = end {
                causes.invalid_number(&end_field, end, "may not be specified when `port` is not specified");
            }
        }
    }
}

fn validate_peer(peer: &NetworkPolicyPeer, field: &str, stored: &[&str], causes: &mut Causes) {
    meta::validate_selector(peer.pod_selector.as_ref(), &format!("{field}.podSelector"), causes);
    meta::validate_selector(peer.namespace_selector.as_ref(), &format!("{field}.namespaceSelector"), causes);
    let has_selector = peer.pod_selector.is_some() || peer.namespace_selector.is_some();
    match &peer.ip_block {
        Some(block) => {
            validate_block(block, &format!("{field}.ipBlock"), stored, causes);
            if has_selector {
                causes.forbidden(field, "may not specify both ipBlock and another peer");
            }
        }
        None if !has_selector => causes.required(field, "must specify a peer"),
        None => {}
    }
}

fn validate_block(block: &IpBlock, field: &str, stored: &[&str], causes: &mut Causes) {
    if block.cidr.is_empty() {
        causes.required(format!("{field}.cidr"), "");
        return;
    }
    validate_range(&block.cidr, &format!("{field}.cidr"), stored, causes);
    let Some(whole) = validate::sloppy_cidr(&block.cidr) else { return };
    for (index, text) in block.except.iter().enumerate() {
        let field = format!("{field}.except[{index}]");
        validate_range(text, &field, stored, causes);
        let Some(except) = validate::sloppy_cidr(text) else { continue };
        if !whole.contains(&except.network()) || whole.prefix_len() >= except.prefix_len() {
            causes.invalid(&field, text, "must be a strict subset of `cidr`");
        }
    }
}

fn validate_range(range: &str, field: &str, stored: &[&str], causes: &mut Causes) {
    if !stored.contains(&range) {
        causes.invalid_each(field, range, validate::cidr(range));
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::kind::testing::{check, check_defaults, check_updates};

    #[test]
    fn a_policy_has_the_types_of_its_rules() {
        check_defaults(
            &NetworkPolicies,
            "
            spec: {podSelector: {}}
            ---
            spec: {podSelector: {}, egress: [{ports: [{port: 53}]}]}
            ",
            expect![[r#"
                metadata: {}
                spec:
                  podSelector: {}
                  policyTypes:
                  - Ingress
                ---
                metadata: {}
                spec:
                  podSelector: {}
                  egress:
                  - ports:
                    - protocol: TCP
                      port: 53
                  policyTypes:
                  - Ingress
                  - Egress
            "#]],
        );
    }

    #[test]
    fn peers_ports_and_ranges_are_validated() {
        check(
            &NetworkPolicies,
            "
            spec:
              podSelector: {matchLabels: {app: web}}
              ingress:
              - from: [{ipBlock: {cidr: 10.0.0.0/8, except: [10.1.0.0/16]}}, {podSelector: {}, namespaceSelector: {}}]
                ports: [{port: 8000, endPort: 8010}, {port: http}]
            ---
            spec:
              podSelector: {matchExpressions: [{key: app, operator: In}]}
              ingress:
              - from: [{}, {podSelector: {}, ipBlock: {cidr: 10.0.0.1/8}}]
                ports: [{port: 80, endPort: 79}, {port: http, endPort: 80}, {endPort: 5}, {protocol: ICMP, port: 0}]
              egress:
              - to: [{ipBlock: {}}, {ipBlock: {cidr: 10.0.0.0/8, except: [11.0.0.0/16, 10.0.0.0/8, x]}}]
              policyTypes: [Ingress, Both]
            ---
            spec: {podSelector: {}, policyTypes: [Ingress, Egress, Ingress]}
            ",
            expect![[r#"
                ---
                spec.ingress[0].ports[3].protocol: Unsupported value: "ICMP": supported values: "TCP", "UDP", "SCTP"
                spec.podSelector.matchExpressions[0].values: Required value: must be specified when `operator` is 'In' or 'NotIn'
                spec.ingress[0].ports[0].endPort: Invalid value: 80: must be greater than or equal to `port`
                spec.ingress[0].ports[1].endPort: Invalid value: 80: may not be specified when `port` is non-numeric
                spec.ingress[0].ports[2].endPort: Invalid value: 5: may not be specified when `port` is not specified
                spec.ingress[0].ports[3].port: Invalid value: 0: must be between 1 and 65535, inclusive
                spec.ingress[0].from[0]: Required value: must specify a peer
                spec.ingress[0].from[1].ipBlock.cidr: Invalid value: "10.0.0.1/8": must not have bits set beyond the prefix length
                spec.ingress[0].from[1]: Forbidden: may not specify both ipBlock and another peer
                spec.egress[0].to[0].ipBlock.cidr: Required value
                spec.egress[0].to[1].ipBlock.except[0]: Invalid value: "11.0.0.0/16": must be a strict subset of `cidr`
                spec.egress[0].to[1].ipBlock.except[1]: Invalid value: "10.0.0.0/8": must be a strict subset of `cidr`
                spec.egress[0].to[1].ipBlock.except[2]: Invalid value: "x": must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)
                spec.policyTypes[1]: Unsupported value: "Both": supported values: "Ingress", "Egress"
                ---
                spec.policyTypes: Invalid value: ["Ingress","Egress","Ingress"]: may not specify more than two policyTypes
            "#]],
        );
    }

    #[test]
    fn a_stored_range_stays_valid() {
        check_updates(
            &NetworkPolicies,
            "
            spec: {podSelector: {}, ingress: [{from: [{ipBlock: {cidr: 10.0.0.1/8}}]}]}
            ---
            spec: {podSelector: {}, egress: [{to: [{ipBlock: {cidr: 10.0.0.1/8}}]}]}
            ---
            spec: {podSelector: {}, egress: [{to: [{ipBlock: {cidr: 10.0.0.2/8}}]}]}
            ",
            expect![[r#"
                ---
                spec.egress[0].to[0].ipBlock.cidr: Invalid value: "10.0.0.2/8": must not have bits set beyond the prefix length
            "#]],
        );
    }
}
