//! Archives of images. Those of `docker save` are sent as they are; the OCI layout becomes one.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Read, Write},
    ops::ControlFlow,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail, ensure};
use flate2::read::MultiGzDecoder;
use objects::image_platform::{self, Platform};
use serde_json::{Value, json};
use tempfile::{NamedTempFile, TempDir};

use super::layers::Reduced;
use crate::verb::tar_entries;

/// The first bytes of a gzip file.
const GZIP: [u8; 2] = [0x1f, 0x8b];
/// An index may refer to indexes.
const INDEX_DEPTH_MAX: usize = 4;
/// Manifests and configurations are small.
const MANIFEST_BYTES_MAX: u64 = 16 << 20;
/// Each image of a layout may name the same large manifest.
const IMAGES_MAX: usize = 1000;
const LAYERS_MAX: usize = 1000;

/// One file or folder with images.
#[derive(Debug)]
pub enum Archive {
    /// As `docker save` writes it, perhaps compressed. `_temporary` deletes the file in the end.
    Saved { path: PathBuf, _temporary: Option<NamedTempFile> },
    /// A folder in the OCI layout. `_temporary` deletes it in the end.
    Layout { folder: PathBuf, name: Option<String>, _temporary: Option<TempDir> },
}

/// What is sent to a node.
#[derive(Debug, PartialEq, Eq)]
pub enum Source {
    File(PathBuf),
    Images { folder: PathBuf, images: Vec<OciImage> },
}

/// An image in the OCI layout, with paths below the layout's folder.
#[derive(Debug, PartialEq, Eq)]
pub struct OciImage {
    name: String,
    config: String,
    layers: Vec<String>,
}

impl Archive {
    /// # Errors
    /// The file holds no image.
    pub fn open(path: &Path, name: Option<String>) -> anyhow::Result<Self> {
        Self::open_file(path, name, None)
    }

    /// As [`Archive::open`], for a file that is deleted in the end.
    pub fn open_temporary(file: NamedTempFile, name: Option<String>) -> anyhow::Result<Self> {
        let path = file.path().to_owned();
        Self::open_file(&path, name, Some(file))
    }

    fn open_file(path: &Path, name: Option<String>, temporary: Option<NamedTempFile>) -> anyhow::Result<Self> {
        if path.is_dir() {
            ensure!(path.join("index.json").is_file(), "the directory is not an OCI layout: index.json is missing");
            return Ok(Self::Layout { folder: path.to_owned(), name, _temporary: None });
        }
        let (mut has_index, mut has_manifest) = (false, false);
        tar_entries::for_each(reader(path)?, |entry, _, _| {
            has_index |= inner_name(entry) == "index.json";
            has_manifest = inner_name(entry) == "manifest.json";
            Ok(if has_manifest { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        if has_manifest {
            ensure!(
                name.is_none(),
                "--name applies only to images in OCI layout format; the images in this archive already have names"
            );
            return Ok(Self::Saved { path: path.to_owned(), _temporary: temporary });
        }
        ensure!(has_index, "no image found: the archive has neither manifest.json nor index.json");
        let folder = tempfile::tempdir()?;
        unpack_layout(reader(path)?, folder.path())?;
        Ok(Self::Layout { folder: folder.path().to_owned(), name, _temporary: Some(folder) })
    }

    /// What to send to a node with this processor.
    ///
    /// # Errors
    /// There is no image for it, or one has no name.
    pub fn source(&self, architecture: &str) -> anyhow::Result<Source> {
        match self {
            Self::Saved { path, .. } => Ok(Source::File(path.clone())),
            Self::Layout { folder, name, .. } => {
                let images = images(folder, architecture, name.as_deref())?;
                Ok(Source::Images { folder: folder.clone(), images })
            }
        }
    }
}

fn inner_name(entry: &Path) -> &str {
    entry.strip_prefix("./").unwrap_or(entry).to_str().unwrap_or_default()
}

/// Unpacks the index and the blobs. Links are left out: they would have files of this machine sent to nodes.
fn unpack_layout(archive: impl Read, folder: &Path) -> anyhow::Result<()> {
    tar_entries::for_each(archive, |entry, kind, content| {
        let name = inner_name(entry);
        let digest = name.strip_prefix("blobs/").and_then(|digest| digest.split_once('/'));
        let is_needed =
            name == "index.json" || digest.is_some_and(|(algorithm, hex)| is_word(algorithm) && is_word(hex));
        if is_needed && kind.is_file() {
            let path = folder.join(name);
            fs::create_dir_all(path.parent().unwrap_or(folder))?;
            io::copy(content, &mut File::create(path)?)?;
        }
        Ok(ControlFlow::Continue(()))
    })
}

/// Reads a file, which may be compressed.
fn reader(path: &Path) -> anyhow::Result<Box<dyn Read>> {
    let mut start = Vec::new();
    File::open(path)?.take(GZIP.len() as u64).read_to_end(&mut start)?;
    let file = io::BufReader::new(File::open(path)?);
    Ok(if start == GZIP { Box::new(MultiGzDecoder::new(file)) } else { Box::new(file) })
}

impl Source {
    /// Like [`Source::write_to`], but omits the `present` layers of a `docker save` archive.
    pub fn write_missing(&self, present: &BTreeSet<String>, out: &mut impl Write) -> anyhow::Result<()> {
        if let Self::File(path) = self
            && !present.is_empty()
            && let Ok(Some(reduced)) = Reduced::plan(reader(path)?, present)
        {
            return reduced.write(reader(path)?, out);
        }
        self.write_to(out)
    }

    /// Writes an archive as `docker save` does.
    pub fn write_to(&self, out: &mut impl Write) -> anyhow::Result<()> {
        let (folder, images) = match self {
            Self::File(path) => {
                io::copy(&mut reader(path)?, out)?;
                return Ok(());
            }
            Self::Images { folder, images } => (folder, images),
        };
        let manifest = images
            .iter()
            .map(|image| json!({ "Config": image.config, "RepoTags": [image.name], "Layers": image.layers }));
        let manifest = Value::Array(manifest.collect()).to_string();
        let mut archive = tar::Builder::new(out);
        let mut header = tar::Header::new_gnu();
        header.set_size(manifest.len() as u64);
        header.set_mode(0o644);
        archive.append_data(&mut header, "manifest.json", manifest.as_bytes())?;
        let blobs: BTreeSet<&String> =
            images.iter().flat_map(|image| image.layers.iter().chain([&image.config])).collect();
        for blob in blobs {
            let mut file =
                File::open(folder.join(blob)).with_context(|| format!("{blob} is missing from the OCI layout"))?;
            archive.append_file(blob, &mut file)?;
        }
        archive.finish()?;
        Ok(())
    }
}

fn images(folder: &Path, architecture: &str, given: Option<&str>) -> anyhow::Result<Vec<OciImage>> {
    let index = read_json(&folder.join("index.json"))?;
    let entries = index["manifests"].as_array().map(Vec::as_slice).unwrap_or_default();
    ensure!(!entries.is_empty(), "the OCI layout contains no images");
    ensure!(
        entries.len() <= IMAGES_MAX,
        "the OCI layout has more than {IMAGES_MAX} images: split it into smaller layouts"
    );
    ensure!(
        given.is_none() || entries.len() == 1,
        "--name requires a layout with exactly one image; this one has {}",
        entries.len()
    );
    let mut images = Vec::new();
    for entry in entries {
        let Some(name) = given.map(str::to_owned).or_else(|| name(entry)) else {
            bail!("an image in the layout has no name: give it one with --name NAME:TAG");
        };
        let manifest = manifest(folder, entry, architecture, INDEX_DEPTH_MAX)?;
        let manifest = manifest.with_context(|| format!("{name} is not available for linux/{architecture}"))?;
        let layers = manifest["layers"].as_array().map(Vec::as_slice).unwrap_or_default();
        ensure!(layers.len() <= LAYERS_MAX, "{name} has more than {LAYERS_MAX} layers, so no node can run it");
        let layers = layers.iter().map(blob).collect::<anyhow::Result<_>>()?;
        images.push(OciImage { name, config: blob(&manifest["config"])?, layers });
    }
    Ok(images)
}

/// The image's name as containerd writes it, or as others do. There it may be a tag only, which is no name.
fn name(entry: &Value) -> Option<String> {
    let annotation = |name: &str| entry["annotations"][name].as_str().map(str::to_owned);
    let is_name = |name: &String| name.contains([':', '/']);
    annotation("io.containerd.image.name").or_else(|| annotation("org.opencontainers.image.ref.name").filter(is_name))
}

/// The manifest that a descriptor leads to. Of an index, the one for this processor.
fn manifest(folder: &Path, descriptor: &Value, architecture: &str, depth: usize) -> anyhow::Result<Option<Value>> {
    ensure!(depth > 0, "the OCI layout's indexes are nested too deeply");
    let content = read_json(&folder.join(blob(descriptor)?))?;
    let Some(entries) = content["manifests"].as_array() else { return Ok(Some(content)) };
    let ranked = entries.iter().filter_map(|entry| {
        let field = |name: &str| entry["platform"][name].as_str().unwrap_or_default();
        let platform = Platform { os: field("os"), architecture: field("architecture"), variant: field("variant") };
        // Unlike a pull, an import falls back to a newer variant: the user has chosen this file for the node.
        let rank = image_platform::rank(entry["platform"].is_object().then_some(platform), architecture);
        let is_variant = platform.os == "linux" && platform.architecture == architecture;
        Some((rank.or(is_variant.then_some(u8::MAX))?, entry))
    });
    match ranked.min_by_key(|(rank, _)| *rank) {
        Some((_, entry)) => manifest(folder, entry, architecture, depth - 1),
        None => Ok(None),
    }
}

/// The path of a blob below the layout's folder.
fn blob(descriptor: &Value) -> anyhow::Result<String> {
    let digest = descriptor["digest"].as_str().unwrap_or_default();
    match digest.split_once(':') {
        Some((algorithm, hex)) if is_word(algorithm) && is_word(hex) => Ok(format!("blobs/{algorithm}/{hex}")),
        _ => bail!("the OCI layout has an invalid digest: {digest:?}"),
    }
}

/// Whether it can be the algorithm or the value of a digest.
fn is_word(text: &str) -> bool {
    const LENGTH_MAX: usize = 128;
    (1..=LENGTH_MAX).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

fn read_json(path: &Path) -> anyhow::Result<Value> {
    let context = || format!("cannot read {}", path.display());
    let found = fs::metadata(path).with_context(context)?;
    // Devices and pipes have no size, and may have no end.
    ensure!(found.is_file(), "{} is not a regular file", path.display());
    ensure!(found.len() <= MANIFEST_BYTES_MAX, "{} is too large for a manifest: {} bytes", path.display(), found.len());
    serde_json::from_slice(&fs::read(path).with_context(context)?).with_context(context)
}

#[cfg(test)]
pub mod tests {
    use super::*;

    fn put(folder: &Path, hex: &str, content: &str) -> Value {
        fs::create_dir_all(folder.join("blobs/sha256")).unwrap();
        fs::write(folder.join("blobs/sha256").join(hex), content).unwrap();
        json!({ "digest": format!("sha256:{hex}") })
    }

    /// Writes a layout with one image, for amd64 and arm64.
    pub fn layout(folder: &Path, name: Option<&str>) {
        let layer = put(folder, "aa", "layer");
        let mut entries = Vec::new();
        for architecture in ["amd64", "arm64"] {
            let config = put(folder, &format!("c{architecture}"), "{}");
            let manifest = json!({ "config": config, "layers": [layer] }).to_string();
            let mut entry = put(folder, &format!("m{architecture}"), &manifest);
            entry["platform"] = json!({ "os": "linux", "architecture": architecture });
            entries.push(entry);
        }
        let mut index = put(folder, "ee", &json!({ "manifests": entries }).to_string());
        if let Some(name) = name {
            index["annotations"] = json!({ "org.opencontainers.image.ref.name": name });
        }
        fs::write(folder.join("index.json"), json!({ "manifests": [index] }).to_string()).unwrap();
    }

    fn entries(archive: &[u8]) -> Vec<String> {
        let mut archive = tar::Archive::new(archive);
        archive.entries().unwrap().map(|entry| entry.unwrap().path().unwrap().display().to_string()).collect()
    }

    #[test]
    fn an_oci_layout_becomes_an_archive_for_the_nodes_processor() {
        let folder = tempfile::tempdir().unwrap();
        layout(folder.path(), Some("web:1.0"));
        let archive = Archive::open(folder.path(), None).unwrap();
        let mut written = Vec::new();
        archive.source("arm64").unwrap().write_to(&mut written).unwrap();
        assert_eq!(entries(&written), ["manifest.json", "blobs/sha256/aa", "blobs/sha256/carm64"]);
        let missing = archive.source("riscv64").unwrap_err().to_string();
        assert_eq!(missing, "web:1.0 is not available for linux/riscv64");

        // The same layout as a compressed archive.
        let packed = NamedTempFile::new().unwrap();
        let mut builder =
            tar::Builder::new(flate2::write::GzEncoder::new(packed.reopen().unwrap(), flate2::Compression::fast()));
        builder.append_dir_all(".", folder.path()).unwrap();
        builder.into_inner().unwrap().finish().unwrap();
        let mut again = Vec::new();
        let archive = Archive::open_temporary(packed, None).unwrap();
        archive.source("arm64").unwrap().write_to(&mut again).unwrap();
        assert_eq!(entries(&again), entries(&written));
    }

    #[test]
    fn an_image_without_a_name_needs_one() {
        let folder = tempfile::tempdir().unwrap();
        layout(folder.path(), Some("latest"));
        let source = |name: Option<&str>| {
            Archive::open(folder.path(), name.map(str::to_owned))
                .unwrap()
                .source("amd64")
                .map_err(|error| error.to_string())
        };
        assert!(source(None).unwrap_err().contains("--name NAME:TAG"));
        assert!(matches!(source(Some("web:2")), Ok(Source::Images { images, .. }) if images[0].name == "web:2"));
    }

    #[test]
    fn files_without_images_and_digests_that_lead_elsewhere_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        let open = |path: &Path| Archive::open(path, None).map(drop).map_err(|error| format!("{error:#}"));
        assert!(open(folder.path()).unwrap_err().contains("index.json is missing"));
        let file = folder.path().join("text");
        fs::write(&file, "no archive, but long enough to be read as one".repeat(20)).unwrap();
        assert!(open(&file).is_err());
        assert!(blob(&json!({ "digest": "sha256:../../etc/passwd" })).is_err());
    }

    const INDEX: &str = r#"{"manifests":[{"digest":"sha256:b","annotations":{"io.containerd.image.name":"web:1"}}]}"#;
    const MANIFEST: &str = r#"{"config":{"digest":"sha256:c"},"layers":[{"digest":"sha256:c"}]}"#;

    /// What is sent to a node for an archive.
    fn sent(archive: &[u8]) -> anyhow::Result<Vec<u8>> {
        let mut file = NamedTempFile::new()?;
        file.write_all(archive)?;
        let mut written = Vec::new();
        Archive::open_temporary(file, None)?.source("amd64")?.write_to(&mut written)?;
        Ok(written)
    }

    #[test]
    fn a_link_in_an_archive_sends_no_file_of_this_machine() {
        let secret = NamedTempFile::new().unwrap();
        let mut builder = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Symlink);
        header.set_size(0);
        builder.append_link(&mut header, "blobs/sha256/c", secret.path()).unwrap();
        let rest = tar_entries::tests::archive(&[("index.json", INDEX), ("blobs/sha256/b", MANIFEST)]);
        let refused = sent(&[builder.get_ref().as_slice(), &rest].concat()).unwrap_err();
        assert_eq!(refused.to_string(), "blobs/sha256/c is missing from the OCI layout");
    }

    #[test]
    fn damaged_archives_of_images_are_sent_or_refused() {
        let layout = [("index.json", INDEX), ("blobs/sha256/b", MANIFEST), ("blobs/sha256/c", "{}")];
        let samples = [&layout[..], &[("manifest.json", "[]")]].map(tar_entries::tests::archive);
        fuzzing::fuzz(&samples, &["../", "blobs/", "sha256:b", "\"manifests\":", "2", "L"], |bytes| {
            sent(&tar_entries::tests::with_checksums(bytes)).is_ok()
        });
    }

    #[test]
    fn damaged_indexes_and_manifests_are_read_or_refused() {
        let nested = r#"{"manifests":[{"digest":"sha256:d","platform":{"os":"linux","architecture":"amd64"}}]}"#;
        let folder = tempfile::tempdir().unwrap();
        put(folder.path(), "d", MANIFEST);
        let samples = [MANIFEST, nested].map(|blob| format!("{INDEX}\n{blob}"));
        fuzzing::fuzz(&samples, &["sha256:b", "../", "null", "\"manifests\":[],"], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            let (index, blob) = text.split_once('\n').unwrap_or((INDEX, &text));
            fs::write(folder.path().join("index.json"), index).unwrap();
            put(folder.path(), "b", blob);
            images(folder.path(), "amd64", None).is_ok()
        });
    }
}
