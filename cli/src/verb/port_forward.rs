//! `stay port-forward`: connects local ports to ports of a pod.

use std::net::SocketAddr;

use anyhow::{Context as _, bail};
use api_client::{Client, Error, Selection};
use futures::{StreamExt as _, stream::SelectAll};
use objects::pod::{self, phase};
use process_runtime::drain::{self, DrainOnDrop};
use proto::{
    forestay::node::v1::{Container, PortForwardRequest, node_client::NodeClient},
    k8s::core::v1::{Pod, Service},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::mpsc,
    task::JoinSet,
};
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::transport::Channel;

use super::logs::{PodFlags, address, pods_of};
use crate::{output::Streams, resource, session::Session};

/// Bound of each connection's request queue: backpressure on the local client.
const QUEUED_MAX: usize = 16;

/// Forward local ports to a pod. Example: `stay port-forward svc/web 8080:80`
#[derive(Debug, clap::Args)]
pub struct PortForward {
    /// Pod name, or the TYPE/NAME of a resource that selects pods
    #[arg(value_name = "POD | TYPE/NAME")]
    pub target: String,
    /// Local and remote ports; :REMOTE picks a free local port. Named ports are looked up in the container or the
    /// Service
    #[arg(required = true, value_name = "[LOCAL]:REMOTE | PORT")]
    pub ports: Vec<String>,
    /// Local addresses to listen on
    #[arg(long, value_delimiter = ',', default_value = "localhost")]
    pub address: Vec<String>,
    #[command(flatten)]
    pub pod_flags: PodFlags,
}

/// A local port, 0 for any, and the port of the pod.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Route {
    local: u16,
    remote: u16,
}

impl PortForward {
    /// Runs until the process is interrupted.
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let service = match self.target.split_once('/') {
            Some((kind, name)) if resource::lookup(kind)?.resource.kind == "Service" => {
                Some(session.get_as::<Service>(&session.namespace(), name).await?)
            }
            _ => None,
        };
        let pod = pods_of(session, &self.target, self.pod_flags).await?.swap_remove(0);
        if pod::phase(&pod) != phase::RUNNING {
            bail!("unable to forward port because pod is not running. Current status={}", pod::phase(&pod));
        }
        let routes = self.ports.iter().map(|text| Route::parse(text, &pod, service.as_ref()));
        let routes = routes.collect::<anyhow::Result<Vec<_>>>()?;
        let meta = pod.metadata.clone().unwrap_or_default();
        let target = address(session, &meta.name, &meta.uid, "");
        let mut connections = SelectAll::new();
        for route in routes {
            for (local, listener) in listen(&self.address, route.local).await? {
                writeln!(streams.out, "Forwarding from {local} -> {}", route.remote)?;
                connections
                    .push(TcpListenerStream::new(listener).map(move |connection| (local, route.remote, connection)));
            }
        }
        streams.out.flush()?;
        let mut tasks = JoinSet::new();
        loop {
            tokio::select! {
                Some((local, remote, connection)) = connections.next() => {
                    writeln!(streams.out, "Handling connection for {}", local.port())?;
                    streams.out.flush()?;
                    tasks.spawn(forward(session.node_client()?, connection?, target.clone(), remote));
                }
                Some(ended) = tasks.join_next() => {
                    if let Err(error) = ended? {
                        writeln!(streams.err, "error: an error occurred forwarding a connection: {error:#}")?;
                    }
                }
            }
        }
    }
}

impl Route {
    /// Parses `8080:80`, `:80`, `80` or `http`.
    fn parse(text: &str, pod: &Pod, service: Option<&Service>) -> anyhow::Result<Self> {
        let (local, remote) = match text.split_once(':') {
            Some(("", remote)) => (Some(0), remote),
            Some((local, remote)) => {
                (Some(local.parse().with_context(|| format!("invalid local port {local:?}"))?), remote)
            }
            None => (None, text),
        };
        let (listed, target) = match service {
            Some(service) => of_service(service, pod, remote)?,
            None => of_pod(pod, remote).map(|port| (port, port))?,
        };
        Ok(Self { local: local.unwrap_or(listed), remote: target })
    }
}

/// A port of the pod, by number or name.
fn of_pod(pod: &Pod, port: &str) -> anyhow::Result<u16> {
    if let Ok(number) = port.parse() {
        return Ok(number);
    }
    let mut ports = pod::containers(pod).flat_map(|container| &container.ports);
    let named =
        ports.find(|found| found.name == port).with_context(|| format!("the pod has no port named {port:?}"))?;
    u16::try_from(named.container_port).context("the container port is out of range")
}

/// A port of the Service, by number or name, and the port of the pod behind it.
fn of_service(service: &Service, pod: &Pod, port: &str) -> anyhow::Result<(u16, u16)> {
    let spec = service.spec.clone().unwrap_or_default();
    let found = spec.ports.iter().find(|found| found.name == port || found.port.to_string() == port);
    let found = found.with_context(|| format!("Service does not have a service port {port}"))?;
    if found.protocol == "UDP" {
        bail!("UDP protocol is not supported for {port}");
    }
    let is_headless = spec.cluster_ip == "None";
    let target = match &found.target_port {
        Some(target) if !is_headless => pod::port_number(pod, target, "TCP"),
        _ => Some(found.port),
    };
    let target = target.with_context(|| format!("the pod does not expose a target port for service port {port}"))?;
    Ok((u16::try_from(found.port)?, u16::try_from(target)?))
}

/// Listens on loopback until the process ends, and forwards each connection to a ready pod of a Service. Returns the address.
///
/// # Errors
/// There is no such Service or port, or no pod is ready.
pub async fn listen_for_service(
    (client, nodes): (Client, NodeClient<Channel>),
    (namespace, name): (String, String),
    port: i32,
) -> anyhow::Result<SocketAddr> {
    // Its errors are told at once.
    ready_backend(&client, &namespace, &name, port).await?;
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.context("cannot listen on a free port")?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            let (client, nodes, namespace, name) = (client.clone(), nodes.clone(), namespace.clone(), name.clone());
            tokio::spawn(async move {
                // The browser sees a connection that ends, and the page says why the Service does not work.
                let (target, port) = ready_backend(&client, &namespace, &name, port).await?;
                forward(nodes, connection, target, port).await
            });
        }
    });
    Ok(address)
}

/// A ready pod behind a port of a Service, and the port of the pod.
async fn ready_backend(client: &Client, namespace: &str, name: &str, port: i32) -> anyhow::Result<(Container, u16)> {
    let service: Service = client.get(namespace, name).await?;
    let selector = service.spec.as_ref().map(|spec| &spec.selector).filter(|selector| !selector.is_empty());
    let selector = selector.with_context(|| format!("the Service {name} has no selector, so it has no pods"))?;
    let labels = selector.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",");
    let (pods, _) = client.list::<Pod>(namespace, Selection { labels, ..Selection::default() }).await?;
    let ready: Vec<&Pod> = pods.iter().filter(|pod| pod::is_live(pod) && pod::is_ready(pod)).collect();
    let chosen = usize::from(rand::random::<u16>()).checked_rem(ready.len());
    let pod = chosen.map(|at| ready[at]).with_context(|| format!("the Service {name} has no ready pods"))?;
    let (_, target) = of_service(&service, pod, &port.to_string())?;
    let meta = pod.metadata.clone().unwrap_or_default();
    let container =
        Container { namespace: namespace.to_owned(), pod: meta.name, uid: meta.uid, ..Container::default() };
    Ok((container, target))
}

/// Listens on all addresses; `localhost` is 127.0.0.1 and, where there is IPv6, ::1.
async fn listen(addresses: &[String], port: u16) -> anyhow::Result<Vec<(SocketAddr, TcpListener)>> {
    let mut listeners: Vec<(SocketAddr, TcpListener)> = Vec::new();
    for address in addresses {
        let hosts = if address == "localhost" { vec!["127.0.0.1", "::1"] } else { vec![address.as_str()] };
        for (at, host) in hosts.into_iter().enumerate() {
            // The second listener has the port that the first one got.
            let port = listeners.last().filter(|_| at > 0).map_or(port, |(local, _)| local.port());
            match TcpListener::bind((host, port)).await {
                Ok(listener) => listeners.push((listener.local_addr()?, listener)),
                Err(_) if at > 0 => {}
                Err(error) => return Err(error).with_context(|| format!("unable to listen on port {port} of {host}")),
            }
        }
    }
    Ok(listeners)
}

/// Copies data between a local connection and a port of the pod, until the pod closes it.
async fn forward(
    mut client: NodeClient<Channel>,
    connection: TcpStream,
    target: Container,
    port: u16,
) -> anyhow::Result<()> {
    let (mut reader, mut writer) = connection.into_split();
    let (requests, queue) = mpsc::channel(QUEUED_MAX);
    let first = PortForwardRequest { target: Some(target), port: port.into(), ..Default::default() };
    requests.send(first).await?;
    let answers = client.port_forward(ReceiverStream::new(queue)).await.map_err(Error::from)?.into_inner();
    let mut answers = DrainOnDrop::new(answers, drain::TIMEOUT, |answer| answer.payload.len());
    // A separate task, so that data from the local client is delivered even after a write to that client has failed.
    tokio::spawn(async move {
        let mut buffer = vec![0; 16 << 10];
        loop {
            // A connection that breaks is closed too.
            let read = tokio::select! {
                read = reader.read(&mut buffer) => read.unwrap_or(0),
                () = requests.closed() => return,
            };
            let payload = buffer[..read].to_vec().into();
            let request = PortForwardRequest { payload, close: read == 0, ..Default::default() };
            if requests.send(request).await.is_err() || read == 0 {
                return;
            }
        }
    });
    while let Some(answer) = answers.next().await {
        writer.write_all(&answer.map_err(Error::from)?.payload).await?;
    }
    Ok(writer.shutdown().await?)
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::Pod;
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpStream,
    };

    use crate::verb::fixture::Fixture;

    const OBJECTS: &str = "
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {containers: [{name: a, image: i, ports: [{name: http, containerPort: 8080}]}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{name: main, port: 80, targetPort: http}]}
";

    #[tokio::test]
    async fn a_service_port_leads_to_the_port_of_its_pod() {
        let fixture = Fixture::new().await;
        fixture.create(OBJECTS).await;
        let refused = fixture.run("port-forward svc/web :80").await;
        assert!(refused.contains("Current status=Pending"), "{refused}");
        fixture.fake.edit::<Pod>("default", "web", |pod| pod.status.get_or_insert_default().phase = "Running".into());
        let (output, mut running) = fixture.follow("port-forward svc/web :main --address=127.0.0.1").await;
        let client = async {
            output.wait_for(" -> 8080\n").await;
            let text = output.text();
            let local = text.strip_prefix("Forwarding from ").unwrap().split(' ').next().unwrap();
            let mut connection = TcpStream::connect(local).await.unwrap();
            connection.write_all(b"hello").await.unwrap();
            let mut answer = [0; 11];
            connection.read_exact(&mut answer).await.unwrap();
            assert_eq!(&answer, b"8080: hello");
        };
        tokio::select! {
            () = client => {}
            () = &mut running => {}
        }
    }
}
