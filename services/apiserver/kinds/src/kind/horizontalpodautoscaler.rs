//! HorizontalPodAutoscalers: bounds for the replicas of a workload, the metrics to follow, and how fast.

use std::collections::BTreeMap;

use apiserver_request::Causes;
use objects::validate::{dns_label, path_segment};
use proto::{
    Kind,
    k8s::{
        autoscaling::v2::{
            CrossVersionObjectReference, HorizontalPodAutoscaler, HpaScalingPolicy, HpaScalingRules, MetricIdentifier,
            MetricSpec, MetricTarget,
        },
        meta::v1::Time,
        resource::Quantity,
    },
    quantity,
};

use super::{
    autoscaler::{annotations, cpu_target},
    limitrange::container_resource_problems,
};
use crate::Strategy;

/// Percent of the requested CPU, where no metric is given.
const CPU_PERCENT: i32 = 80;
const PERIOD_SECONDS: i32 = 15;
const PERIOD_SECONDS_MAX: i32 = 1800;
const WINDOW_SECONDS_MAX: i32 = 3600;

const METRIC_TYPES: &[&str] = &["ContainerResource", "External", "Object", "Pods", "Resource"];
const TARGET_TYPES: &[&str] = &["Utilization", "Value", "AverageValue"];

pub(super) struct HorizontalPodAutoscalers;

/// What a reference may leave open.
#[derive(Clone, Copy, PartialEq)]
enum Group {
    Required,
    Optional,
    /// The reference was stored as it is.
    Unchecked,
}

impl Strategy for HorizontalPodAutoscalers {
    type Object = HorizontalPodAutoscaler;

    fn set_defaults(&self, autoscaler: &mut HorizontalPodAutoscaler) {
        let spec = autoscaler.spec.get_or_insert_default();
        spec.min_replicas.get_or_insert(1);
        if spec.metrics.is_empty() {
            spec.metrics.push(cpu_target(CPU_PERCENT));
        }
        if let Some(behavior) = &mut spec.behavior {
            let up = behavior.scale_up.get_or_insert_default();
            up.stabilization_window_seconds.get_or_insert(0);
            default_rules(up, &[("Pods", 4), ("Percent", 100)]);
            // The controller has a window for scaling down.
            default_rules(behavior.scale_down.get_or_insert_default(), &[("Percent", 100)]);
        }
    }

    fn prepare_create(&self, autoscaler: &mut HorizontalPodAutoscaler, _now: Time) {
        annotations::remove(&mut autoscaler.meta_mut().annotations, &BTreeMap::new());
    }

    fn prepare_update(&self, new: &mut HorizontalPodAutoscaler, old: &HorizontalPodAutoscaler) {
        annotations::remove(&mut new.meta_mut().annotations, &old.meta().annotations);
    }

    fn prepare_status(&self, new: &mut HorizontalPodAutoscaler, old: &HorizontalPodAutoscaler) {
        self.prepare_update(new, old);
    }

    fn validate(&self, autoscaler: &HorizontalPodAutoscaler, causes: &mut Causes) {
        validate_spec(autoscaler, None, causes);
    }

    fn validate_update(&self, new: &HorizontalPodAutoscaler, old: &HorizontalPodAutoscaler, causes: &mut Causes) {
        validate_spec(new, Some(old), causes);
    }
}

fn default_rules(rules: &mut HpaScalingRules, policies: &[(&str, i32)]) {
    rules.select_policy.get_or_insert_with(|| "Max".to_owned());
    if rules.policies.is_empty() {
        let policy = |(kind, value): &(&str, i32)| HpaScalingPolicy {
            r#type: (*kind).to_owned(),
            value: *value,
            period_seconds: PERIOD_SECONDS,
        };
        rules.policies = policies.iter().map(policy).collect();
    }
}

fn validate_spec(autoscaler: &HorizontalPodAutoscaler, old: Option<&HorizontalPodAutoscaler>, causes: &mut Causes) {
    let spec = autoscaler.spec.clone().unwrap_or_default();
    let old = old.map(|old| old.spec.clone().unwrap_or_default());
    let (min, max) = (spec.min_replicas.unwrap_or(1), spec.max_replicas);
    causes.not_negative("spec.minReplicas", min.into());
    match max {
        0 => causes.required("spec.maxReplicas", "must be set and greater than 0"),
        ..0 => causes.invalid_number("spec.maxReplicas", max.into(), "must be greater than or equal to 1"),
        _ => {}
    }
    if max < min {
        causes.invalid_number("spec.maxReplicas", max.into(), "must be greater than or equal to `minReplicas`");
    }
    let target = spec.scale_target_ref.unwrap_or_default();
    let before = old.as_ref().and_then(|old| old.scale_target_ref.as_ref());
    let is_same =
        |old: &CrossVersionObjectReference| (&old.api_version, &old.kind) == (&target.api_version, &target.kind);
    let group = match before.is_some_and(is_same) {
        true => Group::Unchecked,
        false if target.kind == "ReplicationController" => Group::Optional,
        false => Group::Required,
    };
    validate_reference(&target, group, "spec.scaleTargetRef", causes);
    for (at, metric) in spec.metrics.iter().enumerate() {
        let is_stored = old.as_ref().is_some_and(|old| old.metrics.contains(metric));
        let group = if is_stored { Group::Unchecked } else { Group::Optional };
        validate_metric(metric, group, &format!("spec.metrics[{at}]"), causes);
    }
    if min == 0 && !spec.metrics.iter().any(|metric| matches!(metric.r#type.as_str(), "Object" | "External")) {
        let detail = "must specify at least one Object or External metric to support scaling to zero replicas";
        causes.forbidden("spec.metrics", detail);
    }
    let behavior = spec.behavior.unwrap_or_default();
    for (name, rules) in [("scaleUp", behavior.scale_up), ("scaleDown", behavior.scale_down)] {
        if let Some(rules) = rules {
            validate_rules(&rules, &format!("spec.behavior.{name}"), causes);
        }
    }
}

fn validate_reference(target: &CrossVersionObjectReference, group: Group, field: &str, causes: &mut Causes) {
    validate_segment(&target.kind, &format!("{field}.kind"), "", causes);
    validate_segment(&target.name, &format!("{field}.name"), "", causes);
    let version = &target.api_version;
    let detail = match version.matches('/').count() {
        _ if group == Group::Unchecked => return,
        0 if group == Group::Required => "apiVersion must specify API group".to_owned(),
        1 if group == Group::Required && version.starts_with('/') => "apiVersion must specify API group".to_owned(),
        0 | 1 => return,
        _ => format!("unexpected GroupVersion string: {version}"),
    };
    causes.invalid(format!("{field}.apiVersion"), version, detail);
}

/// A name that becomes part of a URL's path; `missing` is what is said where there is none.
fn validate_segment(name: &str, field: &str, missing: &str, causes: &mut Causes) {
    if name.is_empty() {
        causes.required(field, missing);
    } else {
        causes.invalid_each(field, name, path_segment(name));
    }
}

/// Exactly the source that the type names has to be set.
fn validate_metric(metric: &MetricSpec, group: Group, field: &str, causes: &mut Causes) {
    if metric.r#type.is_empty() {
        causes.required(format!("{field}.type"), "must specify a metric source type");
    }
    causes.supported(format_args!("{field}.type"), &metric.r#type, METRIC_TYPES);
    let sources = [
        ("object", "Object", metric.object.is_some()),
        ("external", "External", metric.external.is_some()),
        ("pods", "Pods", metric.pods.is_some()),
        ("resource", "Resource", metric.resource.is_some()),
        ("containerResource", "ContainerResource", metric.container_resource.is_some()),
    ];
    let present: Vec<&str> = sources.iter().filter(|(.., is_present)| *is_present).map(|(name, ..)| *name).collect();
    if let Some(first) = present.first() {
        validate_source(metric, first, group, &format!("{field}.{first}"), causes);
    }
    let expected = sources.iter().find(|(_, kind, _)| *kind == metric.r#type).map_or("", |(name, ..)| *name);
    if !expected.is_empty() && !present.contains(&expected) {
        causes.required(format!("{field}.{expected}"), "must populate information for the given metric source");
    }
    if present.len() > 1 {
        for name in present.into_iter().filter(|name| *name != expected) {
            causes.forbidden(format!("{field}.{name}"), "must populate the given metric source only");
        }
    }
}

fn validate_source(metric: &MetricSpec, name: &str, group: Group, field: &str, causes: &mut Causes) {
    if let Some(source) = metric.object.as_ref().filter(|_| name == "object") {
        let described = source.described_object.clone().unwrap_or_default();
        validate_reference(&described, group, &format!("{field}.describedObject"), causes);
        validate_identifier(source.metric.as_ref(), field, causes);
        let target = validate_target(source.target.as_ref(), field, causes);
        if target.value.is_none() && target.average_value.is_none() {
            let detail = "must set either a target value or averageValue";
            causes.required(format!("{field}.target.averageValue"), detail);
        }
    } else if let Some(source) = metric.external.as_ref().filter(|_| name == "external") {
        validate_identifier(source.metric.as_ref(), field, causes);
        let target = validate_target(source.target.as_ref(), field, causes);
        if target.value.is_none() && target.average_value.is_none() {
            let detail = "must set either a target value for metric or a per-pod target";
            causes.required(format!("{field}.target.averageValue"), detail);
        }
        if target.value.is_some() && target.average_value.is_some() {
            let detail = "may not set both a target value for metric and a per-pod target";
            causes.forbidden(format!("{field}.target.value"), detail);
        }
    } else if let Some(source) = metric.pods.as_ref().filter(|_| name == "pods") {
        validate_identifier(source.metric.as_ref(), field, causes);
        if validate_target(source.target.as_ref(), field, causes).average_value.is_none() {
            causes.required(format!("{field}.target.averageValue"), "must specify a positive target averageValue");
        }
    } else if let Some(source) = metric.resource.as_ref().filter(|_| name == "resource") {
        if source.name.is_empty() {
            causes.required(format!("{field}.name"), "must specify a resource name");
        }
        validate_resource_target(source.target.as_ref(), field, causes);
    } else if let Some(source) = metric.container_resource.as_ref() {
        let resource = source.name.as_str();
        if resource.is_empty() {
            causes.required(format!("{field}.name"), "must specify a resource name");
        } else {
            causes.invalid_each(format!("{field}.name"), resource, container_resource_problems(resource));
        }
        if source.container.is_empty() {
            causes.required(format!("{field}.container"), "must specify a container");
        } else {
            causes.invalid_each(format!("{field}.container"), &source.container, dns_label(&source.container));
        }
        validate_resource_target(source.target.as_ref(), field, causes);
    }
}

fn validate_identifier(metric: Option<&MetricIdentifier>, field: &str, causes: &mut Causes) {
    let name = metric.map_or("", |metric| &metric.name);
    validate_segment(name, &format!("{field}.metric.name"), "must specify a metric name", causes);
}

fn validate_resource_target(target: Option<&MetricTarget>, field: &str, causes: &mut Causes) {
    let target = validate_target(target, field, causes);
    match (target.average_utilization, &target.average_value) {
        (None, None) => {
            let detail = "must set either a target raw value or a target utilization";
            causes.required(format!("{field}.target.averageUtilization"), detail);
        }
        (Some(_), Some(_)) => {
            let detail = "may not set both a target raw value and a target utilization";
            causes.forbidden(format!("{field}.target.averageValue"), detail);
        }
        _ => {}
    }
}

/// Checks the parts of a target, and returns it.
fn validate_target(target: Option<&MetricTarget>, field: &str, causes: &mut Causes) -> MetricTarget {
    let target = target.cloned().unwrap_or_default();
    let field = format!("{field}.target");
    if target.r#type.is_empty() {
        causes.required(format!("{field}.type"), "must specify a metric target type");
    }
    if !TARGET_TYPES.contains(&target.r#type.as_str()) {
        let detail = "must be either Utilization, Value, or AverageValue";
        causes.invalid(format!("{field}.type"), &target.r#type, detail);
    }
    for (name, value) in [("value", &target.value), ("averageValue", &target.average_value)] {
        if let Some(value) = value.as_ref().filter(|value| !is_positive(value)) {
            causes.invalid(format!("{field}.{name}"), &value.string, "must be positive");
        }
    }
    if let Some(percent) = target.average_utilization.filter(|percent| *percent < 1) {
        causes.invalid_number(format!("{field}.averageUtilization"), percent.into(), "must be greater than 0");
    }
    target
}

fn is_positive(value: &Quantity) -> bool {
    quantity::parse(&value.string).is_ok_and(|amount| !amount.is_zero() && !amount.is_negative())
}

fn validate_rules(rules: &HpaScalingRules, field: &str, causes: &mut Causes) {
    let window = rules.stabilization_window_seconds.unwrap_or(0);
    let window_field = format!("{field}.stabilizationWindowSeconds");
    if window < 0 {
        causes.invalid_number(window_field, window.into(), "must be greater than or equal to zero");
    } else if window > WINDOW_SECONDS_MAX {
        let detail = format!("must be less than or equal to {WINDOW_SECONDS_MAX}");
        causes.invalid_number(window_field, window.into(), detail);
    }
    const SELECT: &[&str] = &["Disabled", "Max", "Min"];
    if let Some(select) = rules.select_policy.as_deref().filter(|select| !SELECT.contains(select)) {
        causes.not_supported(format!("{field}.selectPolicy"), select, SELECT);
    }
    if rules.policies.is_empty() {
        causes.required(format!("{field}.policies"), "must specify at least one Policy");
    }
    for (at, policy) in rules.policies.iter().enumerate() {
        validate_policy(policy, &format!("{field}.policies[{at}]"), causes);
    }
    let tolerance = rules.tolerance.as_ref().map(|tolerance| tolerance.string.as_str());
    if let Some(text) = tolerance.filter(|text| quantity::parse(text).is_ok_and(|amount| amount.is_negative())) {
        causes.invalid(format!("{field}.tolerance"), text, "must be greater than or equal to 0");
    }
}

fn validate_policy(policy: &HpaScalingPolicy, field: &str, causes: &mut Causes) {
    const KINDS: &[&str] = &["Percent", "Pods"];
    causes.supported(format_args!("{field}.type"), &policy.r#type, KINDS);
    if policy.value <= 0 {
        causes.invalid_number(format!("{field}.value"), policy.value.into(), "must be greater than zero");
    }
    let period = i64::from(policy.period_seconds);
    if period <= 0 {
        causes.invalid_number(format!("{field}.periodSeconds"), period, "must be greater than zero");
    } else if policy.period_seconds > PERIOD_SECONDS_MAX {
        let detail = format!("must be less than or equal to {PERIOD_SECONDS_MAX}");
        causes.invalid_number(format!("{field}.periodSeconds"), period, detail);
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::{
        super::testing::{check, check_defaults, check_updates},
        *,
    };

    #[test]
    fn cpu_is_followed_by_default_and_behavior_is_completed() {
        check_defaults(
            &HorizontalPodAutoscalers,
            "
            spec:
              maxReplicas: 5
              scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
              behavior: {scaleDown: {stabilizationWindowSeconds: 60}}
            ",
            expect![[r#"
                metadata: {}
                spec:
                  scaleTargetRef:
                    kind: Deployment
                    name: web
                    apiVersion: apps/v1
                  minReplicas: 1
                  maxReplicas: 5
                  metrics:
                  - type: Resource
                    resource:
                      name: cpu
                      target:
                        type: Utilization
                        averageUtilization: 80
                  behavior:
                    scaleUp:
                      stabilizationWindowSeconds: 0
                      selectPolicy: Max
                      policies:
                      - type: Pods
                        value: 4
                        periodSeconds: 15
                      - type: Percent
                        value: 100
                        periodSeconds: 15
                    scaleDown:
                      stabilizationWindowSeconds: 60
                      selectPolicy: Max
                      policies:
                      - type: Percent
                        value: 100
                        periodSeconds: 15
                status:
                  desiredReplicas: 0
                  currentMetrics: null
            "#]],
        );
    }

    #[test]
    fn mistakes_are_named_all_at_once() {
        check(
            &HorizontalPodAutoscalers,
            "
            spec:
              maxReplicas: 5
              scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
              metrics:
              - {type: Resource, resource: {name: memory, target: {type: AverageValue, averageValue: 200Mi}}}
              - type: ContainerResource
                containerResource: {name: cpu, container: app, target: {type: Utilization, averageUtilization: 60}}
            ---
            spec:
              minReplicas: 0
              scaleTargetRef: {apiVersion: v1, kind: Deployment}
              behavior: {scaleUp: {selectPolicy: Most, policies: [{type: Nodes, value: 0, periodSeconds: 3600}], tolerance: -0.1}}
            ---
            spec:
              minReplicas: 4
              maxReplicas: 2
              scaleTargetRef: {kind: ReplicationController, name: web}
              metrics:
              - {}
              - {type: Resource, pods: {metric: {name: a/b}, target: {type: Value, value: 1}}}
              - {type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 0, averageValue: 0}}}
              - {type: ContainerResource, containerResource: {name: gpu, target: {}}, resource: {}}
            ",
            expect![[r#"
                ---
                spec.maxReplicas: Required value: must be set and greater than 0
                spec.scaleTargetRef.name: Required value
                spec.scaleTargetRef.apiVersion: Invalid value: "v1": apiVersion must specify API group
                spec.metrics: Forbidden: must specify at least one Object or External metric to support scaling to zero replicas
                spec.behavior.scaleUp.selectPolicy: Unsupported value: "Most": supported values: "Disabled", "Max", "Min"
                spec.behavior.scaleUp.policies[0].type: Unsupported value: "Nodes": supported values: "Percent", "Pods"
                spec.behavior.scaleUp.policies[0].value: Invalid value: 0: must be greater than zero
                spec.behavior.scaleUp.policies[0].periodSeconds: Invalid value: 3600: must be less than or equal to 1800
                spec.behavior.scaleUp.tolerance: Invalid value: "-100m": must be greater than or equal to 0
                ---
                spec.maxReplicas: Invalid value: 2: must be greater than or equal to `minReplicas`
                spec.metrics[0].type: Required value: must specify a metric source type
                spec.metrics[0].type: Unsupported value: "": supported values: "ContainerResource", "External", "Object", "Pods", "Resource"
                spec.metrics[1].pods.metric.name: Invalid value: "a/b": may not contain '/'
                spec.metrics[1].pods.target.averageValue: Required value: must specify a positive target averageValue
                spec.metrics[1].resource: Required value: must populate information for the given metric source
                spec.metrics[2].resource.target.averageValue: Invalid value: "0": must be positive
                spec.metrics[2].resource.target.averageUtilization: Invalid value: 0: must be greater than 0
                spec.metrics[2].resource.target.averageValue: Forbidden: may not set both a target raw value and a target utilization
                spec.metrics[3].resource.name: Required value: must specify a resource name
                spec.metrics[3].resource.target.type: Required value: must specify a metric target type
                spec.metrics[3].resource.target.type: Invalid value: "": must be either Utilization, Value, or AverageValue
                spec.metrics[3].resource.target.averageUtilization: Required value: must set either a target raw value or a target utilization
                spec.metrics[3].resource: Forbidden: must populate the given metric source only
            "#]],
        );
    }

    #[test]
    fn a_stored_reference_stays_valid() {
        check_updates(
            &HorizontalPodAutoscalers,
            "
            spec: {maxReplicas: 5, scaleTargetRef: {apiVersion: v1, kind: Deployment, name: web}}
            ---
            spec: {maxReplicas: 6, scaleTargetRef: {apiVersion: v1, kind: Deployment, name: shop}}
            ---
            spec: {maxReplicas: 6, scaleTargetRef: {apiVersion: v1, kind: StatefulSet, name: shop}}
            ",
            expect![[r#"
                ---
                spec.scaleTargetRef.apiVersion: Invalid value: "v1": apiVersion must specify API group
            "#]],
        );
    }
}
