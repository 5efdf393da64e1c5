//! The logs of common servers and runtimes: the verdict, and what the first line says.

use std::fs;

use proto::forestay::node::v1::{ListTrafficResponse, RequestOutcome, RouteTraffic};
use serde_json::json;

use super::{Cluster, NAMESPACE, NOW, target, value};
use crate::{
    ObjectRef, Query, QueryResult, explain,
    survey::{of_release, with_contents},
    suspects::with_change,
};

/// `log` is written three times, and `then` twenty times. `check` is the reason for a 502 from ingress/app.
#[test]
fn first_line_names_the_cause_and_only_failures_are_errors() {
    let mut wrong = Vec::new();
    for mut case in value(&fs::read_to_string("src/tests/applications.yaml").unwrap()).as_array().unwrap().clone() {
        let lines = |key: &str, times| Vec::from_iter(case[key].as_str().unwrap_or_default().lines()).repeat(times);
        let recent = serde_json::Value::from([lines("log", 3), lines("then", 20)].concat());
        (case["recent"], case["listens"]) = (recent, json!([8000]));
        let mut snapshot = Cluster::of(&case).snapshot;
        if let Some(reason) = case["check"].as_str() {
            let (reason, endpoint) = (reason.to_owned(), "10.1.0.9:8000".to_owned());
            let check = RequestOutcome { time_ms: NOW * 1000, status: 502, reason, endpoint, ..Default::default() };
            let routes = vec![RouteTraffic { checks: vec![check], ..Default::default() }];
            let query = Query::RouteCheck(ObjectRef::new("networking.k8s.io/v1", "Ingress", NAMESPACE, "app"));
            snapshot
                .answer(query, Ok(QueryResult::Traffic(ListTrafficResponse { routes, ..Default::default() })))
                .unwrap();
        }
        let found = explain(&snapshot, &target(case["why"].as_str().unwrap_or("Pod/app")));
        let found = with_change(&snapshot, with_contents(&snapshot, found));
        let is_named = found.to_string().lines().next().unwrap().contains(case["says"].as_str().unwrap());
        if !is_named || json!(found.verdict) != case["verdict"] || !found.changes.is_empty() {
            wrong.push(format!("{}: {:?}\n{found}", case["case"], found.verdict));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn release_includes_only_its_own_objects() {
    let member = json!({"metadata": {"annotations": {"meta.helm.sh/release-name": "shop"}}});
    let Cluster { snapshot, .. } = Cluster::of(&json!({"with": ["app", "crashing"], "objects": {"Pod/app": member}}));
    assert!(of_release(&snapshot, NAMESPACE, "shop").unwrap().is_problem());
    assert_eq!(of_release(&snapshot, NAMESPACE, "other"), None);
}
