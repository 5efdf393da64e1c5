//! Mount points inside the volumes that containers get read-only: the runtime cannot create them there.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Component, Path, PathBuf},
};

use proto::k8s::core::v1::{Pod, VolumeMount};

/// A mount point, relative to the volume that contains it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct MountPoint {
    pub path: PathBuf,
    /// A `subPath` or a hostPath may be a single file.
    pub may_be_file: bool,
}

/// The mount points inside each volume of a pod.
pub struct MountPoints(BTreeMap<String, Vec<MountPoint>>);

impl MountPoints {
    pub fn of(pod: &Pod) -> Self {
        Self(nested(pod).into_iter().map(|(volume, points)| (volume.to_owned(), points)).collect())
    }

    pub(crate) fn inside(&self, volume: &str) -> &[MountPoint] {
        self.0.get(volume).map_or(&[], Vec::as_slice)
    }
}

/// Where the pod's containers mount something directly inside a volume, relative to it, by volume. Pure.
fn nested(pod: &Pod) -> BTreeMap<&str, Vec<MountPoint>> {
    let volumes = objects::pod::spec(pod).volumes.iter();
    let host_paths = volumes.filter(|volume| volume.volume_source.as_ref().is_some_and(|it| it.host_path.is_some()));
    let host_paths: BTreeSet<&str> = host_paths.map(|volume| volume.name.as_str()).collect();
    let has_sub_path = |mount: &VolumeMount| !mount.sub_path.is_empty() || !mount.sub_path_expr.is_empty();
    let ephemeral = objects::pod::spec(pod).ephemeral_containers.iter();
    let ephemeral = ephemeral.flat_map(|container| &container.ephemeral_container_common);
    let mounts = objects::pod::containers(pod).map(|container| &container.volume_mounts);
    let mut points: BTreeMap<&str, Vec<MountPoint>> = BTreeMap::new();
    for mounts in mounts.chain(ephemeral.map(|container| &container.volume_mounts)) {
        let mut targets: Vec<(PathBuf, &VolumeMount)> =
            mounts.iter().map(|mount| (normalized(&mount.mount_path), mount)).collect();
        // Each comes right before those inside it.
        targets.sort_by(|(one, _), (other, _)| one.cmp(other));
        let mut around: Vec<(PathBuf, &VolumeMount)> = Vec::new();
        for (target, mount) in targets {
            while around.last().is_some_and(|(outer, _)| !target.starts_with(outer)) {
                around.pop();
            }
            if let Some(&(ref outer, volume)) = around.last()
                && !has_sub_path(volume)
                && let Ok(point) = target.strip_prefix(outer)
                && is_plain(point)
            {
                let may_be_file = has_sub_path(mount) || host_paths.contains(mount.name.as_str());
                points
                    .entry(volume.name.as_str())
                    .or_default()
                    .push(MountPoint { path: point.to_owned(), may_be_file });
            }
            around.push((target, mount));
        }
    }
    points
}

fn normalized(mount_path: &str) -> PathBuf {
    let mut path = PathBuf::from("/");
    for part in Path::new(mount_path).components() {
        if part == Component::ParentDir {
            path.pop();
        } else if let Component::Normal(name) = part {
            path.push(name);
        }
    }
    path
}

/// Not the volume itself, not outside of it, and none of the atomic writer's names.
fn is_plain(point: &Path) -> bool {
    let is_name = |part| matches!(part, Component::Normal(name) if !name.as_encoded_bytes().starts_with(b".."));
    point.components().next().is_some() && point.components().all(is_name)
}

/// Creates the folders of a mount point. It stops at a file or link of the volume: the mount hides that.
///
/// # Errors
/// The file system refuses.
pub fn create(volume: &Path, point: &Path) -> io::Result<()> {
    let mut path = volume.to_owned();
    for name in point {
        path.push(name);
        match fs::symlink_metadata(&path) {
            Ok(found) if found.is_dir() => {}
            Ok(_) => break,
            Err(_) => super::create_shared_dir(&path)?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{Container, PodSpec};

    use super::*;

    #[test]
    fn only_mounts_inside_the_volume_need_a_mount_point() {
        let mount = |(name, path): (&str, &str)| VolumeMount {
            name: name.into(),
            mount_path: path.into(),
            ..Default::default()
        };
        let mounts =
            [("a", "/etc/a/"), ("b", "etc/a/x/../b/c"), ("c", "/etc/ab"), ("d", "/etc/a/../x"), ("e", "/etc/a/..data")];
        let containers = vec![Container { volume_mounts: mounts.map(mount).to_vec(), ..Default::default() }];
        let pod = Pod { spec: Some(PodSpec { containers, ..Default::default() }), ..Default::default() };
        assert_eq!(nested(&pod), BTreeMap::from([("a", vec![MountPoint { path: "b/c".into(), may_be_file: false }])]));
    }

    #[test]
    fn no_folder_is_created_through_a_link() {
        let (volume, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        std::os::unix::fs::symlink(outside.path(), volume.path().join("link")).unwrap();
        for point in ["link/x", "own/x"] {
            create(volume.path(), Path::new(point)).unwrap();
        }
        assert!(volume.path().join("own/x").is_dir() && !outside.path().join("x").exists());
    }
}
