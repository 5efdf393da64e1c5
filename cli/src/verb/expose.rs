//! `stay expose`: creates a Service for a workload, a pod or another Service.

mod image_ports;
mod login;
mod route;
mod wait;

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context as _, bail};
use serde_json::{Value, json};

use super::create::{CreateFlags, target_port};
use crate::{
    duration,
    failure::Failures,
    flags::Filenames,
    manifest::Manifest,
    output::{ResourceObject, Streams},
    pairs,
    resource::qualified_kind,
    selection::Selection,
    session::Session,
};

/// Longest name of a Service.
const NAME_LENGTH_MAX: usize = 63;

/// Create a Service for a workload; with --host, also publish it over HTTPS. Example:
/// `stay expose deployment/shop --host shop.example.com`
#[derive(Debug, clap::Args)]
pub struct Expose {
    /// Object to expose, as TYPE NAME or TYPE/NAME
    #[arg(value_name = "TYPE NAME | TYPE/NAME")]
    pub words: Vec<String>,
    #[command(flatten)]
    pub files: Filenames,
    /// Publish the Service under this DNS name through the built-in gateway, and print its URL; can be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = route::host_name)]
    #[arg(conflicts_with_all = ["protocol", "selector", "labels", "kind", "cluster_ip", "external_ip", "load_balancer_ip", "session_affinity"])]
    pub host: Vec<String>,
    /// With --host, require visitors to log in as this user; a password is generated and printed once
    #[arg(long, requires = "host", value_name = "USER", value_parser = login::user_name)]
    pub basic_auth: Option<String>,
    /// With --basic-auth, read the password from standard input
    #[arg(long, requires = "basic_auth", num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub password_stdin: bool,
    /// With --host, wait for the gateway, the certificate and a ready pod
    #[arg(long, requires = "host", action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true")]
    pub wait: bool,
    /// With --host, the maximum time to wait; 0 waits indefinitely
    #[arg(long, requires = "host", value_name = "SPAN", default_value = "2m", value_parser = duration::limit)]
    pub timeout: Duration,
    /// Service port [default: the container ports, or else the ports that the images declare]
    #[arg(long, value_delimiter = ',')]
    pub port: Vec<u16>,
    /// Target port on the pods, by number or name [default: the Service port]
    #[arg(long)]
    pub target_port: Option<String>,
    /// Protocol of the ports [default: the containers' protocol]
    #[arg(long, value_parser = ["TCP", "UDP", "SCTP"], ignore_case = true)]
    pub protocol: Option<String>,
    /// Name of the Service [default: the name of the exposed object]
    #[arg(long)]
    pub name: Option<String>,
    /// Label selector for the pods [default: the selector of the exposed object]
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',')]
    pub selector: Vec<String>,
    /// Labels to set on the Service [default: the labels of the exposed object]
    #[arg(short, long, value_name = "KEY=VALUE", value_delimiter = ',')]
    pub labels: Vec<String>,
    /// Type of the Service
    #[arg(long = "type", value_name = "TYPE", value_parser = ["ClusterIP", "NodePort", "LoadBalancer", "ExternalName"])]
    pub kind: Option<String>,
    /// Cluster IP address of the Service; use None for a headless Service
    #[arg(long = "cluster-ip", value_name = "ADDRESS")]
    pub cluster_ip: Option<String>,
    /// Additional IP address on which nodes accept traffic for the Service
    #[arg(long = "external-ip", value_name = "ADDRESS")]
    pub external_ip: Option<String>,
    /// IP address of the load balancer
    #[arg(long = "load-balancer-ip", value_name = "ADDRESS")]
    pub load_balancer_ip: Option<String>,
    /// Session affinity; ClientIP sends all connections from a client to the same pod
    #[arg(long, value_parser = ["None", "ClientIP"])]
    pub session_affinity: Option<String>,
    #[command(flatten)]
    pub flags: CreateFlags,
}

/// A port of the exposed object, with its protocols.
type Port = (u16, Vec<String>);

impl Expose {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let selection = Selection { words: self.words.clone(), files: self.files.clone(), ..Default::default() };
        let (mut failures, mut is_first) = (Failures::default(), true);
        let objects = selection.objects(session, streams, &mut failures).await?;
        if !self.host.is_empty() {
            failures.into_result()?;
            let [object] = &objects[..] else { bail!("--host requires exactly one object, such as deployment/shop") };
            return Box::pin(self.publish(object, session, streams)).await;
        }
        for object in objects {
            match self.expose(&object, session).await {
                Ok(created) => self.flags.print(&created, "exposed", std::mem::take(&mut is_first), streams)?,
                Err(error) => failures.report(streams, &error)?,
            }
        }
        failures.into_result()
    }

    async fn expose(&self, object: &ResourceObject, session: &Session) -> anyhow::Result<super::create::Created> {
        let manifest = Manifest::generated(self.service(object, session).await?, session)?;
        self.flags.create(session, &manifest).await
    }

    fn service_name(&self, exposed: &str) -> String {
        self.name.clone().unwrap_or_else(|| exposed.chars().take(NAME_LENGTH_MAX).collect())
    }

    async fn service(&self, object: &ResourceObject, session: &Session) -> anyhow::Result<Value> {
        let (value, meta) = (object.value()?, object.meta()?);
        let name = self.service_name(&meta.name);
        let selector = match self.selector.is_empty() {
            true => selector(&qualified_kind(object.info), &value)?,
            false => pairs::labels(&self.selector)?,
        };
        let (mut found, needs_port) = (ports(&value), self.cluster_ip.as_deref() != Some("None"));
        if found.is_empty() && self.port.is_empty() && needs_port {
            found = image_ports::declared(&value, session).await;
        }
        let ports = self.ports(found)?;
        if ports.is_empty() && needs_port {
            bail!(
                "couldn't find port via --port flag or introspection: pass --port, or if the image declares a port, wait until a node has pulled it"
            );
        }
        let mut spec = json!({"selector": selector});
        if !ports.is_empty() {
            spec["ports"] = ports.into();
        }
        for (field, text) in [
            ("type", &self.kind),
            ("clusterIP", &self.cluster_ip),
            ("loadBalancerIP", &self.load_balancer_ip),
            ("sessionAffinity", &self.session_affinity),
        ] {
            if let Some(text) = text {
                spec[field] = text.as_str().into();
            }
        }
        if let Some(address) = &self.external_ip {
            spec["externalIPs"] = json!([address]);
        }
        let mut metadata = json!({"name": name});
        let labels = if self.labels.is_empty() { meta.labels } else { pairs::labels(&self.labels)? };
        if !labels.is_empty() {
            metadata["labels"] = json!(labels);
        }
        Ok(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}))
    }

    /// The ports of the Service: those of the flags, or of the exposed object.
    fn ports(&self, found: Vec<Port>) -> anyhow::Result<Vec<Value>> {
        let ports: Vec<Port> = match self.port.is_empty() {
            true => found,
            false => {
                let protocols =
                    |port: u16| found.iter().find(|(found, _)| *found == port).map(|(_, protocols)| protocols.clone());
                self.port.iter().map(|port| (*port, protocols(*port).unwrap_or_default())).collect()
            }
        };
        let mut listed = Vec::new();
        for (at, (port, protocols)) in ports.iter().enumerate() {
            let given = self.protocol.as_ref().map(|protocol| protocol.to_uppercase());
            let protocols = given.map(|protocol| vec![protocol]).unwrap_or_else(|| protocols.clone());
            let protocols = if protocols.is_empty() { vec!["TCP".to_owned()] } else { protocols };
            for protocol in &protocols {
                let target = self.target_port.as_deref().map_or_else(|| Ok((*port).into()), target_port)?;
                let mut entry = json!({"port": port, "protocol": protocol, "targetPort": target});
                match (ports.len(), protocols.len()) {
                    (_, 2..) => entry["name"] = format!("port-{}-{}", at + 1, protocol.to_lowercase()).into(),
                    (2.., _) => entry["name"] = format!("port-{}", at + 1).into(),
                    _ => {}
                }
                listed.push(entry);
            }
        }
        Ok(listed)
    }
}

/// The labels that select the pods of an object.
fn selector(kind: &str, value: &Value) -> anyhow::Result<BTreeMap<String, String>> {
    let selector = match kind {
        "Pod" => &value["metadata"]["labels"],
        "Service" | "ReplicationController" => &value["spec"]["selector"],
        "Deployment.apps" | "ReplicaSet.apps" => {
            if value.pointer("/spec/selector/matchExpressions").is_some() {
                bail!("couldn't convert expressions to map-based selector format: use --selector");
            }
            &value["spec"]["selector"]["matchLabels"]
        }
        _ => bail!("cannot expose a {kind}"),
    };
    let labels: Option<BTreeMap<String, String>> = serde_json::from_value(selector.clone()).ok();
    labels
        .filter(|labels| !labels.is_empty())
        .with_context(|| format!("the {kind} has no labels or selectors and cannot be exposed"))
}

/// The ports of a Service, or of the containers of a pod or a workload.
fn ports(value: &Value) -> Vec<Port> {
    let spec = value.pointer("/spec/template/spec").unwrap_or(&value["spec"]);
    let of_service = spec["ports"].as_array().into_iter().flatten().map(|port| (&port["port"], port));
    let containers = spec["containers"].as_array().into_iter().flatten();
    let of_containers = containers.flat_map(|container| container["ports"].as_array().into_iter().flatten());
    let all = of_service.chain(of_containers.map(|port| (&port["containerPort"], port)));
    let mut ports: Vec<Port> = Vec::new();
    for (number, port) in all {
        let Some(number) = number.as_u64().and_then(|number| u16::try_from(number).ok()) else { continue };
        add_port(&mut ports, number, port["protocol"].as_str().unwrap_or("TCP").to_owned());
    }
    ports
}

fn add_port(ports: &mut Vec<Port>, number: u16, protocol: String) {
    match ports.iter_mut().find(|(known, _)| *known == number) {
        Some((_, protocols)) if protocols.contains(&protocol) => {}
        Some((_, protocols)) => protocols.push(protocol),
        None => ports.push((number, vec![protocol])),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    const DEPLOYMENT: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {team: shop}}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: a, image: i, ports: [{containerPort: 53, protocol: UDP}, {containerPort: 53}, {containerPort: 80}]}]}
";

    #[tokio::test]
    async fn a_service_takes_selector_ports_and_labels_of_the_workload() {
        let fixture = Fixture::new().await;
        fixture.create(DEPLOYMENT).await;
        fixture
            .check(
                "expose deploy web --dry-run=client -o yaml",
                expect![[r#"
                    apiVersion: v1
                    kind: Service
                    metadata:
                      labels:
                        team: shop
                      name: web
                      namespace: default
                    spec:
                      ports:
                      - name: port-1-udp
                        port: 53
                        protocol: UDP
                        targetPort: 53
                      - name: port-1-tcp
                        port: 53
                        protocol: TCP
                        targetPort: 53
                      - name: port-2
                        port: 80
                        protocol: TCP
                        targetPort: 80
                      selector:
                        app: web
                "#]],
            )
            .await;
        fixture
            .check("expose deploy/web --port=8080 --target-port=80 --name=api", expect!["service/api exposed\n"])
            .await;
        let ports = "get svc api -o jsonpath={.spec.ports}";
        assert_eq!(fixture.run(ports).await, r#"[{"port":8080,"protocol":"TCP","targetPort":80}]"#);
    }

    #[tokio::test]
    async fn what_has_no_pods_cannot_be_exposed() {
        let fixture = Fixture::new().await;
        fixture.create("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n").await;
        fixture
            .check(
                "expose cm a --port=80",
                expect![[r#"
                    stderr: error: cannot expose a ConfigMap
                    exit code 1
                "#]],
            )
            .await;
    }
}
