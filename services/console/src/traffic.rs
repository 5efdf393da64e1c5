//! `/ui/api/traffic`: the requests of one route, with the user's permissions.

use api_client::{Error, error::failure};
use axum::{
    extract::{Query, State},
    response::Response,
};
use diagnosis::traffic::{Totals, Traffic};
use http::Extensions;
use proto::forestay::node::v1::{ListTrafficRequest, ListTrafficResponse};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    node_history::skipped,
    why::{Clients, answer},
};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Parameters {
    kind: String,
    namespace: String,
    name: String,
    since_seconds: u32,
}

pub async fn serve(State(clients): State<Clients>, Query(query): Query<Parameters>, user: Extensions) -> Response {
    let Parameters { kind, namespace, name, since_seconds } = query;
    let request = ListTrafficRequest { kind, namespace, name, since_seconds, ..ListTrafficRequest::default() };
    let found = async {
        let client = clients(&user)?;
        // The response for one route is small enough to need no child process.
        if request.namespace.is_empty() || request.name.is_empty() {
            return Err(Error::from_status(failure(400, "BadRequest", "specify the namespace and name of a route")));
        }
        Ok(describe(&client.traffic().list_traffic(request).await?.into_inner()))
    };
    answer(found.await)
}

fn describe(found: &ListTrafficResponse) -> Value {
    let traffic = found.routes.iter().max_by_key(|route| route.created_seconds).map(Traffic::from).unwrap_or_default();
    let points = traffic
        .points
        .iter()
        .map(|point| json!({"time": point.time_seconds.saturating_mul(1000), "totals": Totals::of([point])}));
    let errors = traffic.errors.iter().map(|error| json!({"time": error.time_ms, "text": error.to_string()}));
    json!({
        "stepSeconds": found.step_seconds,
        "totals": Totals::of(&traffic.points),
        "points": points.collect::<Value>(),
        "lastSuccess": traffic.last_success_ms,
        "errors": errors.collect::<Value>(),
        "skippedNodes": skipped(&found.skipped_nodes),
    })
}
