//! Follows a container's failed connections to the Service, pod or NetworkPolicy at fault.
//!
//! Anyone can put text into a log, so an address found there is only looked up among objects. Nothing but a Service and
//! its pods is ever probed.

use std::sync::Arc;

use objects::{
    condition,
    pod::{is_live, is_ready, spec, status},
};
use proto::{
    Kind,
    k8s::core::v1::{ConfigMap, Pod, Service, ServicePort},
};

use super::{lookup, subject::Subject};
use crate::{
    deleted,
    log::{
        self, Fault,
        address::{self, Address},
    },
    network_policy, outdated,
    report::ObjectRef,
    service::{self, HEADLESS, port},
    sockets::Listeners,
    steps::{ABSENT, Cause, Steps, listed},
};

/// Addresses in a container's settings that are followed.
const ADDRESSES_MAX: usize = 8;
/// Bytes of a setting that are searched for addresses.
const SETTING_BYTES_MAX: usize = 32 << 10;
/// The same for all settings of a container, which can repeat one value any number of times.
const ALL_SETTINGS_BYTES_MAX: usize = 512 << 10;
/// If a Service has been gone this long without an error in the log, the container does not use it.
const UNNOTICED_SECONDS: i64 = 3600;
const HTTP_PORT: i32 = 80;
/// Services that one diagnosis follows in a chain.
const DEPTH_MAX: usize = 3;

/// The present state of a destination.
pub enum Verdict {
    Broken(Cause),
    /// In seconds since 1970.
    WorksSince(i64),
    /// It is outside the cluster, or cannot be read.
    Unknown,
}

impl Verdict {
    pub fn cause(self) -> Option<Cause> {
        if let Self::Broken(cause) = self { Some(cause) } else { None }
    }
}

impl From<Option<Cause>> for Verdict {
    fn from(cause: Option<Cause>) -> Self {
        cause.map_or(Self::Unknown, Self::Broken)
    }
}

/// The addresses in the container's command, probes, variables and ConfigMaps. Secrets are not searched.
fn configured(subject: Subject<'_>) -> Vec<Address> {
    let (variables, container) = (subject.variables(false), subject.container);
    let probes = [&container.startup_probe, &container.readiness_probe, &container.liveness_probe];
    let probes =
        probes.into_iter().filter_map(|probe| Some(probe.as_ref()?.handler.as_ref()?.exec.as_ref()?.command.join(" ")));
    let commands = [Vec::from_iter(subject.arguments()).join(" ")].into_iter().chain(probes);
    let text = |bytes: &[u8]| String::from_utf8_lossy(&bytes[..bytes.len().min(SETTING_BYTES_MAX)]).into_owned();
    let values = variables.iter().filter_map(|variable| {
        let value = text(variable.value?);
        let Some(prefix) = variable.name.strip_suffix("HOST") else { return Some(value) };
        let name = format!("{prefix}PORT");
        let port = variables.binary_search_by(|other| other.name.cmp(&name)).ok().and_then(|at| variables[at].value);
        Some(format!("--host {value} --port {}", text(port.unwrap_or_default())))
    });
    let mounts = subject.mounts().filter(|mount| mount.source.as_ref().is_some_and(|it| it.kind == ConfigMap::KIND));
    let files = mounts.flat_map(|mount| subject.files(&mount).unwrap_or_default().into_values());
    let files = files.filter(|file| file.len() <= SETTING_BYTES_MAX).map(text);
    let mut bytes = 0;
    let texts = commands.chain(values).chain(files).take_while(|text| {
        bytes += size_of::<String>() + text.len();
        bytes <= ALL_SETTINGS_BYTES_MAX
    });
    let mut found: Vec<Address> = Vec::new();
    for address in texts.flat_map(|text| address::in_setting(&text)) {
        if found.len() < ADDRESSES_MAX && !address.is_loopback() && !found.contains(&address) {
            found.push(address);
        }
    }
    // Proxies name a group of servers like its Service, and refer to it with a URL that has no port.
    let all = found.clone();
    found.retain(|one| {
        one.port != Some(HTTP_PORT) || !all.iter().any(|other| other.host == one.host && other.port > one.port)
    });
    found
}

/// Checks the destination that an error names; without one, the configured addresses.
pub fn of_error(subject: Subject<'_>, line: &str, steps: &mut Steps) -> Verdict {
    let fault = Fault::of(line);
    let known_name = || {
        let mut names = address::tokens(line).into_iter().filter_map(Address::parse);
        names.find(|it| {
            fault == Some(Fault::UnknownHost) && it.host.contains('.') && lookup::service(subject, it).is_some()
        })
    };
    let Some(mut address) = address::in_log(line).or_else(known_name).filter(|_| fault != Some(Fault::ServerError))
    else {
        return first_broken(subject, &configured(subject), fault, steps);
    };
    if address.port.is_none() {
        let service = lookup::service(subject, &address).map(|service| &service.meta().uid);
        let is_same = |other: &&Address| match service {
            Some(uid) => lookup::service(subject, other).is_some_and(|other| other.meta().uid == *uid),
            None => other.host == address.host || (other.is_loopback() && address.is_loopback()),
        };
        let values = subject.container.env.iter().map(|variable| variable.value.as_str());
        let local = address::in_setting(&Vec::from_iter(subject.arguments().chain(values)).join(" "));
        address.port = configured(subject).iter().chain(&local).filter(is_same).find_map(|other| other.port);
    }
    first_broken(subject, &[address], fault, steps)
}

/// Whether a line names a host that neither the cluster nor the container's settings know. A user may have typed it.
pub fn is_stray(subject: Subject<'_>, line: &str) -> bool {
    address::in_log(line).is_some_and(|address| {
        Fault::of(line) == Some(Fault::UnknownHost)
            && lookup::service(subject, &address).is_none()
            && lookup::deleted_seconds(subject, &address).is_none()
            && configured(subject).iter().all(|known| known.host != address.host)
    })
}

/// For a container that waits: the first configured address that does not work.
pub fn awaited(subject: Subject<'_>, steps: &mut Steps) -> Option<Cause> {
    first_broken(subject, &configured(subject), None, steps).cause()
}

/// For an error of no known kind: the configured addresses that it names, or all if it gives no reason.
pub fn mentioned(subject: Subject<'_>, error: &str, steps: &mut Steps) -> Option<Cause> {
    let named: Vec<Address> = address::tokens(error).into_iter().filter_map(Address::parse).collect();
    let mut addresses = configured(subject);
    addresses.retain(|address| {
        named.iter().any(|named| named.host == address.host)
            || (!log::is_error(error) && lookup::service(subject, address).is_some())
    });
    first_broken(subject, &addresses, None, steps).cause()
}

/// For a container that reports nothing: a configured Service that was deleted, or has no ready pod.
pub fn unavailable(subject: Subject<'_>, steps: &mut Steps) -> Option<(Address, Cause)> {
    let is_down = |address: &Address| match lookup::service(subject, address) {
        Some(found) => {
            service::selected(subject.snapshot, found).is_some_and(|pods| !pods.iter().any(|pod| is_ready(pod)))
        }
        None => lookup::deleted_seconds(subject, address).is_some_and(|seconds| seconds < UNNOTICED_SECONDS),
    };
    configured(subject).into_iter().filter(|address| address.ip().is_none()).filter(is_down).find_map(|address| {
        let cause = first_broken(subject, std::slice::from_ref(&address), None, steps).cause()?;
        Some((address, cause))
    })
}

/// A connection that the pod is attempting now, and that cannot succeed.
pub fn pending(subject: Subject<'_>, steps: &mut Steps) -> Option<(Address, Cause)> {
    subject.snapshot.observation(subject.pod)?.connecting.iter().take(ADDRESSES_MAX).find_map(|remote| {
        let address = Address { host: remote.address.clone(), port: remote.port.try_into().ok() };
        let cause = first_broken(subject, std::slice::from_ref(&address), Some(Fault::Connection), steps).cause()?;
        Some((address, cause))
    })
}

/// A pod behind the address, or behind the only configured Service.
pub fn server(subject: Subject<'_>, address: Option<Address>) -> Option<&Pod> {
    let addresses = address.map_or_else(|| configured(subject), |address| vec![address]);
    let mut services: Vec<&Service> =
        addresses.iter().filter_map(|address| lookup::service(subject, address)).collect();
    services.dedup();
    let [only] = services[..] else { return None };
    service::selected(subject.snapshot, only)?.into_iter().next().map(|pod| &**pod)
}

/// A ready pod of each configured Service.
pub fn servers(subject: Subject<'_>) -> Vec<&Pod> {
    let addresses = configured(subject);
    let services = addresses.iter().filter_map(|address| lookup::service(subject, address));
    let pods = services.filter_map(|it| service::selected(subject.snapshot, it)?.into_iter().find(|pod| is_ready(pod)));
    pods.map(|pod| &**pod).collect()
}

/// Adds steps only for a destination that is broken.
fn first_broken(subject: Subject<'_>, addresses: &[Address], fault: Option<Fault>, steps: &mut Steps) -> Verdict {
    let mut verdict = Verdict::Unknown;
    for address in addresses {
        let mut found = steps.clone();
        match check(subject, address, fault, &mut found) {
            // The destination is starting.
            Verdict::Broken(cause) if cause.is_normal => verdict = Verdict::WorksSince(subject.snapshot.now),
            broken @ Verdict::Broken(_) => {
                *steps = found;
                return broken;
            }
            works @ Verdict::WorksSince(_) => verdict = works,
            Verdict::Unknown => {}
        }
    }
    verdict
}

fn check(subject: Subject<'_>, address: &Address, fault: Option<Fault>, steps: &mut Steps) -> Verdict {
    if address.is_loopback() {
        return address.port.map_or(Verdict::Unknown, |port| loopback(subject, port));
    }
    if let Some(cause) = lookup::alias(subject, address) {
        return Verdict::Broken(cause);
    }
    // A connection error shows that the name was resolved.
    if address.ip().is_none()
        && matches!(fault, None | Some(Fault::UnknownHost))
        && let Some(cause) = lookup::explain(subject, address, steps)
    {
        return Verdict::Broken(cause);
    }
    match lookup::service(subject, address) {
        Some(found) => through(subject, found, address.port, fault, steps),
        None if lookup::deleted_seconds(subject, address).is_some() => lookup::explain(subject, address, steps).into(),
        None if fault == Some(Fault::UnknownHost) => Verdict::Unknown,
        None => direct(subject, address, steps).into(),
    }
}

fn ports(service: &Service) -> &[ServicePort] {
    service.spec.as_ref().map_or(&[], |spec| &spec.ports)
}

fn ready_since(pod: &Pod) -> i64 {
    let ready = condition::find(&status(pod).conditions, condition::READY);
    ready.and_then(|ready| ready.last_transition_time.as_ref()).map_or(0, |time| time.seconds)
}

fn loopback(subject: Subject<'_>, port: i32) -> Verdict {
    let Subject { snapshot, pod, container } = subject;
    let listeners = Listeners::of(snapshot, pod, "TCP");
    if listeners.is_some_and(|listeners| listeners.has(port)) {
        return Verdict::WorksSince(ready_since(pod));
    }
    if listeners.is_none() && is_ready(pod) {
        return Verdict::Unknown;
    }
    let services = snapshot.list::<Service>(subject.namespace()).unwrap_or_default();
    let has_port = |it: &&Arc<Service>| ports(it).iter().any(|one| one.port == port) && !service::selects(it, pod);
    if let Some(meant) = services.into_iter().find(has_port) {
        let name = &meant.meta().name;
        let text = format!(
            "localhost refers to the pod itself, where nothing is listening on port {port}; service/{name} exposes that port."
        );
        return Verdict::Broken(Cause::new(text).advise(format!("Connect to {name}:{port} instead")));
    }
    if spec(pod).init_containers.contains(container) {
        let text = format!(
            "Nothing is listening on localhost:{port}: the pod's containers start only after its init containers have finished."
        );
        return Verdict::Broken(
            Cause::new(text).advise("Run the server as an earlier init container with restartPolicy: Always"),
        );
    }
    let text = |found: Listeners<'_>| {
        format!("Nothing is listening on port {port} of localhost: the pod {}.", found.summary())
    };
    listeners
        .map(|found| Cause::new(text(found)).advise("Correct the address in the application's configuration"))
        .into()
}

fn through(
    subject: Subject<'_>,
    service: &Service,
    number: Option<i32>,
    fault: Option<Fault>,
    steps: &mut Steps,
) -> Verdict {
    let (snapshot, object) = (subject.snapshot, ObjectRef::of(service));
    if service::selects(service, subject.pod) && spec(subject.pod).init_containers.contains(subject.container) {
        let is_alone = service::selected(snapshot, service).is_some_and(|pods| !pods.iter().any(|pod| is_ready(pod)));
        let text = format!(
            "{object} has no ready pods: the Service selects this pod, which is itself waiting for the Service."
        );
        return is_alone
            .then(|| {
                Cause::new(text)
                    .advise("Remove the wait from the init container, or correct the address that it waits for")
            })
            .into();
    }
    if steps.has(&object) || steps.count(Service::KIND) >= DEPTH_MAX {
        return Verdict::Unknown;
    }
    // Only the port in use matters.
    let mut used = service.clone();
    let used_spec = used.spec.get_or_insert_default();
    match number {
        _ if used_spec.r#type == "ExternalName" => {
            return service::inside(snapshot, service, steps).filter(|cause| !cause.is_normal).into();
        }
        Some(port) if used_spec.cluster_ip == HEADLESS => {
            used_spec.ports = vec![ServicePort { port, ..ServicePort::default() }]
        }
        Some(number) => used_spec.ports.retain(|one| one.port == number),
        None => {}
    }
    if let (Some(number), []) = (number, ports(&used)) {
        let offered = listed(&Vec::from_iter(ports(service).iter().map(|one| one.port.to_string())));
        let is_target =
            ports(service).iter().any(|one| one.target_port.as_ref().is_some_and(|it| it.int_val == number));
        let note = if is_target { format!(" ({number} is its targetPort)") } else { String::new() };
        steps.problem(object.clone(), format!("has no port {number}"));
        let cause = Cause::new(format!("{object} has no port {number}, only {offered}{note}."));
        return Verdict::Broken(cause.advise("Connect to one of the Service's ports, or add this port to the Service"));
    }
    let pods = service::selected(snapshot, service).unwrap_or_default();
    let ready = pods.iter().find(|pod| is_ready(pod));
    if let (Some(pod), Some(one)) = (ready, ports(&used).first())
        && let Some(target) = port::target(one, pod)
        && let Some(cause) =
            network_policy::blocked(snapshot, (subject.pod, pod), &object, (target, port::protocol(one)), steps)
    {
        return Verdict::Broken(cause);
    }
    let cause = service::inside(snapshot, &used, steps).or_else(|| match fault {
        Some(Fault::ServerError) => super::running::explain(snapshot, ready?, steps),
        _ => None,
    });
    let created = service.meta().creation_timestamp.as_ref().map_or(0, |time| time.seconds);
    match (cause, ready) {
        (None, Some(pod)) => Verdict::WorksSince(ready_since(pod).max(created)),
        (cause, _) => cause.into(),
    }
}

/// The address is not that of an existing Service.
fn direct(subject: Subject<'_>, address: &Address, steps: &mut Steps) -> Option<Cause> {
    let (snapshot, namespace, host) = (subject.snapshot, subject.namespace(), &address.host);
    if address.ip().is_none() {
        return if host.contains('.') {
            network_policy::blocked_outside(snapshot, subject.pod, address, steps)
        } else {
            None
        };
    }
    let pods = snapshot.list::<Pod>(namespace)?;
    if let Some(pod) =
        pods.into_iter().find(|pod| is_live(pod) && !spec(pod).host_network && status(pod).pod_ip == *host)
    {
        let (object, port) = (ObjectRef::of(&**pod), address.port?);
        return network_policy::blocked(snapshot, (subject.pod, pod), &object, (port, "TCP"), steps).or_else(|| {
            let listeners = Listeners::of(snapshot, pod, "TCP").filter(|listeners| !listeners.accepts(port))?;
            let state = if listeners.has(port) { "listens only on 127.0.0.1".to_owned() } else { listeners.summary() };
            steps.problem(object.clone(), &state);
            Some(Cause::new(format!("{object} is not accepting connections on port {port}: it {state}.")))
        });
    }
    let had_address = |old: &Service| old.spec.as_ref().is_some_and(|spec| spec.cluster_ip == *host);
    let Some(old) = deleted::objects::<Service>(snapshot, namespace).into_iter().find(had_address) else {
        return network_policy::blocked_outside(snapshot, subject.pod, address, steps);
    };
    let object = ObjectRef::of(&old);
    if snapshot.get::<Service>(namespace, &object.name).is_absent() {
        steps.problem(object.clone(), ABSENT);
        return Some(Cause::new(format!("{host} was the address of {object}, which no longer exists.")));
    }
    steps.problem(object.clone(), "was recreated with a different address");
    let cause = Cause::new(format!("{host} is the old address of {object}, which was deleted and recreated."));
    Some(
        cause
            .with([outdated::remedy(subject.pod)])
            .advise("If the address is hard-coded in the configuration, use the Service's name instead"),
    )
}
