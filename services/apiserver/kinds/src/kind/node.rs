//! Nodes: validation of taints, pod CIDRs, resources and declared features.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use objects::{taint, validate};
use prost::Message;
use proto::{
    Kind,
    codec::{schema, value_to_proto},
    k8s::core::v1::{Node, NodeSpec, Taint},
};
use serde_json::{Value, json};

use super::{pod::round_up, quota::validate_amount};
use crate::Strategy;

const EFFECTS: &[&str] = &[taint::NO_SCHEDULE, taint::PREFER_NO_SCHEDULE, taint::NO_EXECUTE];
const TAINTS: &str = "scheduler.alpha.kubernetes.io/taints";
const AVOIDED_PODS: &str = "scheduler.alpha.kubernetes.io/preferAvoidPods";
const FEATURE_BYTES_MAX: usize = 253;

pub(super) struct Nodes;

impl Strategy for Nodes {
    type Object = Node;

    fn set_defaults(&self, node: &mut Node) {
        let spec = node.spec.get_or_insert_default();
        // Older clients change `podCIDR` alone, so it wins.
        match spec.pod_cidrs.first() {
            Some(first) if spec.pod_cidr.is_empty() => spec.pod_cidr.clone_from(first),
            first if !spec.pod_cidr.is_empty() && first != Some(&spec.pod_cidr) => {
                spec.pod_cidrs = vec![spec.pod_cidr.clone()];
            }
            _ => {}
        }
        default_status(node);
    }

    fn keeps_first_status(&self) -> bool {
        true
    }

    fn prepare_status(&self, new: &mut Node, _old: &Node) {
        default_status(new);
    }

    fn validate_status(&self, new: &Node, _old: &Node, causes: &mut Causes) {
        validate_annotations(new, causes);
        validate_amounts(new, causes);
        validate_features(new, causes);
        let mut known = BTreeSet::new();
        for (index, address) in new.status.iter().flat_map(|status| &status.addresses).enumerate() {
            if !known.insert((&address.r#type, &address.address)) {
                causes.duplicate(format!("status.addresses[{index}]"), &address.address);
            }
        }
    }

    fn validate(&self, node: &Node, causes: &mut Causes) {
        validate_annotations(node, causes);
        validate_amounts(node, causes);
        validate_features(node, causes);
        // Kubernetes, too, names places below `metadata` for these two.
        let swap = node.status.as_ref().and_then(|status| status.node_info.as_ref()?.swap.as_ref()?.capacity);
        if let Some(bytes) = swap.filter(|bytes| *bytes <= 0) {
            causes.invalid_number("metadata.nodeSwapStatus.capacity", bytes, "must be greater than 0");
        }
        let Some(spec) = &node.spec else { return };
        validate_taints(&spec.taints, "metadata.taints", causes);
        for (index, cidr) in spec.pod_cidrs.iter().enumerate() {
            causes.invalid_each(format!("spec.podCIDRs[{index}]"), cidr, validate::cidr(cidr));
        }
        let families: BTreeSet<bool> = spec.pod_cidrs.iter().map(|cidr| is_v6(cidr)).collect();
        if families.len() < spec.pod_cidrs.len() {
            let detail = "may specify no more than one CIDR for each IP family";
            causes.invalid_json("spec.podCIDRs", json!(spec.pod_cidrs), detail);
        }
    }

    fn validate_update(&self, new: &Node, old: &Node, causes: &mut Causes) {
        self.validate(new, causes);
        let cidrs = |node: &Node| node.spec.as_ref().map(|spec| spec.pod_cidrs.clone()).unwrap_or_default();
        // A cluster can get a second IP family.
        let is_extended = matches!((&cidrs(old)[..], &cidrs(new)[..]), ([only], [first, second]) if only == first && is_v6(first) != is_v6(second));
        if !cidrs(old).is_empty() && cidrs(new) != cidrs(old) && !is_extended {
            causes.forbidden("spec.podCIDRs", "node updates may not change podCIDR except from \"\" to valid");
        }
        let provider = |node: &Node| node.spec.as_ref().map(|spec| spec.provider_id.clone()).unwrap_or_default();
        if !provider(old).is_empty() && provider(new) != provider(old) {
            causes.forbidden("spec.providerID", "node updates may not change providerID except from \"\" to valid");
        }
        let external_id = |node: &Node| node.spec.as_ref().map(|spec| spec.external_id.clone()).unwrap_or_default();
        if external_id(new) != external_id(old) {
            causes.forbidden("spec.externalID", "may not be updated");
        }
    }

    fn warnings(&self, new: &Node, _old: Option<&Node>) -> Vec<String> {
        let Some(spec) = &new.spec else { return Vec::new() };
        let mut warnings = Vec::new();
        if spec.config_source.is_some() {
            warnings.push("spec.configSource: the feature is removed".to_owned());
        }
        if !spec.external_id.is_empty() {
            warnings.push("spec.externalID: this field is deprecated, and is unused by Kubernetes".to_owned());
        }
        for (index, cidr) in spec.pod_cidrs.iter().enumerate() {
            warnings.extend(validate::cidr_warnings(format!("spec.podCIDRs[{index}]"), cidr));
        }
        warnings
    }
}

fn is_v6(cidr: &str) -> bool {
    cidr.contains(':')
}

fn default_status(node: &mut Node) {
    let Some(status) = &mut node.status else { return };
    if status.allocatable.is_empty() {
        status.allocatable.clone_from(&status.capacity);
    }
    round_up(&mut status.capacity);
    round_up(&mut status.allocatable);
}

fn validate_amounts(node: &Node, causes: &mut Causes) {
    let Some(status) = &node.status else { return };
    for (list, amounts) in [("capacity", &status.capacity), ("allocatable", &status.allocatable)] {
        for (name, amount) in amounts {
            validate_amount(name, amount, &format!("status.{list}.{name}"), causes);
        }
    }
}

fn validate_taints(taints: &[Taint], field: &str, causes: &mut Causes) {
    let mut seen = BTreeSet::new();
    for (index, taint) in taints.iter().enumerate() {
        let field = format!("{field}[{index}]");
        causes.invalid_each(format!("{field}.key"), &taint.key, validate::qualified_name(&taint.key));
        causes.invalid_each(format!("{field}.value"), &taint.value, validate::label_value(&taint.value));
        causes.one_of(format!("{field}.effect"), &taint.effect, EFFECTS);
        if !seen.insert((&taint.key, &taint.effect)) {
            causes.duplicate(&field, &format!("{}:{}", taint.key, taint.effect));
        }
    }
}

/// Follows `validateNodeDeclaredFeatures`.
fn validate_features(node: &Node, causes: &mut Causes) {
    let Some(status) = &node.status else { return };
    let mut previous: Option<&String> = None;
    for (index, feature) in status.declared_features.iter().enumerate() {
        let field = format!("status.declaredFeatures[{index}]");
        let is_word = |word: &str| {
            word.starts_with(|first: char| first.is_ascii_alphabetic())
                && word.bytes().all(|b| b.is_ascii_alphanumeric())
        };
        if feature.len() > FEATURE_BYTES_MAX {
            causes.invalid(&field, feature, format!("must be no more than {FEATURE_BYTES_MAX} characters"));
        } else if !feature.starts_with(|first: char| first.is_ascii_uppercase()) || !feature.split('/').all(is_word) {
            causes.invalid(
                &field,
                feature,
                "must be camel case words separated by '/', such as MyFeature/mySubFeature",
            );
        }
        match previous.replace(feature) {
            Some(previous) if previous == feature => causes.duplicate(&field, feature),
            Some(previous) if previous > feature => {
                causes.invalid(&field, feature, "list must be sorted alphabetically")
            }
            _ => {}
        }
    }
}

/// Annotations with JSON, from before there were fields for it. Follows `ValidateNodeSpecificAnnotations`.
fn validate_annotations(node: &Node, causes: &mut Causes) {
    let field = "metadata.annotations";
    let annotation = |key: &str| node.meta().annotations.get(key).filter(|text| !text.is_empty());
    if let Some(text) = annotation(TAINTS) {
        match parse_taints(text) {
            Some(taints) => validate_taints(&taints, &format!("{field}.{TAINTS}"), causes),
            None => causes.invalid(field, TAINTS, "must be a JSON list of taints"),
        }
    }
    let Some(text) = annotation(AVOIDED_PODS) else { return };
    let Ok(avoided @ (Value::Object(_) | Value::Null)) = serde_json::from_str::<Value>(text) else {
        return causes.invalid(format!("{field}.AvoidPods"), AVOIDED_PODS, "must be a JSON object");
    };
    for (index, entry) in avoided["preferAvoidPods"].as_array().into_iter().flatten().enumerate() {
        let field = format!("{field}.{AVOIDED_PODS}[{index}].PodSignature");
        let owner = &entry["podSignature"]["podController"];
        if owner.is_null() {
            causes.required(field, "");
        } else if owner["controller"].as_bool() != Some(true) {
            causes.invalid_json(format!("{field}.PodController.Controller"), false, "must point to a controller");
        }
    }
}

fn parse_taints(text: &str) -> Option<Vec<Taint>> {
    let spec = json!({ "taints": serde_json::from_str::<Value>(text).ok()? });
    let encoded = value_to_proto(schema().message("k8s.api.core.v1.NodeSpec")?, &spec).ok()?;
    Some(NodeSpec::decode(encoded.bytes.as_slice()).ok()?.taints)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::{core::v1::NodeStatus, resource::Quantity};

    use super::{super::testing::check_updates, *};

    #[test]
    fn the_pod_cidr_stays_and_one_of_the_other_family_may_be_added() {
        check_updates(
            &Nodes,
            "
            spec: {podCIDR: 10.1.0.0/24}
            ---
            spec: {podCIDR: 10.1.0.0/24, podCIDRs: [10.1.0.0/24, 'fd00::/64']}
            ---
            spec: {podCIDR: 'fd00::/64', podCIDRs: ['fd00::/64', 10.1.0.0/24]}
            ",
            expect![[r#"
                ---
                spec.podCIDRs: Forbidden: node updates may not change podCIDR except from "" to valid
            "#]],
        );
    }

    #[test]
    fn nodes_have_valid_resources_and_one_pod_cidr_per_family() {
        let ranges = |ranges: &[&str]| ranges.iter().map(|range| (*range).to_owned()).collect::<Vec<_>>();
        let capacity = [("cpu".to_owned(), Quantity { string: "-1".to_owned() })].into();
        let mut node = Node {
            spec: Some(NodeSpec { pod_cidrs: ranges(&["10.1.0.0/24", "10.2.0.0/24"]), ..Default::default() }),
            status: Some(NodeStatus { capacity, ..Default::default() }),
            ..Default::default()
        };
        Nodes.set_defaults(&mut node);
        let mut causes = Causes::default();
        Nodes.validate(&node, &mut causes);
        expect![[r#"
            status.capacity.cpu: Invalid value: "-1": must be greater than or equal to 0
            status.allocatable.cpu: Invalid value: "-1": must be greater than or equal to 0
            spec.podCIDRs: Invalid value: ["10.1.0.0/24","10.2.0.0/24"]: may specify no more than one CIDR for each IP family
        "#]]
        .assert_eq(&causes.lines());
    }
}
