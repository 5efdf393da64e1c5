//! `kubectl port-forward`: connects the channels of a client to ports in a pod.
//!
//! SPDY clients open two streams per connection, "data" and "error", and name the port in headers. Over a WebSocket the
//! query names the ports, each of which has one connection: channel 0 is the data of the first port, 1 its errors, and so on.

use std::collections::HashMap;

use apiserver_request::{
    memory::RequestMemory,
    state::RequestState,
    status_error::{Result, StatusError},
};
use apiserver_verbs::{
    Api,
    handlers::connect::{ContainerConnection, Session},
};
use axum::response::Response;
use bytes::Bytes;
use futures::{StreamExt, future::BoxFuture, stream};
use http::request::Parts;
use process_runtime::{
    drain::{self, DrainOnDrop},
    long_running::stopping,
    shutdown::Shutdown,
};
use proto::forestay::node::v1::{Container, PortForwardRequest, node_client::NodeClient};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::mpsc,
    task::JoinSet,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, transport::Channel as GrpcChannel};

use super::{
    path::ObjectPath,
    streams::{
        Channel, Output, spdy, tunnel,
        upgrade::{self, Upgrade},
        websocket::{self, Format},
    },
};
use crate::{backpressure::request::SESSION_BYTES, query::Query};

const SPDY: &str = "portforward.k8s.io";
/// SPDY in the messages of a WebSocket.
const TUNNEL: &str = "SPDY/3.1+portforward.k8s.io";
const WEBSOCKET: [&str; 4] = [TUNNEL, "v4.channel.k8s.io", "v4.base64.channel.k8s.io", "portforward.k8s.io"];
/// Ports of a WebSocket: each has two channels, whose number is a byte.
const PORTS_MAX: usize = 100;
/// The queued input and headers of a SPDY stream whose partner has not been opened.
const UNPAIRED_STREAM_BYTES: usize = 96 << 10;

/// Forwards connections to one pod.
#[derive(Clone)]
struct Forwarder {
    memory: RequestMemory,
    kubelet: NodeClient<GrpcChannel>,
    pod: Container,
    shutdown: Shutdown,
}

pub fn serve<'a>(
    api: &'a Api,
    state: &'a RequestState,
    path: &'a ObjectPath<'a>,
    mut parts: Parts,
    query: &'a Query,
) -> BoxFuture<'a, Result<Response>> {
    Box::pin(async move {
        // Over SPDY, a client names the ports later.
        let known = ports(query).unwrap_or_default();
        let session = Session::PortForward(&known);
        let ContainerConnection { client, target, .. } = api.connect(state, path.target(), "", session).await?;
        let forwarder =
            Forwarder { kubelet: client, memory: state.memory.clone(), pod: target, shutdown: api.shutdown.clone() };
        // The server waits for these sessions when it stops.
        let sessions = api.connections.exec_sessions.clone();
        let memory = state.memory.clone();
        Ok(match Upgrade::of(&mut parts, &WEBSOCKET, &[SPDY]).await? {
            Upgrade::WebSocket(upgrade, TUNNEL) => upgrade.on_upgrade(move |socket| async move {
                let (stream, messages) = tunnel(socket, forwarder.shutdown.clone(), memory);
                sessions.track_future(async { tokio::join!(messages, forwarder.serve_spdy(stream)) }).await;
            }),
            Upgrade::WebSocket(upgrade, protocol) => {
                let ports = ports(query)?;
                upgrade.on_upgrade(move |socket| async move {
                    let (is_read, shutdown) = ([true, false].repeat(ports.len()), forwarder.shutdown.clone());
                    let (channels, connection) =
                        websocket::serve(socket, Format::of(protocol), &is_read, shutdown, memory);
                    let session = forwarder.forward_ports(ports, channels);
                    sessions.track_future(async { tokio::join!(connection, session) }).await;
                })
            }
            Upgrade::Spdy(upgraded, protocol) => {
                let session = move |connection| async move { forwarder.serve_spdy(connection).await };
                upgrade::to_spdy(upgraded, protocol, &sessions, session)
            }
        })
    })
}

/// The ports in the query: `ports=80,443` or `ports=80&ports=443`.
fn ports(query: &Query) -> Result<Vec<u16>> {
    let parse = |text: &str| {
        let port = text.parse().ok().filter(|port| *port > 0);
        port.ok_or_else(|| {
            StatusError::bad_request(format!(
                "invalid value {text:?} for query parameter ports: must be a port from 1 to 65535"
            ))
        })
    };
    let ports: Vec<u16> = query.all("ports").flat_map(|ports| ports.split(',')).map(parse).collect::<Result<_>>()?;
    if ports.is_empty() || ports.len() > PORTS_MAX {
        let message =
            format!("query parameter ports is required and must list 1 to {PORTS_MAX} pod ports, such as ports=80,443");
        return Err(StatusError::bad_request(message));
    }
    Ok(ports)
}

impl Forwarder {
    /// Serves the connections of a SPDY client until it disconnects.
    async fn serve_spdy(self, connection: impl AsyncRead + AsyncWrite + Send) {
        let (mut streams, connection) = spdy::serve(connection, self.shutdown.clone());
        let session = async move {
            // Streams whose partner has not been opened yet, by request and type.
            let mut single: HashMap<(String, bool), Channel> = HashMap::new();
            let mut connections = JoinSet::new();
            loop {
                let stream = tokio::select! {
                    stream = streams.next() => stream,
                    Some(_) = connections.join_next() => continue,
                    () = self.shutdown.triggered() => return,
                };
                let Some(spdy::Stream { id, headers, channel }) = stream else { break };
                let Some((request, is_data)) = request_of(&headers, id) else {
                    channel.output.end().await;
                    continue;
                };
                let Some(partner) = single.remove(&(request.clone(), !is_data)) else {
                    single.retain(|_, channel| !channel.output.is_closed());
                    match self.memory.buffer(single.len() * UNPAIRED_STREAM_BYTES) {
                        Ok(()) => drop(single.insert((request, is_data), channel)),
                        Err(_) => channel.output.end().await,
                    }
                    continue;
                };
                let (data, errors) = if is_data { (channel, partner) } else { (partner, channel) };
                let port = headers.get("port").parse().unwrap_or_default();
                connections.spawn(self.clone().forward(port, data, errors.output));
            }
            // Connections that are still being opened have input to deliver.
            while connections.join_next().await.is_some() {}
        };
        tokio::join!(connection, session);
    }

    async fn forward_ports(self, ports: Vec<u16>, channels: Vec<Channel>) {
        let mut channels = channels.into_iter();
        let mut connections = JoinSet::new();
        for port in ports {
            let (Some(data), Some(errors)) = (channels.next(), channels.next()) else { return };
            // The first message of each channel is its port.
            for output in [&data.output, &errors.output] {
                // A client that has disconnected may have left input.
                let _ = output.send(port.to_le_bytes().to_vec()).await;
            }
            connections.spawn(self.clone().forward(port, data, errors.output));
        }
        while connections.join_next().await.is_some() {}
    }

    /// Forwards one connection. An error is reported on its own channel.
    async fn forward(self, port: u16, data: Channel, errors: Output) {
        let Container { pod, uid, .. } = self.pod.clone();
        let Channel { input, output } = data;
        let _buffers = match self.memory.hold_separately(SESSION_BYTES) {
            Ok(buffers) => buffers,
            Err(error) => {
                // This fails if the client has disconnected.
                let _ = errors.send(error.to_string()).await;
                tokio::join!(output.end(), errors.end());
                return;
            }
        };
        let stopped = self.shutdown.clone();
        let abandoned = async {
            output.closed().await;
            tokio::time::sleep(drain::TIMEOUT).await;
        };
        let forwarded = tokio::select! {
            () = abandoned => Ok(()),
            () = stopped.triggered() => Err(stopping()),
            forwarded = self.copy(port, input, &output) => forwarded,
        };
        if let Err(error) = forwarded {
            let message = format!("error forwarding port {port} to pod {pod}, uid {uid}: {}", error.message());
            // This fails if the client has disconnected.
            let _ = errors.send(message).await;
        }
        output.end().await;
        errors.end().await;
    }

    /// Copies data in both directions until the pod or the client closes the connection.
    async fn copy(
        mut self,
        port: u16,
        input: mpsc::Receiver<Bytes>,
        output: &Output,
    ) -> std::result::Result<(), Status> {
        let first = PortForwardRequest { target: Some(self.pod), port: port.into(), ..Default::default() };
        let data = ReceiverStream::new(input).map(|payload| PortForwardRequest { payload, ..Default::default() });
        let last = PortForwardRequest { close: true, ..Default::default() };
        let requests = stream::iter([first]).chain(data).chain(stream::iter([last]));
        let responses = self.kubelet.port_forward(requests).await?.into_inner();
        let mut responses = DrainOnDrop::new(responses, drain::TIMEOUT, |response| response.payload.len());
        loop {
            let response = tokio::select! {
                () = output.closed() => None,
                response = responses.next() => response,
            };
            let Some(response) = response else { return Ok(()) };
            if output.send(response?.payload).await.is_err() {
                return Ok(());
            }
        }
    }
}

/// The request that a stream belongs to, and whether it carries data; `None` if the headers are invalid.
fn request_of(headers: &spdy::Headers, id: u32) -> Option<(String, bool)> {
    headers.get("port").parse().ok().filter(|port: &u16| *port > 0)?;
    let is_data = match headers.get("streamtype") {
        "data" => true,
        "error" => false,
        _ => return None,
    };
    let request = match headers.get("requestid") {
        // Old clients open the stream for errors first, and the one for data next.
        "" => format!("stream {}", if is_data { id.checked_sub(2)? } else { id }),
        request => request.to_owned(),
    };
    Some((request, is_data))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_query_names_the_ports() {
        let read = |text: &str| ports(&Query::of(&format!("/?{text}").parse().unwrap()).unwrap());
        assert_eq!(read("ports=80,443&ports=8080").unwrap(), [80, 443, 8080]);
        for invalid in ["", "ports=", "ports=0", "ports=http", "ports=65536"] {
            assert_eq!(read(invalid).unwrap_err().code(), 400, "{invalid}");
        }
        assert_eq!(read(&format!("ports={}", ["80"; PORTS_MAX + 1].join(","))).unwrap_err().code(), 400);
    }
}
