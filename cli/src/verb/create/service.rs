//! Services.

use anyhow::{Context as _, bail};
use objects::validate;
use serde_json::{Value, json};

/// Create a clusterip, nodeport, loadbalancer or externalname Service
#[derive(Debug, clap::Args)]
pub struct Service {
    #[command(subcommand)]
    pub kind: ServiceKind,
}

#[derive(Debug, clap::Subcommand)]
pub enum ServiceKind {
    /// Create a Service with a cluster-internal IP address
    Clusterip {
        #[command(flatten)]
        ports: Ports,
        /// Cluster IP address of the Service; use None for a headless Service
        #[arg(long)]
        clusterip: Option<String>,
    },
    /// Create a Service that exposes a port on every node
    Nodeport {
        #[command(flatten)]
        ports: Ports,
        /// Port to expose on each node
        #[arg(long)]
        node_port: Option<u16>,
    },
    /// Create a Service that uses an external load balancer
    Loadbalancer {
        #[command(flatten)]
        ports: Ports,
    },
    /// Create a Service that is an alias for an external DNS name
    Externalname {
        #[command(flatten)]
        ports: Ports,
        /// External DNS name that the Service resolves to
        #[arg(long, required = true)]
        external_name: String,
    },
}

#[derive(Debug, clap::Args)]
pub struct Ports {
    /// Name of the Service, which selects pods labeled app=NAME
    pub name: String,
    /// Service port, followed by the target port if it is different
    #[arg(long, value_name = "PORT[:TARGET]", value_delimiter = ',')]
    pub tcp: Vec<String>,
}

impl Service {
    pub fn object(&self) -> anyhow::Result<Value> {
        let (kind, ports) = match &self.kind {
            ServiceKind::Clusterip { ports, .. } => ("ClusterIP", ports),
            ServiceKind::Nodeport { ports, .. } => ("NodePort", ports),
            ServiceKind::Loadbalancer { ports } => ("LoadBalancer", ports),
            ServiceKind::Externalname { ports, .. } => ("ExternalName", ports),
        };
        let labels = json!({"app": ports.name});
        let listed = ports.tcp.iter().map(|text| port(text)).collect::<anyhow::Result<Vec<_>>>()?;
        let mut spec = json!({"type": kind, "selector": labels});
        if !listed.is_empty() {
            spec["ports"] = listed.into();
        }
        let mut needs_port = true;
        match &self.kind {
            ServiceKind::Clusterip { clusterip: Some(address), .. } => {
                spec["clusterIP"] = address.as_str().into();
                needs_port = address != "None";
            }
            ServiceKind::Nodeport { node_port: Some(port), .. } => spec["ports"][0]["nodePort"] = (*port).into(),
            ServiceKind::Externalname { external_name, .. } => {
                spec["externalName"] = external_name.as_str().into();
                needs_port = false;
            }
            _ => {}
        }
        if needs_port && ports.tcp.is_empty() {
            bail!("at least one tcp port specifier must be provided: --tcp=80:8080");
        }
        let metadata = json!({"name": ports.name, "labels": labels});
        Ok(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}))
    }
}

/// Parses `80`, `80:8080` or `80:http`.
fn port(text: &str) -> anyhow::Result<Value> {
    let (port, target) = text.split_once(':').unwrap_or((text, text));
    let port: u16 = port.parse().with_context(|| format!("invalid port {port:?} in --tcp={text}"))?;
    let target = target_port(target).with_context(|| format!("invalid target port in --tcp={text}"))?;
    Ok(json!({"name": text.replace(':', "-"), "port": port, "protocol": "TCP", "targetPort": target}))
}

/// A port by number or by name.
///
/// # Errors
/// If it is neither.
pub fn target_port(text: &str) -> anyhow::Result<Value> {
    let problems = match text.parse::<i64>() {
        Ok(number) => validate::port(number),
        Err(_) => validate::port_name(text),
    };
    match problems.first() {
        Some(problem) => bail!("{text:?}: {problem}"),
        None => Ok(text.parse::<i64>().map_or_else(|_| text.into(), Value::from)),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn services_are_created_of_every_type() {
        let fixture = Fixture::new().await;
        fixture
            .check(
                "create svc nodeport web --tcp=80:http --node-port=30080 --dry-run=client -o jsonpath={.spec}",
                expect![[r#"{"ports":[{"name":"80-http","nodePort":30080,"port":80,"protocol":"TCP","targetPort":"http"}],"selector":{"app":"web"},"type":"NodePort"}"#]],
            )
            .await;
        fixture.check("create service clusterip db --clusterip=None", expect!["service/db created\n"]).await;
        fixture
            .check("create service externalname ext --external-name=a.example", expect!["service/ext created\n"])
            .await;
        fixture
            .check(
                "create service clusterip web",
                expect![[r#"
                    stderr: error: at least one tcp port specifier must be provided: --tcp=80:8080
                    exit code 1
                "#]],
            )
            .await;
    }
}
