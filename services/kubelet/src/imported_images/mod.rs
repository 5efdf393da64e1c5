//! Keeps the archives of images that were imported for all nodes, and follows the cluster's catalog of them (design 0104).

mod adoption;
mod archives;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use archives::Archives;
pub(crate) use archives::until_error;
use bytes::Bytes;
use files::Durability;
use futures::{StreamExt, stream::BoxStream};
use kubelet_host::state_file;
use parking_lot::Mutex;
use proto::{
    forestay::node::v1::{ImageArchive, ImageCatalog, LoadImagesResponse, ReconcileImagesResponse},
    k8s::core::v1::Pod,
};
use serde::{Deserialize, Serialize};
use tokio::sync::{RwLock, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::{info, warn};

use crate::{
    eviction::Threshold,
    image::{pull_records::PullRecords, reference::Reference},
    runtime::{Error, Runtime},
};

/// The time for the API server to record an import. Until then, a catalog without it is outdated.
const RECORDING_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    ThisNode,
    AllNodes,
}

/// All names are full names.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct State {
    /// The archive from which each name was last loaded. It is not loaded again, so changes on this node persist.
    loaded: BTreeMap<String, String>,
    /// Names that were last imported for this node only. They are neither adopted nor removed by the catalog.
    overridden: BTreeSet<String>,
    /// Imported by an earlier release, and not in the catalog.
    adoptable: BTreeSet<String>,
    /// Whether the runtime was searched for `adoptable` images.
    is_searched: bool,
    /// The images that lacked an archive at the last reconciliation, the newest last.
    #[serde(skip)]
    unpacked: Vec<String>,
    /// Images that could not be packed are tried again after a restart or an import.
    #[serde(skip)]
    failed: BTreeSet<String>,
    #[serde(skip)]
    unrecorded: Option<(String, Instant)>,
}

/// The parts of the kubelet that use images.
pub struct ImageUsers {
    pub pods: Box<dyn Fn() -> Vec<Arc<Pod>> + Send + Sync>,
    pub pulls: Arc<PullRecords>,
    /// Receives the IDs of loaded images, by full name.
    pub arrived: watch::Sender<BTreeMap<String, String>>,
}

pub struct ImportedImages {
    runtime: Arc<dyn Runtime>,
    archives: Archives,
    state_path: PathBuf,
    state: Mutex<State>,
    /// Imports share it, and reconciliation holds it exclusively.
    turn: RwLock<()>,
    users: ImageUsers,
}

impl ImportedImages {
    pub fn open(root: &Path, runtime: Arc<dyn Runtime>, thresholds: Vec<Threshold>, users: ImageUsers) -> Self {
        let archives = Archives { directory: root.join("image-archives"), thresholds };
        archives.remove_drafts();
        let state_path = root.join("imported-images.json");
        let state: Option<State> = state_file::read(&state_path).ok().flatten();
        let state = state.unwrap_or_default();
        Self { runtime, archives, state_path, state: Mutex::new(state), turn: RwLock::new(()), users }
    }

    /// Loads a user's archive. It is kept for other nodes if it is meant for them and there is room.
    pub async fn import(&self, content: BoxStream<'static, Bytes>, scope: Scope) -> Result<LoadImagesResponse, Error> {
        let _turn = self.turn.read().await;
        if scope == Scope::AllNodes {
            return self.import_and_keep(content).await;
        }
        let names = self.load_images(content).await?;
        self.change(|state| {
            for name in full_names(&names) {
                state.adoptable.remove(&name);
                state.overridden.insert(name);
            }
        });
        Ok(LoadImagesResponse { names, ..LoadImagesResponse::default() })
    }

    /// Also starts the pods that wait for these images.
    async fn load_images(&self, content: BoxStream<'static, Bytes>) -> Result<Vec<String>, Error> {
        let (names, mut ids) = (self.runtime.load_images(content).await?, Vec::new());
        for name in &names {
            if let (Ok(Some(image)), Ok(reference)) = (self.runtime.image(name).await, Reference::parse(name)) {
                ids.push((reference.full_name(), image.id));
            }
        }
        self.users.arrived.send_modify(|arrived| arrived.extend(ids));
        Ok(names)
    }

    async fn import_and_keep(&self, content: BoxStream<'static, Bytes>) -> Result<LoadImagesResponse, Error> {
        let (sender, receiver) = mpsc::channel(1);
        let forward = move |chunk: Bytes| {
            let sender = sender.clone();
            async move {
                // The runtime may stop reading before the end.
                let _ = sender.send(chunk.clone()).await;
                chunk
            }
        };
        let receiving = self.archives.receive(content.then(forward).boxed(), self.archives.room_bytes());
        let loading = self.load_images(ReceiverStream::new(receiver).boxed());
        let ((mut archive, draft), names) = tokio::join!(receiving, loading);
        let names = names?;
        archive.names = full_names(&names);
        let kept = draft.and_then(|draft| self.archives.keep(&draft, &archive.digest));
        let warning = kept.err().map(|error| format!("cannot keep the archive for nodes that join later: {error}"));
        self.record_new(&archive);
        Ok(LoadImagesResponse { names, archive: Some(archive), warning: warning.unwrap_or_default() })
    }

    /// Loads archives in the catalog's order, so that the last import of a name wins.
    pub async fn reconcile(&self, catalog: &ImageCatalog) -> Result<ReconcileImagesResponse, Status> {
        let busy = || Status::aborted("an image is being imported");
        let _turn = self.turn.try_write().map_err(|_| busy())?;
        if !self.is_current(catalog) {
            return Err(busy());
        }
        self.find_earlier_imports().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let complete: Vec<&ImageArchive> = catalog.archives.iter().filter(|archive| is_complete(archive)).collect();
        let is_listed = |digest: &String| complete.iter().any(|archive| archive.digest == *digest);
        let (stored, unlisted): (Vec<String>, Vec<String>) = self.archives.digests().into_iter().partition(is_listed);
        unlisted.iter().try_for_each(|digest| self.archives.remove(digest))?;
        let mut missing = Vec::new();
        for archive in complete {
            if self.is_loaded(archive) {
                continue;
            }
            if !stored.contains(&archive.digest) {
                missing.push(archive.digest.clone());
            } else if let Err(error) = self.load(archive).await {
                warn!(error = format!("{error:#}"), names = ?archive.names, "cannot load imported images, retrying");
                missing.push(archive.digest.clone());
            }
        }
        for name in &catalog.removed_names {
            if self.forget(name)
                && let Err(error) = self.runtime.delete_image(name).await
                && !error.is_not_found()
            {
                warn!(%error, image = %name, "cannot remove an image that was removed from the cluster");
            }
        }
        let can_adopt = self.find_unpacked(catalog);
        Ok(ReconcileImagesResponse { stored, missing, can_adopt })
    }

    async fn load(&self, archive: &ImageArchive) -> anyhow::Result<()> {
        let mut names = archive.names.clone();
        let is_present = match names.first() {
            Some(name) if archive.is_adopted => self.runtime.image(name).await?.is_some(),
            _ => false,
        };
        if !is_present {
            let content = self.download(&archive.digest)?;
            let loaded = self.load_images(content).await?;
            info!(?names, "loaded imported images");
            names.extend(full_names(&loaded));
        }
        self.record(&names, &archive.digest);
        Ok(())
    }

    pub fn download(&self, digest: &str) -> std::io::Result<BoxStream<'static, Bytes>> {
        archives::read(&self.archives.path(digest)?)
    }

    /// Stores an archive of another node. Nothing parses it before its digest is verified.
    pub async fn upload(&self, expected: &ImageArchive, content: BoxStream<'static, Bytes>) -> Result<(), Status> {
        self.check_room(expected.size_bytes)?;
        let (received, draft) = self.archives.receive(content, expected.size_bytes).await;
        if received.digest != expected.digest {
            return Err(Status::data_loss("the archive does not match the digest of its import"));
        }
        Ok(self.archives.keep(&draft?, &received.digest)?)
    }

    fn check_room(&self, bytes: u64) -> Result<(), Status> {
        if bytes > self.archives.room_bytes() {
            let message =
                format!("no room for an archive of {bytes} bytes: free disk space, or run `stay image remove`");
            return Err(Status::resource_exhausted(message));
        }
        Ok(())
    }

    fn is_current(&self, catalog: &ImageCatalog) -> bool {
        let mut state = self.state.lock();
        let newest = catalog.archives.last().map(|archive| archive.digest.as_str());
        state.unrecorded.take_if(|(digest, at)| newest == Some(digest.as_str()) || at.elapsed() > RECORDING_TIMEOUT);
        state.unrecorded.is_none()
    }

    fn is_loaded(&self, archive: &ImageArchive) -> bool {
        let state = self.state.lock();
        archive.names.iter().all(|name| state.loaded.get(name) == Some(&archive.digest))
    }

    fn record_new(&self, archive: &ImageArchive) {
        self.record(&archive.names, &archive.digest);
        self.state.lock().unrecorded = Some((archive.digest.clone(), Instant::now()));
    }

    fn record(&self, names: &[String], digest: &str) {
        self.change(|state| {
            for name in names {
                state.loaded.insert(name.clone(), digest.to_owned());
                state.overridden.remove(name);
                state.failed.remove(name);
                state.adoptable.remove(name);
            }
        });
    }

    /// Forgets a removed name, and returns whether its image must be deleted.
    fn forget(&self, name: &str) -> bool {
        let mut state = self.state.lock();
        let was_known = state.loaded.remove(name).is_some() | state.adoptable.remove(name);
        let was_overridden = state.overridden.contains(name);
        if was_known {
            self.save(&state);
        }
        was_known && !was_overridden
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        change(&mut state);
        self.save(&state);
    }

    fn save(&self, state: &State) {
        if let Err(error) = state_file::write(&self.state_path, state, Durability::Intact) {
            warn!(%error, "cannot save the list of imported images; they may be loaded again after a restart");
        }
    }
}

/// The catalog has no size for an import that omitted layers.
fn is_complete(archive: &ImageArchive) -> bool {
    archive.size_bytes > 0
}

/// Omits the IDs of images without a name.
fn full_names(names: &[String]) -> Vec<String> {
    let names = names.iter().filter(|name| !name.starts_with("sha256:"));
    names.filter_map(|name| Reference::parse(name).ok()).map(|name| name.full_name()).collect()
}
