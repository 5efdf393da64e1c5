//! The traffic of routes, gathered from the gateway nodes (design 0111).

use std::collections::BTreeMap;

use apiserver_request::{
    RequestContext, Target,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use proto::{
    Kind as _,
    forestay::node::v1::{ListTrafficRequest, ListTrafficResponse, RouteTraffic, traffic_client::TrafficClient},
    k8s::core::v1::Namespace,
    traffic::{KINDS, ROUTES_MAX},
};
use tonic::transport::Channel;

use super::{SINCE_SECONDS_MAX, bounded, fan_out};
use crate::Api;

/// The verb, and the kind, group and resource, as which a request is authorized and audited.
///
/// # Errors
/// Returns 400 if the kind is not that of a route.
pub fn access(request: &ListTrafficRequest) -> Result<(Verb, [&'static str; 3])> {
    let names = KINDS.into_iter().find(|[kind, ..]| request.kind.is_empty() || *kind == request.kind);
    let unknown =
        || StatusError::bad_request(format!("kind must be one of {}", KINDS.map(|[kind, ..]| kind).join(", ")));
    Ok((if request.name.is_empty() { Verb::List } else { Verb::Get }, names.ok_or_else(unknown)?))
}

/// # Errors
/// Returns 400, 403, or 404 if the kind is not installed. A node that fails is listed in the response instead.
pub async fn list(api: &Api, user: &RequestContext, mut request: ListTrafficRequest) -> Result<ListTrafficResponse> {
    let (verb, [kind, group, plural]) = access(&request)?;
    let resource = api.find(group, plural).ok_or_else(StatusError::unknown_resource)?;
    let (namespace, name) = (request.namespace.clone(), request.name.clone());
    api.authorize(user, verb, &Target { resource, namespace: &namespace, name: &name, subresource: "" }).await?;
    let is_valid = |part: &str| !part.is_empty() && !part.contains('/');
    if (request.check || !name.is_empty()) && !(is_valid(&namespace) && is_valid(&name)) {
        return Err(StatusError::bad_request("a request for one route requires a valid namespace and name"));
    }
    request.kind = kind.to_owned();
    request.since_seconds = bounded(request.since_seconds, 3600, SINCE_SECONDS_MAX);
    request.points = bounded(request.points, 60, if name.is_empty() { 60 } else { 200 });
    // One route's response is small, and a check that its backend delays must not hold a shared permit.
    let _permit = if name.is_empty() { Some(fan_out::permit().await?) } else { None };
    let (mut all, mut routes) = (ListTrafficResponse::default(), BTreeMap::<(String, String), RouteTraffic>::new());
    let ask = |channel: Channel| {
        let (mut client, request) = (TrafficClient::new(channel), request.clone());
        client = client.max_decoding_message_size(fan_out::RESPONSE_BYTES_MAX);
        async move { client.list_traffic(request).await }
    };
    let add = |_: &str, found: ListTrafficResponse| {
        for mut route in found.routes {
            if selects(&request, &route) {
                route.points.truncate(request.points as usize + 2);
                routes.entry((route.namespace.clone(), route.name.clone())).or_default().include(route);
            }
            if routes.len() > ROUTES_MAX {
                routes.pop_last();
                all.is_truncated = true;
            }
        }
        all.is_truncated |= found.is_truncated;
        all.step_seconds = found.step_seconds;
    };
    all.skipped_nodes = fan_out::ask_each(fan_out::gateways(api).await?, "0.5", ask, add).await;
    let mut current = (String::new(), None);
    for route in routes.into_values() {
        if current.0 != route.namespace {
            let found = api.objects.read::<Namespace>("", &route.namespace).await?;
            current = (route.namespace.clone(), found.and_then(|found| found.meta().creation_timestamp));
        }
        // An older route belonged to an earlier namespace of the same name.
        if current.1.is_some_and(|created| created.seconds <= route.created_seconds) {
            all.routes.push(route);
        }
    }
    Ok(all)
}

fn selects(request: &ListTrafficRequest, route: &RouteTraffic) -> bool {
    let fields = [(&request.kind, &route.kind), (&request.namespace, &route.namespace), (&request.name, &route.name)];
    fields.into_iter().all(|(wanted, found)| wanted.is_empty() || wanted == found)
}
