//! Metrics that adapters serve: `custom.metrics.k8s.io` for pods and other objects, `external.metrics.k8s.io` for all else.

use api_client::{Client, Error};
use objects::{resources::Amount, selector::Labels};
use proto::k8s::autoscaling::v2::{MetricIdentifier, MetricSpec};
use serde_json::Value;

use crate::catalog::Catalog;

const CUSTOM: &str = "custom.metrics.k8s.io";
const CUSTOM_VERSIONS: [&str; 2] = ["v1beta2", "v1beta1"];
const EXTERNAL: &str = "external.metrics.k8s.io/v1beta1";

/// One value of a metric.
#[derive(Clone, Debug, PartialEq)]
pub struct MetricValue {
    /// The name of the object that it is about; empty for external metrics.
    pub object: String,
    pub milli: i64,
}

/// The values of a metric, or why there are none.
pub type Values = Result<Vec<MetricValue>, String>;

/// Where a metric is read.
#[derive(Debug, PartialEq)]
enum MetricPath {
    /// A path below the version of the custom metrics API.
    Custom(String),
    /// A path below the external metrics API.
    External(String),
}

/// Reads those of the metrics that adapters serve. `selector` is that of the target's pods.
pub async fn read(
    client: &Client,
    catalog: &Catalog,
    namespace: &str,
    selector: &str,
    metrics: &[MetricSpec],
) -> Vec<(MetricSpec, Values)> {
    let resource = |group: &str, kind: &str| {
        let found = catalog.of_group_kind(group, kind)?;
        Some(if group.is_empty() { found.plural } else { format!("{}.{group}", found.plural) })
    };
    let places = metrics.iter().filter_map(|metric| Some((metric, place(metric, namespace, selector, &resource)?)));
    let places: Vec<(&MetricSpec, Result<MetricPath, String>)> = places.collect();
    let is_custom = places.iter().any(|(_, place)| matches!(place, Ok(MetricPath::Custom(_))));
    let version = if is_custom { custom_version(client).await } else { Ok("") };
    let mut read = Vec::with_capacity(places.len());
    for (metric, place) in places {
        let path = match place {
            Ok(MetricPath::Custom(path)) => version.clone().map(|version| format!("/apis/{CUSTOM}/{version}/{path}")),
            Ok(MetricPath::External(path)) => Ok(format!("/apis/{EXTERNAL}/{path}")),
            Err(error) => Err(error),
        };
        let found = match path {
            Ok(path) => client.get_json(&path).await.map(|list| values(&list)).map_err(|error| error.to_string()),
            Err(error) => Err(error),
        };
        read.push((metric.clone(), found));
    }
    read
}

/// The newest version of the custom metrics API that the adapter and this controller know.
async fn custom_version(client: &Client) -> Result<&'static str, String> {
    let group = match client.get_json(&format!("/apis/{CUSTOM}")).await {
        Err(Error::NotFound(_)) => Value::Null,
        found => found.map_err(|error| error.to_string())?,
    };
    let versions = group["versions"].as_array().map_or(&[][..], Vec::as_slice);
    let known = CUSTOM_VERSIONS.into_iter().find(|known| versions.iter().any(|found| found["version"] == *known));
    known.ok_or_else(|| format!("no custom metrics API ({CUSTOM}) registered"))
}

/// `None` for a metric that no adapter serves. `resource` names the resource of a group and kind.
fn place(
    metric: &MetricSpec,
    namespace: &str,
    selector: &str,
    resource: &impl Fn(&str, &str) -> Option<String>,
) -> Option<Result<MetricPath, String>> {
    let query = |pairs: &[(&str, &str)]| {
        let pairs = pairs.iter().filter(|(_, value)| !value.is_empty());
        let pairs: Vec<String> = pairs.map(|(name, value)| format!("{name}={}", escaped(value))).collect();
        if pairs.is_empty() { String::new() } else { format!("?{}", pairs.join("&")) }
    };
    let labels = |metric: &Option<MetricIdentifier>| {
        let MetricIdentifier { name, selector } = metric.clone().unwrap_or_default();
        let selector = selector.as_ref().map_or_else(|| Ok(Labels::default()), |selector| Labels::of(Some(selector)));
        selector.map(|selector| (escaped(&name), selector.to_string())).map_err(|error| error.to_string())
    };
    let namespace = escaped(namespace);
    if let Some(source) = &metric.pods {
        return Some(labels(&source.metric).map(|(name, labels)| {
            let query = query(&[("labelSelector", selector), ("metricLabelSelector", &labels)]);
            MetricPath::Custom(format!("namespaces/{namespace}/pods/*/{name}{query}"))
        }));
    }
    if let Some(source) = &metric.object {
        return Some(labels(&source.metric).and_then(|(name, labels)| {
            let object = source.described_object.clone().unwrap_or_default();
            let group = object.api_version.split_once('/').map_or("", |(group, _)| group);
            let query = query(&[("metricLabelSelector", &labels)]);
            if group.is_empty() && object.kind == "Namespace" {
                // Its own, whatever the name says: other namespaces are none of its business.
                return Ok(MetricPath::Custom(format!("namespaces/{namespace}/metrics/{name}{query}")));
            }
            let plural = resource(group, &object.kind);
            let plural = plural.ok_or_else(|| format!("no matches for kind {:?} in group {group:?}", object.kind))?;
            Ok(MetricPath::Custom(format!("namespaces/{namespace}/{plural}/{}/{name}{query}", escaped(&object.name))))
        }));
    }
    let source = metric.external.as_ref()?;
    Some(labels(&source.metric).map(|(name, labels)| {
        MetricPath::External(format!("namespaces/{namespace}/{name}{}", query(&[("labelSelector", &labels)])))
    }))
}

/// Reads a `MetricValueList` or `ExternalMetricValueList`.
fn values(list: &Value) -> Vec<MetricValue> {
    let value = |item: &Value| {
        let object = item["describedObject"]["name"].as_str().unwrap_or_default().to_owned();
        let amount = match &item["value"] {
            Value::String(text) => Amount::parse(text),
            number => Amount::parse(&number.to_string()),
        };
        Some(MetricValue { object, milli: amount?.milli_value() })
    };
    list["items"].as_array().into_iter().flatten().filter_map(value).collect()
}

/// Escapes a part of a URL.
fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) {
            escaped.push(char::from(byte));
        } else {
            escaped.push_str(&format!("%{byte:02X}"));
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::{
        autoscaling::v2::{
            CrossVersionObjectReference, ExternalMetricSource, MetricTarget, ObjectMetricSource, PodsMetricSource,
        },
        meta::v1::LabelSelector,
    };
    use serde_json::json;

    use super::*;

    #[test]
    fn a_metric_is_read_where_kubernetes_reads_it() {
        let selector = LabelSelector { match_labels: [("verb".into(), "GET".into())].into(), ..Default::default() };
        let metric = Some(MetricIdentifier { name: "requests".into(), selector: Some(selector) });
        let target = Some(MetricTarget::default());
        let object = |api_version: &str, kind: &str| {
            let reference =
                CrossVersionObjectReference { api_version: api_version.into(), kind: kind.into(), name: "main".into() };
            let (metric, target) = (metric.clone(), target.clone());
            let object = Some(ObjectMetricSource { described_object: Some(reference), metric, target });
            MetricSpec { object, ..Default::default() }
        };
        let pods = Some(PodsMetricSource { metric: metric.clone(), target: target.clone() });
        let external = Some(ExternalMetricSource { metric: metric.clone(), target: target.clone() });
        let resource = |group: &str, kind: &str| (kind == "Ingress").then(|| format!("ingresses.{group}"));
        let shown: Vec<String> = [
            MetricSpec { pods, ..Default::default() },
            object("networking.k8s.io/v1", "Ingress"),
            object("v1", "Namespace"),
            object("example.org/v1", "Ship"),
            MetricSpec { external, ..Default::default() },
            MetricSpec::default(),
        ]
        .iter()
        .map(|metric| format!("{:?}", place(metric, "shop", "app=web", &resource)))
        .collect();
        expect![[r#"
            Some(Ok(Custom("namespaces/shop/pods/*/requests?labelSelector=app%3Dweb&metricLabelSelector=verb%3DGET")))
            Some(Ok(Custom("namespaces/shop/ingresses.networking.k8s.io/main/requests?metricLabelSelector=verb%3DGET")))
            Some(Ok(Custom("namespaces/shop/metrics/requests?metricLabelSelector=verb%3DGET")))
            Some(Err("no matches for kind \"Ship\" in group \"example.org\""))
            Some(Ok(External("namespaces/shop/requests?labelSelector=verb%3DGET")))
            None"#]]
        .assert_eq(&shown.join("\n"));
    }

    #[test]
    fn values_are_quantities() {
        let item =
            |name: &str, value: Value| json!({ "describedObject": { "kind": "Pod", "name": name }, "value": value });
        let list =
            json!({ "items": [item("a", json!("1500m")), item("b", json!("2k")), { "value": "3" }, { "value": "x" }] });
        let of = |object: &str, milli| MetricValue { object: object.into(), milli };
        assert_eq!(values(&list), [of("a", 1500), of("b", 2_000_000), of("", 3000)]);
    }
}
