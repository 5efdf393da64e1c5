//! The kubelet's view of the image store.

use std::{collections::BTreeSet, fs::File, path::Path, sync::atomic::Ordering, time::Duration};

use image_store::{Login, Name, Progress};

use super::{Shared, blocking, file_error, rootfs::short_path};
use crate::{
    Error, Image, PullProgress, RegistryCredentials, image_mount,
    reference::{InvalidReference, Reference},
};

const REPORT_INTERVAL: Duration = Duration::from_secs(10);

pub fn full_name(name: &str) -> Result<String, InvalidReference> {
    Reference::parse(name).map(|reference| reference.full_name())
}

pub fn refused(error: image_store::Error) -> Error {
    Error::Refused(error.to_string())
}

impl Shared {
    pub(super) fn describe(&self, image: image_store::Image) -> Image {
        let (is_copy, size_bytes) = (self.docker.is_copy(&image), i64::try_from(image.size_bytes).unwrap_or(i64::MAX));
        let (digests, names) = image.names.into_iter().partition(|name| name.contains('@'));
        Image { id: image.id.to_string(), names, digests, size_bytes, user: image.settings.user, is_copy }
    }

    /// By its id, or by any form of a name.
    pub(super) fn image(&self, name: &str) -> Result<image_store::Image, Error> {
        let found = self.store.image(name).or_else(|| self.store.image(&full_name(name).ok()?));
        found.ok_or_else(|| Error::NotFound(format!("No such image: {name}")))
    }

    pub(super) fn images_in_use(&self) -> BTreeSet<String> {
        let of_containers = self.containers(|record| !record.image_id.is_empty());
        of_containers.into_iter().map(|record| record.image_id).chain(image_mount::mounted()).collect()
    }

    pub(super) async fn delete_image(&self, name: &str) -> Result<(), Error> {
        let _no_new_users = self.image_removal.write().await;
        let (id, store) = (self.image(name)?.id, self.store.clone());
        if self.images_in_use().contains(id.as_str()) {
            return Err(Error::Conflict(format!("image {name} is in use by a pod")));
        }
        blocking(move || store.remove(&id).map_err(refused)).await
    }

    pub(super) async fn mount_image(&self, id: &str, target: &Path) -> Result<(), Error> {
        let _images_stay = self.image_removal.read().await;
        // trusted: a directory that the kubelet created
        let open = |folder: std::path::PathBuf| File::open(&folder).map_err(file_error(&folder));
        let layers: Vec<File> =
            self.store.layer_folders(&self.image(id)?).into_iter().map(open).collect::<Result<_, _>>()?;
        image_mount::mount(id, &layers.iter().map(short_path).collect::<Vec<_>>(), target)
    }

    pub(super) async fn pull_image(
        &self,
        name: &str,
        credentials: Option<&RegistryCredentials>,
        report: &(dyn Fn(PullProgress) + Sync),
    ) -> Result<(), Error> {
        let Reference { repository, tag, digest } = Reference::parse(name)?;
        let name =
            Name { repository: &repository, tag_or_digest: digest.as_deref().or(tag.as_deref()).unwrap_or("latest") };
        let login = credentials.cloned().map(|user| Login { username: user.username, password: user.password });
        let progress = Progress::default();
        let mut pull = std::pin::pin!(self.store.pull(&self.sources, name, login.as_ref(), &progress));
        loop {
            if let Ok(pulled) = tokio::time::timeout(REPORT_INTERVAL, &mut pull).await {
                return pulled.map_err(refused);
            }
            let [received_bytes, total_bytes] = [&progress.received_bytes, &progress.total_bytes]
                .map(|bytes| i64::try_from(bytes.load(Ordering::Relaxed)).unwrap_or(i64::MAX));
            report(PullProgress { received_bytes, total_bytes });
        }
    }
}
