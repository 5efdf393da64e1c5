//! Files of images as read-only mounts, for volumes of type `image`.
//!
//! A mount is an overlay of the image's layers. Its device is the image's id, so the mount table says which images are
//! in use.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use nix::mount::{MsFlags, mount as mount_syscall};

use crate::Error;

/// Options of a mount must fit a page.
const OPTIONS_BYTES_MAX: usize = 4000;

/// Ids of the images that are mounted.
pub fn mounted() -> BTreeSet<String> {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    mounts.split_whitespace().filter(|word| word.starts_with("sha256:")).map(str::to_owned).collect()
}

/// Mounts the layers of an image, the topmost first, on an existing folder.
pub fn mount(id: &str, layers: &[PathBuf], target: &Path) -> Result<(), Error> {
    let mut layers: Vec<PathBuf> = layers.iter().map(|layer| short(layer)).collect();
    // The kernel wants two of them.
    for name in [".empty", ".empty-too"].into_iter().take(2_usize.saturating_sub(layers.len())) {
        let empty = target.with_file_name(name);
        fs::create_dir_all(&empty)
            .map_err(|error| Error::Refused(format!("cannot create {}: {error}", empty.display())))?;
        layers.push(empty);
    }
    let layers: Vec<String> = layers.iter().map(|layer| layer.display().to_string()).collect();
    let options = format!("lowerdir={}", layers.join(":"));
    if options.len() > OPTIONS_BYTES_MAX {
        return Err(Error::Refused(format!("the image has {} layers, too many to mount as a volume", layers.len())));
    }
    let flags = MsFlags::MS_RDONLY | MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    let mounted = mount_syscall(Some(id), target, Some("overlay"), flags, Some(options.as_str()));
    mounted.map_err(|error| Error::Refused(format!("cannot mount the image's layers: {error}")))
}

/// Docker's shorter name for a layer: its own is too long for images with many layers.
fn short(layer: &Path) -> PathBuf {
    let link = layer.parent().and_then(|folder| {
        // trusted: written by the runtime, outside the container
        let name = fs::read_to_string(folder.join("link")).ok()?;
        Some(folder.parent()?.join("l").join(name.trim()))
    });
    link.filter(|link| link.is_dir()).unwrap_or_else(|| layer.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layers_have_their_short_names() {
        let root = tempfile::tempdir().unwrap();
        let layer = root.path().join("0123/diff");
        fs::create_dir_all(&layer).unwrap();
        assert_eq!(short(&layer), layer, "without a link");
        fs::create_dir_all(root.path().join("l/ABC")).unwrap();
        fs::write(root.path().join("0123/link"), "ABC").unwrap();
        assert_eq!(short(&layer), root.path().join("l/ABC"));
    }
}
