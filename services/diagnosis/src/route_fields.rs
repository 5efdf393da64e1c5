//! Lists Gateway API routes, which are custom resources, and reads their fields.

use api_client::{DynamicObject, Target};
use objects::gateway::GROUP;
use proto::{
    Kind,
    k8s::{meta::v1::ObjectMeta, networking::v1::Ingress},
};
use serde_json::Value;

use crate::{report::ObjectRef, snapshot::Snapshot};

/// An HTTPRoute or Ingress, with the names of its Services.
pub struct Backends<'a> {
    pub object: ObjectRef,
    pub created: i64,
    pub services: Vec<&'a str>,
}

pub fn backends<'a>(snapshot: &'a Snapshot, namespace: &str) -> Vec<Backends<'a>> {
    let mut found = Vec::new();
    for route in list(snapshot, "httproutes", namespace) {
        let all = items(&field(route, "spec")["rules"]).iter().flat_map(|rule| items(&rule["backendRefs"]));
        let local = all.filter(|backend| backend["namespace"].as_str().is_none_or(|other| other == namespace));
        let services = local.map(|backend| text(&backend["name"])).collect();
        found.push(Backends { object: reference(route), created: created(&route.metadata), services });
    }
    for ingress in snapshot.list::<Ingress>(namespace).unwrap_or_default() {
        let Some(spec) = &ingress.spec else { continue };
        let http = spec.rules.iter().filter_map(|rule| rule.ingress_rule_value.as_ref()?.http.as_ref());
        let all =
            http.flat_map(|http| &http.paths).filter_map(|path| path.backend.as_ref()).chain(&spec.default_backend);
        let services = all.filter_map(|backend| Some(backend.service.as_ref()?.name.as_str())).collect();
        found.push(Backends { object: ObjectRef::of(&**ingress), created: created(ingress.meta()), services });
    }
    found
}

/// In seconds since 1970.
pub fn created(meta: &ObjectMeta) -> i64 {
    meta.creation_timestamp.as_ref().map_or(0, |time| time.seconds)
}

pub fn list<'a>(snapshot: &'a Snapshot, resource: &str, namespace: &str) -> Vec<&'a DynamicObject> {
    if !snapshot.resources().iter().any(|served| served.group == GROUP && served.resource == resource) {
        return Vec::new();
    }
    let all = snapshot.metadata(&target(resource, namespace, ""));
    all.iter().filter_map(|(object, _)| snapshot.other(&target(resource, &object.namespace, &object.name))).collect()
}

pub fn target(resource: &str, namespace: &str, name: &str) -> Target {
    let [group, version, resource, namespace, name] = [GROUP, "v1", resource, namespace, name].map(str::to_owned);
    Target { group, version, resource, namespace, name, ..Target::default() }
}

pub fn target_of(route: &ObjectRef) -> Target {
    target(&format!("{}s", route.kind.to_lowercase()), &route.namespace, &route.name)
}

pub fn reference(route: &DynamicObject) -> ObjectRef {
    ObjectRef::new(&route.api_version, &route.kind, &route.metadata.namespace, &route.metadata.name)
}

pub fn field<'a>(route: &'a DynamicObject, name: &str) -> &'a Value {
    route.fields.get(name).unwrap_or(&Value::Null)
}

pub fn items(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
