//! The ports that a workload's images declare with `EXPOSE`, as the nodes report them.

use std::{collections::BTreeSet, time::Duration};

use api_client::Selection;
use futures::{StreamExt as _, stream};
use proto::{Kind as _, forestay::node::v1::ListImagesRequest, k8s::core::v1::Node};
use serde_json::Value;

use super::{Port, add_port};
use crate::session::Session;

const CONCURRENT_REQUESTS: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(10);

/// Empty unless the nodes have all images and the user may list them.
pub(super) async fn declared(exposed: &Value, session: &Session) -> Vec<Port> {
    tokio::time::timeout(TIMEOUT, Box::pin(ask_nodes(exposed, session))).await.ok().flatten().unwrap_or_default()
}

async fn ask_nodes(exposed: &Value, session: &Session) -> Option<Vec<Port>> {
    let containers = exposed.pointer("/spec/template").unwrap_or(exposed)["spec"]["containers"].as_array()?;
    let mut missing: BTreeSet<&str> =
        containers.iter().filter_map(|one| one["image"].as_str()).map(short_name).collect();
    let nodes: Vec<Node> = session.list_as("", Selection::default()).await.ok()?;
    let client = session.images_client().ok()?;
    let requests = nodes.into_iter().map(|node| {
        let (mut client, node) = (client.clone(), node.meta().name.clone());
        async move { client.list(ListImagesRequest { node }).await }
    });
    let (mut responses, mut ports) = (stream::iter(requests).buffer_unordered(CONCURRENT_REQUESTS), Vec::new());
    while !missing.is_empty() {
        let Ok(response) = responses.next().await? else { continue };
        for image in response.into_inner().images {
            let count = missing.len();
            missing.retain(|wanted| !image.names.iter().any(|name| short_name(name) == *wanted));
            if missing.len() == count {
                continue;
            }
            for text in &image.exposed_ports {
                let (number, protocol) = text.split_once('/').unwrap_or((text.as_str(), "tcp"));
                if let Ok(number) = number.parse() {
                    add_port(&mut ports, number, protocol.to_uppercase());
                }
            }
        }
    }
    ports.sort();
    Some(ports)
}

/// Omits the default registry, namespace and tag.
fn short_name(image: &str) -> &str {
    image.trim_start_matches("docker.io/").trim_start_matches("library/").trim_end_matches(":latest")
}

#[cfg(test)]
mod tests {
    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn the_image_provides_the_port_that_the_pod_lacks() {
        let fixture = Fixture::new().await;
        fixture.create("apiVersion: v1\nkind: Node\nmetadata: {name: n1}\n").await;
        fixture.run("run web --image=docker.io/library/web:1.0").await;
        fixture.run("run other --image=web:2.0").await;
        assert_eq!(fixture.run("expose pod/web").await, "service/web exposed\n");
        assert_eq!(fixture.run("get svc web -o jsonpath={.spec.ports[0].port}").await, "8080");
        assert!(fixture.run("expose pod/other").await.contains("--port"));
    }
}
