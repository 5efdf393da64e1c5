//! Host ports: ports of the node that are forwarded to a pod. Pure.

use std::{
    collections::BTreeMap,
    fmt,
    net::{IpAddr, SocketAddr},
};

use proto::k8s::core::v1::{ContainerPort, PodSpec};

/// A protocol, port and address of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostPort {
    pub protocol: &'static str,
    pub port: u16,
    /// None means all addresses of the node.
    pub address: Option<IpAddr>,
}

/// The host ports of a pod, and the pod ports they are forwarded to.
pub type PodPorts = BTreeMap<HostPort, SocketAddr>;

impl HostPort {
    fn is_of_family(&self, ip: IpAddr) -> bool {
        self.address.is_none_or(|address| address.is_ipv4() == ip.is_ipv4())
    }

    fn conflicts_with(&self, other: &Self) -> bool {
        let is_same_address = self.address.is_none() || other.address.is_none() || self.address == other.address;
        is_same_address && (self.protocol, self.port) == (other.protocol, other.port)
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{}", self.port, self.protocol.to_uppercase())
    }
}

/// The host ports of a pod with the address `ip`, and the pod ports they are forwarded to. Those at an address of the other
/// IP family lead to the pod's address of that family.
pub fn of_pod(spec: &PodSpec, ip: IpAddr) -> PodPorts {
    let number = |port: i32| u16::try_from(port).ok().filter(|port| *port > 0);
    let forward = |port: &ContainerPort| {
        let protocol = match port.protocol.as_str() {
            "" | "TCP" => "tcp",
            "UDP" => "udp",
            "SCTP" => "sctp",
            _ => return None,
        };
        let address = host_ip(port).ok()?;
        let host_port = HostPort { protocol, port: number(port.host_port)?, address };
        host_port.is_of_family(ip).then_some((host_port, SocketAddr::new(ip, number(port.container_port)?)))
    };
    forwarded(spec).filter_map(forward).collect()
}

/// The API takes any text as a `hostIP`, and a mistake in 127.0.0.1 must not open the port at all addresses.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
#[error("hostIP {0:?} is not an IP address: correct it, or omit it to use all of the node's addresses")]
pub struct InvalidHostIp(String);

/// # Errors
/// A host port of the pod cannot be opened as it is meant.
pub fn check(spec: &PodSpec) -> Result<(), InvalidHostIp> {
    forwarded(spec).try_for_each(|port| host_ip(port).map(drop))
}

/// Sidecars can have host ports, too. Pods in the host's network use its ports directly.
pub fn forwarded(spec: &PodSpec) -> impl Iterator<Item = &ContainerPort> {
    let containers = spec.containers.iter().chain(&spec.init_containers).filter(|_| !spec.host_network);
    containers.flat_map(|container| &container.ports).filter(|port| port.host_port > 0)
}

/// None: all addresses.
fn host_ip(port: &ContainerPort) -> Result<Option<IpAddr>, InvalidHostIp> {
    if port.host_ip.is_empty() {
        return Ok(None);
    }
    let address: IpAddr = port.host_ip.parse().map_err(|_| InvalidHostIp(port.host_ip.clone()))?;
    Ok((!address.is_unspecified()).then_some(address))
}

/// Host ports as the label of a sandbox: "tcp/*/8080=80,udp/10.0.0.1/53=5353".
pub fn to_label(ports: &PodPorts) -> String {
    let line = |(port, to): (&HostPort, &SocketAddr)| {
        let address = port.address.map_or_else(|| "*".to_owned(), |address| address.to_string());
        format!("{}/{address}/{}={}", port.protocol, port.port, to.port())
    };
    ports.iter().map(line).collect::<Vec<_>>().join(",")
}

/// The host ports in the label of a sandbox with the address `ip`.
pub fn of_label(label: &str, ip: IpAddr) -> PodPorts {
    let port = |text: &str| {
        let (host, to) = text.split_once('=')?;
        let mut parts = host.split('/');
        let protocol = ["tcp", "udp", "sctp"].into_iter().find(|known| parts.clone().next() == Some(*known))?;
        let (address, port) = (parts.nth(1)?, parts.next()?);
        let address = if address == "*" { None } else { Some(address.parse().ok()?) };
        let port = HostPort { protocol, port: port.parse().ok()?, address };
        port.is_of_family(ip).then_some((port, SocketAddr::new(ip, to.parse().ok()?)))
    };
    label.split(',').filter_map(port).collect()
}

/// Two pods want the same host port.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
#[error("host port {0} is already in use by another pod on this node")]
pub struct PortConflict(HostPort);

/// Host ports of all pods of the node, by pod uid.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostPorts(BTreeMap<String, PodPorts>);

impl HostPorts {
    /// Replaces the host ports of a pod. True if that changes anything.
    ///
    /// # Errors
    /// Another pod has one of the ports.
    pub fn open(&mut self, uid: &str, ports: PodPorts) -> Result<bool, PortConflict> {
        if ports.is_empty() {
            return Ok(self.close(uid));
        }
        let others = self.0.iter().filter(|(other, _)| *other != uid).flat_map(|(_, used)| used.keys());
        for used in others {
            if let Some(conflict) = ports.keys().find(|port| port.conflicts_with(used)) {
                return Err(PortConflict(*conflict));
            }
        }
        Ok(self.0.insert(uid.to_owned(), ports.clone()) != Some(ports))
    }

    /// Removes the host ports of a pod. True if it had any.
    pub fn close(&mut self, uid: &str) -> bool {
        self.0.remove(uid).is_some()
    }

    /// All host ports with the pod ports they are forwarded to.
    pub fn iter(&self) -> impl Iterator<Item = (&HostPort, &SocketAddr)> {
        self.0.values().flatten()
    }
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{Container, ContainerPort};

    use super::*;

    fn port(host: i32, container: i32, protocol: &str, address: &str) -> ContainerPort {
        ContainerPort {
            host_port: host,
            container_port: container,
            protocol: protocol.into(),
            host_ip: address.into(),
            ..ContainerPort::default()
        }
    }

    fn pod(ports: Vec<ContainerPort>) -> PodSpec {
        PodSpec { containers: vec![Container { ports, ..Container::default() }], ..PodSpec::default() }
    }

    fn of(spec: &PodSpec) -> PodPorts {
        of_pod(spec, [10, 244, 0, 5].into())
    }

    #[test]
    fn host_ports_are_forwarded_to_container_ports() {
        let mut spec = pod(vec![port(8080, 80, "", ""), port(0, 81, "TCP", ""), port(53, 5353, "UDP", "10.0.0.1")]);
        let mut ports = HostPorts::default();
        assert_eq!(ports.open("a", of(&spec)), Ok(true));
        assert_eq!(ports.open("a", of(&spec)), Ok(false));
        let leads: Vec<String> = ports.iter().map(|(port, to)| format!("{port} {:?} {to}", port.address)).collect();
        assert_eq!(leads, ["8080/TCP None 10.244.0.5:80", "53/UDP Some(10.0.0.1) 10.244.0.5:5353"]);
        spec.host_network = true;
        assert!(of(&spec).is_empty());
        assert!(ports.close("a") && !ports.close("a"));
        assert_eq!(ports, HostPorts::default());
    }

    #[test]
    fn host_ports_are_read_back_from_a_label() {
        let spec = pod(vec![port(8080, 80, "", ""), port(53, 5353, "UDP", "10.0.0.1")]);
        let label = to_label(&of(&spec));
        assert_eq!(label, "tcp/*/8080=80,udp/10.0.0.1/53=5353");
        assert_eq!(of_label(&label, [10, 244, 0, 5].into()), of(&spec));
        assert!(of_label("", [10, 244, 0, 5].into()).is_empty());
    }

    #[test]
    fn a_pod_of_both_families_has_its_host_ports_in_both() {
        let spec =
            pod(vec![port(8080, 80, "", ""), port(53, 5353, "UDP", "10.0.0.1"), port(54, 5353, "UDP", "fd00::1")]);
        let ips: [IpAddr; 2] = [[10, 244, 0, 5].into(), "fd00:244::5".parse().unwrap()];
        let leads = |ports: &PodPorts| ports.iter().map(|(port, to)| format!("{port} {to}")).collect::<Vec<_>>();
        assert_eq!(leads(&of_pod(&spec, ips[0])), ["8080/TCP 10.244.0.5:80", "53/UDP 10.244.0.5:5353"]);
        assert_eq!(leads(&of_pod(&spec, ips[1])), ["8080/TCP [fd00:244::5]:80", "54/UDP [fd00:244::5]:5353"]);
        // One label has all of them.
        let label = to_label(&ips.into_iter().flat_map(|ip| of_pod(&spec, ip)).collect());
        assert_eq!(label, "tcp/*/8080=80,udp/10.0.0.1/53=5353,udp/fd00::1/54=5353");
        assert!(ips.into_iter().all(|ip| of_label(&label, ip) == of_pod(&spec, ip)));
    }

    #[test]
    fn a_host_port_belongs_to_one_pod() {
        let mut ports = HostPorts::default();
        ports.open("a", of(&pod(vec![port(8080, 80, "", "10.0.0.1")]))).unwrap();
        assert!(ports.open("b", of(&pod(vec![port(8080, 80, "", "10.0.0.2")]))).is_ok());
        let refused = ports.open("c", of(&pod(vec![port(8080, 80, "", "")]))).unwrap_err().to_string();
        assert_eq!(refused, "host port 8080/TCP is already in use by another pod on this node");
        assert!(ports.open("c", of(&pod(vec![port(8080, 80, "UDP", "")]))).is_ok());
    }
}
