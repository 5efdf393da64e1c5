//! A session with one node. Every request waits for its response, so a slow disk never fills the connection's window.

use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use api_client::Client;
use objects::volume::moves::Move;
use proto::forestay::node::v1::{VolumeMoveRequest, VolumeMoveResponse, volume_move_request::Operation};
use tokio::{sync::mpsc, time::timeout};
use tonic::{Code, Request, Status, Streaming, metadata::MetadataValue};

use super::plan::Permanent;

pub const ACCOUNT: &str = "system:serviceaccount:kube-system:volume-move-controller";
const OPEN_TIMEOUT: Duration = Duration::from_secs(20);
/// A sync or a measurement of a large volume takes minutes.
const CALL_TIMEOUT: Duration = Duration::from_secs(600);
/// For copying all files into their images.
const IMAGES_TIMEOUT: Duration = Duration::from_secs(6 * 3600);

pub struct Session {
    node: String,
    requests: mpsc::Sender<VolumeMoveRequest>,
    responses: Streaming<VolumeMoveResponse>,
}

pub fn request(operation: Operation) -> VolumeMoveRequest {
    VolumeMoveRequest { operation: operation.into(), ..VolumeMoveRequest::default() }
}

impl Session {
    /// Opens a session, and carries out a first operation, which must be quick.
    pub async fn open(client: &Client, node: &str, record: &Move, operation: Operation) -> Result<Self> {
        let (requests, mut queue) = mpsc::channel(1);
        let directories = record.members.iter().map(|member| member.directory.clone()).collect();
        let first = VolumeMoveRequest { node: node.to_owned(), id: record.id(), directories, ..request(operation) };
        requests.send(first).await?;
        let mut call = Request::new(futures::stream::poll_fn(move |context| queue.poll_recv(context)));
        call.metadata_mut().insert("impersonate-user", MetadataValue::from_static(ACCOUNT));
        let mut service = client.volume_moves();
        let opened = timeout(OPEN_TIMEOUT, service.session(call)).await.with_context(|| silence(node))?;
        let responses = opened.map_err(|status| failure(node, &status))?.into_inner();
        let mut session = Self { node: node.to_owned(), requests, responses };
        session.response(OPEN_TIMEOUT).await?;
        Ok(session)
    }

    pub async fn call(&mut self, request: VolumeMoveRequest) -> Result<VolumeMoveResponse> {
        let creates_images =
            request.operation() == Operation::Complete && request.capacity_bytes.iter().any(|bytes| *bytes > 0);
        // If the stream has ended, the response says why.
        let _ = self.requests.send(request).await;
        self.response(if creates_images { IMAGES_TIMEOUT } else { CALL_TIMEOUT }).await
    }

    async fn response(&mut self, limit: Duration) -> Result<VolumeMoveResponse> {
        let response = timeout(limit, self.responses.message()).await.with_context(|| silence(&self.node))?;
        response.map_err(|status| failure(&self.node, &status))?.with_context(|| silence(&self.node))
    }
}

fn silence(node: &str) -> String {
    format!("node {node} is not responding")
}

fn failure(node: &str, status: &Status) -> anyhow::Error {
    match status.code() {
        Code::Unimplemented => {
            anyhow!("the masters and node {node} must run Forestay 0.5 or later: run `stay upgrade`")
        }
        Code::DataLoss => Permanent(format!("node {node}: {}", status.message())).into(),
        Code::Unknown | Code::Unavailable => {
            anyhow!("node {node} became unavailable ({}): repeat the move when it is ready", status.message())
        }
        _ => anyhow!("node {node}: {}", status.message()),
    }
}
