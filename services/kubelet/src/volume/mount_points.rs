//! Mount points inside the volumes that containers get read-only: the runtime cannot create them there.

use std::{
    fs, io,
    path::{Component, Path, PathBuf},
};

use proto::k8s::core::v1::{Pod, VolumeMount};

/// Where the pod's containers mount something inside this volume, relative to it. Pure.
pub fn nested(pod: &Pod, volume: &str) -> Vec<PathBuf> {
    let ephemeral = model::pod::spec(pod).ephemeral_containers.iter();
    let ephemeral = ephemeral.flat_map(|container| &container.ephemeral_container_common);
    let mounts = model::pod::containers(pod).map(|container| &container.volume_mounts);
    let target = |mount: &VolumeMount| Path::new("/").join(&mount.mount_path);
    let mut points = Vec::new();
    for mounts in mounts.chain(ephemeral.map(|container| &container.volume_mounts)) {
        let is_whole = |mount: &&VolumeMount| mount.sub_path.is_empty() && mount.sub_path_expr.is_empty();
        for outer in mounts.iter().filter(|mount| mount.name == volume).filter(is_whole).map(target) {
            let inside = |inner: &VolumeMount| Some(target(inner).strip_prefix(&outer).ok()?.to_owned());
            points.extend(mounts.iter().filter_map(inside).filter(|point| is_plain(point)));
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
        assert_eq!(nested(&pod, "a"), [Path::new("b/c")]);
        assert!(nested(&pod, "b").is_empty());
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
