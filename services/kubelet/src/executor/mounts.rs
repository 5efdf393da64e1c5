//! Mounts of a container.

use std::path::Path;

use files::file_tree::UntrustedFile;
use proto::k8s::core::v1::Container as ContainerSpec;

use crate::{
    pod::runtime_config::{absolute, volume_mounts},
    runtime::Mount,
    volume::{PodFiles, subpath::SubPathMount},
};

/// The container's volume mounts, and `/etc/hosts`, `/etc/hostname`, `/etc/resolv.conf` and the termination log unless it mounts its
/// own.
///
/// The `subPath` mounts must be kept until the container has started.
pub fn mounts(
    container: &ContainerSpec,
    env: &[(String, String)],
    files: &PodFiles,
    termination_log: &Path,
    sub_path_dir: &Path,
) -> Result<(Vec<Mount>, Vec<SubPathMount>), String> {
    let mut mounts = Vec::new();
    let mut sub_path_mounts = Vec::new();
    let objects = volume_mounts(container, env, &files.volumes).map_err(|error| error.to_string())?;
    for (index, (mut mount, sub_path)) in objects.into_iter().enumerate() {
        if !sub_path.is_empty() {
            let mounted = SubPathMount::new(&mount.host_path, &sub_path, sub_path_dir.join(index.to_string()))
                .map_err(|error| error.to_string())?;
            mount.host_path = mounted.path().to_owned();
            sub_path_mounts.push(mounted);
        }
        // Validation allows both "/data" and "/data/". The last mount wins, and Docker would reject a duplicate.
        mounts.retain(|earlier: &Mount| earlier.container_path != mount.container_path);
        mounts.push(mount);
    }
    let path = match container.termination_message_path.as_str() {
        "" => "/dev/termination-log".to_owned(),
        path => absolute(path),
    };
    let write = |path: &Path| {
        let made = path.parent().map_or(Ok(()), std::fs::create_dir_all);
        made.and_then(|()| UntrustedFile::create(path)?.set_mode(0o666))
    };
    write(termination_log).map_err(|error| format!("cannot create {}: {error}", termination_log.display()))?;
    let has_read_only_root = container.security_context.as_ref().is_some_and(|own| own.read_only_root_filesystem());
    let own = [
        (files.hosts.as_path(), "/etc/hosts"),
        (files.hostname.as_path(), "/etc/hostname"),
        (files.resolv_conf.as_path(), "/etc/resolv.conf"),
        (termination_log, path.as_str()),
    ];
    for (host_path, container_path) in own {
        if mounts.iter().all(|mount: &Mount| Path::new(&mount.container_path) != Path::new(container_path)) {
            mounts.push(Mount {
                host_path: host_path.to_owned(),
                container_path: container_path.to_owned(),
                // As containerd mounts them for Kubernetes.
                read_only: (host_path == files.resolv_conf || host_path == files.hostname) && has_read_only_root,
                propagation: "rprivate",
                relabel: true,
                ..Default::default()
            });
        }
    }
    Ok((mounts, sub_path_mounts))
}

/// Makes a folder for each path that a device plugin mounts and the node lacks. Plugins rely on containerd doing so; Docker
/// refuses such a mount.
pub fn make_missing_sources(mounts: &[Mount]) -> Result<(), String> {
    let paths = mounts.iter().map(|mount| &mount.host_path);
    paths.filter(|path| path.is_absolute() && !path.exists()).try_for_each(|path| {
        std::fs::create_dir_all(path)
            .map_err(|error| format!("cannot create {} for a device plugin: {error}", path.display()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_source_becomes_a_folder_and_a_file_stays() {
        let node = tempfile::tempdir().unwrap();
        let (missing, file) = (node.path().join("gpu/0"), node.path().join("library"));
        std::fs::write(&file, "").unwrap();
        let mounts = [&missing, &file].map(|path| Mount { host_path: path.clone(), ..Default::default() });
        make_missing_sources(&mounts).unwrap();
        assert!(missing.is_dir() && file.is_file());
    }

    #[test]
    fn container_paths_are_absolute_and_unique() {
        let mount = |path: &str| proto::k8s::core::v1::VolumeMount { mount_path: path.into(), ..Default::default() };
        let container = ContainerSpec {
            volume_mounts: ["/data/", "data", "../x/..//./data", "etc/hosts"].map(mount).to_vec(),
            termination_message_path: "result".into(),
            ..Default::default()
        };
        let files = PodFiles { volumes: [(String::new(), Default::default())].into(), ..Default::default() };
        let node = tempfile::tempdir().unwrap();
        let (made, _) = mounts(&container, &[], &files, &node.path().join("log"), node.path()).unwrap();
        let paths: Vec<String> = made.into_iter().map(|mount| mount.container_path).collect();
        assert_eq!(paths, ["/data", "/etc/hosts", "/etc/hostname", "/etc/resolv.conf", "/result"]);
    }
}
