//! `stay cluster-info`: addresses of the API server and the cluster's services.

use proto::k8s::core::v1::Service;

use crate::{output::Streams, session::Session};

const CLUSTER_SERVICE: &str = "kubernetes.io/cluster-service=true";

/// Show the addresses of the control plane and cluster services
#[derive(Debug, clap::Args)]
pub struct ClusterInfo {}

impl ClusterInfo {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let namespace = session.explicit_namespace().unwrap_or("kube-system");
        let selection = api_client::Selection { labels: CLUSTER_SERVICE.to_owned(), ..Default::default() };
        let services = session.list_as::<Service>(namespace, selection).await?;
        let servers = session.config()?.servers;
        for server in &servers {
            writeln!(streams.out, "Kubernetes control plane is running at {server}")?;
        }
        let server = servers.first().map(String::as_str).unwrap_or_default();
        for service in services {
            let link = link(server, &service);
            let meta = service.metadata.unwrap_or_default();
            let name = meta.labels.get("kubernetes.io/name").unwrap_or(&meta.name);
            writeln!(streams.out, "{name} is running at {link}")?;
        }
        writeln!(streams.out, "\nTo further debug and diagnose cluster problems, use 'stay doctor'.")?;
        Ok(())
    }
}

/// The address of a load balancer, else the path through the API server's proxy.
fn link(server: &str, service: &Service) -> String {
    let (meta, spec) = (service.metadata.clone().unwrap_or_default(), service.spec.clone().unwrap_or_default());
    let balancer = service.status.clone().unwrap_or_default().load_balancer.unwrap_or_default();
    if let Some(ingress) = balancer.ingress.first() {
        let host = if ingress.ip.is_empty() { &ingress.hostname } else { &ingress.ip };
        let links: Vec<String> = spec.ports.iter().map(|port| format!("http://{host}:{}", port.port)).collect();
        return links.join(" ");
    }
    let name = match spec.ports.first() {
        Some(port) if port.name == "https" || port.port == 443 => format!("https:{}:{}", meta.name, port.name),
        Some(port) if !port.name.is_empty() => format!("{}:{}", meta.name, port.name),
        _ => meta.name,
    };
    format!("{server}/api/v1/namespaces/{}/services/{name}/proxy", meta.namespace)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn cluster_services_are_listed_with_their_addresses() {
        let fixture = Fixture::new().await;
        let text = "
apiVersion: v1
kind: Service
metadata: {name: dns, labels: {kubernetes.io/cluster-service: 'true', kubernetes.io/name: CoreDNS}}
spec: {ports: [{name: dns, port: 53}]}
";
        fixture.create(text).await;
        fixture
            .check(
                "cluster-info",
                expect![[r#"
                    CoreDNS is running at /api/v1/namespaces/default/services/dns:dns/proxy

                    To further debug and diagnose cluster problems, use 'stay doctor'.
                "#]],
            )
            .await;
    }
}
