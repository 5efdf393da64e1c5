//! The files of the store: `images.json`, `layers/DIGEST`, and `drafts` for what is half made or half removed.
//!
//! A layer gets its name only after it is verified and on the disk, and an image is listed only after all its layers.

use std::{
    collections::{BTreeSet, HashMap},
    fs::{self, DirBuilder, File},
    io::{self, Read},
    os::unix::fs::{DirBuilderExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use files::Durability;
use parking_lot::Mutex;

use crate::{
    Digest, Error, Image,
    catalog::Catalog,
    file_error, implied,
    unpack::{self, Limits, unpack},
};

/// A file that makes room for a new list of images on a full disk.
const RESERVE: &str = "reserve";
const RESERVE_BYTES: u64 = 1 << 20;

/// Only one process may have a folder open. The methods that are not `async` may block.
#[derive(Clone)]
pub struct Store(Arc<Shared>);

struct Shared {
    dir: PathBuf,
    catalog: Mutex<Arc<Catalog>>,
    /// Held while the catalog changes, and while unused layers are chosen.
    claims: Mutex<HashMap<Digest, Weak<Claim>>>,
}

/// Keeps a layer from being removed while no image lists it.
#[derive(Default)]
pub struct Claim {
    /// By repository, so that no pull waits for a registry that another pod has chosen.
    downloads: Mutex<HashMap<String, Arc<tokio::sync::Mutex<()>>>>,
}

impl Claim {
    /// Waits until no other pull downloads the layer from this repository.
    pub async fn lock(&self, repository: &str) -> tokio::sync::OwnedMutexGuard<()> {
        let download = self.downloads.lock().entry(repository.to_owned()).or_default().clone();
        download.lock_owned().await
    }
}

/// A path in `drafts`. What is there is removed with it.
pub struct Draft(pub PathBuf);

impl Drop for Draft {
    #[allow(clippy::disallowed_methods, reason = "unpacking limits how deep a layer is")]
    fn drop(&mut self) {
        // What stays goes at the next start.
        let _ = fs::remove_dir_all(&self.0).or_else(|_| fs::remove_file(&self.0));
    }
}

impl Store {
    /// Removes what an earlier process has left half done.
    ///
    /// # Errors
    /// The folder cannot be written, or its list of images is damaged.
    pub fn open(dir: &Path) -> Result<Self, Error> {
        // Layers have set-user-id programs, which the node's users must not reach.
        for folder in ["layers", "drafts"].map(|name| dir.join(name)) {
            DirBuilder::new().recursive(true).mode(0o700).create(&folder).map_err(file_error(&folder))?;
        }
        let path = dir.join("images.json");
        // trusted: written only by the kubelet
        let catalog: Catalog = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Catalog::default(),
            read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)).map_err(file_error(&path))?,
        };
        let shared = Shared { dir: dir.to_owned(), catalog: Mutex::new(Arc::new(catalog)), claims: Mutex::default() };
        let store = Self(Arc::new(shared));
        fs::read_dir(dir.join("drafts")).into_iter().flatten().flatten().for_each(|entry| drop(Draft(entry.path())));
        store.remove_unused_layers()?;
        store.fill_reserve();
        Ok(store)
    }

    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.0.catalog.lock().clone()
    }

    /// By its id, or by a name in full.
    pub fn image(&self, name: &str) -> Option<Image> {
        self.catalog().find(name).cloned()
    }

    pub fn images(&self) -> Vec<Image> {
        self.catalog().images.clone()
    }

    /// The folders of an image's layers, the topmost first. Overlayfs takes each only once.
    pub fn layer_folders(&self, image: &Image) -> Vec<PathBuf> {
        let mut seen = BTreeSet::new();
        image.layers.iter().rev().filter(|layer| seen.insert(*layer)).map(|layer| self.layer_folder(layer)).collect()
    }

    /// Removes an image with all its names, and the layers that no other has. The caller knows that none is mounted.
    ///
    /// # Errors
    /// The folder cannot be written.
    pub fn remove(&self, id: &Digest) -> Result<(), Error> {
        let unlist = || self.change(|catalog| catalog.images.retain(|image| image.id != *id));
        unlist().or_else(|error| fs::remove_file(self.0.dir.join(RESERVE)).map_or(Err(error), |()| unlist()))?;
        self.remove_unused_layers().map(|()| self.fill_reserve())
    }

    /// Where it fails, the next removal tries again.
    fn fill_reserve(&self) {
        let file = File::options().append(true).create(true).open(self.0.dir.join(RESERVE));
        let _ = file.map(|file| rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, RESERVE_BYTES));
    }

    pub(crate) fn add(&self, mut image: Image) -> Result<(), Error> {
        if let Some(known) = self.image(image.id.as_str()) {
            if known.names.is_superset(&image.names) {
                return Ok(());
            }
            let _claims = self.claim(&known.layers);
            // Unless it was removed just now.
            if known.layers.iter().all(|layer| self.has_layer(layer)) {
                return self.change(|catalog| catalog.add(Image { layers: known.layers, ..image }));
            }
        }
        let correction = implied::correction(&self.layer_folders(&image));
        let correction = correction.map_err(|error| Error(format!("image {}: {error}", image.id)))?;
        let layer = correction.as_deref().map(Digest::of);
        let _claim = self.claim(layer.as_slice());
        if let Some((layer, content)) = layer.zip(correction) {
            self.add_layer(&layer, &content[..])?;
            image.layers.push(layer);
        }
        sync(&self.0.dir.join("layers"))?;
        self.change(|catalog| catalog.add(image))
    }

    fn change(&self, change: impl FnOnce(&mut Catalog)) -> Result<(), Error> {
        let _claims = self.0.claims.lock();
        let (mut catalog, path) = (Catalog::clone(&self.catalog()), self.0.dir.join("images.json"));
        change(&mut catalog);
        catalog.origins.retain(|layer, _| self.has_layer(layer));
        // The catalog in memory must match the file even if the directory's sync fails, so that sync comes last.
        let write = || files::write(&path, serde_json::to_vec(&catalog)?, 0o600, Durability::Intact);
        write().map_err(file_error(&path))?;
        *self.0.catalog.lock() = Arc::new(catalog);
        sync(&self.0.dir)
    }

    pub(crate) fn draft(&self) -> Draft {
        Draft(self.0.dir.join(format!("drafts/{:016x}", rand::random::<u64>())))
    }

    fn layer_folder(&self, layer: &Digest) -> PathBuf {
        self.0.dir.join("layers").join(layer.hex())
    }

    pub(crate) fn has_layer(&self, layer: &Digest) -> bool {
        self.layer_folder(layer).is_dir()
    }

    /// The layers are not removed while the results live, though no image has them yet.
    pub(crate) fn claim(&self, layers: &[Digest]) -> Vec<Arc<Claim>> {
        let mut claims = self.0.claims.lock();
        claims.retain(|_, claim| claim.strong_count() > 0);
        let mut claim = |layer: &Digest| {
            let turn = claims.get(layer).and_then(Weak::upgrade).unwrap_or_default();
            claims.insert(layer.clone(), Arc::downgrade(&turn));
            turn
        };
        layers.iter().map(&mut claim).collect()
    }

    /// See [`Catalog::add_origin`]. It is saved with the next image: a crash before that costs another download.
    pub(crate) fn add_origin(&self, layer: Digest, size_bytes: u64, private_to: Option<String>) {
        let _claims = self.0.claims.lock();
        Arc::make_mut(&mut self.0.catalog.lock()).add_origin(layer, size_bytes, private_to);
    }

    /// Unpacks a claimed layer, and keeps it if it has this digest. For a layer that is present, it only verifies `content`.
    pub(crate) fn add_layer(&self, layer: &Digest, content: impl Read) -> Result<(), Error> {
        let draft = self.draft();
        let add = || {
            if self.has_layer(layer) {
                return layer.check(&unpack::digest(content)?).map_err(io::Error::other);
            }
            fs::create_dir(&draft.0)?;
            fs::set_permissions(&draft.0, fs::Permissions::from_mode(0o755))?;
            // Opened first: `syncfs` reports the write errors since then.
            // trusted: a directory that the kubelet created
            let folder = File::open(&draft.0)?;
            layer.check(&unpack(content, &draft.0, Limits::default())?).map_err(io::Error::other)?;
            rustix::fs::syncfs(folder)?;
            // Another image may have brought it meanwhile.
            let renamed = if self.has_layer(layer) { Ok(()) } else { fs::rename(&draft.0, self.layer_folder(layer)) };
            renamed.or_else(|error| if self.has_layer(layer) { Ok(()) } else { Err(error) })
        };
        add().map_err(|error| Error(format!("layer {layer}: {error}")))
    }

    pub(crate) fn remove_unused_layers(&self) -> Result<(), Error> {
        let (folder, mut removed) = (self.0.dir.join("layers"), Vec::new());
        let claims = self.0.claims.lock();
        let catalog = self.catalog();
        let claimed = claims.iter().filter(|(_, claim)| claim.strong_count() > 0).map(|(layer, _)| layer);
        let used: BTreeSet<&str> =
            catalog.images.iter().flat_map(|image| &image.layers).chain(claimed).map(Digest::hex).collect();
        for entry in fs::read_dir(&folder).map_err(file_error(&folder))?.flatten() {
            if !used.contains(&*entry.file_name().to_string_lossy()) {
                let draft = self.draft();
                fs::rename(entry.path(), &draft.0).map_err(file_error(&entry.path()))?;
                removed.push(draft);
            }
        }
        drop(claims);
        // Before their files go: a power cut must not bring back the name of half a layer.
        if removed.is_empty() { Ok(()) } else { sync(&folder) }
    }
}

fn sync(folder: &Path) -> Result<(), Error> {
    files::sync_directory(folder).map_err(file_error(folder))
}
