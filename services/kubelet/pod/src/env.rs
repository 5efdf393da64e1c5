//! Environment variables of a container. Pure: the objects they refer to are parameters.

use std::{
    borrow::Cow,
    collections::{BTreeMap, HashMap},
    net::IpAddr,
};

use objects::pod::spec;
use proto::{
    Kind,
    k8s::{
        core::v1::{
            ConfigMap, Container, EnvVar, EnvVarSource, FileKeySelector, Pod, ResourceFieldSelector, Secret, Service,
        },
        resource::Quantity,
    },
};

use super::{
    env_file::{self, EnvFiles},
    expansion::{Allowance, PROGRAM_BYTES_MAX, TooLarge, expand},
    lookup::{NodeIdentity, container as container_named},
    quoting::quote,
};

/// The objects that values can refer to.
pub struct ValueSources<'a> {
    pub pod: &'a Pod,
    pub node: &'a NodeIdentity,
    pub pod_ips: &'a [IpAddr],
    /// ConfigMaps of the pod's namespace, by name.
    pub config_maps: &'a HashMap<String, ConfigMap>,
    /// Secrets of the pod's namespace, by name.
    pub secrets: &'a HashMap<String, Secret>,
    /// Services of the pod's namespace, and `default/kubernetes`.
    pub services: &'a [std::sync::Arc<Service>],
    /// The node's allocatable resources: the limits of containers that have none.
    pub allocatable: &'a BTreeMap<String, Quantity>,
    /// The files that a container's variables name. None on hollow nodes, which leave these variables out.
    pub env_files: Option<&'a EnvFiles>,
}

/// Why the environment cannot be built yet.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum Error {
    #[error("{kind} \"{name}\" not found")]
    NoObject { kind: &'static str, name: String },
    #[error("couldn't find key {key} in {kind} {namespace}/{name}")]
    NoKey { kind: &'static str, namespace: String, name: String, key: String },
    #[error(
        "fieldPath \"{0}\" is not supported: use metadata.name, metadata.namespace, metadata.uid, metadata.labels['key'], metadata.annotations['key'], spec.nodeName, spec.serviceAccountName, status.hostIP(s) or status.podIP(s)"
    )]
    FieldPath(String),
    #[error("resource \"{0}\" is not supported: use limits or requests for cpu, memory or ephemeral-storage")]
    ResourceName(String),
    #[error("container \"{0}\" referenced by resourceFieldRef is not in the pod")]
    NoContainer(String),
    #[error("environment variable key \"{key}\" not found in file \"{path}\" of volume \"{volume}\"")]
    NoKeyInFile { key: String, path: String, volume: String },
    #[error("file \"{path}\" of volume \"{volume}\": {why}")]
    File { path: String, volume: String, why: env_file::InvalidLine },
    #[error("env \"{0}\": this value source is not supported")]
    Source(String),
    #[error("env \"{name}\": the container's environment variables total {source}: mount large values as a volume")]
    TooLarge { name: String, source: TooLarge },
}

/// Variables in order. Setting one again replaces its value.
struct Variables {
    order: Vec<String>,
    values: HashMap<String, String>,
    /// For those that the pod names, the replaced ones too.
    allowance: Allowance,
}

impl Variables {
    /// Sets a variable within the allowance.
    fn add(&mut self, name: &str, value: String) -> Result<(), Error> {
        // As the kernel counts: "=", a zero and a pointer.
        const OVERHEAD_BYTES: usize = 10;
        self.allowance.take(name.len() + value.len() + OVERHEAD_BYTES).map_err(too_large(name))?;
        self.set(name, value);
        Ok(())
    }

    fn set(&mut self, name: &str, value: String) {
        if self.values.insert(name.to_owned(), value).is_none() {
            self.order.push(name.to_owned());
        }
    }

    fn into_pairs(mut self) -> Vec<(String, String)> {
        self.order.into_iter().filter_map(|name| self.values.remove_entry(&name)).collect()
    }
}

fn too_large(name: &str) -> impl Fn(TooLarge) -> Error {
    move |source| Error::TooLarge { name: name.to_owned(), source }
}

/// The environment of a container: service variables, then `envFrom`, then `env`.
///
/// # Errors
/// Names a missing object or key that is not optional, or the variable with which they become too large.
pub fn environment(sources: &ValueSources, container: &Container) -> Result<Vec<(String, String)>, Error> {
    let mut variables =
        Variables { order: Vec::new(), values: HashMap::new(), allowance: Allowance::new(PROGRAM_BYTES_MAX) };
    for (name, value) in service_variables(sources) {
        variables.set(&name, value);
    }
    add_env_from(sources, container, &mut variables)?;
    for variable in &container.env {
        if let Some(value) = variable_value(sources, container, variable, &variables)? {
            variables.add(&variable.name, value)?;
        }
    }
    Ok(variables.into_pairs())
}

fn add_env_from(sources: &ValueSources, container: &Container, variables: &mut Variables) -> Result<(), Error> {
    for from in &container.env_from {
        if let Some(reference) = &from.config_map_ref {
            let name = local_name(reference.local_object_reference.as_ref());
            match (sources.config_maps.get(name), reference.optional()) {
                (Some(map), _) => {
                    for (key, value) in &map.data {
                        variables.add(&(from.prefix.clone() + key), value.clone())?;
                    }
                }
                (None, true) => {}
                (None, false) => return Err(Error::NoObject { kind: "configmap", name: name.to_owned() }),
            }
        }
        if let Some(reference) = &from.secret_ref {
            let name = local_name(reference.local_object_reference.as_ref());
            match (sources.secrets.get(name), reference.optional()) {
                (Some(secret), _) => {
                    for (key, value) in &secret.data {
                        variables.add(&(from.prefix.clone() + key), text(value))?;
                    }
                }
                (None, true) => {}
                (None, false) => return Err(Error::NoObject { kind: "secret", name: name.to_owned() }),
            }
        }
    }
    Ok(())
}

fn local_name(reference: Option<&proto::k8s::core::v1::LocalObjectReference>) -> &str {
    reference.map_or("", |reference| reference.name.as_str())
}

/// Replaces each invalid byte, as runtimes do when they write the OCI configuration, which is JSON.
pub fn text(value: &[u8]) -> String {
    let mut text = String::with_capacity(value.len());
    for chunk in value.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(std::iter::repeat_n(char::REPLACEMENT_CHARACTER, chunk.invalid().len()));
    }
    text
}

fn variable_value(
    sources: &ValueSources,
    container: &Container,
    variable: &EnvVar,
    known: &Variables,
) -> Result<Option<String>, Error> {
    let Some(from) = &variable.value_from else {
        let value = expand(&variable.value, &known.values, &mut Allowance::new(PROGRAM_BYTES_MAX));
        return value.map(Some).map_err(too_large(&variable.name));
    };
    match from {
        EnvVarSource { field_ref: Some(field), .. } => field_value(sources, &field.field_path).map(Some),
        EnvVarSource { resource_field_ref: Some(field), .. } => resource_value(sources, container, field).map(Some),
        EnvVarSource { config_map_key_ref: Some(key), .. } => {
            let name = local_name(key.local_object_reference.as_ref());
            let value = sources.config_maps.get(name).map(|map| map.data.get(&key.key).cloned());
            resolve(sources, "configmap", name, &key.key, key.optional(), value)
        }
        EnvVarSource { secret_key_ref: Some(key), .. } => {
            let name = local_name(key.local_object_reference.as_ref());
            let value = sources.secrets.get(name).map(|secret| secret.data.get(&key.key).map(Vec::as_slice).map(text));
            resolve(sources, "secret", name, &key.key, key.optional(), value)
        }
        EnvVarSource { file_key_ref: Some(key), .. } => {
            sources.env_files.map_or(Ok(None), |files| file_value(files, key))
        }
        _ => Err(Error::Source(variable.name.clone())),
    }
}

fn file_value(files: &EnvFiles, selector: &FileKeySelector) -> Result<Option<String>, Error> {
    let (key, path, volume) = (selector.key.clone(), selector.path.clone(), selector.volume_name.clone());
    let text = files.get(&(volume.clone(), path.clone())).map_or("", String::as_str);
    match env_file::value(text, &key) {
        Ok(None) if !selector.optional() => Err(Error::NoKeyInFile { key, path, volume }),
        Ok(value) => Ok(value.map(|value| value.replace("\r\n", "\n"))),
        Err(why) => Err(Error::File { path, volume, why }),
    }
}

/// Reports a missing object or a missing key, unless it is optional.
fn resolve(
    sources: &ValueSources,
    kind: &'static str,
    name: &str,
    key: &str,
    optional: bool,
    value: Option<Option<String>>,
) -> Result<Option<String>, Error> {
    let named = if kind == "secret" { "Secret" } else { "ConfigMap" };
    match value {
        Some(Some(value)) => Ok(Some(value)),
        _ if optional => Ok(None),
        Some(None) => Err(Error::NoKey {
            kind: named,
            namespace: sources.pod.meta().namespace.clone(),
            name: name.to_owned(),
            key: key.to_owned(),
        }),
        None => Err(Error::NoObject { kind, name: name.to_owned() }),
    }
}

/// The value of a `fieldRef`.
///
/// # Errors
/// The path is not supported.
pub fn field_value(sources: &ValueSources, path: &str) -> Result<String, Error> {
    let (meta, spec) = (sources.pod.meta(), spec(sources.pod));
    let ips = |ips: &[IpAddr]| ips.iter().map(ToString::to_string).collect::<Vec<_>>();
    let node_ips = ips(&sources.node.ips);
    let pod_ips = if spec.host_network { node_ips.clone() } else { ips(sources.pod_ips) };
    Ok(match path {
        "metadata.name" => meta.name.clone(),
        "metadata.namespace" => meta.namespace.clone(),
        "metadata.uid" => meta.uid.clone(),
        "metadata.labels" => format_map(&meta.labels),
        "metadata.annotations" => format_map(&meta.annotations),
        "spec.nodeName" | "spec.host" => spec.node_name.clone(),
        "spec.serviceAccountName" => spec.service_account_name.clone(),
        "status.hostIP" => node_ips.first().cloned().unwrap_or_default(),
        "status.hostIPs" => node_ips.join(","),
        "status.podIP" => pod_ips.first().cloned().unwrap_or_default(),
        "status.podIPs" => pod_ips.join(","),
        path => {
            let subscript =
                |prefix: &str| Some(path.strip_prefix(prefix)?.strip_prefix("['")?.strip_suffix("']")?.to_owned());
            if let Some(key) = subscript("metadata.labels") {
                meta.labels.get(&key).cloned().unwrap_or_default()
            } else if let Some(key) = subscript("metadata.annotations") {
                meta.annotations.get(&key).cloned().unwrap_or_default()
            } else {
                return Err(Error::FieldPath(path.to_owned()));
            }
        }
    })
}

/// `key="value"` lines, the format of the downward API.
fn format_map(map: &BTreeMap<String, String>) -> String {
    map.iter().map(|(key, value)| format!("{key}={}", quote(value))).collect::<Vec<_>>().join("\n")
}

/// The value of a `resourceFieldRef`: a limit or request in units of the divisor, rounded up.
///
/// # Errors
/// The resource or the container does not exist.
pub fn resource_value(sources: &ValueSources, own: &Container, field: &ResourceFieldSelector) -> Result<String, Error> {
    let container = match field.container_name.as_str() {
        "" => Cow::Borrowed(own),
        name => container_named(spec(sources.pod), name).ok_or_else(|| Error::NoContainer(name.to_owned()))?,
    };
    let unknown = || Error::ResourceName(field.resource.clone());
    let (list, resource) = field.resource.split_once('.').ok_or_else(unknown)?;
    if !matches!(resource, "cpu" | "memory" | "ephemeral-storage") && !resource.starts_with("hugepages-") {
        return Err(unknown());
    }
    let resources = container.resources.as_ref();
    let amount = |quantity: &Quantity| i128::from(if resource == "cpu" { quantity.milli() } else { quantity.value() });
    let quantity = match list {
        "limits" if resource.starts_with("hugepages-") => resources.and_then(|r| r.limits.get(resource)),
        "limits" => {
            let mut limits =
                resources.into_iter().chain(&spec(sources.pod).resources).filter_map(|r| r.limits.get(resource));
            limits.find(|limit| amount(limit) > 0).or_else(|| sources.allocatable.get(resource))
        }
        "requests" => resources.and_then(|r| r.requests.get(resource).or_else(|| r.limits.get(resource))),
        _ => return Err(unknown()),
    };
    let divisor = match field.divisor.as_ref().map(amount) {
        Some(divisor) if divisor > 0 => divisor,
        _ if resource == "cpu" => 1000,
        _ => 1,
    };
    let total = quantity.map_or(0, amount);
    Ok(((total + divisor - 1) / divisor).to_string())
}

/// `WEB_SERVICE_HOST` and the like, for services that existed before the pod.
fn service_variables(sources: &ValueSources) -> Vec<(String, String)> {
    let namespace = &sources.pod.meta().namespace;
    let links = spec(sources.pod).enable_service_links.unwrap_or(true);
    let (mut of_api, mut variables) = (Vec::new(), Vec::new());
    let mut is_api_replaced = false;
    for service in sources.services {
        let has_api_name = service.meta().name == "kubernetes";
        if links && service.meta().namespace == *namespace {
            let own = variables_of_service(service);
            is_api_replaced |= has_api_name && !own.is_empty();
            variables.extend(own);
        } else if has_api_name && service.meta().namespace == "default" {
            of_api = variables_of_service(service);
        }
    }
    if !is_api_replaced {
        variables.extend(of_api);
    }
    variables
}

fn variables_of_service(service: &Service) -> Vec<(String, String)> {
    let Some(spec) = &service.spec else { return Vec::new() };
    let Some(first) = spec.ports.first() else { return Vec::new() };
    if spec.cluster_ip.is_empty() || spec.cluster_ip == "None" {
        return Vec::new();
    }
    let screaming_snake = |name: &str| name.to_uppercase().replace('-', "_");
    let prefix = screaming_snake(&service.meta().name);
    let ip = spec.cluster_ip.clone();
    let host = if ip.contains(':') { format!("[{ip}]") } else { ip.clone() };
    let mut variables = vec![
        (format!("{prefix}_SERVICE_HOST"), ip.clone()),
        (format!("{prefix}_SERVICE_PORT"), first.port.to_string()),
    ];
    for port in spec.ports.iter().filter(|port| !port.name.is_empty()) {
        variables.push((format!("{prefix}_SERVICE_PORT_{}", screaming_snake(&port.name)), port.port.to_string()));
    }
    for (index, port) in spec.ports.iter().enumerate() {
        let protocol = if port.protocol.is_empty() { "TCP" } else { port.protocol.as_str() };
        let url = format!("{}://{host}:{}", protocol.to_lowercase(), port.port);
        if index == 0 {
            variables.push((format!("{prefix}_PORT"), url.clone()));
        }
        let link = format!("{prefix}_PORT_{}_{protocol}", port.port);
        variables.extend([
            (link.clone(), url),
            (format!("{link}_PROTO"), protocol.to_lowercase()),
            (format!("{link}_PORT"), port.port.to_string()),
            (format!("{link}_ADDR"), ip.clone()),
        ]);
    }
    variables
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{
        ConfigMapKeySelector, LocalObjectReference, ObjectFieldSelector, ServicePort, ServiceSpec,
    };

    use super::*;

    struct Fixture {
        pod: Pod,
        config_maps: HashMap<String, ConfigMap>,
        services: Vec<std::sync::Arc<Service>>,
    }

    fn fixture() -> Fixture {
        let mut pod = Pod::default();
        pod.meta_mut().name = "web-1".into();
        pod.meta_mut().namespace = "shop".into();
        pod.meta_mut().labels.insert("app".into(), "web".into());
        let map = ConfigMap { data: [("color".to_owned(), "blue".to_owned())].into(), ..Default::default() };
        let mut service = Service {
            spec: Some(ServiceSpec {
                cluster_ip: "10.96.0.9".into(),
                ports: vec![ServicePort {
                    name: "http".into(),
                    port: 80,
                    protocol: "TCP".into(),
                    ..Default::default()
                }],
                ..Default::default()
            }),
            ..Default::default()
        };
        service.meta_mut().name = "my-db".into();
        service.meta_mut().namespace = "shop".into();
        Fixture { pod, config_maps: [("look".to_owned(), map)].into(), services: vec![service.into()] }
    }

    fn environment_of(fixture: &Fixture, env: Vec<EnvVar>) -> Result<Vec<(String, String)>, Error> {
        let sources = ValueSources {
            pod: &fixture.pod,
            node: &NodeIdentity::default(),
            pod_ips: &[[10, 244, 0, 5].into()],
            config_maps: &fixture.config_maps,
            secrets: &HashMap::new(),
            services: &fixture.services,
            allocatable: &quantities(&[("cpu", "6"), ("hugepages-2Mi", "1Gi")]),
            env_files: None,
        };
        environment(&sources, &Container { env, ..Default::default() })
    }

    fn from_key(name: &str, key: &str, optional: bool) -> EnvVar {
        let selector = ConfigMapKeySelector {
            local_object_reference: Some(LocalObjectReference { name: name.into() }),
            key: key.into(),
            optional: Some(optional),
        };
        let source = EnvVarSource { config_map_key_ref: Some(selector), ..Default::default() };
        EnvVar { name: "COLOR".into(), value_from: Some(source), ..Default::default() }
    }

    #[test]
    fn values_come_from_services_config_maps_and_fields_in_order() {
        let field = ObjectFieldSelector { field_path: "metadata.labels['app']".into(), ..Default::default() };
        let source = EnvVarSource { field_ref: Some(field), ..Default::default() };
        let env = environment_of(
            &fixture(),
            vec![
                from_key("look", "color", false),
                EnvVar { name: "APP".into(), value_from: Some(source), ..Default::default() },
                EnvVar {
                    name: "ALL".into(),
                    value: "$(COLOR)/$(APP)/$(MY_DB_SERVICE_HOST)".into(),
                    ..Default::default()
                },
            ],
        )
        .unwrap();
        let value = |name: &str| env.iter().find(|(n, _)| n == name).map(|(_, v)| v.as_str());
        assert_eq!(value("ALL"), Some("blue/web/10.96.0.9"));
        assert_eq!(value("MY_DB_PORT_80_TCP"), Some("tcp://10.96.0.9:80"));
        assert_eq!(value("MY_DB_SERVICE_PORT_HTTP"), Some("80"));
    }

    #[test]
    fn a_missing_source_is_named_unless_it_is_optional() {
        let refused = |name, key| environment_of(&fixture(), vec![from_key(name, key, false)]).unwrap_err().to_string();
        assert_eq!(refused("none", "color"), "configmap \"none\" not found");
        assert_eq!(refused("look", "size"), "couldn't find key size in ConfigMap shop/look");
        let env = environment_of(&fixture(), vec![from_key("none", "color", true)]).unwrap();
        assert!(env.iter().all(|(name, _)| name != "COLOR"));
    }

    /// Forty such variables asked for a terabyte.
    #[test]
    fn variables_that_double_each_other_are_refused_at_the_limit() {
        let variable = |index: usize| {
            let value = index.checked_sub(1).map_or("x".to_owned(), |last| format!("$(V{last})$(V{last})"));
            EnvVar { name: format!("V{index}"), value, ..Default::default() }
        };
        assert!(environment_of(&fixture(), (0..22).map(variable).collect()).is_ok());
        assert_eq!(
            environment_of(&fixture(), (0..25).map(variable).collect()).map(drop).unwrap_err().to_string(),
            "env \"V22\": the container's environment variables total more than 8388608 bytes after $(NAME) expansion: mount large values \
             as a volume"
        );
    }

    fn quantities(entries: &[(&str, &str)]) -> BTreeMap<String, Quantity> {
        entries.iter().map(|(name, text)| ((*name).to_owned(), Quantity { string: (*text).to_owned() })).collect()
    }

    fn value_from(fixture: &Fixture, source: EnvVarSource) -> String {
        let variable = EnvVar { name: "V".into(), value_from: Some(source), ..Default::default() };
        environment_of(fixture, vec![variable]).unwrap().pop().unwrap().1
    }

    #[test]
    fn zero_limits_default_to_the_pod_and_the_node_except_for_huge_pages() {
        for (resource, own, of_pod, expected) in [
            ("cpu", "1500m", "4", "2"),
            ("cpu", "0", "4", "4"),
            ("cpu", "0", "0", "6"),
            ("hugepages-2Mi", "1", "1", "0"),
        ] {
            let mut fixture = fixture();
            let spec = fixture.pod.spec.get_or_insert_default();
            spec.resources.get_or_insert_default().limits = quantities(&[("cpu", of_pod)]);
            spec.containers.push(Container { name: "a".into(), ..Default::default() });
            spec.containers[0].resources.get_or_insert_default().limits = quantities(&[("cpu", own)]);
            let field = ResourceFieldSelector {
                container_name: "a".into(),
                resource: format!("limits.{resource}"),
                ..Default::default()
            };
            let source = EnvVarSource { resource_field_ref: Some(field), ..Default::default() };
            assert_eq!(value_from(&fixture, source), expected, "{resource} {own} {of_pod}");
        }
    }

    #[test]
    fn spec_host_is_the_node_name() {
        let mut fixture = fixture();
        fixture.pod.spec.get_or_insert_default().node_name = "n1".into();
        let field = ObjectFieldSelector { field_path: "spec.host".into(), ..Default::default() };
        assert_eq!(value_from(&fixture, EnvVarSource { field_ref: Some(field), ..Default::default() }), "n1");
    }

    #[test]
    fn each_invalid_byte_of_a_secret_is_replaced() {
        assert_eq!(text(b"a\xe2\x82b\xc3\xbc"), "a\u{fffd}\u{fffd}bü");
    }

    #[test]
    fn multiline_file_values_lose_carriage_returns() {
        let files = EnvFiles::from([((String::new(), String::new()), "K='a\r\nb'\r\n".to_owned())]);
        let selector = FileKeySelector { key: "K".into(), ..Default::default() };
        assert_eq!(file_value(&files, &selector), Ok(Some("a\nb".to_owned())));
    }

    #[test]
    fn local_service_named_kubernetes_replaces_the_api_unless_it_is_headless() {
        let service = |namespace: &str, ip: &str, port| {
            let mut service = Service::default();
            (service.meta_mut().namespace, service.meta_mut().name) = (namespace.into(), "kubernetes".into());
            let spec = service.spec.get_or_insert_default();
            (spec.cluster_ip, spec.ports) = (ip.into(), vec![ServicePort { port, ..Default::default() }]);
            std::sync::Arc::new(service)
        };
        for (local, expected) in [("fd00::7", "tcp://[fd00::7]:80"), ("None", "tcp://10.96.0.1:443")] {
            let services = vec![service("shop", local, 80), service("default", "10.96.0.1", 443)];
            let env = BTreeMap::from_iter(environment_of(&Fixture { services, ..fixture() }, Vec::new()).unwrap());
            assert_eq!((env["KUBERNETES_PORT"].as_str(), env.len()), (expected, 7));
        }
    }
}
