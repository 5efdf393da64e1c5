//! This node's part in moving volumes: `forestay.node.v1.VolumeMoves`.

use std::{path::PathBuf, sync::Arc, time::Duration};

use anyhow::{Context, anyhow, bail, ensure};
use objects::volume::moves::{Stage, is_valid_id};
use proto::forestay::node::v1::{
    VolumeMoveRequest, VolumeMoveResponse, volume_move_request::Operation, volume_moves_server::VolumeMoves,
};
use tokio::{
    runtime::Handle,
    sync::{Semaphore, mpsc},
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};

use super::volumes::VolumesService;
use crate::volume_data::{
    CopyMissing, Handover,
    copy::{Pass, Receiver, Sender, remove_unfinished},
    images::{Reservation, convert, files_of},
    is_valid_name,
};

/// A session is idle while pods stop.
const IDLE_MAX: Duration = Duration::from_secs(3600);
/// Each takes a thread.
const SESSIONS_MAX: usize = 16;

pub struct VolumeMovesService {
    volumes: VolumesService,
    sessions: Arc<Semaphore>,
}

impl VolumeMovesService {
    pub fn start(volumes: VolumesService) -> Self {
        remove_unfinished(&volumes.data.root);
        Self { volumes, sessions: Arc::new(Semaphore::new(SESSIONS_MAX)) }
    }
}

#[tonic::async_trait]
impl VolumeMoves for VolumeMovesService {
    type SessionStream = ReceiverStream<Result<VolumeMoveResponse, Status>>;

    async fn session(
        &self,
        request: Request<Streaming<VolumeMoveRequest>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        self.volumes.node.authorize(request.extensions())?;
        let mut requests = request.into_inner();
        let first = requests.message().await?.unwrap_or_default();
        if !is_valid_id(&first.id) || !first.directories.iter().all(|name| is_valid_name(name)) {
            return Err(Status::invalid_argument("specify an alphanumeric id, and the names of volume directories"));
        }
        let busy = |_| Status::resource_exhausted("this node is moving too many volumes: try again later");
        let permit = self.sessions.clone().try_acquire_owned().map_err(busy)?;
        // The client waits for each response.
        let (responses, queue) = mpsc::channel(1);
        let mut session = Session {
            volumes: self.volumes.clone(),
            peer: Peer { requests, responses },
            id: first.id.clone(),
            directories: first.directories.clone(),
            sender: Sender::default(),
            receiver: None,
        };
        tokio::task::spawn_blocking(move || {
            let _permit = permit;
            if let Err(error) = session.serve(first) {
                let code = if error.is::<CopyMissing>() { Code::DataLoss } else { Code::FailedPrecondition };
                // The client may be gone.
                let _ = session.peer.send(Err(Status::new(code, format!("{error:#}"))));
            }
        });
        Ok(Response::new(ReceiverStream::new(queue)))
    }
}

/// All its methods block.
struct Session {
    volumes: VolumesService,
    peer: Peer,
    id: String,
    directories: Vec<String>,
    sender: Sender,
    receiver: Option<Receiver>,
}

impl Session {
    fn serve(&mut self, first: VolumeMoveRequest) -> anyhow::Result<()> {
        let mut next = Some(first);
        while let Some(request) = next {
            let response = self.answer(request)?;
            next = self.peer.exchange(response)?;
        }
        Ok(())
    }

    fn answer(&mut self, request: VolumeMoveRequest) -> anyhow::Result<VolumeMoveResponse> {
        const NO_COPY: &str = "CHECK_SPACE must come first";
        let mut response = VolumeMoveResponse::default();
        match Operation::try_from(request.operation).ok().context("unknown operation: upgrade this node")? {
            Operation::Open => {}
            Operation::Measure => {
                for (index, name) in self.directories.iter().enumerate() {
                    let capacity_bytes = request.capacity_bytes.get(index).copied().unwrap_or(0);
                    response.size_bytes =
                        response.size_bytes.saturating_add(self.volumes.data.measure(name, capacity_bytes)?);
                }
            }
            Operation::CheckSpace => {
                self.receiver = Some(Receiver::new(&self.volumes.data.root)?);
                self.volumes.check_room(request.size_bytes)?;
            }
            Operation::ReadLive => return self.read(Pass::Live(process_runtime::clock::system().now().as_second())),
            Operation::ReadSealed => return self.read(Pass::Final),
            Operation::ReadMore => bail!("no read is in progress"),
            Operation::Write => {
                self.volumes.check_room(0)?;
                self.receiver.as_mut().context(NO_COPY)?.write(request.changes)?;
            }
            Operation::Sync => self.receiver.as_ref().context(NO_COPY)?.sync()?,
            Operation::Complete => {
                self.receiver.take().context(NO_COPY)?.complete(&self.directories, &self.id)?;
                self.create_images(request.capacity_bytes)?;
            }
            Operation::Seal => self.hand_over(Handover::Seal)?,
            Operation::Install => self.hand_over(Handover::Install)?,
            Operation::Retire => self.hand_over(Handover::Retire)?,
            Operation::Unseal => self.hand_over(Handover::Unseal)?,
            Operation::Discard => self.hand_over(Handover::Discard)?,
            Operation::RecoverStranded => self.hand_over(Handover::RecoverStranded)?,
        }
        Ok(response)
    }

    /// Precedes the switch, so that a move whose files do not fit is rolled back.
    fn create_images(&self, capacities: Vec<u64>) -> anyhow::Result<()> {
        for (name, capacity_bytes) in self.directories.iter().zip(capacities).filter(|(_, bytes)| *bytes > 0) {
            let copy = self.volumes.data.root.join(Stage::Incoming.name(name, &self.id));
            convert(&copy, Reservation { capacity_bytes, headroom_bytes: self.volumes.headroom_bytes()? })?;
        }
        Ok(())
    }

    fn hand_over(&self, step: Handover) -> anyhow::Result<()> {
        Handle::current().block_on(self.volumes.data.hand_over(step, self.directories.clone(), self.id.clone()))
    }

    fn read(&mut self, pass: Pass) -> anyhow::Result<VolumeMoveResponse> {
        let path = |name: &str| match pass {
            Pass::Live(_) => self.volumes.data.root.join(name),
            Pass::Final => self.volumes.data.root.join(Stage::Moving.name(name, &self.id)),
        };
        let mut paths: Vec<(&str, PathBuf)> = Vec::new();
        for name in &self.directories {
            paths.push((name.as_str(), files_of(&path(name))?));
        }
        let peer = &mut self.peer;
        self.sender.read(&paths, pass, &mut |batch| {
            let next = peer.exchange(batch)?;
            ensure!(next.is_some_and(|next| next.operation() == Operation::ReadMore), "the read was interrupted");
            Ok(())
        })
    }
}

struct Peer {
    requests: Streaming<VolumeMoveRequest>,
    responses: mpsc::Sender<Result<VolumeMoveResponse, Status>>,
}

impl Peer {
    fn send(&self, response: Result<VolumeMoveResponse, Status>) -> anyhow::Result<()> {
        let sent = Handle::current().block_on(self.responses.send_timeout(response, IDLE_MAX));
        sent.map_err(|_| anyhow!("the client stopped reading"))
    }

    /// Sends a response, and waits for the next request.
    fn exchange(&mut self, response: VolumeMoveResponse) -> anyhow::Result<Option<VolumeMoveRequest>> {
        self.send(Ok(response))?;
        Ok(Handle::current().block_on(timeout(IDLE_MAX, self.requests.message()))??)
    }
}
