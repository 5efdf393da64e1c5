//! Why an Ingress leads nowhere: its backends, its certificate, its class, its controller.

use objects::{
    annotation::{INGRESS_CLASS, IS_DEFAULT_INGRESS_CLASS},
    gateway,
    label::SERVICE_NAME,
};
use proto::{
    Kind,
    k8s::{
        core::v1::{Secret, Service},
        discovery::v1::EndpointSlice,
        networking::v1::{Ingress, IngressBackend, IngressClass, IngressServiceBackend, IngressSpec},
    },
};
use shell_command::command;

use crate::{
    published::{self, Focus},
    remedies::argument,
    report::ObjectRef,
    service,
    snapshot::{Found, Snapshot},
    steps::{Cause, Steps},
};

pub fn explain(snapshot: &Snapshot, ingress: &Ingress, steps: &mut Steps) -> Option<Cause> {
    explain_part(snapshot, ingress, None, steps)
}

pub fn explain_part(
    snapshot: &Snapshot,
    ingress: &Ingress,
    focus: Option<&Focus<'_>>,
    steps: &mut Steps,
) -> Option<Cause> {
    let (object, spec) = (ObjectRef::of(ingress), ingress.spec.clone().unwrap_or_default());
    let services = backends(&spec).filter_map(|backend| backend.service.as_ref());
    let mut services = services.filter(|named| focus.is_none_or(|focus| focus.services.contains(&named.name.as_str())));
    if let Some(cause) = services.find_map(|named| of_backend(snapshot, &object, &object.namespace, named, steps)) {
        return Some(cause);
    }
    if let Some(report) = published::report(ingress.meta(), focus) {
        let rejected = published::of_gateway(&object, &report, steps)
            .or_else(|| published::of_requests(snapshot, &object, ingress.meta(), focus, steps));
        return rejected.or_else(|| published::of_hosts(snapshot, &object, &report, steps));
    }
    for name in spec.tls.iter().map(|tls| &tls.secret_name).filter(|name| !name.is_empty()) {
        if snapshot.get::<Secret>(&object.namespace, name).is_absent() {
            steps.problem(ObjectRef::named::<Secret>(&object.namespace, name), "does not exist");
            let create = command!("stay create secret tls {} -n {} --cert=FILE --key=FILE", name, object.namespace);
            return Some(
                Cause::new(format!("{object} has no certificate: the Secret {name:?} does not exist."))
                    .run("Create it", create),
            );
        }
    }
    let named = spec.ingress_class_name.as_ref().or_else(|| ingress.meta().annotations.get(INGRESS_CLASS));
    let balancer = ingress.status.as_ref().and_then(|status| status.load_balancer.as_ref());
    if balancer.is_some_and(|balancer| !balancer.ingress.is_empty()) {
        if let Some(cause) = of_stale_address(snapshot, &object, named, steps) {
            return Some(cause);
        }
        steps.ok(object, "has an address, and its Services are working");
        return None;
    }
    of_class(snapshot, &object, named.map(String::as_str), steps)
}

/// The Ingress has an address from another controller, but only the built-in gateway has an IngressClass.
fn of_stale_address(
    snapshot: &Snapshot,
    object: &ObjectRef,
    named: Option<&String>,
    steps: &mut Steps,
) -> Option<Cause> {
    let classes = snapshot.list::<IngressClass>("")?;
    let may_be_served = classes.iter().any(|class| {
        named == Some(&class.meta().name)
            || class.spec.as_ref().is_none_or(|spec| spec.controller != gateway::CONTROLLER)
    });
    if classes.is_empty() || may_be_served {
        return None;
    }
    steps.problem(object.clone(), "has the address of a controller that has no IngressClass");
    let patch = serde_json::json!({"spec": {"ingressClassName": gateway::CLASS}}).to_string();
    let cause = Cause::new(format!("The gateway does not serve {object}, which has another controller's address."));
    let adopt = command!("stay patch {} -p {}", argument(object), patch);
    Some(cause.run("If that controller was removed, move the Ingress to the gateway", adopt))
}

/// Everything behind the Ingress works, and no controller has given it an address.
fn of_class(snapshot: &Snapshot, object: &ObjectRef, named: Option<&str>, steps: &mut Steps) -> Option<Cause> {
    let classes = snapshot.list::<IngressClass>("")?;
    let is_default =
        |class: &IngressClass| class.meta().annotations.get(IS_DEFAULT_INGRESS_CLASS).is_some_and(|it| it == "true");
    let class = match named {
        Some(name) => classes.iter().find(|class| class.meta().name == name),
        None => classes.iter().find(|class| is_default(class)),
    };
    if let Some(class) = class {
        let controller = class.spec.as_ref().map_or("", |spec| &spec.controller);
        steps.problem(object.clone(), "has no address, although its Services are working");
        steps.problem(ObjectRef::of(&***class), format!("belongs to the controller {controller}"));
        return Some(
            Cause::new(format!("{object} has no address: the Ingress controller {controller} has not reported one."))
                .advise("Check that the controller's pods are running, and read their logs")
                .advise("Some controllers never report an address; in that case, try the address of the controller's Service"),
        );
    }
    let names: Vec<&str> = classes.iter().map(|class| class.meta().name.as_str()).collect();
    if names.is_empty() {
        steps.problem(object.clone(), "the cluster has no IngressClass");
        return Some(
            Cause::new(format!("{object} has no effect: no Ingress controller is installed."))
                .run("Enable the built-in gateway", published::ENABLE_GATEWAY),
        );
    }
    let (finding, text) = match named {
        Some(name) => (
            format!("refers to the IngressClass {name:?}, which does not exist"),
            format!("{object} has no effect: there is no IngressClass {name:?}."),
        ),
        None => (
            "does not specify an IngressClass, and none is the default".to_owned(),
            format!("{object} has no effect: it does not specify an IngressClass, and there is no default."),
        ),
    };
    steps.problem(object.clone(), finding);
    let remedy = format!("Set spec.ingressClassName to one of these classes: {}", names.join(", "));
    Some(Cause::new(text).run(remedy, command!("stay edit {}", argument(object))))
}

pub fn backends(spec: &IngressSpec) -> impl Iterator<Item = &IngressBackend> {
    let http = spec.rules.iter().filter_map(|rule| rule.ingress_rule_value.as_ref()?.http.as_ref());
    spec.default_backend.iter().chain(http.flat_map(|http| &http.paths).filter_map(|path| path.backend.as_ref()))
}

/// The Services and Secrets that it names.
pub fn needed(ingress: &Ingress) -> Vec<ObjectRef> {
    let (Some(spec), Some(meta)) = (&ingress.spec, &ingress.metadata) else { return Vec::new() };
    let services = backends(spec).filter_map(|backend| backend.service.as_ref());
    let services = services.map(|service| ObjectRef::named::<Service>(&meta.namespace, &service.name));
    services.chain(spec.tls.iter().map(|tls| ObjectRef::named::<Secret>(&meta.namespace, &tls.secret_name))).collect()
}

/// Why a Service in `namespace` cannot take the requests of a route or Ingress.
pub fn of_backend(
    snapshot: &Snapshot,
    object: &ObjectRef,
    namespace: &str,
    named: &IngressServiceBackend,
    steps: &mut Steps,
) -> Option<Cause> {
    let reference = ObjectRef::named::<Service>(namespace, &named.name);
    let found = match snapshot.get::<Service>(namespace, &named.name) {
        Found::Present(found) => found,
        Found::Unknown => return None,
        Found::Absent => {
            steps.problem(object.clone(), format!("routes to {reference}"));
            steps.problem(reference.clone(), "does not exist");
            let expose = command!("stay expose deployment {} -n {} --port=PORT", named.name, namespace);
            return Some(
                Cause::new(format!("{object} routes to {reference}, which does not exist."))
                    .run("Create it", expose)
                    .run("Or correct the name", command!("stay edit {}", argument(object))),
            );
        }
    };
    let ports = found.spec.as_ref().map(|spec| spec.ports.as_slice()).unwrap_or_default();
    let wanted = named.port.clone().unwrap_or_default();
    let is_wanted = |name: &str, number: i32| match wanted.name.as_str() {
        "" => number == wanted.number,
        wanted => name == wanted,
    };
    if !ports.iter().any(|port| is_wanted(&port.name, port.port)) {
        let wanted = if wanted.name.is_empty() { wanted.number.to_string() } else { wanted.name };
        let ports: Vec<String> = ports.iter().map(|port| port.port.to_string()).collect();
        let ports = if ports.is_empty() { "no ports".to_owned() } else { format!("only {}", ports.join(", ")) };
        steps.problem(object.clone(), format!("routes to port {wanted} of {reference}"));
        steps.problem(reference.clone(), format!("has {ports}"));
        return Some(
            Cause::new(format!("{object} routes to port {wanted} of {reference}, which exposes {ports}."))
                .run("Correct the port", command!("stay edit {}", argument(object))),
        );
    }
    if ports.len() == 1 && steps.has(&reference) {
        return None;
    }
    let mut used = found.clone();
    used.spec.get_or_insert_default().ports.retain(|port| is_wanted(&port.name, port.port));
    let cause = service::in_use(snapshot, &used, steps)?;
    if !has_no_endpoints(snapshot, &reference) {
        return Some(cause).filter(|cause| !cause.is_normal);
    }
    Some(cause.followed_by(format!("{object} will respond with 503 until {reference} has a ready pod.")))
}

fn has_no_endpoints(snapshot: &Snapshot, service: &ObjectRef) -> bool {
    let mut slices = snapshot.list::<EndpointSlice>(&service.namespace).unwrap_or_default();
    slices.retain(|slice| slice.meta().labels.get(SERVICE_NAME) == Some(&service.name));
    let mut endpoints = slices.iter().flat_map(|slice| &slice.endpoints);
    !slices.is_empty() && endpoints.all(|endpoint| endpoint.conditions.as_ref().and_then(|it| it.ready) == Some(false))
}
