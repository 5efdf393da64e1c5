//! The host names that routes and Ingresses publish, with their addresses and backends.

use api_client::DynamicObject;
use objects::gateway::{CLASS, Report};
use proto::{
    Kind,
    k8s::{
        core::v1::Service,
        networking::v1::{Ingress, IngressBackend},
    },
};

use super::{RESOURCES, field, items, list, target, text};
use crate::{report::ObjectRef, snapshot::Snapshot};

const ANY_HOST: &str = "*";
/// The limit of a Gateway's status. Users can write longer lists into a report.
const ADDRESSES_MAX: usize = 16;

#[derive(Default)]
pub struct Site {
    pub names: Vec<String>,
    pub addresses: Vec<String>,
    pub services: Vec<ObjectRef>,
    pub is_built_in: bool,
}

/// Omits those without an address, which nothing serves.
pub fn all(snapshot: &Snapshot) -> Vec<Site> {
    let routes = RESOURCES.iter().flat_map(|resource| list(snapshot, resource, ""));
    let mut sites: Vec<Site> = routes.map(|route| of_route(snapshot, route)).collect();
    for ingress in snapshot.list::<Ingress>("").unwrap_or_default() {
        sites.extend(of_ingress(ingress));
    }
    sites.retain(|site| !site.addresses.is_empty());
    sites
}

fn of_route(snapshot: &Snapshot, route: &DynamicObject) -> Site {
    let (spec, namespace, mut site) = (field(route, "spec"), route.metadata.namespace.as_str(), Site::default());
    site.names.extend(items(&spec["hostnames"]).iter().map(|name| text(name).to_owned()));
    if site.names.is_empty() {
        site.names.push(ANY_HOST.to_owned());
    }
    for backend in items(&spec["rules"]).iter().flat_map(|rule| items(&rule["backendRefs"])) {
        if backend["weight"] != 0 && matches!(text(&backend["kind"]), "" | "Service") {
            let namespace = backend["namespace"].as_str().unwrap_or(namespace);
            site.services.push(ObjectRef::named::<Service>(namespace, text(&backend["name"])));
        }
    }
    for parent in items(&spec["parentRefs"]) {
        let parent = target("gateways", parent["namespace"].as_str().unwrap_or(namespace), text(&parent["name"]));
        let Some(gateway) = snapshot.other(&parent) else { continue };
        site.is_built_in |= text(&field(gateway, "spec")["gatewayClassName"]) == CLASS;
        let addresses = items(&field(gateway, "status")["addresses"]);
        site.addresses.extend(addresses.iter().map(|address| text(&address["value"]).to_owned()));
    }
    site
}

fn of_ingress(ingress: &Ingress) -> Vec<Site> {
    let Some(spec) = &ingress.spec else { return Vec::new() };
    let report = Report::of(ingress.meta());
    let points = ingress.status.iter().flat_map(|status| &status.load_balancer).flat_map(|status| &status.ingress);
    let assigned = points.map(|point| if point.ip.is_empty() { &point.hostname } else { &point.ip });
    let reported = report.iter().flat_map(|report| &report.addresses);
    let addresses: Vec<String> = reported.chain(assigned).take(ADDRESSES_MAX).cloned().collect();
    let site = |host: &str, backends: Vec<&IngressBackend>| {
        let name = if host.is_empty() { ANY_HOST } else { host };
        let services = backends.into_iter().filter_map(|backend| backend.service.as_ref());
        Site {
            names: vec![name.to_owned()],
            addresses: addresses.clone(),
            services: services
                .map(|service| ObjectRef::named::<Service>(&ingress.meta().namespace, &service.name))
                .collect(),
            is_built_in: report.is_some(),
        }
    };
    let mut sites: Vec<Site> = spec.default_backend.iter().map(|backend| site("", vec![backend])).collect();
    for rule in &spec.rules {
        let backends = match rule.ingress_rule_value.as_ref().and_then(|value| value.http.as_ref()) {
            Some(http) => http.paths.iter().filter_map(|path| path.backend.as_ref()).collect(),
            None => spec.default_backend.iter().collect(),
        };
        sites.push(site(&rule.host, backends));
    }
    sites
}
