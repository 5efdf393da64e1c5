//! Loads the images of an archive that `docker save` has written.

use std::{
    collections::{BTreeSet, HashMap},
    fs::File,
    io::{self, BufReader, Read, Seek, SeekFrom},
    path::{Component, Path, PathBuf},
};

use bytes::Bytes;
use futures::{StreamExt, stream::BoxStream};
use serde::Deserialize;
use tokio_util::io::{StreamReader, SyncIoBridge};

use crate::{
    Digest, Error, Image, Store, blocking,
    documents::{self, Config},
    tar_reader::{Kind, TarReader},
};

const ENTRIES_MAX: usize = 100_000;
/// Limits the paths and link targets, which are held in memory.
const NAMES_BYTES_MAX: usize = 32 << 20;

/// An element of `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: PathBuf,
    #[serde(default, deserialize_with = "documents::or_default")]
    repo_tags: Vec<String>,
    #[serde(default, deserialize_with = "documents::or_default")]
    layers: Vec<PathBuf>,
    /// The size of the layers with an empty path, which the sender omitted because this node has them.
    #[serde(default)]
    omitted_bytes: u64,
}

/// Where the content of an entry is.
enum Location {
    At {
        offset: u64,
        size: u64,
    },
    /// Docker saves a layer that several images have only once.
    Link(PathBuf),
}

struct Archive {
    file: File,
    locations: HashMap<PathBuf, Location>,
}

/// Without "." and "..". Pure.
fn plain(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |mut plain, part| {
        match part {
            Component::Normal(name) => plain.push(name),
            Component::ParentDir => _ = plain.pop(),
            _ => {}
        }
        plain
    })
}

impl Archive {
    fn open(path: &Path) -> io::Result<Self> {
        // trusted: a private copy, read in chunks
        let file = File::open(path)?;
        let (mut archive, mut locations, mut names_bytes) =
            (TarReader::new(BufReader::with_capacity(128 << 10, &file)), HashMap::new(), 0);
        while let Some(entry) = archive.next_entry()? {
            names_bytes += entry.path.as_os_str().len() + entry.link_target.as_os_str().len();
            if locations.len() >= ENTRIES_MAX || names_bytes > NAMES_BYTES_MAX {
                return Err(io::Error::other("too many files: save fewer images per archive"));
            }
            let name = plain(&entry.path);
            let location = match entry.kind {
                Kind::Symlink => Location::Link(name.with_file_name(entry.link_target)),
                Kind::HardLink => Location::Link(entry.link_target),
                _ => Location::At { offset: archive.position(), size: entry.size },
            };
            locations.insert(name, location);
        }
        Ok(Self { file, locations })
    }

    fn entry(&self, name: &Path) -> Result<io::Take<&File>, Error> {
        let location = match self.locations.get(&plain(name)) {
            Some(Location::Link(target)) => self.locations.get(&plain(target)),
            location => location,
        };
        let Some(Location::At { offset, size }) = location else {
            return Err(Error(format!(
                "the archive does not contain {name:?}: create the archive with `docker save NAME`"
            )));
        };
        (&self.file).seek(SeekFrom::Start(*offset)).map_err(unreadable)?;
        Ok((&self.file).take(*size))
    }

    fn document(&self, name: &Path) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        self.entry(name)?.take(documents::BYTES_MAX as u64).read_to_end(&mut bytes).map_err(unreadable)?;
        Ok(bytes)
    }
}

fn unreadable(error: io::Error) -> Error {
    Error(format!("cannot read the archive: {error}"))
}

impl Store {
    /// Returns the names of the images, or the id of one without a name. `full_name` completes and checks a name.
    ///
    /// # Errors
    /// The archive is damaged. None of its images is listed then.
    pub async fn load<E: std::error::Error + 'static>(
        &self,
        archive: BoxStream<'static, Bytes>,
        full_name: fn(&str) -> Result<String, E>,
    ) -> Result<Vec<String>, Error> {
        let (store, mut content) = (self.clone(), SyncIoBridge::new(StreamReader::new(archive.map(io::Result::Ok))));
        blocking(move || {
            // Its list of images comes last.
            let copy = store.draft();
            File::create(&copy.0).and_then(|mut file| io::copy(&mut content, &mut file)).map_err(unreadable)?;
            let loaded = store.load_from(&Archive::open(&copy.0).map_err(unreadable)?, full_name);
            loaded.inspect_err(|_| _ = store.remove_unused_layers())
        })
        .await
    }

    fn load_from<E: std::error::Error>(
        &self,
        archive: &Archive,
        full_name: fn(&str) -> Result<String, E>,
    ) -> Result<Vec<String>, Error> {
        let (mut images, mut claims, mut loaded) = (Vec::new(), Vec::new(), Vec::new());
        for saved in documents::parse::<Vec<Saved>>("manifest", &archive.document(Path::new("manifest.json"))?)? {
            let names = saved.repo_tags.iter().map(|name| full_name(name).map_err(|error| Error(error.to_string())));
            let (names, config) = (names.collect::<Result<BTreeSet<_>, _>>()?, archive.document(&saved.config)?);
            let Config { config: settings, rootfs } = Config::parse(&config, saved.layers.len())?;
            claims.push(self.claim(&rootfs.diff_ids));
            let mut size_bytes = saved.omitted_bytes;
            for (name, layer) in saved.layers.iter().zip(&rootfs.diff_ids) {
                if name.as_os_str().is_empty() {
                    if self.has_layer(layer) {
                        continue;
                    }
                    return Err(Error(format!(
                        "layer {layer} is neither in the archive nor on this node: import the image again"
                    )));
                }
                let content = archive.entry(name)?;
                size_bytes = size_bytes.saturating_add(content.limit());
                if !self.has_layer(layer) {
                    self.add_layer(layer, content)?;
                }
            }
            images.push(Image { id: Digest::of(&config), names, layers: rootfs.diff_ids, size_bytes, settings });
        }
        for image in images {
            loaded.extend(image.names.iter().cloned().chain(image.names.is_empty().then(|| image.id.to_string())));
            self.add(image)?;
        }
        Ok(loaded)
    }
}
