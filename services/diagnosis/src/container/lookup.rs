//! Resolves a host name as the cluster's DNS would for a pod, and explains why that fails.

use api_client::target;
use objects::pod::spec;
use proto::{
    Kind,
    k8s::core::v1::{Pod, Service},
};

use super::subject::Subject;
use crate::{
    deleted,
    log::address::Address,
    remedies,
    report::ObjectRef,
    service::{self, HEADLESS},
    snapshot::Found,
    steps::{Cause, Steps},
};

/// `[POD.]SERVICE[.NAMESPACE[.svc...]]`
struct Name<'a> {
    pod: Option<&'a str>,
    service: &'a str,
    namespace: &'a str,
}

/// Returns `None` for a name outside the cluster.
fn parse<'a>(subject: Subject<'a>, address: &'a Address) -> Option<Name<'a>> {
    let (own, all): (_, Vec<&str>) = (subject.namespace(), address.host.split('.').collect());
    if address.ip().is_some() || all.contains(&"") {
        return None;
    }
    let end = all.iter().skip(1).position(|label| ["svc", "cluster"].contains(label)).map(|at| at + 1);
    let services = |namespace: &str| subject.snapshot.list::<Service>(namespace).unwrap_or_default();
    let is_local = |name: &str| services(own).iter().any(|service| service.meta().name == name);
    let is_namespace =
        |name: &str| end.is_some() || name == own || services("").iter().any(|it| it.meta().namespace == name);
    match all[..end.unwrap_or(all.len())] {
        [service] => Some(Name { pod: None, service, namespace: own }),
        [pod, service] if end.is_none() && service != own && is_local(service) => {
            Some(Name { pod: Some(pod), service, namespace: own })
        }
        [service, namespace] if is_namespace(namespace) => Some(Name { pod: None, service, namespace }),
        [pod, service, namespace] if end.is_some() || namespace == own => {
            Some(Name { pod: Some(pod), service, namespace })
        }
        [pod, service] if subject.snapshot.list::<Pod>(own)?.iter().any(|one| one.meta().name == pod) => {
            Some(Name { pod: Some(pod), service, namespace: own })
        }
        _ => None,
    }
}

/// The Service with this name or cluster IP.
pub fn service<'a>(subject: Subject<'a>, address: &Address) -> Option<&'a Service> {
    let snapshot = subject.snapshot;
    if address.ip().is_none() {
        let name = parse(subject, address)?;
        return snapshot
            .list::<Service>(name.namespace)?
            .into_iter()
            .map(|it| &**it)
            .find(|it| it.meta().name == name.service);
    }
    let has_address = |it: &&Service| it.spec.as_ref().is_some_and(|spec| spec.cluster_ip == address.host);
    let local = snapshot.list::<Service>(subject.namespace())?.into_iter().map(|it| &**it).find(has_address);
    local.or_else(|| snapshot.list::<Service>("")?.into_iter().map(|it| &**it).find(has_address))
}

/// How long ago the Service of this name was deleted.
pub fn deleted_seconds(subject: Subject<'_>, address: &Address) -> Option<i64> {
    let (snapshot, name) = (subject.snapshot, parse(subject, address)?);
    if !snapshot.get::<Service>(name.namespace, name.service).is_absent() {
        return None;
    }
    Some(snapshot.now - deleted::deletion(snapshot, target::<Service>(name.namespace, name.service))?.time / 1000)
}

/// An entry of `hostAliases` overrides the name of a Service.
pub fn alias(subject: Subject<'_>, address: &Address) -> Option<Cause> {
    let mut aliases = spec(subject.pod).host_aliases.iter();
    let alias = aliases.find(|alias| alias.ip == address.host || alias.hostnames.contains(&address.host))?;
    let hidden = alias.hostnames.iter().find_map(|name| service(subject, &Address::parse(name)?))?;
    let text =
        format!("hostAliases overrides the DNS name of {} so that it resolves to {}.", ObjectRef::of(hidden), alias.ip);
    Some(Cause::new(text).advise(format!("Correct {}", remedies::field(subject.pod, "hostAliases"))))
}

/// Why a name in the cluster does not resolve.
pub fn explain(subject: Subject<'_>, address: &Address, steps: &mut Steps) -> Option<Cause> {
    if spec(subject.pod).host_aliases.iter().any(|alias| alias.hostnames.contains(&address.host)) {
        return None;
    }
    let name = parse(subject, address)?;
    match subject.snapshot.get::<Service>(name.namespace, name.service) {
        Found::Unknown => None,
        Found::Absent => Some(service::missing(subject.snapshot, name.namespace, name.service, steps)),
        Found::Present(found) => {
            dns_policy(subject.pod, &address.host).or_else(|| of_pod(subject, found, name.pod?, steps))
        }
    }
}

fn dns_policy(pod: &Pod, host: &str) -> Option<Cause> {
    let spec = spec(pod);
    let setting = match spec.dns_policy.as_str() {
        "" | "ClusterFirst" if spec.host_network => "hostNetwork without dnsPolicy ClusterFirstWithHostNet".to_owned(),
        "Default" => "dnsPolicy Default".to_owned(),
        "None" => {
            format!("dnsPolicy None and the dnsConfig nameservers {}", spec.dns_config.as_ref()?.nameservers.join(", "))
        }
        _ => return None,
    };
    let right = if spec.host_network { "ClusterFirstWithHostNet" } else { "ClusterFirst" };
    let text =
        format!("The pod cannot resolve {host}: it has {setting}, so it does not get the cluster's DNS settings.");
    Some(Cause::new(text).advise(format!("Set {} to {right}", remedies::field(pod, "dnsPolicy"))))
}

/// Why the name of a single pod does not resolve.
fn of_pod(subject: Subject<'_>, service: &Service, hostname: &str, steps: &mut Steps) -> Option<Cause> {
    let object = ObjectRef::of(service);
    let pods = subject.snapshot.list::<Pod>(&object.namespace)?;
    let pod = pods.into_iter().find(|pod| spec(pod).hostname == hostname || pod.meta().name == hostname);
    let why = match pod {
        _ if service.spec.as_ref()?.cluster_ip != HEADLESS => format!("{object} is not headless (clusterIP: None)"),
        None => format!("pod/{hostname} does not exist"),
        Some(pod) if spec(pod).subdomain != object.name => {
            format!("the pod's subdomain, which a StatefulSet sets from serviceName, is {:?}", spec(pod).subdomain)
        }
        Some(pod)
            if !objects::pod::is_ready(pod)
                && !objects::pod::is_ready(subject.pod)
                && service::selects(service, subject.pod)
                && !service.spec.as_ref()?.publish_not_ready_addresses =>
        {
            format!("the pod is not ready, and {object} does not set publishNotReadyAddresses")
        }
        Some(_) => return None,
    };
    steps.problem(object.clone(), format!("has no DNS record for {hostname}"));
    Some(Cause::new(format!("{hostname}.{} does not resolve because {why}.", object.name)))
}
