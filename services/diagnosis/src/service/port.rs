//! Where a port of a Service leads, and whether somebody listens there.

use std::sync::Arc;

use objects::pod::{containers, port_number};
use proto::k8s::core::v1::{Pod, ServicePort};
use shell_command::{Command, command};

use crate::{
    remedies::{argument, template_owner},
    report::ObjectRef,
    snapshot::Snapshot,
    sockets::Listeners,
    steps::{Cause, Steps},
};

/// Pods to which a connection is tried.
const TRIED_MAX: usize = 5;

pub fn protocol(port: &ServicePort) -> &str {
    if port.protocol.is_empty() { "TCP" } else { &port.protocol }
}

/// The number to which a port leads in a pod; `None` if the pod has no port of that name.
pub fn target(port: &ServicePort, pod: &Pod) -> Option<i32> {
    match &port.target_port {
        Some(target) if target.r#type != 0 || target.int_val != 0 => port_number(pod, target, protocol(port)),
        _ => Some(port.port),
    }
}

/// The ports that a pod's containers declare: "8080 (http), 9090".
fn declared_ports(pod: &Pod) -> Option<String> {
    let ports = containers(pod).flat_map(|container| &container.ports);
    let shown = ports.map(|port| match port.name.as_str() {
        "" => port.container_port.to_string(),
        name => format!("{} ({name})", port.container_port),
    });
    let shown: Vec<String> = shown.collect();
    (!shown.is_empty()).then(|| shown.join(", "))
}

fn correct(snapshot: &Snapshot, object: &ObjectRef, port: &ServicePort, pod: &Pod) -> Command {
    let declared = || containers(pod).flat_map(|it| &it.ports).map(|port| port.container_port.unsigned_abs()).collect();
    let mut ports = Listeners::of(snapshot, pod, protocol(port)).map_or_else(declared, Listeners::ports).into_iter();
    let right = match (ports.next(), ports.next()) {
        (Some(only), None) => only.to_string(),
        _ => "PORT".to_owned(),
    };
    let patch = format!(r#"{{"spec":{{"ports":[{{"port":{},"targetPort":{right}}}]}}}}"#, port.port);
    command!("stay patch {} -p {}", argument(object), patch)
}

/// A target port that the pod's containers do not declare. One of a number matters only where nothing better is known:
/// containers may listen on ports that they do not declare.
pub fn declared(
    snapshot: &Snapshot,
    object: &ObjectRef,
    port: &ServicePort,
    pod: &Pod,
    steps: &mut Steps,
) -> Option<Cause> {
    let number = target(port, pod);
    let declared = declared_ports(pod);
    let all = || containers(pod).flat_map(|container| &container.ports);
    let what = match number {
        None => format!("named {:?}", port.target_port.as_ref().map_or("", |target| &target.str_val)),
        Some(number) => {
            let is_tried = accepts(snapshot, pod, number, protocol(port)).is_some();
            if is_tried || declared.is_none() || all().any(|declared| declared.container_port == number) {
                return None;
            }
            format!("{number}/{}", protocol(port))
        }
    };
    let declared = declared.map_or_else(|| "declare none".to_owned(), |ports| format!("declare {ports}"));
    steps.problem(object.clone(), format!("its port {} targets the port {what} on the pods", port.port));
    steps.problem(ObjectRef::of(pod), format!("its containers {declared}"));
    let text =
        format!("Port {} of {object} targets a port {what}, which its pods do not have: they {declared}.", port.port);
    Some(
        Cause::new(text)
            .run("Correct targetPort", correct(snapshot, object, port, pod))
            .advise(format!("Or declare the port in the containers of {}", template_owner(pod))),
    )
}

/// Whether other pods can connect: by an attempt where that is allowed, and otherwise by the pod's sockets.
fn accepts<'a>(snapshot: &'a Snapshot, pod: &Pod, number: i32, protocol: &str) -> Option<Result<(), &'a str>> {
    let tried = if protocol == "TCP" { snapshot.port(pod, number, false) } else { None };
    tried.or_else(|| Some(if Listeners::of(snapshot, pod, protocol)?.accepts(number) { Ok(()) } else { Err("") }))
}

/// Connects to the pods behind a port, as the nodes do for a request.
pub fn connect(
    snapshot: &Snapshot,
    object: &ObjectRef,
    port: &ServicePort,
    ready: &[&Arc<Pod>],
    steps: &mut Steps,
) -> Option<Cause> {
    let tried = ready.iter().take(TRIED_MAX).filter_map(|pod| {
        let number = target(port, pod)?;
        Some((*pod, number, accepts(snapshot, pod, number, protocol(port))?))
    });
    // Asks for all of them, before any answer is looked at.
    let tried: Vec<_> = tried.collect();
    let working = tried.iter().find(|(.., answer)| answer.is_ok()).map(|(pod, ..)| template_owner(pod));
    for (pod, number, answer) in tried {
        match answer {
            Ok(()) => steps.ok(ObjectRef::of(&**pod), format!("accepts connections on port {number}")),
            Err(_) if working.as_ref().is_some_and(|owner| *owner != template_owner(pod)) => {
                steps.problem(ObjectRef::of(&**pod), format!("is not accepting connections on port {number}"));
                let text = format!(
                    "The selector of {object} also matches {}, which is not listening on port {number}, so some requests fail.",
                    template_owner(pod)
                );
                return Some(Cause::new(text).run("Narrow spec.selector", command!("stay edit {}", argument(object))));
            }
            Err(why) => return Some(refused(snapshot, object, port, pod, number, why, steps)),
        }
    }
    None
}

fn refused(
    snapshot: &Snapshot,
    object: &ObjectRef,
    port: &ServicePort,
    pod: &Pod,
    number: i32,
    why: &str,
    steps: &mut Steps,
) -> Cause {
    let reference = ObjectRef::of(pod);
    steps.problem(reference.clone(), format!("is not accepting connections on port {number}"));
    steps.evidence(why);
    let (used, other) = (protocol(port), if protocol(port) == "TCP" { "UDP" } else { "TCP" });
    let listeners = Listeners::of(snapshot, pod, used);
    if Listeners::of(snapshot, pod, other).is_some_and(|it| it.accepts(number))
        && listeners.is_some_and(|it| !it.has(number))
    {
        return Cause::new(format!(
            "{object} uses the protocol {used} for port {number}, but {reference} listens on {other}."
        ))
        .run("Correct the port's protocol", command!("stay edit {}", argument(object)));
    }
    let is_local = listeners.map(|found| found.has(number) && !found.accepts(number));
    if is_local.unwrap_or_else(|| snapshot.port(pod, number, true) == Some(Ok(()))) {
        return Cause::new(format!(
            "{object} routes to port {number} of {reference}, which listens only on 127.0.0.1, so other pods cannot \
             connect."
        ))
        .advise("Make the application listen on all addresses (0.0.0.0)");
    }
    let declared = match listeners {
        Some(found) => format!(" The targetPort is {number}, and the pod {}.", found.summary()),
        None => declared_ports(pod).map_or_else(String::new, |ports| format!(" Its containers declare {ports}.")),
    };
    Cause::new(format!("{object} routes to port {number} of {reference}, but nothing is listening there.{declared}"))
        .run("If the application listens on another port, correct targetPort", correct(snapshot, object, port, pod))
        .run("If the port is correct, read the application's log", command!("stay logs {}", argument(&reference)))
}
