//! Checks that routes and Ingresses on the built-in gateway share: its report, DNS and certificates.

use std::net::IpAddr;

use objects::gateway::{CertificateState, HostReport, Report, SHARED_NAME, SHARED_NAMESPACE};
use proto::k8s::meta::v1::ObjectMeta;
use shell_command::command;

use crate::{
    remedies::argument,
    report::ObjectRef,
    requests, route_fields,
    snapshot::Snapshot,
    steps::{Cause, Steps, listed, quoted},
    verdict::Verdict,
};

pub const ENABLE_GATEWAY: &str = "forestay settings set gateway=true node-load-balancer=true";
/// Host names of one object that are looked up in DNS.
const LOOKUPS_MAX: usize = 16;
const EXPIRY_WARNING_SECONDS: i64 = 14 * 24 * 3600;

/// The part of a route or Ingress that one URL uses.
pub struct Focus<'a> {
    pub host: &'a str,
    /// The path of the matching rule.
    pub path: &'a str,
    pub services: &'a [&'a str],
}

/// The gateway's report on an object, without the hosts outside of `focus`.
pub fn report(meta: &ObjectMeta, focus: Option<&Focus<'_>>) -> Option<Report> {
    let mut report = Report::of(meta)?;
    report.hosts.retain(|host| focus.is_none_or(|focus| focus.host == host.name));
    if report.observed_generation != meta.generation {
        report.programmed = false;
        report.errors = vec!["the gateway has not processed the latest change and may be disabled".to_owned()];
    }
    Some(report)
}

/// The URL at which a host is served: HTTPS if it has a certificate.
pub fn url(report: &Report, host: &HostReport) -> String {
    let (scheme, port, default) = match (host.certificate, report.http_port, report.https_port) {
        (CertificateState::Ready, _, port @ Some(_)) | (_, None, port @ Some(_)) => ("https", port, 443),
        (_, port, _) => ("http", port, 80),
    };
    match port.filter(|port| *port != default) {
        Some(port) => format!("{scheme}://{}:{port}", host.name),
        None => format!("{scheme}://{}", host.name),
    }
}

/// A request that fails now, although no backend shows a problem.
pub fn of_requests(
    snapshot: &Snapshot,
    object: &ObjectRef,
    meta: &ObjectMeta,
    focus: Option<&Focus<'_>>,
    steps: &mut Steps,
) -> Option<Cause> {
    let mut traffic = snapshot.traffic(object, route_fields::created(meta))?;
    // Older errors may be those of pods that have been replaced.
    let is_suspect = requests::has_recent_error(&traffic, snapshot.now) && requests::is_suspect(&traffic, snapshot.now);
    let mut checks = snapshot.route_checks(object, is_suspect);
    checks.retain(|check| {
        focus
            .is_none_or(|it| it.host == check.host && it.path.trim_end_matches('/') == check.path.trim_end_matches('/'))
    });
    // Past failures are judged with the pods that had them, but a success counts only if it is newer.
    let last_error_ms = std::mem::take(&mut traffic.errors).first().map(|error| error.time_ms);
    if traffic.last_success_ms.take_if(|time| Some(*time) <= last_error_ms).is_some() {
        traffic.points.clear();
    }
    let found = requests::of_gateway(&traffic, &checks, snapshot.now);
    if found.verdict == Verdict::Warning && steps.request_verdict() != Verdict::Warning {
        steps.warn(&found.summary);
    }
    steps.requests(found.verdict);
    (found.verdict == Verdict::Failing).then(|| {
        steps.problem(object.clone(), "failed a test request");
        Cause::new(found.summary).run("See its traffic", command!("stay top routes -n {}", object.namespace))
    })
}

/// Why the gateway does not serve the object.
pub fn of_gateway(object: &ObjectRef, report: &Report, steps: &mut Steps) -> Option<Cause> {
    if report.programmed && report.errors.is_empty() {
        steps.ok(object.clone(), format!("is served by the gateway at {}", listed(&report.addresses)));
        steps.evidence(&report.warnings.join("\n"));
        return None;
    }
    steps.problem(object.clone(), "is not fully served by the gateway");
    steps.evidence(&report.errors.join("\n"));
    let reason = report.errors.first().map_or_else(|| "its proxy is not running".to_owned(), |error| quoted(error));
    let cause = Cause::new(format!("The gateway cannot serve {object}: {reason}."));
    Some(match report.programmed {
        true => cause.run("Correct it", command!("stay edit {}", argument(object))),
        false => {
            cause.run("Check the Gateway", command!("stay describe gateway/{} -n {}", SHARED_NAME, SHARED_NAMESPACE))
        }
    })
}

/// Why clients cannot use a host name. Wrong DNS comes first, because it also prevents certificates.
pub fn of_hosts(snapshot: &Snapshot, object: &ObjectRef, report: &Report, steps: &mut Steps) -> Option<Cause> {
    if snapshot.is_for_release() {
        return None;
    }
    let mut causes = Vec::new();
    for (index, host) in report.hosts.iter().enumerate() {
        let is_in_dns = !host.name.starts_with('*') && host.name.rsplit('.').next() != Some("localhost");
        if is_in_dns
            && index < LOOKUPS_MAX
            && let Some(resolved) = snapshot.resolve(&host.name)
        {
            causes.extend(of_dns(object, report, host, resolved, steps));
        }
        causes.extend(of_certificate(snapshot.now, object, report, host, steps));
    }
    causes.into_iter().min_by_key(|cause| cause.is_normal)
}

fn of_dns(
    object: &ObjectRef,
    report: &Report,
    host: &HostReport,
    resolved: &[IpAddr],
    steps: &mut Steps,
) -> Option<Cause> {
    let (name, addresses) = (&host.name, listed(&report.addresses));
    let own: Vec<IpAddr> = report.addresses.iter().filter_map(|address| address.parse().ok()).collect();
    let is_behind_router = own.iter().all(is_private);
    let remedy = match (host.issuer == "local", is_behind_router) {
        (true, _) => format!("Point {name} to {addresses} in your DNS server or in /etc/hosts"),
        (false, true) => format!("Point {name} to a public address that forwards ports 80 and 443 to {addresses}"),
        (false, false) => format!("Point the A and AAAA records of {name} to {addresses}, and remove the others"),
    };
    if resolved.is_empty() {
        steps.problem(object.clone(), format!("{name} does not resolve"));
        return Some(Cause::new(format!("DNS returns no address for {name}.")).advise(remedy));
    }
    // A machine often resolves its own name to a loopback address, which matters only if the CA cannot reach it.
    let is_local = |found: &IpAddr| found.is_loopback() && host.next_attempt.is_empty();
    let others: Vec<&IpAddr> = resolved.iter().filter(|found| !own.contains(found) && !is_local(found)).collect();
    // A cloud load balancer may report only a host name.
    if others.is_empty() || own.is_empty() {
        return None;
    }
    let elsewhere = listed(&others.iter().map(ToString::to_string).collect::<Vec<_>>());
    let text = format!("{name} resolves to {elsewhere}, but the gateway is at {addresses}.");
    let is_certified = host.certificate == CertificateState::Ready && host.error.is_empty();
    if is_behind_router && is_certified && !others.into_iter().any(is_private) {
        steps.ok(object.clone(), format!("{name} resolves to {elsewhere}"));
        return Some(
            Cause::normal(text).followed_by("This is expected if a router or proxy forwards traffic to the gateway."),
        );
    }
    steps.problem(object.clone(), format!("{name} resolves to {elsewhere}"));
    Some(Cause::new(text).advise(remedy).advise("If that address is your CDN or load balancer, check its target"))
}

fn is_private(address: &IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_private() || matches!(address.octets(), [100, 64..128, ..]),
        IpAddr::V6(address) => address.is_unique_local(),
    }
}

fn of_certificate(
    now: i64,
    object: &ObjectRef,
    report: &Report,
    host: &HostReport,
    steps: &mut Steps,
) -> Option<Cause> {
    let HostReport { name, expires, error, next_attempt, .. } = host;
    let expires_by = |limit: i64| expires.parse::<jiff::Timestamp>().is_ok_and(|time| time.as_second() <= limit);
    let (is_expired, is_supplied) = (expires_by(now), host.issuer.starts_with("secret/"));
    let finding = match host.certificate {
        CertificateState::Unmanaged => {
            steps.ok(object.clone(), format!("serves {}", url(report, host)));
            return None;
        }
        CertificateState::Pending if error.is_empty() => {
            steps.ok(object.clone(), format!("{name} is waiting for a certificate"));
            return Some(Cause::normal(format!("The certificate for {name} is being issued.")));
        }
        CertificateState::Ready if is_expired => format!("the certificate for {name} expired at {expires}"),
        CertificateState::Ready if error.is_empty() => {
            if is_supplied && expires_by(now + EXPIRY_WARNING_SECONDS) {
                steps.warn(format!("The certificate for {name} expires at {expires}; renew it in {}.", host.issuer));
            }
            steps.ok(object.clone(), format!("serves {}, with a certificate valid until {expires}", url(report, host)));
            return None;
        }
        CertificateState::Ready if is_supplied => format!("the certificate is not valid for {name}"),
        CertificateState::Ready => format!("the certificate for {name} expires at {expires} and has not been renewed"),
        CertificateState::Pending | CertificateState::Failed => format!("there is no certificate for {name}"),
    };
    steps.problem(object.clone(), &finding);
    steps.evidence(error);
    let reason = if error.is_empty() { String::new() } else { format!(": {}", quoted(error)) };
    let cause = Cause::new(format!("{}{}{reason}.", finding[..1].to_uppercase(), &finding[1..]));
    Some(match (is_supplied, next_attempt.is_empty()) {
        (true, _) => cause.advise(format!("Store a valid certificate and key in {}", host.issuer)),
        (false, false) => cause.advise(format!(
            "Make sure that port 80 of {name} is reachable from the internet; the next attempt is at {next_attempt}"
        )),
        (false, true) => cause,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_address_is_expected_only_in_front_of_a_private_gateway_with_a_certificate() {
        let is_normal = |gateway: &str, resolved: &[&str], certificate| {
            let report = Report { addresses: vec![gateway.into()], ..Report::default() };
            let host = HostReport { certificate, ..HostReport::default() };
            let resolved: Vec<IpAddr> = resolved.iter().map(|address| address.parse().unwrap()).collect();
            of_dns(&ObjectRef::default(), &report, &host, &resolved, &mut Steps::default()).map(|cause| cause.is_normal)
        };
        assert_eq!(is_normal("192.0.2.1", &["192.0.2.1"], CertificateState::Ready), None);
        assert_eq!(is_normal("192.0.2.1", &["192.0.2.1", "2001:db8::1"], CertificateState::Ready), Some(false));
        assert_eq!(is_normal("10.0.0.1", &["192.0.2.1"], CertificateState::Ready), Some(true));
        assert_eq!(is_normal("10.0.0.1", &["192.0.2.1"], CertificateState::Failed), Some(false));
    }

    #[test]
    fn supplied_certificate_gets_a_warning_before_it_expires() {
        let host = HostReport {
            certificate: CertificateState::Ready,
            issuer: "secret/tls".into(),
            expires: "1970-01-16T00:00:00Z".into(),
            ..HostReport::default()
        };
        for (now, warnings) in [(0, 0), (24 * 3600, 1)] {
            let mut steps = Steps::default();
            assert!(of_certificate(now, &ObjectRef::default(), &Report::default(), &host, &mut steps).is_none());
            assert_eq!(steps.into_diagnosis(ObjectRef::default(), None).warnings.len(), warnings);
        }
    }

    #[test]
    fn a_failed_renewal_is_reported_before_and_after_the_expiry() {
        let host = HostReport {
            certificate: CertificateState::Ready,
            expires: "1970-01-01T00:01:00Z".into(),
            error: "rate limited".into(),
            ..HostReport::default()
        };
        let text = |now| {
            of_certificate(now, &ObjectRef::default(), &Report::default(), &host, &mut Steps::default()).unwrap().text
        };
        assert!(text(59).ends_with("has not been renewed: rate limited."));
        assert!(text(60).contains("expired at"));
    }
}
