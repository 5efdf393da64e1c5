//! What `autoscaling/v1` has no field for travels in annotations, as JSON in the forms of earlier versions of the API.
//!
//! Follows `pkg/apis/autoscaling/v1/conversion.go`.

use std::collections::BTreeMap;

use prost::Message;
use proto::{
    codec::{proto_to_value, schema, value_to_proto},
    k8s::autoscaling::v2::{
        HorizontalPodAutoscalerBehavior, HorizontalPodAutoscalerCondition, MetricSpec, MetricStatus,
    },
};
use serde_json::{Map, Value, json};

pub(super) const METRICS: &str = "autoscaling.alpha.kubernetes.io/metrics";
pub(super) const CURRENT_METRICS: &str = "autoscaling.alpha.kubernetes.io/current-metrics";
pub(super) const BEHAVIOR: &str = "autoscaling.alpha.kubernetes.io/behavior";
pub(super) const CONDITIONS: &str = "autoscaling.alpha.kubernetes.io/conditions";
const TOLERANCES: [&str; 2] =
    ["autoscaling.alpha.kubernetes.io/scale-down-tolerance", "autoscaling.alpha.kubernetes.io/scale-up-tolerance"];
const BYTES_MAX: usize = 256 << 10;

/// A field of a metric's source: its name in v1, its path in v2, and whether v1 has "0" in place of nothing.
type Field = (&'static str, &'static str, bool);
type Sources = [(&'static str, &'static [Field]); 5];

const DESCRIBED: Field = ("target", "/describedObject", false);
const METRIC: Field = ("metricName", "/metric/name", false);
const SELECTOR: Field = ("selector", "/metric/selector", false);
const EXTERNAL_SELECTOR: Field = ("metricSelector", "/metric/selector", false);
const NAME: Field = ("name", "/name", false);
const CONTAINER: Field = ("container", "/container", false);
const TARGET_UTILIZATION: Field = ("targetAverageUtilization", "/target/averageUtilization", false);
const TARGET_AVERAGE: Field = ("targetAverageValue", "/target/averageValue", false);
const CURRENT_UTILIZATION: Field = ("currentAverageUtilization", "/current/averageUtilization", false);
const CURRENT_AVERAGE: Field = ("currentAverageValue", "/current/averageValue", true);
const CURRENT: Field = ("currentValue", "/current/value", true);

const OF_SPEC: Sources = [
    (
        "object",
        &[
            DESCRIBED,
            METRIC,
            ("targetValue", "/target/value", true),
            SELECTOR,
            ("averageValue", "/target/averageValue", false),
        ],
    ),
    ("pods", &[METRIC, ("targetAverageValue", "/target/averageValue", true), SELECTOR]),
    ("resource", &[NAME, TARGET_UTILIZATION, TARGET_AVERAGE]),
    ("containerResource", &[NAME, TARGET_UTILIZATION, TARGET_AVERAGE, CONTAINER]),
    ("external", &[METRIC, EXTERNAL_SELECTOR, ("targetValue", "/target/value", false), TARGET_AVERAGE]),
];
const OF_STATUS: Sources = [
    ("object", &[DESCRIBED, METRIC, CURRENT, SELECTOR, ("averageValue", "/current/averageValue", false)]),
    ("pods", &[METRIC, CURRENT_AVERAGE, SELECTOR]),
    ("resource", &[NAME, CURRENT_UTILIZATION, CURRENT_AVERAGE]),
    ("containerResource", &[NAME, CURRENT_UTILIZATION, CURRENT_AVERAGE, CONTAINER]),
    ("external", &[METRIC, EXTERNAL_SELECTOR, CURRENT, ("currentAverageValue", "/current/averageValue", false)]),
];

/// Removes the annotations of the conversion, but those that `stored` has too: earlier versions kept them as any others.
pub(in crate::kind) fn remove(annotations: &mut BTreeMap<String, String>, stored: &BTreeMap<String, String>) {
    for key in [METRICS, CURRENT_METRICS, BEHAVIOR, CONDITIONS].into_iter().chain(TOLERANCES) {
        if annotations.get(key) != stored.get(key) {
            annotations.remove(key);
        }
    }
}

pub(super) fn of_metrics<'a>(metrics: impl Iterator<Item = &'a MetricSpec>) -> Option<String> {
    list(metrics.map(|metric| flattened(&to_json("MetricSpec", metric), &OF_SPEC)).collect())
}

pub(super) fn to_metrics(text: &str) -> Option<Vec<MetricSpec>> {
    elements(text)?.iter().map(|metric| from_json("MetricSpec", &with_target_types(nested(metric, &OF_SPEC)))).collect()
}

pub(super) fn of_current_metrics(metrics: &[MetricStatus]) -> Option<String> {
    list(metrics.iter().map(|metric| flattened(&to_json("MetricStatus", metric), &OF_STATUS)).collect())
}

pub(super) fn to_current_metrics(text: &str) -> Option<Vec<MetricStatus>> {
    elements(text)?.iter().map(|metric| from_json("MetricStatus", &nested(metric, &OF_STATUS))).collect()
}

pub(super) fn of_conditions(conditions: &[HorizontalPodAutoscalerCondition]) -> Option<String> {
    list(conditions.iter().map(|condition| to_json("HorizontalPodAutoscalerCondition", condition)).collect())
}

pub(super) fn to_conditions(text: &str) -> Option<Vec<HorizontalPodAutoscalerCondition>> {
    elements(text)?.iter().map(|condition| from_json("HorizontalPodAutoscalerCondition", condition)).collect()
}

/// It has the names of Go's fields, and `null` for what is not set.
pub(super) fn of_behavior(behavior: &HorizontalPodAutoscalerBehavior) -> String {
    let [up, down] = [&behavior.scale_up, &behavior.scale_down].map(|rules| {
        let rules = rules.as_ref()?;
        let policies = rules.policies.iter();
        let policies: Vec<Value> = policies
            .map(|it| json!({"Type": it.r#type, "Value": it.value, "PeriodSeconds": it.period_seconds}))
            .collect();
        Some(json!({
            "StabilizationWindowSeconds": rules.stabilization_window_seconds,
            "SelectPolicy": rules.select_policy,
            "Policies": policies,
            "Tolerance": rules.tolerance.as_ref().map(|tolerance| &tolerance.string),
        }))
    });
    objects::json::compact(&json!({"ScaleUp": up, "ScaleDown": down}))
}

pub(super) fn to_behavior(text: &str) -> Option<HorizontalPodAutoscalerBehavior> {
    let behavior = from_json("HorizontalPodAutoscalerBehavior", &uncapitalized(parse(text)?));
    behavior.filter(|behavior| *behavior != HorizontalPodAutoscalerBehavior::default())
}

fn uncapitalized(value: Value) -> Value {
    let field = |(mut name, value): (String, Value)| {
        name.get_mut(..1).into_iter().for_each(str::make_ascii_lowercase);
        (name, uncapitalized(value))
    };
    match value {
        Value::Object(fields) => Value::Object(fields.into_iter().map(field).collect()),
        Value::Array(elements) => elements.into_iter().map(uncapitalized).collect(),
        other => other,
    }
}

/// A metric of v2 in the form of v1.
fn flattened(metric: &Value, sources: &Sources) -> Value {
    let mut flat = json!({"type": metric["type"]});
    for (name, fields) in sources {
        let Some(source) = metric.get(name) else { continue };
        let field = |(name, path, is_always): &Field| {
            let value = source.pointer(path).cloned().or_else(|| is_always.then(|| json!("0")))?;
            Some(((*name).to_owned(), value))
        };
        flat[name] = Value::Object(fields.iter().filter_map(field).collect());
    }
    flat
}

/// A metric of v1 in the form of v2.
fn nested(metric: &Value, sources: &Sources) -> Value {
    let mut nested = json!({"type": metric["type"]});
    for (name, fields) in sources {
        let Some(flat) = metric[name].as_object() else { continue };
        let mut source = Value::Object(Map::new());
        for (name, path, is_always) in *fields {
            let value = flat.get(*name).filter(|value| !value.is_null()).cloned();
            if let Some(value) = value.or_else(|| is_always.then(|| json!("0"))) {
                *path.split('/').skip(1).fold(&mut source, |parent, name| &mut parent[name]) = value;
            }
        }
        nested[name] = source;
    }
    nested
}

/// In v1 the type of a target follows from the fields that are set.
fn with_target_types(mut metric: Value) -> Value {
    for (name, _) in OF_SPEC {
        let Some(source) = metric.get_mut(name) else { continue };
        let target = &mut source["target"];
        let has = |field: &str| !target[field].is_null();
        let kind = match name {
            "object" if !has("averageValue") => "Value",
            "external" if has("value") => "Value",
            _ if has("averageUtilization") => "Utilization",
            _ => "AverageValue",
        };
        if kind == "AverageValue" && target["value"] == "0" {
            target["value"] = Value::Null;
        }
        target["type"] = kind.into();
    }
    metric
}

fn list(elements: Vec<Value>) -> Option<String> {
    (!elements.is_empty()).then(|| objects::json::compact(&Value::Array(elements)))
}

fn elements(text: &str) -> Option<Vec<Value>> {
    serde_json::from_value(parse(text)?).ok()
}

/// Malformed text is ignored, and so is more than annotations may hold.
fn parse(text: &str) -> Option<Value> {
    serde_json::from_str(Some(text).filter(|text| text.len() <= BYTES_MAX)?).ok()
}

fn to_json(name: &str, part: &impl Message) -> Value {
    let message = schema().message(&format!("k8s.api.autoscaling.v2.{name}"));
    message.and_then(|message| proto_to_value(message, &part.encode_to_vec(), None).ok()).unwrap_or_default()
}

fn from_json<M: Message + Default>(name: &str, value: &Value) -> Option<M> {
    let message = schema().message(&format!("k8s.api.autoscaling.v2.{name}"))?;
    M::decode(value_to_proto(message, value).ok()?.bytes.as_slice()).ok()
}
