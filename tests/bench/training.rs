//! A mix of REST requests for profile-guided optimization. It must share no objects or schemas with `headline`.

use futures::future::join_all;
use http::Method;
use proto::k8s::core::v1::Pod;
use serde_json::Value;

use crate::{
    rest::{self, Endpoint, JSON, PROTOBUF, Rest},
    rest_nodes, rest_setup,
    server::{NodeMode, Server},
};

const NAMESPACE: &str = "training";
const PIPELINES: &str = "/apis/training.example/v1/namespaces/training/pipelines";
const CLIENTS: usize = 8;
const REPETITIONS: usize = 1_000;
const NODES: usize = 30;

pub async fn run() {
    let script: Value = include_str!("training.json").parse().unwrap();
    let server = Server::start(NodeMode::Fake, &[]).await;
    let mut tasks = rest_nodes::start(&Endpoint::of(&server.settings), NODES, rest_nodes::LEASE_SECONDS).await;
    let clients = join_all((0..CLIENTS).map(|_| server.rest())).await;
    rest_setup::create_namespace(&clients[0], NAMESPACE).await;
    rest_setup::define(&clients, script["definition"].to_string(), PIPELINES).await;
    let pods = rest::collection::<Pod>(NAMESPACE);
    for (path, format) in [(PIPELINES, JSON), (pods.as_str(), JSON), (pods.as_str(), PROTOBUF)] {
        let (rest, path) = (server.rest().await, format!("{path}?watch=true&timeoutSeconds=3600"));
        tasks.spawn(async move {
            loop {
                rest.read(&path, format, |_| {}).await;
            }
        });
    }
    let requests = script["requests"].as_array().unwrap();
    let workers = clients.iter().enumerate().map(|(first, rest)| repeat(rest, requests, first));
    rest_nodes::beside(tasks, join_all(workers)).await;
    println!("training: {:.1} s of CPU time", server.cpu_seconds());
}

async fn repeat(rest: &Rest, requests: &[Value], first: usize) {
    for number in (first..REPETITIONS).step_by(CLIENTS) {
        let fill = |text: &str| text.replace("%N%", &number.to_string());
        for request in requests {
            let (method, path) = request["request"].as_str().unwrap().split_once(' ').unwrap();
            let method: Method = method.parse().unwrap();
            let content_type = request["type"].as_str().unwrap();
            let accept = if number.is_multiple_of(3) && !path.starts_with(PIPELINES) { PROTOBUF } else { JSON };
            let body = request.get("body").map(Value::to_string).unwrap_or_default();
            for _ in 0..request["times"].as_u64().unwrap_or(1) {
                rest.request(method.clone(), &fill(path), content_type, accept, fill(&body)).await;
            }
        }
        rest.create(&rest_setup::pod("default", number)).await;
    }
}
