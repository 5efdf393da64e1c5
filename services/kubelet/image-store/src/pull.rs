//! Pulls an image. Its layers are unpacked while they arrive, several at a time.

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use reqwest::{Response, StatusCode};
use tokio::{sync::mpsc, time::Instant};
use tokio_util::io::{StreamReader, SyncIoBridge};

use crate::{
    Digest, Error, Image, Login, Sources, Store, blocking,
    documents::{self, Config, Descriptor, Manifest},
    minimum_rate::MinimumRate,
    registry::{Repository, request_error},
    store::Claim,
};

/// Longer than the kubelet's longest back-off between two pulls.
pub const UNLISTED_KEPT: std::time::Duration = std::time::Duration::from_secs(6 * 60);
const LAYERS_AT_ONCE: usize = 4;
/// Of a layer's download, each from where the last one was cut.
const ATTEMPTS: usize = 5;
/// Chunks between a download and its unpacking.
const CHUNKS_WAITING_MAX: usize = 8;

/// What a pod names, taken apart and checked by the caller.
#[derive(Clone, Copy, Debug)]
pub struct Name<'a> {
    /// With its registry: "docker.io/library/web".
    pub repository: &'a str,
    pub tag_or_digest: &'a str,
}

/// Counts the layers whose download has begun.
#[derive(Debug, Default)]
pub struct Progress {
    pub received_bytes: AtomicU64,
    pub total_bytes: AtomicU64,
}

/// The layers of an image that is not listed yet. If it never is, they stay for a while, for the next attempt.
struct Unlisted {
    store: Store,
    claims: Vec<Arc<Claim>>,
}

impl Unlisted {
    fn listed(&mut self) {
        self.claims.clear();
    }
}

impl Drop for Unlisted {
    fn drop(&mut self) {
        let (store, claims) = (self.store.clone(), std::mem::take(&mut self.claims));
        let Some(runtime) = tokio::runtime::Handle::try_current().ok().filter(|_| !claims.is_empty()) else { return };
        runtime.spawn(async move {
            tokio::time::sleep(UNLISTED_KEPT).await;
            drop(claims);
            // What stays goes with the next image that is removed.
            let _ = blocking(move || store.remove_unused_layers()).await;
        });
    }
}

impl Store {
    /// Always asks a registry, so that its answer proves the login. A layer that is present is downloaded again
    /// unless it is public or came from the same repository.
    ///
    /// # Errors
    /// What each server has failed with.
    pub async fn pull(
        &self,
        sources: &Sources,
        name: Name<'_>,
        login: Option<&Login>,
        progress: &Progress,
    ) -> Result<(), Error> {
        let place = name.repository.split_once('/').ok_or_else(|| Error("the name has no registry".into()))?;
        let mut failures = Vec::new();
        for endpoint in sources.endpoints(place.0)? {
            let (server, sources, asked) =
                (endpoint.url.origin().ascii_serialization(), sources.clone(), endpoint.clone());
            let pulled = async {
                let authorities = blocking(move || sources.authorities(&asked)).await?;
                self.pull_from(&Repository::new(endpoint, authorities, place, login)?, name, progress).await
            };
            match pulled.await {
                Ok(()) => return Ok(()),
                Err(error) => failures.push(format!("{server}: {error}")),
            }
        }
        Err(Error(failures.join("; ")))
    }

    async fn pull_from(&self, from: &Repository, name: Name<'_>, progress: &Progress) -> Result<(), Error> {
        let Name { repository, tag_or_digest } = name;
        let pinned = tag_or_digest.contains(':').then(|| Digest::try_from(tag_or_digest.to_owned()));
        let top = match &pinned {
            Some(digest) => verified(from, "manifests", &digest.clone().map_err(Error)?).await?,
            None => from.document(&format!("manifests/{tag_or_digest}")).await?,
        };
        let mut manifest = documents::parse("manifest", &top)?;
        // An index may name another, as `docker buildx` makes them.
        for _ in 0..2 {
            if let Manifest::Index { manifests } = &manifest {
                let chosen = verified(from, "manifests", &documents::for_this_machine(manifests)?.digest).await?;
                manifest = documents::parse("manifest", &chosen)?;
            }
        }
        let Manifest::Image { config, layers } = manifest else {
            return Err(Error("the image's indexes are nested too deeply".into()));
        };
        // Also for a known image: who names its digest does not prove to have it.
        let document = verified(from, "blobs", &config.digest).await?;
        let Config { config: settings, rootfs } = Config::parse(&document, layers.len())?;
        let mut unlisted = Unlisted { store: self.clone(), claims: self.claim(&rootfs.diff_ids) };
        let size_bytes = match self.image(config.digest.as_str()).filter(|known| known.was_pulled_from(repository)) {
            Some(known) => known.size_bytes,
            None => {
                let fetches: Vec<_> = (layers.iter().zip(&rootfs.diff_ids).zip(&unlisted.claims))
                    .map(|((blob, layer), claim)| self.fetch_layer(from, blob, layer, claim.clone(), progress))
                    .collect();
                // An image can list one layer many times.
                let sizes: BTreeMap<Digest, u64> =
                    stream::iter(fetches).buffer_unordered(LAYERS_AT_ONCE).try_collect().await?;
                document.len() as u64 + sizes.values().sum::<u64>()
            }
        };

        let tagged = pinned.is_none().then(|| format!("{repository}:{tag_or_digest}"));
        let image = Image {
            id: config.digest,
            names: tagged.into_iter().chain([format!("{repository}@{}", Digest::of(&top))]).collect(),
            layers: rootfs.diff_ids,
            size_bytes,
            settings,
        };
        blocking(move || unlisted.store.add(image).map(|()| unlisted.listed())).await
    }

    /// Returns the layer with its measured size.
    ///
    /// The digest of the uncompressed layer vouches for all that is kept, so the download is not hashed, too.
    async fn fetch_layer(
        &self,
        from: &Repository,
        blob: &Descriptor,
        layer: &Digest,
        claim: Arc<Claim>,
        progress: &Progress,
    ) -> Result<(Digest, u64), Error> {
        let repository = from.name();
        let _downloading = claim.lock(&repository).await;
        if let Some(size) = self.catalog().reusable_size(layer, &repository).filter(|_| self.has_layer(layer)) {
            return Ok((layer.clone(), size));
        }
        progress.total_bytes.fetch_add(blob.size, Ordering::Relaxed);
        let (sender, mut receiver) = mpsc::channel::<Bytes>(CHUNKS_WAITING_MAX);
        let chunks = stream::poll_fn(move |context| receiver.poll_recv(context)).map(io::Result::Ok);
        let (store, digest, content) = (self.clone(), layer.clone(), SyncIoBridge::new(StreamReader::new(chunks)));
        let unpacked = blocking(move || store.add_layer(&digest, content).map(|()| drop(claim)));
        let (downloaded, unpacked) = tokio::join!(download(from, blob, sender, progress), unpacked);
        let size = downloaded.map_err(|error| Error(format!("blob {}: {error}", blob.digest)))?;
        unpacked?;
        self.add_origin(layer.clone(), size, from.has_login().then_some(repository));
        Ok((layer.clone(), size))
    }
}

async fn verified(from: &Repository, kind: &str, digest: &Digest) -> Result<Vec<u8>, Error> {
    let document = from.document(&format!("{kind}/{digest}")).await?;
    digest
        .check(&Digest::of(&document))
        .map_err(|error| Error(format!("one of the image's {kind} is wrong: {error}")))?;
    Ok(document)
}

/// Sends a blob, and no more than its manifest says that it has. Ends early if nobody reads. Returns the bytes sent.
async fn download(
    from: &Repository,
    blob: &Descriptor,
    to: mpsc::Sender<Bytes>,
    progress: &Progress,
) -> Result<u64, Error> {
    let (mut sent, mut failure) = (0, Error("it is shorter than its manifest says".into()));
    for _ in 0..ATTEMPTS {
        let mut response = from.get(&format!("blobs/{}", blob.digest), sent).await?;
        let mut repeated = if response.status() == StatusCode::PARTIAL_CONTENT { 0 } else { sent };
        let mut rate = MinimumRate::default();
        while sent < blob.size {
            let mut chunk = match next_chunk(&mut response, &mut rate).await {
                Ok(Some(chunk)) => chunk,
                Ok(None) => break,
                Err(error) => {
                    failure = error;
                    break;
                }
            };
            let at_most =
                |chunk: &Bytes, bytes: u64| usize::try_from(bytes).map_or(chunk.len(), |it| it.min(chunk.len()));
            repeated -= chunk.split_to(at_most(&chunk, repeated)).len() as u64;
            chunk.truncate(at_most(&chunk, blob.size - sent));
            sent += chunk.len() as u64;
            progress.received_bytes.fetch_add(chunk.len() as u64, Ordering::Relaxed);
            if to.send(chunk).await.is_err() {
                return Ok(sent);
            }
        }
        if sent == blob.size {
            return Ok(sent);
        }
    }
    Err(failure)
}

async fn next_chunk(response: &mut Response, rate: &mut MinimumRate) -> Result<Option<Bytes>, Error> {
    let asked = Instant::now();
    let Some(chunk) = response.chunk().await.map_err(request_error)? else { return Ok(None) };
    rate.check(chunk.len(), asked.elapsed()).map(|()| Some(chunk))
}
