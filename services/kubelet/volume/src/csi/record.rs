//! Where the files of CSI volumes are, and which volumes a pod has. Folders and file names are those of Kubernetes, since
//! drivers know them.
//!
//! The kubelet writes down a volume before it asks the driver for it, and forgets it once the driver has taken it back.
//! So a kubelet that was killed finds every volume again.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use files::Durability;
use kubelet_host::{
    config_file,
    path_name::{FileName, InvalidName},
};
use objects::volume::{BLOCK, csi::hash};
use serde::{Deserialize, Serialize};

use crate::subpath::unmount;

/// The file that says what is mounted beside it.
const FILE: &str = "vol_data.json";
/// "kubernetes.io/csi" in the path of a pod's volumes.
const PLUGIN: &str = "kubernetes.io~csi";

/// A volume that a pod has, or is about to get.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Record {
    pub driver_name: String,
    pub volume_handle: String,
    /// The name of the PersistentVolume, or of the volume in the pod.
    #[serde(rename = "specVolID")]
    pub name: String,
    pub node_name: String,
    /// "Persistent" or "Ephemeral".
    pub volume_lifecycle_mode: String,
    /// The VolumeAttachment; empty for volumes that are not attached.
    #[serde(rename = "attachmentID")]
    pub attachment: String,
    /// "Filesystem" or "Block".
    pub volume_mode: String,
    /// Whether the driver has prepared it for the node.
    pub staged: Progress,
    /// Whether the driver has mounted it for the pod.
    pub published: Progress,
}

/// How far a driver is. Written as text: Kubernetes reads these files as maps of strings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Progress {
    #[default]
    None,
    /// It was asked, and may have done it.
    Asked,
    Done,
}

impl Record {
    /// Checks the names that become paths. Records come from API objects, and from files that drivers can write.
    pub fn check_names(&self) -> Result<(), InvalidName> {
        FileName::volume(&self.name).and(FileName::parse("CSI driver name", &self.driver_name)).map(drop)
    }

    pub fn is_block(&self) -> bool {
        self.volume_mode == BLOCK
    }

    pub fn is_same_volume(&self, other: &Self) -> bool {
        (&self.driver_name, &self.volume_handle) == (&other.driver_name, &other.volume_handle)
    }
}

/// The folder that drivers know, usually /var/lib/kubelet.
#[derive(Clone, Debug)]
pub struct Folders {
    root: PathBuf,
}

impl Folders {
    pub fn new(root: PathBuf) -> Self {
        Self { root }
    }

    /// The sockets of plugins that register.
    pub fn registry(&self) -> PathBuf {
        self.root.join("plugins_registry")
    }

    fn pods(&self) -> PathBuf {
        self.root.join("pods")
    }

    /// Makes the folders that the manifests of drivers expect.
    ///
    /// # Errors
    /// The file system refuses.
    pub fn create(&self) -> io::Result<()> {
        for folder in [self.registry(), self.root.join("plugins"), self.pods()] {
            fs::create_dir_all(&folder).map_err(|error| {
                io::Error::new(error.kind(), format!("cannot create {}: {error}", folder.display()))
            })?;
        }
        Ok(())
    }

    /// The folder of one volume of a pod.
    fn volume(&self, uid: &str, name: &str) -> PathBuf {
        self.pods().join(uid).join("volumes").join(PLUGIN).join(name)
    }

    fn devices(&self) -> PathBuf {
        self.root.join("plugins/kubernetes.io/csi/volumeDevices")
    }

    /// Where the driver mounts a volume for a pod.
    pub fn target(&self, uid: &str, volume: &Record) -> PathBuf {
        match volume.is_block() {
            true => self.devices().join("publish").join(&volume.name).join(uid),
            false => self.volume(uid, &volume.name).join("mount"),
        }
    }

    /// Where the driver prepares a volume for all pods of the node.
    pub fn staging(&self, volume: &Record) -> PathBuf {
        if volume.is_block() {
            return self.devices().join("staging").join(&volume.name);
        }
        let drivers = self.root.join("plugins/kubernetes.io/csi");
        drivers.join(&volume.driver_name).join(hash(&volume.volume_handle)).join("globalmount")
    }

    /// # Errors
    /// The file system refuses.
    pub fn write(&self, uid: &str, volume: &Record) -> io::Result<()> {
        write_record(&self.volume(uid, &volume.name), volume)
    }

    /// The volumes of a pod.
    ///
    /// # Errors
    /// Names a file that cannot be read. Its volume may still be mounted.
    pub fn of_pod(&self, uid: &str) -> io::Result<Vec<Record>> {
        read_records(&self.pods().join(FileName::pod_uid(uid)?).join("volumes").join(PLUGIN))
    }

    /// Has a folder for each volume that its last pod has left staged. No driver can have this name.
    fn left_folder(&self) -> PathBuf {
        self.root.join("plugins/kubernetes.io/csi/.left")
    }

    /// The name of such a folder. It holds the volume in place of a pod's uid.
    pub fn left_name(&self, volume: &Record) -> String {
        hash(&self.staging(volume).to_string_lossy())
    }

    /// Writes down a volume that stays staged without a pod.
    ///
    /// # Errors
    /// The file system refuses.
    pub fn write_left(&self, volume: &Record) -> io::Result<()> {
        write_record(&self.left_folder().join(self.left_name(volume)), volume)
    }

    /// The volumes that the pods of a node have left staged.
    ///
    /// # Errors
    /// As [`Self::of_pod`].
    pub fn left(&self, node: &str) -> io::Result<Vec<Record>> {
        Ok(read_records(&self.left_folder())?.into_iter().filter(|volume| volume.node_name == node).collect())
    }

    /// # Errors
    /// The file system refuses.
    pub fn forget_left(&self, volume: &Record) -> io::Result<()> {
        let folder = self.left_folder().join(self.left_name(volume));
        [folder.join(FILE), files::draft_path(&folder.join(FILE)), folder].iter().try_for_each(|path| remove(path))
    }

    /// As [`Self::unmount_without_drivers`], for the volumes that pods have left.
    ///
    /// # Errors
    /// Something cannot be unmounted or removed.
    pub fn unmount_left(&self, node: &str) -> io::Result<()> {
        for volume in self.left(node)? {
            if !self.is_used_by_others("", &volume)? {
                unmount(&self.staging(&volume))?;
                self.forget_staging(&volume)?;
            }
            self.forget_left(&volume)?;
        }
        Ok(())
    }

    /// Whether another pod has this volume, be it one of another kubelet.
    ///
    /// # Errors
    /// As [`Self::of_pod`].
    pub fn is_used_by_others(&self, uid: &str, volume: &Record) -> io::Result<bool> {
        for pod in entries(&self.pods())? {
            let other = pod.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if other != uid && self.of_pod(&other)?.iter().any(|known| known.is_same_volume(volume)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes what is left of a volume that the driver has unmounted. Drivers may leave the empty folder or file.
    ///
    /// # Errors
    /// Something is still mounted, or there are files.
    pub fn forget(&self, uid: &str, volume: &Record) -> io::Result<()> {
        let target = self.target(uid, volume);
        remove(&target)?;
        if let Some(devices) = target.parent().filter(|_| volume.is_block()) {
            // Other pods may still have theirs there.
            let _ = fs::remove_dir(devices);
        }
        let folder = self.volume(uid, &volume.name);
        remove(&folder.join(FILE))?;
        remove(&folder)?;
        // The last volume takes the pod's folders with it.
        let pod = self.pods().join(uid);
        for folder in [pod.join("volumes").join(PLUGIN), pod.join("volumes"), pod] {
            if fs::remove_dir(&folder).is_err() {
                break;
            }
        }
        Ok(())
    }

    /// Removes the folder in which a volume was prepared.
    ///
    /// # Errors
    /// Something is still mounted, or there are files.
    pub fn forget_staging(&self, volume: &Record) -> io::Result<()> {
        let staging = self.staging(volume);
        remove(&staging)?;
        if volume.is_block() { Ok(()) } else { staging.parent().map_or(Ok(()), remove) }
    }

    /// Unmounts the volumes of a pod on a machine whose drivers no longer run. What they did besides mounting stays.
    ///
    /// # Errors
    /// Something cannot be unmounted or removed.
    pub fn unmount_without_drivers(&self, uid: &str) -> io::Result<()> {
        for volume in self.of_pod(uid)? {
            unmount(&self.target(uid, &volume))?;
            if !self.is_used_by_others(uid, &volume)? {
                unmount(&self.staging(&volume))?;
                self.forget_staging(&volume)?;
            }
            self.forget(uid, &volume)?;
        }
        Ok(())
    }
}

fn write_record(folder: &Path, volume: &Record) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    files::write(&folder.join(FILE), serde_json::to_vec(volume)?, 0o600, Durability::Intact)
}

/// The records in the folders of a folder.
fn read_records(folder: &Path) -> io::Result<Vec<Record>> {
    let mut found = Vec::new();
    for entry in entries(folder)? {
        let file = entry.join(FILE);
        let failed =
            |error: io::Error| io::Error::new(error.kind(), format!("cannot read {}: {error}", file.display()));
        match config_file::read(&file) {
            Ok(text) => {
                let record: Record = serde_json::from_str(&text).map_err(|error| failed(error.into()))?;
                record.check_names().map_err(|error| failed(error.into()))?;
                found.push(record);
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(failed(error)),
        }
    }
    Ok(found)
}

/// The paths in a folder, which may be missing, by name.
fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let found = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        found => found?,
    };
    let mut paths = found.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.sort_unstable();
    Ok(paths)
}

/// Removes a file or an empty folder. A missing one is no error.
fn remove(path: &Path) -> io::Result<()> {
    let removed = match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir(path),
        Ok(_) => fs::remove_file(path),
        Err(error) => Err(error),
    };
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(io::Error::new(error.kind(), format!("cannot remove {}: {error}", path.display())))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(name: &str, handle: &str) -> Record {
        Record { driver_name: "d".into(), volume_handle: handle.into(), name: name.into(), ..Default::default() }
    }

    #[test]
    fn a_volume_is_known_until_the_last_pod_has_left_it() {
        let dir = tempfile::tempdir().unwrap();
        let folders = Folders::new(dir.path().to_owned());
        let (one, same) = (volume("pv-1", "h"), volume("pv-1", "h"));
        folders.write("a", &one).unwrap();
        folders.write("b", &same).unwrap();
        folders.write("b", &volume("pv-2", "other")).unwrap();
        assert_eq!(folders.of_pod("a").unwrap(), std::slice::from_ref(&one));
        assert!(folders.is_used_by_others("a", &one).unwrap());
        fs::create_dir(folders.target("a", &one)).unwrap();
        folders.forget("a", &one).unwrap();
        folders.forget("a", &one).unwrap();
        assert!(!dir.path().join("pods/a").exists() && !folders.is_used_by_others("b", &one).unwrap());
        assert_eq!(folders.of_pod("b").unwrap().len(), 2);
    }

    /// An unmount that failed would otherwise delete the files of the volume.
    #[test]
    fn a_target_that_still_has_files_stays() {
        let dir = tempfile::tempdir().unwrap();
        let folders = Folders::new(dir.path().to_owned());
        let one = volume("pv-1", "h");
        folders.write("a", &one).unwrap();
        fs::create_dir(folders.target("a", &one)).unwrap();
        fs::write(folders.target("a", &one).join("file"), "").unwrap();
        assert!(folders.forget("a", &one).unwrap_err().to_string().contains("pods/a/volumes"));
        assert_eq!(folders.of_pod("a").unwrap(), [one]);
    }

    /// Drivers and operators look for these.
    #[test]
    fn paths_are_those_of_kubernetes() {
        let folders = Folders::new("/k".into());
        let mut one = volume("pv-1", "abc");
        let sha = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(folders.target("u", &one), Path::new("/k/pods/u/volumes/kubernetes.io~csi/pv-1/mount"));
        let staging = format!("/k/plugins/kubernetes.io/csi/d/{sha}/globalmount");
        assert_eq!(folders.staging(&one), Path::new(&staging));
        one.volume_mode = BLOCK.into();
        let devices = Path::new("/k/plugins/kubernetes.io/csi/volumeDevices");
        assert_eq!(folders.target("u", &one), devices.join("publish/pv-1/u"));
        assert_eq!(folders.staging(&one), devices.join("staging/pv-1"));
        let written = serde_json::to_value(&one).unwrap();
        assert_eq!((&written["driverName"], &written["volumeHandle"]), (&"d".into(), &"abc".into()));
    }
}
