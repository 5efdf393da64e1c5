//! The path of a request to a Service: name, address, port, policies, endpoints and pods, and the way there from another
//! pod; and which part is broken.

mod no_pods;
pub mod port;
mod way;

use std::{collections::BTreeMap, sync::Arc};

use objects::{
    label::SERVICE_NAME,
    load_balancer,
    pod::{is_live, is_ready, is_terminal, spec as pod_spec},
};
use proto::{
    Kind,
    k8s::{
        core::v1::{Pod, Service, ServiceSpec},
        discovery::v1::EndpointSlice,
    },
};
use shell_command::command;

use crate::{
    container::running,
    deleted, network_policy, pod,
    remedies::template_owner,
    report::ObjectRef,
    snapshot::Snapshot,
    sockets::Listeners,
    steps::{ABSENT, Cause, SCALED_TO_ZERO, Steps, listed, quoted, similar},
};

pub const HEADLESS: &str = "None";

type Labels = BTreeMap<String, String>;

/// Without a known client, a spare port and a workload that is scaled to 0 are not failures.
pub fn explain(snapshot: &Snapshot, service: &Service, steps: &mut Steps) -> Option<Cause> {
    let used = without_spare_ports(snapshot, service, steps);
    let cause = in_use(snapshot, &used, steps)?;
    let is_parked = steps.ends_with(SCALED_TO_ZERO) && selected(snapshot, service).is_some_and(|pods| pods.is_empty());
    Some(Cause { is_normal: cause.is_normal || is_parked, ..cause })
}

/// A port without a listener is spare if the Service's other ports reach everything that the pod listens on.
fn without_spare_ports(snapshot: &Snapshot, service: &Service, steps: &mut Steps) -> Service {
    let mut used = service.clone();
    let ports = &mut used.spec.get_or_insert_default().ports;
    if ports.len() > 1
        && let Some(pod) = selected(snapshot, service).unwrap_or_default().into_iter().find(|pod| is_ready(pod))
        && let Some(listeners) = Listeners::of(snapshot, pod, "TCP").filter(|found| !found.is_empty())
        && listeners
            .ports()
            .into_iter()
            .all(|open| ports.iter().any(|it| port::target(it, pod).map(i32::unsigned_abs) == Some(open)))
    {
        ports.retain(|one| {
            let is_used = port::protocol(one) != "TCP" || port::target(one, pod).is_some_and(|it| listeners.has(it));
            if !is_used {
                let (object, summary) = (ObjectRef::of(service), listeners.summary());
                steps.warn(format!("Nothing is listening behind port {} of {object}: the pod {summary}.", one.port));
            }
            is_used
        });
    }
    used
}

/// Explains a Service that receives requests on all of its ports.
pub fn in_use(snapshot: &Snapshot, service: &Service, steps: &mut Steps) -> Option<Cause> {
    inside(snapshot, service, steps).or_else(|| {
        let mut ready = selected(snapshot, service)?;
        ready.retain(|pod| is_live(pod) && is_ready(pod));
        from_outside(snapshot, service, service.spec.as_ref()?, &ready, steps)
            .or_else(|| running::of_pods(snapshot, &ready, steps))
    })
}

/// A Service that should lead to a workload's ready pods, and does not.
pub fn of_workload(snapshot: &Snapshot, workload: &ObjectRef, steps: &mut Steps) -> Option<Cause> {
    let pods = snapshot.list::<Pod>(&workload.namespace)?;
    let pod = pods.into_iter().find(|pod| is_live(pod) && is_ready(pod) && template_owner(pod) == *workload)?;
    let is_meant =
        |it: &Service| it.meta().name == workload.name && selected(snapshot, it).is_some_and(|pods| pods.is_empty());
    let mut services = snapshot.list::<Service>(&workload.namespace)?;
    services.retain(|service| selects(service, pod) || is_meant(service));
    if services.is_empty() {
        let old = deleted::absent::<Service>(snapshot, &workload.namespace).find(|old| selects(old, pod))?;
        let deletion = deleted::deletion(snapshot, deleted::target(&ObjectRef::of(&old))?)?;
        steps.warn(format!(
            "{} No other Service selects the pods of {workload}.",
            deleted::sentence(snapshot, deletion)
        ));
    }
    services.into_iter().find_map(|service| {
        let used = without_spare_ports(snapshot, service, steps);
        steps.attempt(|steps| inside(snapshot, &used, steps))
    })
}

/// A name refers to a Service that does not exist.
pub fn missing(snapshot: &Snapshot, namespace: &str, name: &str, steps: &mut Steps) -> Cause {
    let object = ObjectRef::named::<Service>(namespace, name);
    steps.problem(object.clone(), ABSENT);
    let text = format!("{object} does not exist in the namespace {namespace}");
    if deleted::target(&object).and_then(|target| deleted::deletion(snapshot, target)).is_some() {
        return Cause::new("Its name no longer resolves.");
    }
    let [local, all] = [namespace, ""].map(|namespace| snapshot.list::<Service>(namespace).unwrap_or_default());
    let mut others: Vec<&str> =
        all.iter().filter(|it| it.meta().name == name).map(|it| it.meta().namespace.as_str()).collect();
    others.sort_by_key(|other| !other.starts_with(namespace) && !namespace.starts_with(other));
    let near = similar(name, local.iter().map(|service| service.meta().name.as_str()));
    let hint = near.map_or_else(String::new, |near| format!(" (there is a service/{near})"));
    match others.first() {
        Some(other) => Cause::new(format!("{text}{hint}, only in {}.", listed(&others)))
            .advise(format!("Correct the host name; to reach the Service in {other}, use {name}.{other}")),
        None => Cause::new(format!("{text}{hint}.")).advise("Correct the host name, or create the Service"),
    }
}

pub fn selects(service: &Service, pod: &Pod) -> bool {
    service.meta().namespace == pod.meta().namespace
        && service
            .spec
            .as_ref()
            .is_some_and(|spec| !spec.selector.is_empty() && matches(&spec.selector, &pod.meta().labels))
}

/// Returns `None` if the Service has no selector, or the pods are not known.
pub fn selected<'a>(snapshot: &'a Snapshot, service: &Service) -> Option<Vec<&'a Arc<Pod>>> {
    service.spec.as_ref().filter(|spec| !spec.selector.is_empty())?;
    let pods = snapshot.list::<Pod>(&service.meta().namespace)?;
    Some(pods.into_iter().filter(|pod| selects(service, pod) && !is_terminal(pod)).collect())
}

/// Why requests from inside the cluster do not reach a pod.
pub fn inside(snapshot: &Snapshot, service: &Service, steps: &mut Steps) -> Option<Cause> {
    let (object, spec) = (ObjectRef::of(service), service.spec.clone().unwrap_or_default());
    let name = format!("name {}.{}", object.name, object.namespace);
    if spec.r#type == "ExternalName" {
        return external_name(snapshot, &object, &spec.external_name, steps);
    }
    match spec.cluster_ip.as_str() {
        "" => {
            steps.problem(object.clone(), format!("{name}, and no address"));
            return Some(
                Cause::new(format!("{object} has no address: the Service address range may be exhausted."))
                    .run("List the address ranges", "stay get servicecidrs"),
            );
        }
        HEADLESS => steps.ok(object.clone(), format!("{name}, which resolves to the addresses of its pods")),
        address => steps.ok(object.clone(), format!("{name}, address {address}")),
    }
    if is_api(&object) {
        steps.ok(object, "routes to the API servers: each node forwards connections to one that responds");
        return None;
    }
    if spec.selector.is_empty() && (object.namespace.as_str(), object.name.as_str()) == ("kube-system", "kube-dns") {
        steps.ok(object, "does not need pods: each node answers DNS queries for this address itself");
        return None;
    }
    if spec.selector.is_empty() {
        return without_selector(snapshot, &object, steps);
    }
    let Some(pods) = snapshot.list::<Pod>(&object.namespace) else {
        steps.problem(object.clone(), format!("selects pods with {}", text(&spec.selector)));
        return Some(Cause::unreadable(&object, "pods"));
    };
    let is_selected = |pod: &&Arc<Pod>| matches(&spec.selector, &pod.meta().labels) && !is_terminal(pod);
    let selected: Vec<&Arc<Pod>> = pods.iter().copied().filter(is_selected).collect();
    if selected.is_empty() {
        return Some(no_pods::explain(snapshot, &object, &spec.selector, &pods, steps));
    }
    let is_reachable = |pod: &&Arc<Pod>| is_live(pod) && (is_ready(pod) || spec.publish_not_ready_addresses);
    let ready: Vec<&Arc<Pod>> = selected.iter().copied().filter(is_reachable).collect();
    if ready.is_empty() {
        steps.problem(
            object.clone(),
            match selected.len() {
                1 => "selects 1 pod, which is not ready".to_owned(),
                count => format!("selects {count} pods, none of which is ready"),
            },
        );
        let cause = selected.iter().find_map(|pod| pod::explain(snapshot, pod, steps));
        return cause.map(|cause| cause.after(format!("{object} has no ready pods.")));
    }
    for port in &spec.ports {
        if let Some(cause) = port::declared(snapshot, &object, port, ready[0], steps) {
            return Some(cause);
        }
        let Some(number) = port::target(port, ready[0]) else { continue };
        let wanted = (number, port::protocol(port));
        if let Some(cause) = network_policy::explain(snapshot, &object, ready[0], wanted, steps) {
            return Some(cause);
        }
    }
    if let Some(cause) = endpoints(snapshot, &object, &selected, &ready, steps) {
        return Some(cause);
    }
    if let Some(cause) = spec.ports.iter().find_map(|port| port::connect(snapshot, &object, port, &ready, steps)) {
        return Some(cause);
    }
    way::explain(snapshot, &object, &spec, &ready, steps)
}

fn matches(selector: &Labels, labels: &Labels) -> bool {
    selector.iter().all(|(key, value)| labels.get(key) == Some(value))
}

fn text(labels: &Labels) -> String {
    labels.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")
}

/// Nodes reach the API servers without the endpoints of this Service. It has none where these have loopback addresses.
fn is_api(object: &ObjectRef) -> bool {
    (object.namespace.as_str(), object.name.as_str()) == ("default", "kubernetes")
}

fn external_name(snapshot: &Snapshot, object: &ObjectRef, name: &str, steps: &mut Steps) -> Option<Cause> {
    if name.parse::<std::net::IpAddr>().is_ok() {
        steps.problem(object.clone(), format!("its externalName is the IP address {name}"));
        return Some(
            Cause::new(format!(
                "{object} does not resolve: externalName must be a DNS name, but {name} is an IP address."
            ))
            .advise("Create a Service without a selector, and an EndpointSlice with the address"),
        );
    }
    if let [service, namespace, "svc", ..] = name.split('.').collect::<Vec<_>>()[..] {
        steps.ok(object.clone(), format!("is an alias for {name}"));
        let is_absent = snapshot.get::<Service>(namespace, service).is_absent();
        return is_absent.then(|| {
            missing(snapshot, namespace, service, steps).after(format!("The externalName of {object} is {name}."))
        });
    }
    steps.ok(object.clone(), format!("is an alias for {name}, outside the cluster"));
    let try_it =
        command!("stay run try -n {} --rm -it --restart=Never --image=busybox -- nslookup {}", object.namespace, name);
    Some(
        Cause::normal(format!("{object} is only an alias for {name}, which is not part of the cluster."))
            .run("Look up the name from a pod", try_it),
    )
}

fn slices<'a>(snapshot: &'a Snapshot, object: &ObjectRef) -> Option<Vec<&'a Arc<EndpointSlice>>> {
    let slices = snapshot.list::<EndpointSlice>(&object.namespace)?;
    Some(slices.into_iter().filter(|slice| slice.meta().labels.get(SERVICE_NAME) == Some(&object.name)).collect())
}

/// The addresses that get traffic.
fn ready_addresses(slices: &[&Arc<EndpointSlice>]) -> Vec<String> {
    let endpoints = slices.iter().flat_map(|slice| &slice.endpoints);
    let ready = endpoints.filter(|endpoint| endpoint.conditions.as_ref().is_none_or(|it| it.ready != Some(false)));
    ready.filter_map(|endpoint| endpoint.addresses.first().cloned()).collect()
}

/// Without a selector, somebody else names the endpoints.
fn without_selector(snapshot: &Snapshot, object: &ObjectRef, steps: &mut Steps) -> Option<Cause> {
    let addresses = ready_addresses(&slices(snapshot, object)?);
    if !addresses.is_empty() {
        steps.ok(object.clone(), format!("has no selector; its EndpointSlices list {}", listed(&addresses)));
        return None;
    }
    steps.problem(object.clone(), "has no selector and no EndpointSlice with addresses");
    Some(
        Cause::new(format!("{object} has no endpoints because it has no selector."))
            .run(
                "Set spec.selector to the labels of its pods",
                command!("stay edit {}", crate::remedies::argument(object)),
            )
            .advise(format!("Or create an EndpointSlice with the label {SERVICE_NAME}={}", object.name)),
    )
}

/// Nodes forward only to the addresses in EndpointSlices.
fn endpoints(
    snapshot: &Snapshot,
    object: &ObjectRef,
    selected: &[&Arc<Pod>],
    ready: &[&Arc<Pod>],
    steps: &mut Steps,
) -> Option<Cause> {
    let slices = slices(snapshot, object)?;
    let addresses = ready_addresses(&slices);
    let Some(slice) = slices.first().filter(|_| !addresses.is_empty()) else {
        steps.problem(object.clone(), "has ready pods, but no EndpointSlice lists them");
        return Some(
            Cause::new(format!(
                "No node is forwarding requests to {object} yet: the controllers have not published its pods."
            ))
            .run("Check the masters", "stay doctor"),
        );
    };
    let unready = match selected.len() - ready.len() {
        0 => String::new(),
        1 => "; 1 more pod is not ready and is not receiving traffic".to_owned(),
        unready => format!("; {unready} more pods are not ready and are not receiving traffic"),
    };
    steps.ok(ObjectRef::of(&***slice), format!("nodes forward to {}{unready}", listed(&addresses)));
    None
}

/// All works inside of the cluster. Does it from outside?
fn from_outside(
    snapshot: &Snapshot,
    service: &Service,
    spec: &ServiceSpec,
    ready: &[&Arc<Pod>],
    steps: &mut Steps,
) -> Option<Cause> {
    let object = ObjectRef::of(service);
    let is_balanced = spec.r#type == "LoadBalancer";
    if !is_balanced && spec.r#type != "NodePort" {
        return None;
    }
    if spec.external_traffic_policy == "Local" {
        let mut nodes: Vec<String> = ready.iter().map(|pod| pod_spec(pod).node_name.clone()).collect();
        nodes.sort();
        nodes.dedup();
        let finding =
            format!("only nodes that run its pods accept external traffic (externalTrafficPolicy): {}", listed(&nodes));
        steps.ok(object.clone(), finding);
    }
    if !is_balanced || snapshot.is_for_release() {
        return None;
    }
    let addresses =
        load_balancer::ingress(service).iter().map(|at| if at.ip.is_empty() { &at.hostname } else { &at.ip });
    let addresses: Vec<String> = addresses.cloned().collect();
    if !addresses.is_empty() {
        steps.ok(object.clone(), format!("external address {}", listed(&addresses)));
        let problem = load_balancer::problem(service)?;
        steps.problem(object.clone(), "is only partly reachable from outside");
        return Some(Cause::new(format!("{object} is only partly reachable from outside: {}.", quoted(problem))));
    }
    steps.problem(object.clone(), "works inside the cluster, but has no external address");
    let said =
        load_balancer::problem(service).or_else(|| snapshot.warning(service, &[]).map(|event| event.message.as_str()));
    let why = match said {
        Some(message) => quoted(message),
        None if load_balancer::is_own(service) => {
            "the cluster has no load balancer addresses: start its masters with --load-balancer-addresses".to_owned()
        }
        None => format!("no load balancer of class {:?} has assigned one", spec.load_balancer_class()),
    };
    steps.evidence(said.unwrap_or_default());
    let cause = Cause::new(format!("{object} has no external address: {why}."));
    Some(match spec.ports.first().map(|port| port.node_port).filter(|port| *port > 0) {
        Some(port) => cause.advise(format!("In the meantime, use port {port} on any node")),
        None => cause,
    })
}
