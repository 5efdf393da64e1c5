//! The containers of a cluster, and how Docker's labels describe them. Pure.

use std::{
    collections::{BTreeMap, HashMap},
    net::{IpAddr, Ipv4Addr},
};

use bollard::models::{
    ContainerCreateBody, ContainerSummary, ContainerSummaryStateEnum, HostConfig, Mount, MountType, MountVolumeOptions,
    PortBinding, RestartPolicy, RestartPolicyNameEnum,
};
use process_runtime::ports_and_paths::DATA_DIR;
use serde::{Deserialize, Serialize};

use super::extras::{Extras, PortMapping};

/// On a cluster's containers, volumes and network. Its value is the cluster's name.
pub const CLUSTER_LABEL: &str = "dev.forestay.cluster";
/// On a container. Its value is the [`Machine`] as JSON.
const MACHINE_LABEL: &str = "dev.forestay.machine";
pub const MASTERS_MAX: u8 = 5;
pub const NODES_MAX: u8 = 100;
pub const API_PORT: u16 = 6443;
pub const HTTP_PORT: u16 = 80;
pub const HTTPS_PORT: u16 = 443;
/// Longer than the image's init process waits for Forestay and the pods.
const STOP_SECONDS: i64 = 45;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Master and node in one process.
    Up,
    Master,
    Node,
}

/// One container, with its volume.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Machine {
    pub role: Role,
    /// The name of the container, the volume and the Node.
    pub name: String,
    /// Maps ports of the container to ports of the host.
    pub ports: BTreeMap<u16, u16>,
    /// The host's address for these ports, if it is not 127.0.0.1.
    #[serde(default)]
    pub address: Option<IpAddr>,
    #[serde(skip)]
    pub is_running: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    pub name: String,
    /// Never empty. Masters come first.
    pub machines: Vec<Machine>,
}

/// The name of the cluster's Docker network and of its kubeconfig entries.
pub fn qualified(cluster: &str) -> String {
    format!("forestay-{cluster}")
}

pub fn labels(cluster: &str) -> HashMap<String, String> {
    [(CLUSTER_LABEL.to_owned(), cluster.to_owned())].into()
}

impl Topology {
    /// Has one master per API port. The first machine that runs pods publishes `node_ports`.
    pub fn new(name: &str, api_ports: &[u16], nodes: Option<u8>, node_ports: &[(u16, u16)]) -> Self {
        let machine = |role, suffix: String, api_port: Option<u16>| Machine {
            role,
            name: qualified(name) + &suffix,
            ports: api_port.map(|port| (API_PORT, port)).into_iter().collect(),
            address: None,
            is_running: false,
        };
        let mut machines = Vec::new();
        if let (&[port], None) = (api_ports, nodes) {
            machines.push(machine(Role::Up, String::new(), Some(port)));
        } else {
            let masters = (1..).zip(api_ports);
            machines.extend(masters.map(|(n, &port)| machine(Role::Master, format!("-master-{n}"), Some(port))));
            machines.extend((1..=nodes.unwrap_or(1)).map(|n| machine(Role::Node, format!("-node-{n}"), None)));
        }
        if let Some(node) = machines.iter_mut().find(|machine| machine.role != Role::Master) {
            node.ports.extend(node_ports.iter().copied());
        }
        Self { name: name.to_owned(), machines }
    }

    /// Groups containers into clusters.
    pub fn from_containers(containers: &[ContainerSummary]) -> Vec<Self> {
        let parsed = containers.iter().filter_map(|container| {
            let labels = container.labels.as_ref()?;
            let is_running = container.state == Some(ContainerSummaryStateEnum::RUNNING);
            let machine = Machine { is_running, ..serde_json::from_str(labels.get(MACHINE_LABEL)?).ok()? };
            Some((labels.get(CLUSTER_LABEL)?, machine))
        });
        let mut parsed: Vec<_> = parsed.collect();
        parsed.sort();
        let clusters = parsed.chunk_by(|one, other| one.0 == other.0).map(|members| Self {
            name: members[0].0.clone(),
            machines: members.iter().map(|(_, machine)| machine.clone()).collect(),
        });
        clusters.collect()
    }

    pub fn first(&self) -> &Machine {
        &self.machines[0]
    }

    pub fn masters(&self) -> impl Iterator<Item = &Machine> {
        self.machines.iter().filter(|machine| machine.role != Role::Node)
    }

    pub fn nodes(&self) -> impl Iterator<Item = &Machine> {
        self.machines.iter().filter(|machine| machine.role != Role::Master)
    }

    /// The host's ports at which a port of the containers is published.
    pub fn published(&self, port: u16) -> impl Iterator<Item = u16> {
        self.machines.iter().filter_map(move |machine| machine.ports.get(&port).copied())
    }

    /// The host of the published ports, as in a URL. `daemon` is the host of a remote Docker daemon.
    pub fn host(&self, daemon: Option<String>) -> String {
        match self.first().address.filter(|address| !address.is_unspecified()) {
            Some(IpAddr::V4(address)) => address.to_string(),
            Some(IpAddr::V6(address)) => format!("[{address}]"),
            None if daemon.is_none() && matches!(self.first().address, Some(IpAddr::V6(_))) => "[::1]".to_owned(),
            None => daemon.unwrap_or_else(|| Ipv4Addr::LOCALHOST.to_string()),
        }
    }

    pub fn status(&self) -> String {
        match self.machines.iter().filter(|machine| machine.is_running).count() {
            0 => "Stopped".to_owned(),
            // literal: the state of containers in Docker, not a pod phase
            running if running == self.machines.len() => "Running".to_owned(),
            running => format!("{running}/{} running", self.machines.len()),
        }
    }

    /// Every machine except the first needs a join token.
    pub fn container(
        &self,
        machine: &Machine,
        image: &str,
        token: Option<&str>,
        extras: &Extras,
    ) -> ContainerCreateBody {
        let first = self.first().name.as_str();
        let command: &[&str] = match machine.role {
            Role::Up => &["up"],
            Role::Master if token.is_none() => &["master", "--init"],
            Role::Master => &["master", "--join", first],
            Role::Node => &["node", "--join", first],
        };
        let mut env: Vec<String> = token.iter().map(|token| format!("FORESTAY_TOKEN={token}")).collect();
        if machine.role != Role::Up {
            let masters: Vec<&str> = self.masters().map(|master| master.name.as_str()).collect();
            env.push(format!("MASTER_HOSTS={}", masters.join(" ")));
        }
        env.extend(extras.env.iter().cloned());
        let own = machine.ports.iter().map(|(port, &host_port)| PortMapping {
            address: None,
            host_port,
            target: format!("{port}/tcp"),
        });
        let own = own.filter(|own| extras.ports.iter().all(|extra| extra.target != own.target));
        let mut bindings: HashMap<String, Option<Vec<PortBinding>>> = HashMap::new();
        for PortMapping { address, host_port, target } in own.chain(extras.ports.iter().cloned()) {
            let address = address.or(machine.address).unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
            let binding = PortBinding { host_ip: Some(address.to_string()), host_port: Some(host_port.to_string()) };
            bindings.entry(target).or_default().get_or_insert_default().push(binding);
        }
        let mut labels = labels(&self.name);
        let volume = Mount {
            typ: Some(MountType::VOLUME),
            source: Some(machine.name.clone()),
            target: Some(DATA_DIR.to_owned()),
            volume_options: Some(MountVolumeOptions { labels: Some(labels.clone()), ..Default::default() }),
            ..Default::default()
        };
        labels.insert(MACHINE_LABEL.to_owned(), serde_json::json!(machine).to_string());
        let restart = RestartPolicy { name: Some(RestartPolicyNameEnum::UNLESS_STOPPED), maximum_retry_count: None };
        ContainerCreateBody {
            hostname: Some(machine.name.clone()),
            image: Some(image.to_owned()),
            cmd: Some(command.iter().map(|&word| word.to_owned()).chain(extras.flags.iter().cloned()).collect()),
            env: Some(env),
            labels: Some(labels),
            exposed_ports: Some(bindings.keys().cloned().collect()),
            stop_timeout: Some(STOP_SECONDS),
            host_config: Some(HostConfig {
                privileged: Some(true),
                // The daemon may add an init process by default, but the image's must be PID 1.
                init: Some(false),
                binds: Some(extras.binds.clone()),
                network_mode: Some(qualified(&self.name)),
                mounts: Some(vec![volume]),
                port_bindings: Some(bindings),
                restart_policy: Some(restart),
                ..Default::default()
            }),
            ..Default::default()
        }
    }
}

/// Asks for less than `--privileged`, which older Docker versions cannot grant if they lack `CAP_SYS_RESOURCE`.
pub fn without_sys_resource(mut container: ContainerCreateBody) -> ContainerCreateBody {
    let list = |words: &[&str]| Some(words.iter().map(|&word| word.to_owned()).collect());
    container.host_config = container.host_config.map(|host| HostConfig {
        privileged: Some(false),
        cap_add: list(&["ALL"]),
        cap_drop: list(&["SYS_RESOURCE"]),
        security_opt: list(&["seccomp=unconfined", "apparmor=unconfined"]),
        device_cgroup_rules: list(&["a *:* rwm"]),
        masked_paths: list(&[]),
        readonly_paths: list(&[]),
        ..host
    });
    container
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_restore_the_topology() {
        let clusters =
            [Topology::new("a", &[1], None, &[(80, 8)]), Topology::new("b", &[2, 3, 4], Some(2), &[(80, 9)])];
        let mut containers = vec![ContainerSummary::default()];
        for cluster in &clusters {
            let labels =
                cluster.machines.iter().map(|machine| cluster.container(machine, "i", None, &Extras::default()).labels);
            containers.extend(labels.map(|labels| ContainerSummary { labels, ..Default::default() }));
        }
        containers.reverse();
        assert_eq!(Topology::from_containers(&containers), clusters);
        containers[0].state = Some(ContainerSummaryStateEnum::RUNNING);
        let statuses: Vec<_> = Topology::from_containers(&containers).iter().map(Topology::status).collect();
        assert_eq!(statuses, ["Stopped", "1/5 running"]);
    }

    #[test]
    fn one_node_publishes_the_gateway_and_all_ports_are_on_loopback() {
        let cluster = Topology::new("a", &[2, 3], Some(2), &[(80, 9)]);
        let ports = cluster.machines.iter().flat_map(|machine| {
            let bindings =
                cluster.container(machine, "i", None, &Extras::default()).host_config.unwrap().port_bindings.unwrap();
            bindings.into_iter().map(move |(inner, outer)| {
                let outer = outer.unwrap().remove(0);
                format!("{} {}:{}:{inner}", machine.name, outer.host_ip.unwrap(), outer.host_port.unwrap())
            })
        });
        let expected = [
            "forestay-a-master-1 127.0.0.1:2:6443/tcp",
            "forestay-a-master-2 127.0.0.1:3:6443/tcp",
            "forestay-a-node-1 127.0.0.1:9:80/tcp",
        ];
        assert_eq!(ports.collect::<Vec<_>>(), expected);
    }
}
