//! Network configurations of CNI, the requests to their plugins, and their results. Pure.

use std::net::IpAddr;

use ipnet::IpNet;
use kubelet_host::cgroup;
use objects::{ip_family::Cidrs, resources::Amount};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::SandboxConfig;

pub const INTERFACE: &str = "eth0";
/// The versions of the specification that the kubelet follows, oldest first.
const VERSIONS: [&str; 7] = ["0.1.0", "0.2.0", "0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0"];

/// A chain of plugins.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct NetworkConfig {
    pub name: String,
    pub cni_version: String,
    pub plugins: Vec<Map<String, Value>>,
}

impl NetworkConfig {
    /// Reads a list, or the configuration of a single plugin.
    pub(crate) fn parse(text: &[u8]) -> Result<Self, String> {
        let file: Map<String, Value> = serde_json::from_slice(text).map_err(|error| error.to_string())?;
        let name = file.get("name").and_then(Value::as_str).filter(|name| !name.is_empty());
        let name = name.ok_or("\"name\" is missing")?.to_owned();
        let more = file.get("cniVersions").and_then(Value::as_array).into_iter().flatten();
        let named: Vec<&str> =
            more.chain(file.get("cniVersion")).filter_map(Value::as_str).filter(|it| !it.is_empty()).collect();
        let version =
            if named.is_empty() { Some(VERSIONS[0]) } else { VERSIONS.into_iter().rfind(|it| named.contains(it)) };
        let version = version
            .ok_or_else(|| format!("cniVersion {named:?} is not supported: use one of {}", VERSIONS.join(", ")))?;
        let plugins = match file.get("plugins") {
            Some(plugins) => Vec::deserialize(plugins).map_err(|error| format!("\"plugins\": {error}"))?,
            None => vec![file.clone()],
        };
        if plugins.is_empty() {
            return Err("\"plugins\" is empty".to_owned());
        }
        if let Some(name) = plugins.iter().map(program).find(|name| name.is_empty() || name.contains('/')) {
            return Err(format!("invalid \"type\" {name:?}: specify a plugin's file name"));
        }
        Ok(Self { name, cni_version: version.to_owned(), plugins })
    }

    pub fn is_at_least(&self, version: &str) -> bool {
        VERSIONS.iter().skip_while(|known| **known != version).any(|known| *known == self.cni_version)
    }

    /// What a plugin reads. It gets those of `arguments` that it names as its capabilities.
    pub fn request(
        &self,
        plugin: &Map<String, Value>,
        arguments: &Map<String, Value>,
        previous: Option<&Value>,
    ) -> Value {
        let mut request = plugin.clone();
        request.insert("name".into(), json!(self.name));
        request.insert("cniVersion".into(), json!(self.cni_version));
        request.extend(previous.map(|result| ("prevResult".to_owned(), result.clone())));
        let is_wanted = |(name, _): &(String, Value)| plugin.get("capabilities").is_some_and(|has| has[name] == true);
        let wanted: Map<String, Value> = arguments.clone().into_iter().filter(is_wanted).collect();
        request.extend((!wanted.is_empty()).then(|| ("runtimeConfig".to_owned(), wanted.into())));
        request.into()
    }
}

/// The file name of a plugin.
pub fn program(plugin: &Map<String, Value>) -> &str {
    plugin.get("type").and_then(Value::as_str).unwrap_or_default()
}

/// `CNI_ARGS`, as containerd sets it.
pub fn pod_arguments(id: &str, config: &SandboxConfig) -> String {
    let pod = &config.pod;
    format!(
        "IgnoreUnknown=1;K8S_POD_NAMESPACE={};K8S_POD_NAME={};K8S_POD_INFRA_CONTAINER_ID={id};K8S_POD_UID={}",
        pod.namespace, pod.name, pod.uid
    )
}

/// The arguments of capabilities, by their names.
pub(crate) fn capability_arguments(
    config: &SandboxConfig,
    pod_cidr: Option<Cidrs>,
) -> Result<Map<String, Value>, String> {
    let mut arguments = Map::new();
    arguments.insert("io.kubernetes.cri.pod-annotations".into(), json!(config.annotations));
    arguments.insert("cgroupPath".into(), json!(cgroup::path(&config.cgroup_parent)));
    if let Some(cidrs) = pod_cidr {
        arguments.insert("ipRanges".into(), cidrs.iter().map(|net| json!([{"subnet": net.to_string()}])).collect());
    }
    if !config.port_mappings.is_empty() {
        let ports = config.port_mappings.iter().map(|port| {
            json!({"hostPort": port.host_port, "containerPort": port.container_port, "protocol": port.protocol, "hostIP": port.host_ip})
        });
        arguments.insert("portMappings".into(), ports.collect());
    }
    let mut bandwidth = Map::new();
    for direction in ["ingress", "egress"] {
        let key = format!("kubernetes.io/{direction}-bandwidth");
        let Some(text) = config.annotations.get(&key) else { continue };
        let rate = Amount::parse(text).map(|rate| rate.value()).filter(|rate| (1000..=10_i64.pow(15)).contains(rate));
        let rate = rate.ok_or_else(|| {
            format!("annotation {key}: invalid value {text:?}: specify a rate in bits per second, from 1k to 1P")
        })?;
        bandwidth.insert(format!("{direction}Rate"), json!(rate));
        bandwidth.insert(format!("{direction}Burst"), json!(u32::MAX));
    }
    arguments.extend((!bandwidth.is_empty()).then(|| ("bandwidth".to_owned(), bandwidth.into())));
    Ok(arguments)
}

/// The addresses of the pod's interface in the result of a chain.
pub fn addresses(result: &Value) -> Vec<IpAddr> {
    let is_of_pod = |ip: &&Value| {
        let interface =
            ip["interface"].as_u64().and_then(|index| result["interfaces"].get(usize::try_from(index).ok()?));
        interface.is_none_or(|interface| interface["name"] == INTERFACE)
    };
    let listed = result["ips"].as_array().into_iter().flatten().filter(is_of_pod).map(|ip| &ip["address"]);
    // Before version 0.3.0.
    let texts = listed.chain([&result["ip4"]["ip"], &result["ip6"]["ip"]]).filter_map(Value::as_str);
    texts.filter_map(|text| text.parse::<IpNet>().ok()).map(|net| net.addr()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: &str = r#"{"name": "n", "cniVersion": "0.4.0", "cniVersions": ["1.0.0", "9.0.0"], "plugins": [
        {"type": "bridge"}, {"type": "bandwidth", "capabilities": {"bandwidth": true, "cgroupPath": false}}]}"#;
    const RESULT: &str = r#"{"interfaces": [{"name": "cni0"}, {"name": "eth0"}], "ips": [
        {"address": "10.0.0.1/24", "interface": 0}, {"address": "10.0.0.2/24", "interface": 1}, {"address": "fd00::2/64"}]}"#;

    #[test]
    fn a_plugin_gets_only_the_arguments_that_it_asks_for() {
        let network = NetworkConfig::parse(LIST.as_bytes()).unwrap();
        let pod = |rate: &str| {
            let annotations = [("kubernetes.io/egress-bandwidth".to_owned(), rate.to_owned())].into();
            capability_arguments(&SandboxConfig { annotations, ..Default::default() }, None)
        };
        let request = |index: usize| network.request(&network.plugins[index], &pod("1M").unwrap(), None);
        assert_eq!(request(0), json!({"type": "bridge", "name": "n", "cniVersion": "1.0.0"}));
        let bandwidth = json!({"bandwidth": {"egressRate": 1_000_000, "egressBurst": u32::MAX}});
        assert_eq!(request(1)["runtimeConfig"], bandwidth);
        assert!(pod("999").unwrap_err().contains("from 1k to 1P"));
        assert!(network.is_at_least("0.4.0") && !network.is_at_least("1.1.0"));
    }

    #[test]
    fn a_configuration_names_its_mistake() {
        for (text, mistake) in [
            (r#"{"type": "bridge"}"#, "\"name\" is missing"),
            (r#"{"name": "n", "type": "../sh"}"#, "a plugin's file name"),
            (r#"{"name": "n", "plugins": []}"#, "is empty"),
            (r#"{"name": "n", "type": "a", "cniVersion": "2.0.0"}"#, "use one of 0.1.0"),
        ] {
            assert!(NetworkConfig::parse(text.as_bytes()).unwrap_err().contains(mistake), "{text}");
        }
    }

    #[test]
    fn addresses_are_those_of_the_pods_interface() {
        let of = |text| Vec::from_iter(addresses(&serde_json::from_str(text).unwrap()).iter().map(IpAddr::to_string));
        assert_eq!(of(RESULT), ["10.0.0.2", "fd00::2"]);
        assert_eq!(of(r#"{"ip4": {"ip": "10.0.0.3/24"}}"#), ["10.0.0.3"]);
    }

    #[test]
    fn damaged_configurations_and_results_are_read_or_refused() {
        fuzzing::fuzz(
            &[LIST, RESULT].map(|text| text.as_bytes().to_vec()),
            &["null", "-1", "[]", "\"capabilities\":7,"],
            |bytes| {
                let arguments = capability_arguments(&SandboxConfig::default(), None).unwrap();
                let network = NetworkConfig::parse(bytes);
                network.iter().for_each(|network| drop(network.request(&network.plugins[0], &arguments, None)));
                serde_json::from_slice(bytes).is_ok_and(|result| !addresses(&result).is_empty()) || network.is_ok()
            },
        );
    }
}
