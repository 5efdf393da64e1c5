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
use tokio::sync::mpsc;
use tokio_util::io::{StreamReader, SyncIoBridge};

use crate::{
    Digest, Error, Image, Login, Sources, Store, blocking, certs_dir,
    documents::{self, Config, Descriptor, Manifest},
    download::download,
    registry::Repository,
    store::Claim,
};

/// Longer than the kubelet's longest back-off between two pulls.
pub const UNLISTED_KEPT: std::time::Duration = std::time::Duration::from_secs(6 * 60);
const LAYERS_AT_ONCE: usize = 4;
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
        let place = name
            .repository
            .split_once('/')
            .ok_or_else(|| Error("the image name does not include a registry".into()))?;
        let mut failures = Vec::new();
        for endpoint in sources.endpoints(place.0)? {
            let (server, sources, asked) =
                (endpoint.url.origin().ascii_serialization(), sources.clone(), endpoint.clone());
            let pulled = async {
                let access = blocking(move || certs_dir::read(&sources.certificate_folders, &asked)).await?;
                self.pull_from(&Repository::new(endpoint, access, place, login), name, progress).await
            };
            match pulled.await {
                Ok(()) => return Ok(()),
                Err(error) => failures.push(format!("{server}: {error}")),
            }
        }
        Err(Error(failures.join("; ")))
    }

    /// Returns whether the manifest with this digest was already pulled from this repository. If so, the tag moves to its image.
    async fn reuse_known_image(&self, name: Name<'_>, digest: &Digest) -> Result<bool, Error> {
        let Name { repository, tag_or_digest } = name;
        let pinned = format!("{repository}@{digest}");
        let Some(known) = self.image(&pinned) else { return Ok(false) };
        let tagged = (!tag_or_digest.contains(':')).then(|| format!("{repository}:{tag_or_digest}"));
        let (store, image) = (self.clone(), Image { names: tagged.into_iter().chain([pinned]).collect(), ..known });
        blocking(move || {
            let _claims = store.claim(&image.layers);
            // Garbage collection may have removed the image before the claim.
            if !image.layers.iter().all(|layer| store.has_layer(layer)) {
                return Ok(false);
            }
            store.add(image).map(|()| true)
        })
        .await
    }

    async fn pull_from(&self, from: &Repository, name: Name<'_>, progress: &Progress) -> Result<(), Error> {
        let Name { repository, tag_or_digest } = name;
        if self.catalog().images.iter().any(|image| image.was_pulled_from(repository))
            && let Some(digest) = from.resolve(tag_or_digest).await?
            && self.reuse_known_image(name, &digest).await?
        {
            return Ok(());
        }
        let pinned = tag_or_digest.contains(':').then(|| Digest::try_from(tag_or_digest.to_owned()));
        let top = match &pinned {
            Some(digest) => verified(from, "manifests", &digest.clone().map_err(Error)?).await?,
            None => from.document(&format!("manifests/{tag_or_digest}")).await?,
        };
        if self.reuse_known_image(name, &Digest::of(&top)).await? {
            return Ok(());
        }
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
        let (downloaded, unpacked) = tokio::join!(download(from, blob, sender, &progress.received_bytes), unpacked);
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
        .map_err(|error| Error(format!("one of the image's {kind} is invalid: {error}")))?;
    Ok(document)
}
