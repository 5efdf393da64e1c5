//! Files that are whole after a crash or a power failure: the old content, or the new.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

use files::file_tree::UntrustedFile;
use serde::{Serialize, de::DeserializeOwned};

/// None if the file is missing.
pub fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    // trusted: written only by the kubelet
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => Ok(Some(serde_json::from_slice(&read?)?)),
    }
}

/// Writes JSON that only the owner can read.
pub fn write(path: &Path, value: &impl Serialize) -> io::Result<()> {
    replace(path, &serde_json::to_vec(value)?, 0o600)
}

/// Makes its folder, too. Does nothing if the file has this content.
pub fn replace(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    if UntrustedFile::following_links(path).is_ok_and(|file| file.has_content(content)) {
        return Ok(());
    }
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let draft = path.with_extension("new");
    let mut file = File::options().write(true).create(true).truncate(true).mode(mode).open(&draft)?;
    file.write_all(content)?;
    file.sync_all()?;
    drop(file);
    fs::rename(draft, path)
}
