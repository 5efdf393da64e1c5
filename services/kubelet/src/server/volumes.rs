//! The data of this node's built-in volumes: `forestay.node.v1.Volumes`.

use std::{
    fs::{self, File},
    io::{self, BufWriter, Read, Write},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use files::file_tree::archive;
use kubelet_host::tasks;
use objects::{pod::is_terminal, volume::claims_of};
use proto::{
    Kind,
    forestay::node::v1::{
        ExportVolumeRequest, ExportVolumeResponse, ImportVolumeRequest, ImportVolumeResponse, SnapshotVolumesRequest,
        SnapshotVolumesResponse, volumes_server::Volumes,
    },
};
use rustix::fs::{statvfs, syncfs};
use sha2::{Digest, Sha256};
use tokio::{
    runtime::Handle,
    sync::{Semaphore, mpsc},
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};
use tracing::{info, warn};

use super::NodeService;
use crate::{
    eviction::{Threshold, headroom},
    volume_data::{
        VolumeData,
        images::files_of,
        import, is_valid_name,
        snapshots::{self, OpenSnapshot},
    },
};

const CHUNK_BYTES: usize = 256 << 10;
/// How long the client may take to send or receive a chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);
/// Each takes a thread. Every master may ask at the same time.
const EXPORTS_MAX: usize = 8;
/// A snapshot slows writes down, so it is removed if no export reads it for this long.
const SNAPSHOT_IDLE_SECONDS_MAX: u32 = 900;
/// What an import leaves free at least: a store may be on the same disk.
const FREE_BYTES_MIN: u64 = 256 << 20;

#[derive(Clone)]
pub struct VolumesService {
    pub(super) node: NodeService,
    pub(super) data: VolumeData,
    thresholds: Vec<Threshold>,
    exports: Arc<Semaphore>,
    imports: Arc<Semaphore>,
}

#[tonic::async_trait]
impl Volumes for VolumesService {
    type ExportStream = ReceiverStream<Result<ExportVolumeResponse, Status>>;
    type SnapshotStream = ReceiverStream<Result<SnapshotVolumesResponse, Status>>;

    async fn snapshot(
        &self,
        request: Request<SnapshotVolumesRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        self.node.authorize(request.extensions())?;
        let mut entries = Vec::new();
        for name in &request.get_ref().directories {
            entries.push(self.folder(name)?);
        }
        let busy = |_| Status::aborted("this node is exporting too many volumes: try again later");
        let permit = self.exports.clone().try_acquire_owned().map_err(busy)?;
        let (responses, queue) = mpsc::channel(1);
        let service = self.clone();
        tokio::task::spawn_blocking(move || {
            let _permit = permit;
            if let Err(error) = service.hold_snapshot(entries, &responses) {
                let code =
                    if error.kind() == io::ErrorKind::ResourceBusy { Code::Aborted } else { Code::FailedPrecondition };
                // The client may be gone.
                let _ = responses.try_send(Err(Status::new(code, error.to_string())));
            }
        });
        Ok(Response::new(ReceiverStream::new(queue)))
    }

    async fn export(&self, request: Request<ExportVolumeRequest>) -> Result<Response<Self::ExportStream>, Status> {
        self.node.authorize(request.extensions())?;
        let folder = self.folder(&request.get_ref().folder)?;
        let busy = |_| {
            Status::resource_exhausted(format!("this node is already exporting {EXPORTS_MAX} volumes: try again later"))
        };
        let permit = self.exports.clone().try_acquire_owned().map_err(busy)?;
        let snapshot = request.into_inner().snapshot;
        // The rest stays on disk until the client reads.
        let (responses, queue) = mpsc::channel(2);
        tokio::task::spawn_blocking(move || {
            let _permit = permit;
            Outgoing { responses, hasher: Sha256::new() }.send_folder(&folder, &snapshot);
        });
        Ok(Response::new(ReceiverStream::new(queue)))
    }

    async fn import(
        &self,
        request: Request<Streaming<ImportVolumeRequest>>,
    ) -> Result<Response<ImportVolumeResponse>, Status> {
        self.node.authorize(request.extensions())?;
        let mut requests = request.into_inner();
        let first = requests.message().await?.unwrap_or_default();
        let folder = self.folder(&first.folder)?;
        // Files that this node still has are newer than a backup.
        self.data.catch_up().await.map_err(|error| Status::failed_precondition(format!("{error:#}")))?;
        let busy = |_| Status::resource_exhausted("this node is restoring another volume: try again later");
        let permit = self.imports.clone().try_acquire_owned().map_err(busy)?;
        let service = self.clone();
        let imported = tasks::blocking(move || {
            let _permit = permit;
            let replaced = service.replace(&folder, &first, requests);
            service.remove_staging();
            // With its causes: tar's own message only names the file.
            replaced.map_err(|error| Status::failed_precondition(format!("{}: {error:#}", folder.display())))
        });
        imported.await.map_err(|error| Status::internal(error.to_string()))??;
        Ok(Response::new(ImportVolumeResponse {}))
    }
}

impl VolumesService {
    /// Removes in the background what a crash has left of an import.
    pub fn start(node: NodeService, data: VolumeData, thresholds: Vec<Threshold>) -> Self {
        let (exports, imports) = (Arc::new(Semaphore::new(EXPORTS_MAX)), Arc::new(Semaphore::new(1)));
        let service = Self { node, data, thresholds, exports, imports };
        if import::staging(&service.data.root).exists() {
            let (own, permit) = (service.clone(), service.imports.clone().try_acquire_owned());
            tokio::task::spawn_blocking(move || {
                let _permit = permit;
                own.remove_staging();
            });
        }
        service
    }

    fn remove_staging(&self) {
        if let Err(error) = import::remove_staging(&self.data.root) {
            warn!(%error, "cannot remove the temporary files left by a volume import");
        }
    }

    /// Blocks until the client leaves.
    fn hold_snapshot(
        &self,
        entries: Vec<PathBuf>,
        responses: &mpsc::Sender<Result<SnapshotVolumesResponse, Status>>,
    ) -> io::Result<()> {
        let snapshot = OpenSnapshot::take(entries, self.headroom_bytes()?)?;
        let _ = responses.try_send(Ok(SnapshotVolumesResponse { id: snapshot.id.clone() }));
        let mut idle_seconds = 0;
        while idle_seconds < SNAPSHOT_IDLE_SECONDS_MAX
            && Handle::current().block_on(timeout(Duration::from_secs(1), responses.closed())).is_err()
        {
            idle_seconds = if Arc::strong_count(&snapshot) > 1 { 0 } else { idle_seconds + 1 };
        }
        Ok(())
    }

    pub(super) fn headroom_bytes(&self) -> io::Result<u64> {
        let disk = statvfs(&self.data.root)?;
        Ok(headroom::bytes(&self.thresholds, disk.f_blocks.saturating_mul(disk.f_frsize)).max(FREE_BYTES_MIN))
    }

    /// Checks that no pod would be evicted for so many more bytes.
    pub(super) fn check_room(&self, needed: u64) -> io::Result<()> {
        let disk = statvfs(&self.data.root)?;
        let bytes = self.headroom_bytes()?;
        let inodes = headroom::inodes(&self.thresholds, disk.f_files);
        if disk.f_bavail.saturating_mul(disk.f_frsize) < bytes.saturating_add(needed) || disk.f_ffree < inodes {
            return Err(io::Error::other(format!(
                "not enough space on the node's disk, where {} MiB and {inodes} inodes must stay free to avoid pod \
                 evictions: free some space, or lower the node's --eviction-hard and --eviction-soft thresholds",
                bytes >> 20
            )));
        }
        Ok(())
    }

    fn folder(&self, name: &str) -> Result<PathBuf, Status> {
        if !is_valid_name(name) {
            return Err(Status::invalid_argument(format!(
                "directory {name:?}: specify the last component of the volume's path"
            )));
        }
        Ok(self.data.root.join(name))
    }

    /// Unpacks the archive beside the folder, and exchanges the two in one step. Blocks the thread.
    fn replace(
        &self,
        folder: &Path,
        first: &ImportVolumeRequest,
        requests: Streaming<ImportVolumeRequest>,
    ) -> anyhow::Result<()> {
        self.check_replaceable(folder, first)?;
        let staging = import::staging(&self.data.root);
        import::create_staging(&self.data.root)?;
        let mut incoming = Incoming { requests, chunk: first.chunk.clone(), hasher: Sha256::new(), service: self };
        let unpacked = archive::unpack(&mut incoming, &staging, |bytes| self.check_room(bytes))?;
        io::copy(&mut incoming, &mut io::sink())?;
        anyhow::ensure!(incoming.hasher.finalize()[..] == first.sha256[..], "the archive is incomplete or damaged");
        syncfs(File::open(&staging)?)?;
        // A pod may have come meanwhile.
        self.check_replaceable(folder, first)?;
        import::install(&unpacked, folder, first.overwrite)?;
        info!(folder = %folder.display(), "volume restored");
        Ok(())
    }

    fn check_replaceable(&self, folder: &Path, request: &ImportVolumeRequest) -> anyhow::Result<()> {
        if !folder.try_exists()? {
            // Its pods wait for it.
            return Ok(());
        }
        anyhow::ensure!(
            request.overwrite || fs::read_dir(files_of(folder)?)?.next().is_none(),
            "the volume already contains files: use --overwrite to replace them"
        );
        for pod in self.node.pods.list() {
            let (namespace, name) = (&pod.meta().namespace, &pod.meta().name);
            let has_claim = *namespace == request.claim_namespace
                && claims_of(&pod).iter().any(|used| used.claim == request.claim_name);
            anyhow::ensure!(
                !has_claim || is_terminal(&pod),
                "pod {namespace}/{name} is using the volume: stop that pod first"
            );
        }
        Ok(())
    }
}

fn pack(entry: &Path, snapshot: &str, out: &mut dyn Write) -> io::Result<()> {
    if !snapshot.is_empty() {
        return snapshots::pack(snapshot, entry, out);
    }
    let directory = files_of(entry)?;
    archive::pack(&directory, out)?;
    // A directory is deleted once an image has replaced it.
    if directory.is_dir() { Ok(()) } else { Err(io::Error::other("the volume was replaced meanwhile: try again")) }
}

/// An archive on its way to the client. Blocks the thread.
struct Outgoing {
    responses: mpsc::Sender<Result<ExportVolumeResponse, Status>>,
    hasher: Sha256,
}

impl Outgoing {
    fn send_folder(mut self, folder: &Path, snapshot: &str) {
        let mut buffered = BufWriter::with_capacity(CHUNK_BYTES, &mut self);
        let packed = pack(folder, snapshot, &mut buffered).and_then(|()| buffered.flush());
        drop(buffered);
        let last = ExportVolumeResponse { chunk: Bytes::new(), sha256: self.hasher.finalize_reset().to_vec().into() };
        let failed =
            |error: io::Error| Status::failed_precondition(format!("cannot read {}: {error}", folder.display()));
        // The client may be gone.
        let _ = self.send(packed.map(|()| last).map_err(failed));
    }

    fn send(&self, response: Result<ExportVolumeResponse, Status>) -> io::Result<()> {
        let sent = Handle::current().block_on(self.responses.send_timeout(response, CHUNK_TIMEOUT));
        sent.map_err(|_| io::Error::other("the client stopped reading"))
    }
}

impl Write for Outgoing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.send(Ok(ExportVolumeResponse { chunk: Bytes::copy_from_slice(bytes), sha256: Bytes::new() }))?;
        self.hasher.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// An archive that comes from the client, for as long as the disk has room. Blocks the thread.
struct Incoming<'service> {
    requests: Streaming<ImportVolumeRequest>,
    chunk: Bytes,
    hasher: Sha256,
    service: &'service VolumesService,
}

impl Read for Incoming<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            // Pods write too, while a large file arrives.
            self.service.check_room(0)?;
            let next = Handle::current().block_on(timeout(CHUNK_TIMEOUT, self.requests.message()))?;
            let Some(request) = next.map_err(io::Error::other)? else { return Ok(0) };
            self.chunk = request.chunk;
        }
        let part = self.chunk.split_to(buffer.len().min(self.chunk.len()));
        buffer[..part.len()].copy_from_slice(&part);
        self.hasher.update(&part);
        Ok(part.len())
    }
}
