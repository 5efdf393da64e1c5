//! Files of images as read-only mounts, for volumes of type `image`.
//!
//! A mount is an overlay of the image's layers. Its device is the image's id, so the mount table says which images are
//! in use.

use std::{
    collections::{BTreeSet, HashMap},
    fs,
    path::{Path, PathBuf},
};

use bollard::models::DriverData;
use nix::mount::{MsFlags, mount as mount_syscall};

use crate::runtime::Error;

const STORAGE_DRIVER: &str = "overlay2";
/// Options of a mount must fit a page.
const OPTIONS_BYTES_MAX: usize = 4000;

/// Ids of the images that are mounted.
pub fn mounted() -> BTreeSet<String> {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    mounts.split_whitespace().filter(|word| word.starts_with("sha256:")).map(str::to_owned).collect()
}

/// Mounts an image on an existing folder.
pub fn mount(id: &str, driver: Option<DriverData>, target: &Path) -> Result<(), Error> {
    let driver = driver.filter(|driver| driver.name == STORAGE_DRIVER);
    let driver =
        driver.ok_or_else(|| Error::Refused(format!("image volumes need Docker's storage driver {STORAGE_DRIVER}")))?;
    let mut layers: Vec<PathBuf> = layers(&driver.data).iter().map(|layer| short(layer)).collect();
    if layers.len() < 2 {
        // The kernel wants two of them.
        let empty = target.with_file_name(".empty");
        fs::create_dir_all(&empty).map_err(|error| Error::Refused(format!("make {}: {error}", empty.display())))?;
        layers.push(empty);
    }
    let layers: Vec<String> = layers.iter().map(|layer| layer.display().to_string()).collect();
    let options = format!("lowerdir={}", layers.join(":"));
    if options.len() > OPTIONS_BYTES_MAX {
        return Err(Error::Refused(format!("the image has {} layers, too many for a volume", layers.len())));
    }
    let flags = MsFlags::MS_RDONLY | MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    let mounted = mount_syscall(Some(id), target, Some("overlay"), flags, Some(options.as_str()));
    mounted.map_err(|error| Error::Refused(format!("mount the layers of the image: {error}")))
}

/// The folders of an image's layers, the topmost first.
fn layers(data: &HashMap<String, String>) -> Vec<PathBuf> {
    let folders = ["UpperDir", "LowerDir"].into_iter().filter_map(|name| data.get(name));
    folders.flat_map(|folders| folders.split(':')).map(PathBuf::from).collect()
}

/// Docker's shorter name for a layer: its own is too long for images with many layers.
fn short(layer: &Path) -> PathBuf {
    let link = layer.parent().and_then(|folder| {
        let name = fs::read_to_string(folder.join("link")).ok()?;
        Some(folder.parent()?.join("l").join(name.trim()))
    });
    link.filter(|link| link.is_dir()).unwrap_or_else(|| layer.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layers_are_listed_from_the_top_with_their_short_names() {
        let data = [("UpperDir", "/d/top/diff"), ("LowerDir", "/d/b/diff:/d/a/diff"), ("WorkDir", "/d/top/work")];
        let data = data.map(|(name, folder)| (name.to_owned(), folder.to_owned())).into();
        assert_eq!(layers(&data), ["/d/top/diff", "/d/b/diff", "/d/a/diff"].map(PathBuf::from));
        let root = tempfile::tempdir().unwrap();
        let layer = root.path().join("0123/diff");
        fs::create_dir_all(&layer).unwrap();
        assert_eq!(short(&layer), layer, "without a link");
        fs::create_dir_all(root.path().join("l/ABC")).unwrap();
        fs::write(root.path().join("0123/link"), "ABC").unwrap();
        assert_eq!(short(&layer), root.path().join("l/ABC"));
    }
}
