//! Packs an unpacked image into an archive as `docker save` writes it. Its files and settings are preserved, but not its digests.

use std::{
    collections::HashMap,
    fs::{self, File},
    io::{self, BufWriter, Seek, Write},
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::{Path, PathBuf},
};

use serde_json::json;
use tar::{Builder, EntryType, Header};

use crate::{Error, Image, Store, blocking, implied, unpack, xattrs};

impl Store {
    /// Writes an archive in which the image has only this name.
    ///
    /// # Errors
    /// Returns an error if a layer cannot be read, or `target` cannot be written.
    pub async fn save(&self, image: Image, name: String, target: File) -> Result<(), Error> {
        let store = self.clone();
        blocking(move || {
            store.write_archive(&image, &name, target).map_err(|error| Error(format!("cannot save {name}: {error}")))
        })
        .await
    }

    fn write_archive(&self, image: &Image, name: &str, target: File) -> io::Result<()> {
        let _claims = self.claim(&image.layers);
        let (mut archive, mut paths, mut diff_ids) = (Builder::new(target), Vec::new(), Vec::new());
        for (index, directory) in self.layer_folders(image).iter().rev().enumerate() {
            let (draft, path) = (self.draft(), format!("{index}.tar"));
            let mut layer = File::create_new(&draft.0)?;
            pack(directory, BufWriter::new(&layer))?;
            layer.rewind()?;
            diff_ids.push(unpack::digest(&layer)?);
            layer.rewind()?;
            archive.append_data(&mut file_header(layer.metadata()?.len()), &path, &layer)?;
            paths.push(path);
        }
        let architecture = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        };
        let rootfs = json!({"type": "layers", "diff_ids": diff_ids});
        let config = json!({"os": "linux", "architecture": architecture, "config": image.settings, "rootfs": rootfs});
        let manifest = json!([{"Config": "config.json", "RepoTags": [name], "Layers": paths}]);
        for (path, text) in [("config.json", config.to_string()), ("manifest.json", manifest.to_string())] {
            archive.append_data(&mut file_header(text.len() as u64), path, text.as_bytes())?;
        }
        archive.finish()
    }
}

fn file_header(size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(EntryType::Regular);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(size);
    header
}

/// The inverse of [`unpack::unpack`]. Follows no symbolic link.
fn pack(root: &Path, target: impl Write) -> io::Result<()> {
    let (mut layer, mut pending) = (Builder::new(target), vec![PathBuf::new()]);
    let mut linked = HashMap::<u64, PathBuf>::new();
    while let Some(directory) = pending.pop() {
        if rustix::fs::lgetxattr_query(root.join(&directory), implied::OPAQUE).is_ok() {
            layer.append_data(&mut file_header(0), directory.join(".wh..wh..opq"), io::empty())?;
        }
        for entry in fs::read_dir(root.join(&directory))? {
            let entry = entry?;
            let (path, metadata, mut header) = (directory.join(entry.file_name()), entry.metadata()?, file_header(0));
            if metadata.file_type().is_char_device() {
                let mut whiteout = std::ffi::OsString::from(".wh.");
                whiteout.push(entry.file_name());
                layer.append_data(&mut header, directory.join(whiteout), io::empty())?;
                continue;
            }
            header.set_metadata(&metadata);
            header.set_mode(metadata.mode() & 0o7777);
            let records = xattrs::records(&entry.path(), &mut 0)?;
            if !records.is_empty() {
                layer.append_pax_extensions(records.iter().map(|(key, value)| (key.as_str(), value.as_slice())))?;
            }
            if metadata.is_symlink() {
                layer.append_link(&mut header, &path, fs::read_link(entry.path())?)?;
            } else if let Some(first) = linked.get(&metadata.ino()) {
                header.set_entry_type(EntryType::Link);
                header.set_size(0);
                layer.append_link(&mut header, &path, first)?;
            } else if metadata.is_file() {
                // trusted: a regular file in a layer, which no container can change
                layer.append_data(&mut header, &path, File::open(entry.path())?)?;
                linked.extend((metadata.nlink() > 1).then_some((metadata.ino(), path)));
            } else {
                layer.append_data(&mut header, &path, io::empty())?;
                pending.extend(metadata.is_dir().then_some(path));
            }
        }
    }
    layer.into_inner()?.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packed_layer_unpacks_to_the_same_files() {
        let [source, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (bin, mut layer) = (source.path().join("bin"), Vec::new());
        fs::create_dir(&bin).unwrap();
        fs::write(bin.join("a"), "content").unwrap();
        fs::hard_link(bin.join("a"), bin.join("b")).unwrap();
        std::os::unix::fs::symlink("/missing", bin.join("c")).unwrap();
        pack(source.path(), &mut layer).unwrap();
        unpack::unpack(layer.as_slice(), copy.path(), unpack::Limits::default()).unwrap();
        let bin = copy.path().join("bin");
        assert_eq!(fs::read_to_string(bin.join("a")).unwrap(), "content");
        assert_eq!(fs::metadata(bin.join("b")).unwrap().nlink(), 2);
        assert_eq!(fs::read_link(bin.join("c")).unwrap(), Path::new("/missing"));
    }
}
