//! Mount points inside the volumes that containers get read-only: the runtime cannot create them there.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Component, Path, PathBuf},
};

use proto::k8s::core::v1::{Pod, VolumeMount};

/// The mount points inside each volume of a pod.
pub struct MountPoints(BTreeMap<String, Vec<PathBuf>>);

impl MountPoints {
    pub fn of(pod: &Pod) -> Self {
        Self(nested(pod).into_iter().map(|(volume, points)| (volume.to_owned(), points)).collect())
    }

    pub(crate) fn inside(&self, volume: &str) -> &[PathBuf] {
        self.0.get(volume).map_or(&[], Vec::as_slice)
    }
}

/// Where the pod's containers mount something directly inside a volume, relative to it, by volume. Pure.
pub fn nested(pod: &Pod) -> BTreeMap<&str, Vec<PathBuf>> {
    let ephemeral = objects::pod::spec(pod).ephemeral_containers.iter();
    let ephemeral = ephemeral.flat_map(|container| &container.ephemeral_container_common);
    let mounts = objects::pod::containers(pod).map(|container| &container.volume_mounts);
    let mut points: BTreeMap<&str, Vec<PathBuf>> = BTreeMap::new();
    for mounts in mounts.chain(ephemeral.map(|container| &container.volume_mounts)) {
        let mut targets: Vec<(PathBuf, &VolumeMount)> =
            mounts.iter().map(|mount| (Path::new("/").join(&mount.mount_path), mount)).collect();
        // Each comes right before those inside it.
        targets.sort_by(|(one, _), (other, _)| one.cmp(other));
        let mut around: Vec<(PathBuf, &VolumeMount)> = Vec::new();
        for (target, mount) in targets {
            while around.last().is_some_and(|(outer, _)| !target.starts_with(outer)) {
                around.pop();
            }
            if let Some(&(ref outer, volume)) = around.last()
                && volume.sub_path.is_empty()
                && volume.sub_path_expr.is_empty()
                && let Ok(point) = target.strip_prefix(outer)
                && is_plain(point)
            {
                points.entry(volume.name.as_str()).or_default().push(point.to_owned());
            }
            around.push((target, mount));
        }
    }
    points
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
            [("a", "/etc/a/"), ("b", "etc/a/b/c"), ("c", "/etc/ab"), ("d", "/etc/a/../x"), ("e", "/etc/a/..data")];
        let containers = vec![Container { volume_mounts: mounts.map(mount).to_vec(), ..Default::default() }];
        let pod = Pod { spec: Some(PodSpec { containers, ..Default::default() }), ..Default::default() };
        assert_eq!(nested(&pod), BTreeMap::from([("a", vec![PathBuf::from("b/c")])]));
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
