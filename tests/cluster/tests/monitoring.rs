//! The rules and dashboards in `deploy/monitoring` against the metrics of a running cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    future::poll_fn,
    ops::RangeInclusive,
    path::PathBuf,
};

use api_client::Config;
use http::Request;
use http_body_util::BodyExt;
use promql_parser::{
    parser::{self, Expr, LabelModifier, VectorSelector},
    util::{ExprVisitor, walk_expr},
};
use proto::k8s::{
    core::v1::{Container, Pod, PodSpec},
    meta::v1::ObjectMeta,
};
use serde_json::Value;
use tests::{cluster::Cluster, eventually, satisfies};
use tonic::codegen::Service;

const PATHS: [&str; 5] = [
    "/metrics",
    "/api/v1/nodes/n1/proxy/metrics",
    "/api/v1/nodes/n1/proxy/metrics/cadvisor",
    "/api/v1/nodes/n1/proxy/metrics/probes",
    "/api/v1/nodes/n1/proxy/metrics/resource",
];
/// Prometheus makes these itself.
const OF_PROMETHEUS: [&str; 2] = ["up", "ALERTS"];
/// Labels that each target has by `prometheus.yml`.
const OF_TARGETS: [&str; 3] = ["job", "instance", "node"];
/// Where metrics are defined that have no samples in this cluster, as those of CPU limits, claims and other members.
const DEFINITIONS: [&str; 6] = [
    "raft-store/src/metrics.rs",
    "services/apiserver/src/metrics.rs",
    "services/apiserver/verbs/src/metrics.rs",
    "services/kubelet/src/server/metrics/cadvisor.rs",
    "services/kubelet/src/server/metrics/kubelet.rs",
    "services/kubelet/src/server/metrics/resource.rs",
];

fn repository() -> PathBuf {
    tests::package().join("../..")
}

fn read(path: &str) -> String {
    fs::read_to_string(repository().join(path)).unwrap()
}

/// All PromQL in the folder, with the file and the title that it belongs to.
fn expressions() -> Vec<(String, String)> {
    let rules = model::yaml::parse(&read("deploy/monitoring/rules.yml"), "rules.yml").unwrap().remove(0).value;
    let rules = rules["groups"].as_array().unwrap().iter().flat_map(|group| group["rules"].as_array().unwrap());
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut found: Vec<_> = rules
        .map(|rule| (format!("rules.yml: {}{}", text(&rule["alert"]), text(&rule["record"])), text(&rule["expr"])))
        .collect();
    for entry in fs::read_dir(repository().join("deploy/monitoring/dashboards")).unwrap() {
        let dashboard: Value = serde_json::from_slice(&fs::read(entry.unwrap().path()).unwrap()).unwrap();
        let of = |part: &Value| format!("{}: {}", text(&dashboard["title"]), text(&part["title"]));
        for panel in dashboard["panels"].as_array().unwrap() {
            let targets = panel["targets"].as_array().into_iter().flatten();
            found.extend(targets.map(|target| (of(panel), text(&target["expr"]).replace("$__rate_interval", "5m"))));
        }
        for variable in dashboard["templating"]["list"].as_array().unwrap() {
            // "label_values(METRIC, LABEL)"
            let query = text(&variable["definition"]);
            let values = query.strip_prefix("label_values(").and_then(|rest| rest.strip_suffix(')'));
            let values = values.and_then(|inside| inside.rsplit_once(", "));
            found.extend(values.map(|(metric, label)| (of(variable), format!("count by ({label}) ({metric})"))));
        }
    }
    found
}

/// The metrics that an expression uses, and the labels by which it groups them.
#[derive(Default)]
struct Used {
    metrics: Vec<VectorSelector>,
    labels: BTreeSet<String>,
}

impl ExprVisitor for Used {
    type Error = std::convert::Infallible;

    fn pre_visit(&mut self, expression: &Expr) -> Result<bool, Self::Error> {
        match expression {
            Expr::VectorSelector(selector) => self.metrics.push(selector.clone()),
            Expr::MatrixSelector(range) => self.metrics.push(range.vs.clone()),
            Expr::Aggregate(aggregate) => {
                if let Some(LabelModifier::Include(by)) = &aggregate.modifier {
                    self.labels.extend(by.labels.iter().cloned());
                }
            }
            _ => {}
        }
        Ok(true)
    }
}

/// The labels of each metric in Prometheus' text format.
fn labels_by_metric(text: &str) -> BTreeMap<String, BTreeSet<String>> {
    let mut found = BTreeMap::<String, BTreeSet<String>>::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let (name, rest) = line.split_at(line.find(['{', ' ']).unwrap());
        // Values are between quotes, and names between them.
        let labels = rest.rsplit_once('}').map_or("", |(labels, _)| labels).split('"').step_by(2);
        let labels = labels.map(|name| name.trim_matches(['{', ',', '=', ' '])).filter(|name| !name.is_empty());
        found.entry(name.to_owned()).or_default().extend(labels.map(str::to_owned));
    }
    found
}

/// `None` while the node cannot be reached yet.
async fn scrape(cluster: &Cluster) -> Option<String> {
    let mut channel = Config::from_kubeconfig(cluster.kubeconfig()).unwrap().channel().unwrap();
    let mut all = String::new();
    for path in PATHS {
        poll_fn(|context| channel.poll_ready(context)).await.unwrap();
        let request = Request::get(path).body(tonic::body::Body::empty()).unwrap();
        let response = channel.call(request).await.unwrap();
        if matches!(response.status().as_u16(), 404 | 503) && path.contains("/nodes/") {
            return None;
        }
        assert!(response.status().is_success(), "{path}: {}", response.status());
        let body = response.into_body().collect().await.unwrap().to_bytes();
        all.push_str(std::str::from_utf8(&body).unwrap());
    }
    Some(all)
}

async fn cluster_with_pod() -> Cluster {
    let cluster = Cluster::start(&[]).await;
    let container = Container { name: "web".into(), image: "web:1".into(), ..Container::default() };
    let pod = Pod {
        metadata: Some(ObjectMeta { name: "web".into(), namespace: "default".into(), ..ObjectMeta::default() }),
        spec: Some(PodSpec { containers: vec![container], ..PodSpec::default() }),
        ..Pod::default()
    };
    cluster.client.create(&pod).await.unwrap();
    // The kubelet caches measurements for ten seconds, so an earlier scrape would hide the pod for that long.
    eventually("the pod is ready", async || {
        cluster.client.get::<Pod>("default", "web").await.ok().filter(model::pod::is_ready)
    })
    .await;
    cluster
}

/// The value of the first sample whose line starts with `prefix`.
fn sample(text: &str, prefix: &str) -> Option<f64> {
    let line = text.lines().find(|line| line.starts_with(prefix))?;
    line.split(' ').nth(1)?.parse().ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kubernetes_mixin_alerts_have_their_metrics() {
    const STARTS: &str = r#"kubelet_pod_worker_duration_seconds_count{operation_type="create"}"#;
    const SOME: RangeInclusive<f64> = 1.0..=f64::MAX;
    const ZERO: RangeInclusive<f64> = 0.0..=0.0;
    /// The alerts on certificates fire a week before they expire.
    const VALID: RangeInclusive<f64> = 7.0 * 86400.0..=366.0 * 86400.0;
    let cluster = cluster_with_pod().await;
    let expectations = [
        (STARTS, 2.0..=f64::MAX),
        ("apiserver_client_certificate_expiration_seconds_count", SOME),
        (r#"apiserver_client_certificate_expiration_seconds_bucket{le="604800"}"#, ZERO),
        ("apiserver_request_sli_duration_seconds_count", SOME),
        ("apiserver_request_total", SOME),
        ("container_memory_swap", ZERO),
        ("kubelet_certificate_manager_client_expiration_renew_errors", ZERO),
        ("kubelet_certificate_manager_client_ttl_seconds", VALID),
        ("kubelet_certificate_manager_server_ttl_seconds", VALID),
        (r#"kubelet_evictions{eviction_signal="memory.available"}"#, ZERO),
        (r#"kubelet_node_name{node="n1"}"#, SOME),
        ("kubelet_pleg_relist_duration_seconds_count", SOME),
        (r#"kubelet_pod_worker_duration_seconds_bucket{operation_type="create",le="120"}"#, SOME),
        ("kubelet_server_expiration_renew_errors", ZERO),
        ("rest_client_requests_total", SOME),
    ];
    let text = eventually("all samples are in their ranges", async || {
        let text = scrape(&cluster).await.filter(|text| text.contains("container_memory_rss")).unwrap_or_default();
        for (prefix, expected) in &expectations {
            let value = sample(&text, prefix);
            if !value.is_some_and(|value| expected.contains(&value)) {
                return Err(format!("{prefix}: {value:?}"));
            }
        }
        Ok(text)
    })
    .await;
    assert_eq!(text.matches("\nkubernetes_build_info{").count(), 2, "API server and kubelet report their versions");
    cluster.stop().await.unwrap();
}

/// Describes each metric or label that a rule or dashboard uses and the cluster does not export.
fn missing_metrics(exported: &BTreeMap<String, BTreeSet<String>>) -> Vec<String> {
    let definitions = DEFINITIONS.map(read).concat();
    let required = ["container_memory_working_set_bytes", "workqueue_depth", "workqueue_retries_total"];
    let missing = required.into_iter().filter(|name| !exported.contains_key(*name));
    let mut problems: Vec<String> = missing.map(|name| format!("no samples of {name}")).collect();
    let expressions = expressions();
    assert!(expressions.len() > 50, "rules and dashboards were found");
    for (place, expression) in &expressions {
        let parsed = parser::parse(expression).unwrap_or_else(|error| panic!("{place}: {error} in {expression}"));
        let mut used = Used::default();
        let Ok(_) = walk_expr(&mut used, &parsed);
        let mut labels: BTreeSet<&str> = OF_TARGETS.into_iter().collect();
        let mut is_complete = true;
        for VectorSelector { name, matchers, .. } in &used.metrics {
            let name = name.as_deref().unwrap_or_else(|| panic!("{place}: a metric has no name in {expression}"));
            let Some(own) = exported.get(name) else {
                is_complete = false;
                let family = name.strip_suffix("_bucket").unwrap_or(name);
                if !OF_PROMETHEUS.contains(&name) && !definitions.contains(&format!("\"{family}\"")) {
                    problems.push(format!("{place}: no metric {name}"));
                }
                continue;
            };
            labels.extend(own.iter().map(String::as_str));
            let is_known = |label: &str| own.contains(label) || OF_TARGETS.contains(&label);
            let unknown = matchers.matchers.iter().filter(|matcher| !is_known(&matcher.name));
            problems.extend(unknown.map(|matcher| format!("{place}: {name} has no label {}", matcher.name)));
        }
        let unknown = used.labels.iter().filter(|label| is_complete && !labels.contains(label.as_str()));
        problems.extend(unknown.map(|label| format!("{place}: no metric has the label {label}")));
    }
    problems
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_and_dashboards_use_metrics_that_are_exported() {
    let cluster = cluster_with_pod().await;
    eventually("no metric is missing", async || {
        let exported = labels_by_metric(&scrape(&cluster).await.unwrap_or_default());
        satisfies(missing_metrics(&exported), Vec::is_empty)
    })
    .await;
    cluster.stop().await.unwrap();
}
