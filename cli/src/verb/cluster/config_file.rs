//! Reads the subset of kind's configuration file that has an equivalent, and rejects the rest.

use std::{collections::BTreeMap, net::IpAddr};

use anyhow::{Context as _, Result, bail, ensure};
use process_runtime::ports_and_paths::DATA_DIR;
use serde::Deserialize;

use super::{
    extras::{Extras, PortMapping, parse_volume},
    plan::{MASTERS_MAX, NODES_MAX},
};

const API_VERSION: &str = "kind.x-k8s.io/v1alpha4";
/// Prefixes of unsupported fields, and what to do instead.
const EQUIVALENTS: [(&str, &str); 5] = [
    ("containerdConfigPatches", "pass `-- --registry-mirror REGISTRY=URL`, and mount CAs in /etc/forestay/certs.d"),
    ("kubeadmConfigPatches", "use `labels` for node labels, and pass other flags after `--`"),
    ("featureGates", "remove it, because Forestay has no feature gates"),
    ("runtimeConfig", "remove it, because Forestay serves a fixed set of API versions"),
    ("image", "remove it, and pass a Forestay image with --image"),
];

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct ConfigFile {
    #[serde(rename = "kind")]
    _kind: String,
    #[serde(rename = "apiVersion")]
    _api_version: String,
    pub name: Option<String>,
    pub networking: Networking,
    nodes: Vec<Node>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Networking {
    pub api_server_address: Option<IpAddr>,
    pub api_server_port: u16,
    pod_subnet: Option<String>,
    service_subnet: Option<String>,
    kube_proxy_mode: Option<String>,
    ip_family: Option<String>,
    #[serde(rename = "disableDefaultCNI")]
    disable_default_cni: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Node {
    role: Role,
    labels: BTreeMap<String, serde_json::Value>,
    extra_mounts: Vec<Mount>,
    extra_port_mappings: Vec<Port>,
}

#[derive(Debug, Default, Deserialize, PartialEq)]
#[serde(rename_all = "kebab-case")]
enum Role {
    #[default]
    ControlPlane,
    Worker,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Mount {
    host_path: String,
    container_path: String,
    read_only: bool,
    selinux_relabel: bool,
    propagation: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Port {
    container_port: u16,
    host_port: u16,
    listen_address: Option<IpAddr>,
    protocol: Option<String>,
}

impl ConfigFile {
    pub fn parse(text: &str, source: &str) -> Result<Self> {
        let value = user_files::documents::parse_single(text, source)?.context("the file is empty")?.value;
        let is_cluster = value["kind"] == "Cluster" && value["apiVersion"] == API_VERSION;
        ensure!(is_cluster, "the file must have `kind: Cluster` and `apiVersion: {API_VERSION}`");
        let objects = value["nodes"].as_array().into_iter().flatten().chain([&value]);
        for field in objects.filter_map(|object| object.as_object()).flat_map(|fields| fields.keys()) {
            if let Some((_, remedy)) = EQUIVALENTS.iter().find(|(prefix, _)| field.starts_with(*prefix)) {
                bail!("{field} is not supported: {remedy}");
            }
        }
        let mut file: Self = serde_json::from_value(value)?;
        let Networking { ip_family, disable_default_cni, .. } = &file.networking;
        ensure!(ip_family.as_deref().is_none_or(|family| family == "ipv4"), "networking.ipFamily must be ipv4");
        ensure!(
            !*disable_default_cni,
            "remove networking.disableDefaultCNI; the built-in network enforces NetworkPolicies"
        );
        if file.nodes.is_empty() {
            file.nodes.push(Node::default());
        }
        let (masters, nodes) = file.size();
        ensure!(
            (1..=MASTERS_MAX).contains(&masters) && nodes <= Some(NODES_MAX),
            "nodes must have 1 to {MASTERS_MAX} control-plane entries and at most {NODES_MAX} workers"
        );
        Ok(file)
    }

    /// The equivalent of `--masters` and `--nodes`.
    pub fn of_size(masters: u8, nodes: Option<u8>) -> Self {
        let workers = (0..nodes.unwrap_or(0)).map(|_| Node { role: Role::Worker, ..Node::default() });
        Self { nodes: (0..masters).map(|_| Node::default()).chain(workers).collect(), ..Self::default() }
    }

    pub fn size(&self) -> (u8, Option<u8>) {
        let count =
            |role: Role| u8::try_from(self.nodes.iter().filter(|node| node.role == role).count()).unwrap_or(u8::MAX);
        (count(Role::ControlPlane), Some(count(Role::Worker)).filter(|count| *count > 0))
    }

    /// One entry per machine, masters first. Separate masters run no pods, so the first node takes their ports and labels.
    pub fn extras(&self) -> Result<Vec<Extras>> {
        let (masters, mut workers): (Vec<&Node>, Vec<&Node>) =
            self.nodes.iter().partition(|node| node.role == Role::ControlPlane);
        let mut machines = Vec::new();
        if self.nodes.len() > 1 {
            for master in &masters {
                machines.push(self.machine(master, &[])?);
            }
        }
        let mut merged = masters.clone();
        let first = if workers.is_empty() {
            *masters.first().context("the cluster has no master")?
        } else {
            merged.push(workers[0]);
            workers.remove(0)
        };
        machines.push(self.machine(first, &merged)?);
        for worker in workers {
            machines.push(self.machine(worker, &[worker])?);
        }
        Ok(machines)
    }

    /// A machine with the mounts of `own`, and the ports and labels of `served`.
    fn machine(&self, own: &Node, served: &[&Node]) -> Result<Extras> {
        let labels: BTreeMap<_, _> = served.iter().flat_map(|node| &node.labels).collect();
        let labels: Vec<String> =
            labels.iter().map(|(key, value)| format!("{key}={}", value.to_string().trim_matches('"'))).collect();
        let flags = [
            ("pod-cidr", self.networking.pod_subnet.clone()),
            ("service-cidr", self.networking.service_subnet.clone()),
            ("proxy-mode", self.networking.kube_proxy_mode.clone().filter(|_| !served.is_empty())),
            ("node-labels", Some(labels.join(",")).filter(|labels| !labels.is_empty())),
        ];
        let ports = served.iter().flat_map(|node| &node.extra_port_mappings).map(|port| {
            PortMapping::new(
                port.listen_address,
                port.host_port,
                port.container_port,
                port.protocol.as_deref().unwrap_or("tcp"),
            )
        });
        Ok(Extras {
            binds: own
                .extra_mounts
                .iter()
                .map(Mount::bind)
                .collect::<Result<Vec<_>>>()
                .context("invalid extraMounts")?,
            ports: ports.collect::<Result<Vec<_>>>().context("invalid extraPortMappings")?,
            env: Vec::new(),
            flags: flags
                .into_iter()
                .filter_map(|(name, value)| value.map(|value| format!("--{name}={value}")))
                .collect(),
        })
    }
}

impl Mount {
    fn bind(&self) -> Result<String> {
        let propagation = match self.propagation.as_str() {
            "" | "None" => "",
            "HostToContainer" => ",rslave",
            "Bidirectional" => ",rshared",
            other => bail!("propagation must be None, HostToContainer or Bidirectional, not {other:?}"),
        };
        let (mode, label) = (if self.read_only { "ro" } else { "rw" }, if self.selinux_relabel { ",Z" } else { "" });
        // The kubelet reads registry logins from the data directory.
        let target = match self.container_path.as_str() {
            "/var/lib/kubelet/config.json" => format!("{DATA_DIR}/kubelet/config.json"),
            other => other.to_owned(),
        };
        parse_volume(&format!("{}:{target}:{mode}{label}{propagation}", self.host_path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn extras(body: &str) -> Result<Vec<Extras>> {
        ConfigFile::parse(&format!("kind: Cluster\napiVersion: {API_VERSION}\n{body}"), "file")?.extras()
    }

    #[test]
    fn the_first_node_takes_the_ports_and_labels_of_masters() {
        let master = "{labels: {a: true}, extraPortMappings: [{containerPort: 1}], extraMounts: [{hostPath: /a, containerPath: /b}]}";
        let machines =
            extras(&format!("nodes: [{{role: worker, labels: {{b: c}}}}, {master}, {{role: worker}}]")).unwrap();
        assert_eq!(machines[0], Extras { binds: vec!["/a:/b:rw".into()], ..Extras::default() });
        assert_eq!(machines[1].flags, ["--node-labels=a=true,b=c"]);
        assert_eq!(machines[1].ports.len(), 1);
        assert_eq!(machines[2], Extras::default());
        assert_eq!([extras("").unwrap().len(), extras("nodes: [{}, {}, {}]").unwrap().len()], [1, 4]);
    }

    #[test]
    fn registry_logins_are_mounted_where_the_kubelet_reads_them() {
        let machines = extras("nodes: [{extraMounts: [{hostPath: /a, containerPath: /var/lib/kubelet/config.json}]}]");
        assert_eq!(machines.unwrap()[0].binds, ["/a:/var/lib/forestay/kubelet/config.json:rw"]);
    }

    #[test]
    fn fuzzed_input_does_not_panic() {
        let samples = [
            "nodes:\n- extraPortMappings: [{containerPort: 80}]\n- role: worker\n",
            "name: a\n",
            "8080:80/udp",
            "a:/b:ro",
        ];
        fuzzing::fuzz(&samples, &["- role: worker\n", ":", "/", "0"], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            extras(&text).is_ok() || super::super::extras::parse_port(&text).is_ok() || parse_volume(&text).is_ok()
        });
    }

    #[test]
    fn unsupported_fields_are_rejected() {
        for (body, expected) in [
            ("containerdConfigPatches: []", "--registry-mirror"),
            ("nodes: [{image: i}]", "--image"),
            ("nodes: [{role: worker}]", "control-plane"),
            ("networking: {typo: 1}", "typo"),
        ] {
            assert!(extras(body).unwrap_err().to_string().contains(expected), "{body}");
        }
    }
}
