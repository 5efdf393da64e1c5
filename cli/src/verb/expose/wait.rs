//! Waits until the gateway serves a route over HTTPS.

use std::time::Duration;

use anyhow::bail;
use api_client::Selection;
use jiff::Timestamp;
use objects::{
    gateway::{CertificateState, Report},
    label::SERVICE_NAME,
};
use proto::k8s::discovery::v1::EndpointSlice;
use tokio::time::Instant;

use crate::{
    manifest::Manifest,
    output::{ResourceObject, Streams},
    session::Session,
};

pub const ENABLE: &str =
    "To enable the built-in gateway, run: forestay settings set gateway=true node-load-balancer=true";
const INTERVAL: Duration = Duration::from_millis(200);
/// Shorter waits print no progress.
const QUIET: Duration = Duration::from_secs(2);

#[derive(Debug, PartialEq, Eq)]
enum Progress {
    /// What is still missing.
    Waiting(String),
    Failed(String),
    Served(Vec<String>),
}

/// Returns the URLs of `hosts`. A `timeout` of zero waits indefinitely.
pub async fn until_served(
    route: &Manifest,
    service: &str,
    hosts: &[String],
    timeout: Duration,
    session: &Session,
    streams: &mut Streams<'_>,
) -> anyhow::Result<Vec<String>> {
    let (began, mut shown) = (Instant::now(), String::new());
    let deadline = Timestamp::now().checked_add(timeout).ok().filter(|_| !timeout.is_zero()).unwrap_or(Timestamp::MAX);
    let (outcome, report) = loop {
        let meta = ResourceObject { info: route.info, object: session.get(route.target()).await? }.meta()?;
        let report = Report::of(&meta).filter(|report| report.observed_generation == meta.generation);
        let report = report.unwrap_or_default();
        match progress(&report, hosts, has_endpoints(session, &route.namespace, service).await?, deadline) {
            Progress::Served(urls) => break (Ok(urls), report),
            Progress::Failed(reason) => break (Err(reason), report),
            Progress::Waiting(what) if !timeout.is_zero() && began.elapsed() >= timeout => {
                break (Err(format!("timed out waiting for {what}")), report);
            }
            Progress::Waiting(what) if what != shown && began.elapsed() >= QUIET => {
                writeln!(streams.err, "Waiting for {what}")?;
                shown = what;
            }
            Progress::Waiting(_) => {}
        }
        session.delay(INTERVAL).await;
    };
    let diagnosis = Box::pin(diagnosis::diagnose(session.diagnosis_source()?, &route.target())).await;
    if let Some(diagnosis) = diagnosis.ok().filter(diagnosis::Diagnosis::is_problem) {
        writeln!(streams.err, "Warning: {}", diagnosis.cause)?;
        diagnosis.remedies.iter().try_for_each(|remedy| writeln!(streams.err, "- {remedy}"))?;
    }
    let urls = match outcome {
        Ok(urls) => urls,
        Err(reason) => bail!(
            "{reason}\nThe route was kept. To check it again, run: stay why httproute/{} -n {}",
            route.name,
            route.namespace
        ),
    };
    if report.hosts.iter().any(|host| host.issuer == "local" && hosts.contains(&host.name)) {
        writeln!(
            streams.err,
            "The certificate was issued by the cluster's local CA. To get the CA certificate for your clients, run:"
        )?;
        writeln!(
            streams.err,
            r"    stay get -n kube-public configmap/forestay-local-ca -o jsonpath='{{.data.ca\.crt}}' > ca.crt"
        )?;
    }
    Ok(urls)
}

async fn has_endpoints(session: &Session, namespace: &str, service: &str) -> anyhow::Result<bool> {
    let selection = Selection { labels: format!("{SERVICE_NAME}={service}"), ..Selection::default() };
    let slices: Vec<EndpointSlice> = session.list_as(namespace, selection).await?;
    let mut endpoints = slices.iter().flat_map(|slice| &slice.endpoints);
    Ok(endpoints.any(|endpoint| endpoint.conditions.as_ref().and_then(|conditions| conditions.ready) != Some(false)))
}

fn progress(report: &Report, hosts: &[String], has_endpoints: bool, deadline: Timestamp) -> Progress {
    match (report.programmed, report.errors.first()) {
        (true, None) => {}
        (true, Some(error)) => return Progress::Failed(format!("the gateway rejected the route: {error}")),
        (false, Some(error)) => return Progress::Waiting(format!("the gateway: {error}")),
        (false, None) => return Progress::Waiting("the gateway".to_owned()),
    }
    let mut urls = Vec::new();
    for name in hosts {
        let Some(host) = report.hosts.iter().find(|host| host.name == *name) else {
            return Progress::Failed(format!("no gateway listener accepts {name}"));
        };
        let url = diagnosis::route::url(report, host);
        match host.certificate {
            CertificateState::Pending => return Progress::Waiting(format!("the certificate for {name}")),
            CertificateState::Failed if host.next_attempt.parse::<Timestamp>().is_ok_and(|next| next < deadline) => {
                return Progress::Waiting(format!("another attempt to get a certificate for {name}: {}", host.error));
            }
            CertificateState::Failed => {
                return Progress::Failed(format!("{name} has no certificate, so only {url} is served: {}", host.error));
            }
            CertificateState::Ready | CertificateState::Unmanaged => urls.push(url),
        }
    }
    if has_endpoints { Progress::Served(urls) } else { Progress::Waiting("a ready pod".to_owned()) }
}

#[cfg(test)]
mod tests {
    use objects::gateway::HostReport;

    use super::*;

    #[test]
    fn a_url_needs_a_proxy_a_certificate_and_a_ready_pod() {
        let outcome = |programmed, certificate, has_endpoints| {
            let hosts = vec![HostReport { name: "a.test".into(), certificate, ..HostReport::default() }];
            let report = Report { programmed, hosts, https_port: Some(8443), ..Report::default() };
            progress(&report, &["a.test".into()], has_endpoints, Timestamp::MAX)
        };
        assert_eq!(outcome(true, CertificateState::Ready, true), Progress::Served(vec!["https://a.test:8443".into()]));
        assert!(matches!(outcome(false, CertificateState::Ready, true), Progress::Waiting(_)));
        assert!(matches!(outcome(true, CertificateState::Pending, true), Progress::Waiting(_)));
        assert!(matches!(outcome(true, CertificateState::Ready, false), Progress::Waiting(_)));
        assert!(matches!(outcome(true, CertificateState::Failed, true), Progress::Failed(_)));
    }
}
