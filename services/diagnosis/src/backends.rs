//! The Service ports to which Ingresses and routes send requests.

use api_client::DynamicObject;
use proto::{
    Kind,
    k8s::networking::v1::{Ingress, IngressServiceBackend, ServiceBackendPort},
};
use serde_json::Value;

/// A Service's namespace, with its name and port.
pub type Backend = (String, IngressServiceBackend);

pub fn of_ingress(ingress: &Ingress) -> Vec<Backend> {
    let all = ingress.spec.iter().flat_map(crate::ingress::backends);
    all.filter_map(|backend| Some((ingress.meta().namespace.clone(), backend.service.clone()?))).collect()
}

pub fn of_route(route: &DynamicObject) -> Vec<Backend> {
    let rules = route.fields.get("spec").and_then(|spec| spec["rules"].as_array()).into_iter().flatten();
    let backend = |named: &Value| {
        let is_used = named["weight"] != 0 && named["kind"].as_str().is_none_or(|kind| kind == "Service");
        let port = ServiceBackendPort { number: named["port"].as_i64()?.try_into().ok()?, ..Default::default() };
        let service = IngressServiceBackend { name: named["name"].as_str()?.to_owned(), port: Some(port) };
        is_used.then(|| (named["namespace"].as_str().unwrap_or(&route.metadata.namespace).to_owned(), service))
    };
    rules.filter_map(|rule| rule["backendRefs"].as_array()).flatten().filter_map(backend).collect()
}
