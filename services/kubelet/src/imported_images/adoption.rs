//! Packs images that have no archive: imports of earlier releases, and imports that omitted layers.

use anyhow::{Context, Result, ensure};
use objects::pod::containers;
use proto::forestay::node::v1::{ImageArchive, ImageCatalog};
use tracing::warn;

use super::{ImportedImages, archives, full_names, is_complete};
use crate::{
    image::{Verification, reference::Reference},
    runtime::{Error, Image},
};

impl ImportedImages {
    /// Searches only once, so that later pods cannot spread the host's images.
    pub(super) async fn find_earlier_imports(&self) -> Result<(), Error> {
        if self.state.lock().is_searched {
            return Ok(());
        }
        let (names, mut found) = (self.runtime.imported_names(&self.used_names()).await?, Vec::new());
        for name in full_names(&names) {
            if self.runtime.image(&name).await?.is_some_and(|image| self.is_preloaded(&image, &name)) {
                found.push(name);
            }
        }
        self.change(|state| {
            found.retain(|name| !state.loaded.contains_key(name) && !state.overridden.contains(name));
            state.adoptable.extend(found);
            state.is_searched = true;
        });
        Ok(())
    }

    /// Returns whether [`Self::adopt`] has work.
    pub(super) fn find_unpacked(&self, catalog: &ImageCatalog) -> bool {
        let mut state = self.state.lock();
        let mut names: Vec<String> = state.adoptable.iter().cloned().collect();
        names.retain(|name| !catalog.archives.iter().any(|archive| archive.names.contains(name)));
        for archive in catalog.archives.iter().filter(|archive| !is_complete(archive)) {
            names.extend(archive.names.iter().filter(|name| state.loaded.get(*name) == Some(&archive.digest)).cloned());
        }
        names.retain(|name| !state.overridden.contains(name) && !state.failed.contains(name));
        state.unpacked = names;
        !state.unpacked.is_empty()
    }

    /// Creates one archive. Images in use come first, and then the newest, because there may not be room for all.
    pub async fn adopt(&self) -> Result<ImageArchive> {
        let _turn = self.turn.write().await;
        let used = self.used_names();
        let mut names = std::mem::take(&mut self.state.lock().unpacked);
        names.sort_by_key(|name| used.contains(name));
        while let Some(name) = names.pop() {
            match self.pack(&name).await {
                Ok(archive) => return Ok(archive),
                Err(error) => {
                    warn!(error = format!("{error:#}"), image = %name, "cannot copy an image to other nodes: import it again");
                    self.state.lock().failed.insert(name);
                }
            }
        }
        anyhow::bail!("no image can be packed")
    }

    async fn pack(&self, name: &str) -> Result<ImageArchive> {
        let image = self.runtime.image(name).await?.context("the image was removed")?;
        ensure!(self.is_preloaded(&image, name), "a pull has replaced the image");
        self.check_room(image.size_bytes.unsigned_abs())?;
        let (room_bytes, mut saved) = (self.archives.room_bytes(), self.archives.draft()?);
        let file = saved.file().try_clone()?;
        self.runtime.save_image(name, file).await?;
        let content = archives::read(saved.path())?;
        let (archive, draft) = self.archives.receive(content, room_bytes).await;
        self.archives.keep(&draft?, &archive.digest)?;
        let archive = ImageArchive { names: vec![name.to_owned()], is_adopted: true, ..archive };
        self.record_new(&archive);
        Ok(archive)
    }

    /// A copy of a pulled image would be usable without its credentials.
    fn is_preloaded(&self, image: &Image, name: &str) -> bool {
        let (pulls, policy) = (&self.users.pulls, &Verification::NeverPreloaded);
        Reference::parse(name).is_ok_and(|name| {
            name.digest.is_none()
                && pulls.may_use_imported(policy, image, &name)
                && pulls.may_use(policy, image, &name, &[])
        })
    }

    fn used_names(&self) -> Vec<String> {
        let mut names = Vec::new();
        for pod in (self.users.pods)() {
            names.extend(containers(&pod).map(|container| container.image.clone()));
        }
        full_names(&names)
    }
}
