//! Copies an image from the machine's Docker when a pod needs it, and again when Docker has another of that name.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bollard::query_parameters::{ExportImageOptions, InspectImageOptions};
use files::Durability;
use futures::StreamExt;
use kubelet_host::state_file;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tracing::{info, warn};

use super::{Shared, file_error, images, to_its_end};
use crate::{Error, docker::negotiate};

/// A Docker that hangs delays a container by this much.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
const COPY_TIMEOUT: Duration = Duration::from_secs(30 * 60);
const RETRY_DELAY: Duration = Duration::from_secs(5 * 60);

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Copies {
    /// The names that follow Docker, each with the id that its image had there: empty until the copy is whole.
    names: BTreeMap<String, String>,
    /// In the store.
    ids: BTreeSet<String>,
}

pub struct DockerImages {
    socket: Option<PathBuf>,
    withheld: BTreeSet<String>,
    path: PathBuf,
    copies: Mutex<Copies>,
    /// By Docker's id.
    failed_at: Mutex<BTreeMap<String, Instant>>,
}

impl DockerImages {
    /// `withheld` has the ids and full names of images that are never copied.
    pub fn open(dir: &Path, socket: Option<PathBuf>, withheld: BTreeSet<String>) -> Self {
        let path = dir.join("from-docker.json");
        // Without the list, copies stay as they are.
        let copies = Mutex::new(state_file::read(&path).ok().flatten().unwrap_or_default());
        Self { socket, withheld, path, copies, failed_at: Mutex::default() }
    }

    /// Whether nobody has pulled or imported it, too.
    pub fn is_copy(&self, image: &image_store::Image) -> bool {
        let copies = self.copies.lock();
        copies.ids.contains(image.id.as_str()) && image.names.iter().all(|name| copies.names.contains_key(name))
    }

    /// The name no longer follows Docker: it is pulled or imported.
    pub fn release(&self, name: &str) -> Result<(), Error> {
        let is_followed = self.copies.lock().names.contains_key(name);
        if is_followed { self.change(|copies| _ = copies.names.remove(name)) } else { Ok(()) }
    }

    fn change(&self, change: impl FnOnce(&mut Copies)) -> Result<(), Error> {
        let mut copies = self.copies.lock();
        change(&mut copies);
        state_file::write(&self.path, &*copies, Durability::Intact).map_err(file_error(&self.path))
    }

    /// Docker's id of the image that has this name there, unless it is not to be copied.
    async fn find(&self, name: &str) -> Option<(bollard::Docker, String)> {
        let socket = self.socket.as_ref().filter(|socket| socket.exists() && !self.withheld.contains(name))?;
        let ask = async {
            let docker = negotiate(socket).await.ok()?;
            let id = docker.inspect_image(name, None::<InspectImageOptions>).await.ok()?.id?;
            Some((docker, id))
        };
        let found = tokio::time::timeout(LOOKUP_TIMEOUT, ask).await.ok()?;
        let mut failed_at = self.failed_at.lock();
        failed_at.retain(|_, at| at.elapsed() < RETRY_DELAY);
        found.filter(|(_, id)| !self.withheld.contains(id) && !failed_at.contains_key(id))
    }
}

impl Shared {
    /// Without an answer of Docker, the store stays as it is.
    pub(super) async fn follow_docker(self: &Arc<Self>, name: &str) {
        // An archive of Docker's has no digests.
        let Some(name) = images::full_name(name).ok().filter(|name| !name.contains('@')) else { return };
        if self.changed_in_docker(&name).await.is_none() {
            return;
        }
        // One at a time: each needs room for its archive, too.
        let (turn, shared, image) = (self.turns.take("images of Docker".to_owned()).await, self.clone(), name.clone());
        let copied = to_its_end(async move {
            let _turn = turn;
            let Some((docker, id)) = shared.changed_in_docker(&name).await else { return Ok(()) };
            let copied = shared.copy_from_docker(docker, &name, &id).await;
            copied.inspect_err(|_| _ = shared.docker.failed_at.lock().insert(id, Instant::now()))
        });
        match copied.await {
            Ok(()) => info!(image, "copied an image from Docker"),
            Err(error) => warn!(image, %error, "cannot copy an image from Docker"),
        }
    }

    async fn changed_in_docker(&self, name: &str) -> Option<(bollard::Docker, String)> {
        let copied = match self.store.image(name) {
            Some(_) => Some(self.docker.copies.lock().names.get(name)?.clone()),
            None => None,
        };
        self.docker.find(name).await.filter(|(_, id)| Some(id) != copied.as_ref())
    }

    async fn copy_from_docker(&self, docker: bollard::Docker, name: &str, id_in_docker: &str) -> Result<(), Error> {
        self.docker.change(|copies| _ = copies.names.insert(name.to_owned(), String::new()))?;
        // An archive that is cut is refused.
        let chunks = docker.with_timeout(COPY_TIMEOUT).export_image(name, None::<ExportImageOptions>);
        let chunks = chunks.scan((), |(), chunk| std::future::ready(chunk.ok()));
        let archive = chunks.take_until(tokio::time::sleep(COPY_TIMEOUT)).boxed();
        self.store.load(archive, images::full_name).await.map_err(images::refused)?;
        let id = self.image(name)?.id.to_string();
        self.docker.change(|Copies { names, ids }| {
            names.insert(name.to_owned(), id_in_docker.to_owned());
            ids.insert(id);
            names.retain(|name, _| self.store.image(name).is_some());
            ids.retain(|id| self.store.image(id).is_some());
        })
    }
}
