//! HorizontalPodAutoscalers, PodDisruptionBudgets and PriorityClasses.

use proto::k8s::{
    autoscaling::v2::{
        HorizontalPodAutoscaler, HpaScalingRules, MetricSpec, MetricStatus, MetricTarget, MetricValueStatus,
    },
    policy::v1::PodDisruptionBudget,
    resource::Quantity,
    scheduling::v1::PriorityClass,
};

use super::{amount, head, joined, labels, or, selector, timestamp};
use crate::output::description::Description;

pub fn autoscaler(description: &mut Description, autoscaler: &HorizontalPodAutoscaler) {
    let meta = autoscaler.metadata.clone().unwrap_or_default();
    let spec = autoscaler.spec.clone().unwrap_or_default();
    let status = autoscaler.status.clone().unwrap_or_default();
    let target = spec.scale_target_ref.clone().unwrap_or_default();
    head(description, &meta);
    labels(description, &meta);
    description.field(0, "CreationTimestamp", timestamp(meta.creation_timestamp.as_ref()));
    description.field(0, "Reference", format!("{}/{}", target.kind, target.name));
    description.field(0, "Metrics", "( current / target )");
    for (index, metric) in spec.metrics.iter().enumerate() {
        let (name, value) = measured(metric, status.current_metrics.get(index));
        description.field(1, &name, value);
    }
    let least = spec.min_replicas.map_or_else(|| "<unset>".to_owned(), |least| least.to_string());
    description.field(0, "Min replicas", least);
    description.field(0, "Max replicas", spec.max_replicas.to_string());
    if let Some(behavior) = &spec.behavior {
        description.heading(0, "Behavior");
        rules(description, "Scale Up", behavior.scale_up.as_ref());
        rules(description, "Scale Down", behavior.scale_down.as_ref());
    }
    let counts = format!("{} current / {} desired", status.current_replicas, status.desired_replicas);
    description.field(0, &format!("{} pods", target.kind), counts);
    if !status.conditions.is_empty() {
        description.heading(0, "Conditions");
        description.titles(1, &["Type", "Status", "Reason", "Message"]);
        for condition in status.conditions {
            description.line(1, [condition.r#type, condition.status, condition.reason, condition.message]);
        }
    }
}

/// What a metric measures, and its value and target.
fn measured(metric: &MetricSpec, status: Option<&MetricStatus>) -> (String, String) {
    let status = status.cloned().unwrap_or_default();
    if let Some(resource) = &metric.resource {
        let current = status.resource.and_then(|resource| resource.current);
        return of_resource(format!("resource {} on pods", resource.name), resource.target.as_ref(), current);
    }
    if let Some(resource) = &metric.container_resource {
        let current = status.container_resource.and_then(|resource| resource.current);
        let name = format!("resource {} of container \"{}\" on pods", resource.name, resource.container);
        return of_resource(name, resource.target.as_ref(), current);
    }
    if let Some(pods) = &metric.pods {
        let name = format!("{:?} on pods", pods.metric.clone().unwrap_or_default().name);
        let current = status.pods.and_then(|pods| pods.current).and_then(|current| current.average_value);
        return (name, pair(current, pods.target.clone().unwrap_or_default().average_value));
    }
    let (name, target, current) = if let Some(object) = &metric.object {
        let described = object.described_object.clone().unwrap_or_default();
        let metric = object.metric.clone().unwrap_or_default().name;
        let name = format!("{metric:?} on {}/{}", described.kind, described.name);
        (name, object.target.as_ref(), status.object.and_then(|object| object.current))
    } else if let Some(external) = &metric.external {
        let name = format!("{:?}", external.metric.clone().unwrap_or_default().name);
        (name, external.target.as_ref(), status.external.and_then(|external| external.current))
    } else {
        return (format!("<unknown metric type {:?}>", metric.r#type), String::new());
    };
    let (target, current) = (target.cloned().unwrap_or_default(), current.unwrap_or_default());
    match target.average_value {
        Some(average) => (format!("{name} (target average value)"), pair(current.average_value, Some(average))),
        None => (format!("{name} (target value)"), pair(current.value, target.value)),
    }
}

fn of_resource(name: String, target: Option<&MetricTarget>, current: Option<MetricValueStatus>) -> (String, String) {
    let (target, current) = (target.cloned().unwrap_or_default(), current.unwrap_or_default());
    if target.average_value.is_some() {
        return (name, pair(current.average_value, target.average_value));
    }
    let used = current
        .average_utilization
        .map(|percent| format!("{percent}% ({})", current.average_value.map(|value| value.string).unwrap_or_default()));
    let wanted = target.average_utilization.map(|percent| format!("{percent}%"));
    let value = format!("{} / {}", used.as_deref().unwrap_or("<unknown>"), wanted.as_deref().unwrap_or("<auto>"));
    (format!("{name}  (as a percentage of request)"), value)
}

fn pair(current: Option<Quantity>, target: Option<Quantity>) -> String {
    let text = |quantity: Option<Quantity>| quantity.map_or_else(|| "<unknown>".to_owned(), |quantity| quantity.string);
    format!("{} / {}", text(current), text(target))
}

fn rules(description: &mut Description, direction: &str, rules: Option<&HpaScalingRules>) {
    let Some(rules) = rules else { return };
    description.heading(1, direction);
    if let Some(seconds) = rules.stabilization_window_seconds {
        description.line(2, [format!("Stabilization Window: {seconds} seconds")]);
    }
    if !rules.policies.is_empty() {
        description.line(2, [format!("Select Policy: {}", rules.select_policy.as_deref().unwrap_or("Max"))]);
        description.heading(2, "Policies");
    }
    for policy in &rules.policies {
        let period = format!("Period: {} seconds", policy.period_seconds);
        description.line(3, [format!("- Type: {}", policy.r#type), format!("Value: {}", policy.value), period]);
    }
}

pub fn budget(description: &mut Description, budget: &PodDisruptionBudget) {
    let spec = budget.spec.clone().unwrap_or_default();
    let status = budget.status.clone().unwrap_or_default();
    head(description, &budget.metadata.clone().unwrap_or_default());
    if spec.min_available.is_some() {
        description.field(0, "Min available", amount(spec.min_available.as_ref()));
    } else if spec.max_unavailable.is_some() {
        description.field(0, "Max unavailable", amount(spec.max_unavailable.as_ref()));
    }
    let pods = spec.selector.as_ref().map(|wanted| or(&selector(Some(wanted)), "<none>").to_owned());
    description.field(0, "Selector", pods.unwrap_or_else(|| "<unset>".to_owned()));
    description.heading(0, "Status");
    for (name, count) in [
        ("Allowed disruptions", status.disruptions_allowed),
        ("Current", status.current_healthy),
        ("Desired", status.desired_healthy),
        ("Total", status.expected_pods),
    ] {
        description.field(2, name, count.to_string());
    }
}

pub fn priority_class(description: &mut Description, class: &PriorityClass) {
    let meta = class.metadata.clone().unwrap_or_default();
    description.field(0, "Name", &meta.name);
    description.field(0, "Value", class.value.to_string());
    description.field(0, "GlobalDefault", class.global_default.to_string());
    description.field(0, "PreemptionPolicy", class.preemption_policy.as_deref().unwrap_or("PreemptLowerPriority"));
    description.field(0, "Description", &class.description);
    description.field(0, "Annotations", joined(&meta.annotations));
}
