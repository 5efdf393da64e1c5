//! Checks whether aggregated API servers answer, and says so in the condition `Available` of their APIServices.
//!
//! Every API server checks them all. Requests to one that does not answer are refused at once.

use std::{sync::Arc, time::Duration};

use apiserver_outbound::backends::ready_endpoints;
use apiserver_request::status_error::{Result, StatusError};
use futures::future::select_ok;
use objects::condition;
use proto::{
    Resource,
    k8s::{
        apiregistration::v1::{ApiService, ApiServiceCondition, ServiceReference},
        core::v1::Service,
        discovery::v1::EndpointSlice,
    },
};
use tracing::{debug, info};

use crate::{
    aggregation::{AggregatedApi, documents, front_proxy::request},
    handlers::{
        Api,
        guaranteed_update::{UpdateRequest, UpdateScope},
    },
};

/// Interval of checks. Changes of a Service and its endpoints lead to a check at once.
const INTERVAL: Duration = Duration::from_secs(30);
/// First pause after a failed check. It doubles up to [`INTERVAL`].
const RETRY: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(5);
/// Further attempts if the first one fails: one of the server's pods may be broken.
const ATTEMPTS: usize = 4;
/// Lists of resources are shorter.
const ANSWER_BYTES_MAX: usize = 8 << 20;

/// Why an API is not available: status, reason and message of its condition.
#[derive(Debug, PartialEq)]
struct Problem {
    status: &'static str,
    reason: &'static str,
    message: String,
}

impl Problem {
    fn new(reason: &'static str, message: String) -> Self {
        Self { status: condition::FALSE, reason, message }
    }
}

/// Checks one server until it is no longer needed.
pub(super) async fn follow(api: Arc<Api>, aggregated: Arc<AggregatedApi>) {
    let mut retry = RETRY;
    loop {
        let problem = check(&api, &aggregated).await.err();
        let is_available = problem.is_none();
        documents::refresh(&api.aggregation, &aggregated, is_available).await;
        let reported = report(&api, &aggregated, problem).await;
        if let Err(error) = &reported {
            debug!(%error, name = aggregated.name, "cannot update the availability of an APIService, retrying");
        }
        let (pause, next) =
            if is_available && reported.is_ok() { (INTERVAL, RETRY) } else { (retry, (retry * 2).min(INTERVAL)) };
        retry = next;
        tokio::select! {
            () = aggregated.changed.notified() => {}
            () = tokio::time::sleep(pause) => {}
        }
    }
}

async fn check(api: &Api, aggregated: &AggregatedApi) -> Result<(), Problem> {
    let reference = aggregated.spec.service.clone().unwrap_or_default();
    let (namespace, name) = (&reference.namespace, &reference.name);
    let unknown = |reason: &'static str| {
        let message = format!("service/{name} in {namespace:?} cannot be checked due to: ");
        move |error: StatusError| Problem { status: condition::UNKNOWN, reason, message: format!("{message}{error}") }
    };
    let service = found(api.connections.backends.read::<Service>(namespace, name).await)
        .map_err(unknown("ServiceAccessError"))?;
    let slices = api.connections.backends.slices(namespace, name).await.map_err(unknown("EndpointsAccessError"))?;
    assess(&reference, service.as_ref(), &slices)?;
    let Err(first) = answers(api, aggregated).await else { return Ok(()) };
    let others = select_ok((0..ATTEMPTS).map(|_| Box::pin(answers(api, aggregated)))).await;
    others.map(drop).map_err(|_| Problem::new("FailedDiscoveryCheck", first))
}

fn found<K>(read: Result<K>) -> Result<Option<K>> {
    match read {
        Ok(object) => Ok(Some(object)),
        Err(error) if error.code() == 404 => Ok(None),
        Err(error) => Err(error),
    }
}

/// Whether the Service leads to anybody.
fn assess(reference: &ServiceReference, service: Option<&Service>, slices: &[EndpointSlice]) -> Result<(), Problem> {
    let ServiceReference { namespace, name, port } = reference;
    let problem = |reason, message| Err(Problem::new(reason, message));
    let Some(service) = service else {
        return problem("ServiceNotFound", format!("service/{name} in {namespace:?} is not present"));
    };
    let spec = service.spec.clone().unwrap_or_default();
    if !matches!(spec.r#type.as_str(), "" | "ClusterIP") {
        return Ok(());
    }
    let port = port.unwrap_or(443);
    let Some(found) = spec.ports.iter().find(|candidate| candidate.port == port) else {
        let message = format!("service/{name} in {namespace:?} is not listening on port {port}");
        return problem("ServicePortError", message);
    };
    if slices.is_empty() {
        let message = format!("cannot find endpointslices for service/{name} in {namespace:?}");
        return problem("EndpointsNotFound", message);
    }
    if ready_endpoints(slices, &found.name).is_empty() {
        let message = format!(
            "endpointslices for service/{name} in {namespace:?} have no addresses with port name {:?}",
            found.name
        );
        return problem("MissingEndpoints", message);
    }
    Ok(())
}

/// Asks the server for the resources of its version.
///
/// # Errors
/// Why it does not answer, for the condition.
async fn answers(api: &Api, aggregated: &AggregatedApi) -> Result<(), String> {
    let path = aggregated.path();
    let location = format!("{}{path}", aggregated.address().location);
    let failing = |error: String| format!("failing or missing response from {location}: {error}");
    let client = aggregated.client(&api.aggregation).map_err(|error| failing(error.message().to_owned()))?;
    let request = request(&path, "application/json").map_err(|error| failing(error.message().to_owned()))?;
    let answer =
        client.call(request, TIMEOUT, ANSWER_BYTES_MAX).await.map_err(|error| failing(format!("{error:#}")))?;
    if answer.status().is_success() {
        return Ok(());
    }
    Err(failing(format!("bad status from {location}: {}", answer.status().as_u16())))
}

/// Writes the condition if it differs.
async fn report(api: &Api, aggregated: &AggregatedApi, problem: Option<Problem>) -> Result<()> {
    let passed = Problem { status: condition::TRUE, reason: "Passed", message: "all checks passed".to_owned() };
    let Problem { status, reason, message } = problem.unwrap_or(passed);
    let Some(service) = api.aggregation.service(&aggregated.name) else { return Ok(()) };
    let conditions = service.status.as_ref().map_or(&[][..], |status| &status.conditions);
    let known = condition::find(conditions, condition::AVAILABLE);
    if known.is_some_and(|known| known.status == status && known.reason == reason && known.message == message) {
        return Ok(());
    }
    if known.is_none_or(|known| known.status != status) {
        info!(name = aggregated.name, status, reason, message, "the availability of an APIService changed");
        if status != condition::TRUE {
            api.metrics.lost_apis.with_label_values(&[aggregated.name.as_str(), reason]).inc();
        }
    }
    let wanted = ApiServiceCondition {
        r#type: condition::AVAILABLE.to_owned(),
        status: status.to_owned(),
        reason: reason.to_owned(),
        message,
        last_transition_time: None,
    };
    let registered = api.catalog.find(ApiService::GROUP, ApiService::PLURAL);
    let registered = registered.ok_or_else(StatusError::unknown_resource)?;
    let request = UpdateRequest {
        registered: &registered,
        namespace: "",
        name: &aggregated.name,
        scope: UpdateScope::Status,
        dry_run: false,
    };
    let updated = api.guaranteed_update(request, |old, _| {
        let mut new = old.duplicate();
        // It may lead to another server by now, which has a check of its own.
        let object = new.as_kind_mut::<ApiService>().filter(|object| object.spec.as_ref() == Some(&aggregated.spec));
        if let Some(object) = object {
            condition::set(&mut object.status.get_or_insert_default().conditions, wanted.clone(), api.now());
        }
        Ok(new)
    });
    match updated.await {
        Err(error) if error.code() != 404 => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::{
        core::v1::{ServicePort, ServiceSpec},
        discovery::v1::{Endpoint, EndpointConditions, EndpointPort},
    };

    use super::*;

    #[test]
    fn a_service_must_have_the_port_and_ready_pods() {
        let reference =
            ServiceReference { namespace: "kube-system".to_owned(), name: "metrics".to_owned(), port: Some(443) };
        let service = |port| {
            let ports = vec![ServicePort { name: "https".to_owned(), port, ..ServicePort::default() }];
            Service { spec: Some(ServiceSpec { ports, ..ServiceSpec::default() }), ..Service::default() }
        };
        let slices = |is_ready| {
            let name = Some("https".to_owned());
            let ports = vec![EndpointPort { name, port: Some(4443), ..EndpointPort::default() }];
            let conditions = Some(EndpointConditions { ready: Some(is_ready), ..EndpointConditions::default() });
            let endpoints = vec![Endpoint { conditions, ..Endpoint::default() }];
            [EndpointSlice { endpoints, ports, ..EndpointSlice::default() }]
        };
        let (good, other, ready, waiting) = (service(443), service(80), slices(true), slices(false));
        let mut shown = String::new();
        for (service, slices) in [
            (None, &[][..]),
            (Some(&other), &ready),
            (Some(&good), &[]),
            (Some(&good), &waiting),
            (Some(&good), &ready),
        ] {
            shown += &match assess(&reference, service, slices) {
                Ok(()) => "good\n".to_owned(),
                Err(problem) => format!("{} {}: {}\n", problem.status, problem.reason, problem.message),
            };
        }
        expect![[r#"
            False ServiceNotFound: service/metrics in "kube-system" is not present
            False ServicePortError: service/metrics in "kube-system" is not listening on port 443
            False EndpointsNotFound: cannot find endpointslices for service/metrics in "kube-system"
            False MissingEndpoints: endpointslices for service/metrics in "kube-system" have no addresses with port name "https"
            good
        "#]]
        .assert_eq(&shown);
    }
}
