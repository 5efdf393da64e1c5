//! Makes the folder from which an OCI runtime creates a container: its files, and `config.json`.

use std::{
    fs,
    path::{Path, PathBuf},
};

use image_store::RunSettings;
use kubelet_host::config_file;

use super::{
    devices, file_error,
    host::Host,
    rootfs,
    sandbox::{self, Namespaces},
    spec::{self, Inputs},
    users::Staging,
};
use crate::{ContainerConfig, Error, Mount, Seccomp, Security, User, accounts, cdi};

pub const CONFIG: &str = "config.json";
/// Has the home folder of the container's user. Once a container runs, its files are not safe to open.
pub const HOME: &str = "home";

pub struct Bundle {
    pub dir: PathBuf,
    pub id: String,
    pub config: ContainerConfig,
    pub image: RunSettings,
    /// The topmost first.
    pub layers: Vec<PathBuf>,
    pub sandbox_dir: PathBuf,
    pub namespaces: Namespaces,
    pub has_recursive_read_only: bool,
    pub is_crun: bool,
}

impl Bundle {
    /// Returns the container's user. Blocks the thread.
    pub fn make(self, host: &Host) -> Result<User, Error> {
        let Self { dir, id, image, layers, sandbox_dir, namespaces, has_recursive_read_only, is_crun, .. } = &self;
        let mut hooks = Vec::new();
        let mut config = with_cdi_devices(self.config.clone(), &mut hooks)?;
        check_propagation(&config.mounts)?;
        let first_host_id = config.sandbox.first_host_id;
        let staging = first_host_id.map(|first| Staging::make(id, sandbox_dir, first)).transpose();
        let (mut staging, mut layers) = (staging.map_err(not_staged(sandbox_dir))?, layers.clone());
        if let Some(staging) = &mut staging {
            for layer in &mut layers {
                *layer = staging.add_layer(layer).map_err(not_staged(layer))?;
            }
        }
        let owner = first_host_id.unwrap_or(0);
        let mut root = rootfs::mount(dir, &layers, owner).map_err(file_error(dir))?;
        let read = |path| {
            rootfs::read(dir, path).map_err(|error| Error::Refused(format!("cannot read the image's {path}: {error}")))
        };
        let passwd = read("/etc/passwd")?;
        let user = user(&config.security, &image.user, &passwd, &read("/etc/group")?).map_err(Error::Refused)?;
        let home = accounts::home(user.uid, &passwd);
        fs::write(dir.join(HOME), home).map_err(file_error(dir))?;
        if needs_home(&config, image) {
            config.env.push(("HOME".to_owned(), home.to_owned()));
        }
        let (hostname, mut further_mounts) = sandbox::files(sandbox_dir, &config);
        let is_mounted =
            |path: &str| config.mounts.iter().any(|it| Path::new(&it.container_path) == Path::new("/").join(path));
        for (number, path) in image.volumes.keys().filter(|path| !is_mounted(path)).enumerate() {
            let source = rootfs::image_volume(dir, path, number, owner);
            let host_path = source.map_err(|error| Error::Refused(format!("the image's volume {path:?}: {error}")))?;
            let container_path = Path::new("/").join(path).display().to_string();
            further_mounts.push(Mount { host_path, container_path, ..Default::default() });
        }
        if let Some(staging) = &mut staging {
            root = staging.add_root(&root).map_err(not_staged(&root))?;
            // The further ones have the pod's ids already.
            let own = config.mounts.iter_mut().map(|mount| (!mount.is_image, mount));
            for (is_mapped, mount) in own.chain(further_mounts.iter_mut().map(|mount| (false, mount))) {
                *mount = staging.add_mount(mount, is_mapped).map_err(not_staged(&mount.host_path))?;
            }
        }
        let seccomp_profile = match &config.security.seccomp {
            Seccomp::Profile(path) => Some(seccomp_profile(path)?),
            _ => None,
        };
        let spec = spec::spec(&Inputs {
            host,
            id,
            config: &config,
            image,
            root,
            hooks,
            user: &user,
            hostname: &hostname,
            namespaces: namespaces.clone(),
            further_mounts,
            devices: devices::of(&config)?,
            seccomp_profile,
            has_recursive_read_only: *has_recursive_read_only,
            is_crun: *is_crun,
        });
        fs::write(dir.join(CONFIG), spec.map_err(Error::Refused)?.to_string()).map_err(file_error(dir))?;
        Ok(user)
    }
}

/// Unlike runc, crun leaves `HOME` empty, or unset for an unknown user. Only they can read a mounted `/etc/passwd`.
fn needs_home(config: &ContainerConfig, image: &RunSettings) -> bool {
    let own = config.env.iter().rfind(|(name, _)| name == "HOME").map(|(_, value)| value.as_str());
    let home = own.or_else(|| image.env.iter().rev().find_map(|variable| variable.strip_prefix("HOME=")));
    home.is_none_or(str::is_empty)
        && !config.mounts.iter().any(|mount| Path::new("/etc/passwd").starts_with(&mount.container_path))
}

fn not_staged(path: &Path) -> impl Fn(std::io::Error) -> Error {
    move |error| Error::Refused(format!("hostUsers: false: {}: {error}", path.display()))
}

/// A file without an action would leave the container unconfined.
fn seccomp_profile(path: &Path) -> Result<serde_json::Value, Error> {
    let failed = |error: String| Error::Refused(format!("cannot load seccomp profile {path:?}: {error}"));
    let text = config_file::read(path).map_err(|error| failed(error.to_string()))?;
    let profile: serde_json::Value = serde_json::from_str(&text).map_err(|error| failed(error.to_string()))?;
    if profile["defaultAction"].is_string() { Ok(profile) } else { Err(failed("defaultAction is missing".into())) }
}

fn with_cdi_devices(config: ContainerConfig, hooks: &mut Vec<cdi::Hook>) -> Result<ContainerConfig, Error> {
    if config.cdi_devices.is_empty() {
        return Ok(config);
    }
    cdi::inject(config, &cdi::FOLDERS.map(|folder| cdi::read(Path::new(folder))), Some(hooks)).map_err(|error| {
        match error {
            cdi::Error::Unsupported { device, edit } => {
                Error::Refused(format!("CDI device {device}: {edit} requires --runtime cri"))
            }
            other => Error::Refused(other.to_string()),
        }
    })
}

/// Mounts do not propagate from a private mount, and the OCI runtime would not say so.
fn check_propagation(mounts: &[Mount]) -> Result<(), Error> {
    for mount in mounts.iter().filter(|mount| matches!(mount.propagation, "rshared" | "rslave")) {
        let table = fs::read("/proc/thread-self/mountinfo").map_err(file_error(Path::new("/proc")))?;
        // It lists the directories of subPath mounts, whose names containers choose.
        let table = String::from_utf8_lossy(&table);
        let path = fs::canonicalize(&mount.host_path).map_err(file_error(&mount.host_path))?;
        let lines = table.lines().map(|line| line.split(' ').collect::<Vec<_>>());
        let holding =
            lines.filter(|words| words.get(4).is_some_and(|point| path.starts_with(point.replace("\\040", " "))));
        let words = holding.max_by_key(|words| words[4].len()).unwrap_or_default();
        let mut tags = words.iter().skip(6).take_while(|word| **word != "-");
        if !tags.any(|tag| tag.starts_with("shared:") || (mount.propagation == "rslave" && tag.starts_with("master:")))
        {
            let point = words.get(4).unwrap_or(&"/");
            return Err(Error::Refused(format!(
                "mountPropagation: path {path:?} is mounted on {point:?} but it is not a shared mount: run `mount --make-rshared {point}`"
            )));
        }
    }
    Ok(())
}

/// As under containerd, a user has the groups that it is a member of also beside an explicit group. Pure.
fn user(security: &Security, of_image: &str, passwd: &str, groups: &str) -> Result<User, String> {
    let name = if security.user.is_empty() { of_image } else { &security.user };
    let resolve = |name: &str, added: &[String]| {
        let user = accounts::resolve(name, added, passwd, groups);
        // The highest id stands for "unchanged", which would be root.
        let user = user.filter(|user| user.groups.iter().chain([&user.uid]).all(|id| *id <= i64::from(i32::MAX)));
        user.ok_or_else(|| {
            format!("user {name:?} cannot be resolved from the image's /etc/passwd and /etc/group: set runAsUser")
        })
    };
    let User { uid, gid, .. } = resolve(name, &[])?;
    let mut added = security.groups.clone();
    if !security.has_strict_groups {
        let joined = resolve(name.split(':').next().unwrap_or_default(), &[])?.groups;
        added.splice(..0, joined.iter().skip(1).map(ToString::to_string));
    }
    resolve(&format!("{uid}:{gid}"), &added)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_without_a_home_folder_has_the_root() {
        let passwd = "web:x:7:8::/srv:/bin/sh\nnone:x:9:9:::\n";
        assert_eq!([7, 8, 9].map(|uid| accounts::home(uid, passwd)), ["/srv", "/", "/"]);
    }

    #[test]
    fn a_user_has_the_groups_of_the_image_unless_they_are_strict() {
        let groups = |name: &str, has_strict_groups| {
            let security =
                Security { user: name.into(), groups: vec!["9".into()], has_strict_groups, ..Default::default() };
            user(&security, "web", "web:x:7:8::/:\n", "staff:x:50:web\n").ok().map(|user| (user.uid, user.groups))
        };
        assert_eq!([groups("", false), groups("", true)], [Some((7, vec![8, 50, 9])), Some((7, vec![8, 9]))]);
        assert_eq!([groups("7:3", false), groups("5", false)], [Some((7, vec![3, 50, 9])), Some((5, vec![0, 9]))]);
        assert_eq!([groups("nobody", false), groups("4294967295", false)], [None, None]);
    }

    #[test]
    fn missing_or_empty_home_is_set_unless_passwd_is_mounted() {
        for (name, of_image, path, expected) in [
            ("A", "B=b", "/etc/hosts", true),
            ("A", "HOME=/srv", "/data", false),
            ("HOME", "HOME=/srv", "/data", true),
            ("A", "B=b", "/etc", false),
        ] {
            let mounts = vec![Mount { container_path: path.into(), ..Default::default() }];
            let config = ContainerConfig { env: vec![(name.into(), String::new())], mounts, ..Default::default() };
            let image = RunSettings { env: vec![of_image.into()], ..Default::default() };
            assert_eq!(needs_home(&config, &image), expected, "{name} {of_image} {path}");
        }
    }
}
