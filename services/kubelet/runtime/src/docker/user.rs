//! The user and groups that a container's first process is started with.
//!
//! Docker does not report them. It finds them in `/etc/passwd` and `/etc/group` of the image, and so does this.

use std::{
    fs,
    path::{Path, PathBuf},
};

use bollard::models::ContainerInspectResponse;
use files::file_tree::UntrustedFile;

use super::image_store;
use crate::{
    User,
    accounts::{id, resolve},
    labels::{TYPE, TYPE_CONTAINER},
};

/// What is read of a file of accounts.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// None for a sandbox, and if the files of the image are needed and cannot be read.
pub fn of(found: &ContainerInspectResponse) -> Option<User> {
    let config = found.config.as_ref()?;
    config.labels.as_ref()?.get(TYPE).filter(|kind| *kind == TYPE_CONTAINER)?;
    let name = config.user.as_deref().unwrap_or_default();
    let added = found.host_config.as_ref()?.group_add.as_deref().unwrap_or_default();
    let is_numeric = name.split_once(':').is_some_and(|(user, group)| id(user).and(id(group)).is_some());
    if is_numeric {
        return resolve(name, added, "", "");
    }
    let layers: Vec<PathBuf> = image_store::lower_dirs(found)?.split(':').map(PathBuf::from).collect();
    resolve(name, added, &read(&layers, "passwd")?, &read(&layers, "group")?)
}

/// "uid:gid" of a user of an image. Docker gives a user in this form none of the image's other groups. None if the
/// user is unknown, or the image's files cannot be read.
pub fn with_primary_group(user: &str, layers: &[PathBuf]) -> Option<String> {
    let User { uid, gid, .. } = resolve(user, &[], &read(layers, "passwd")?, "")?;
    Some(format!("{uid}:{gid}"))
}

/// A file of the image's `/etc`; empty if it has none. None for a link: it would lead to files of the node.
fn read(layers: &[PathBuf], name: &str) -> Option<String> {
    // Docker may run in another mount namespace.
    if !layers.iter().all(|layer| layer.is_absolute() && layer.is_dir()) {
        return None;
    }
    let kind = |path: &Path| fs::symlink_metadata(path).ok().map(|found| found.file_type());
    for layer in layers {
        let folder = layer.join("etc");
        let file = folder.join(name);
        let text = match kind(&folder).and_then(|found| if found.is_dir() { kind(&file) } else { Some(found) }) {
            None => continue,
            Some(found) if found.is_symlink() => return None,
            Some(found) if found.is_file() => UntrustedFile::at(&file).ok()?.read_start(FILE_BYTES_MAX).ok()?,
            // A device: this layer deletes it.
            Some(_) => break,
        };
        return Some(String::from_utf8_lossy(&text).into_owned());
    }
    Some(String::new())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::accounts::GROUPS_MAX;

    #[test]
    fn names_and_ids_are_looked_up_as_the_runtime_does() {
        let passwd = "root:x:0:0:root:/root:/bin/sh\nbroken\nweb:x:101:102::/:/bin/false\n";
        let groups = "root:x:0:\ndisk:x:6:root\nweb:x:102:\nlogs:x:7:other,web\n";
        let user =
            |name| resolve(name, &["2000".to_owned()], passwd, groups).map(|user| (user.uid, user.gid, user.groups));
        assert_eq!(user(""), Some((0, 0, vec![0, 6, 2000])));
        assert_eq!(user("web"), Some((101, 102, vec![102, 7, 2000])));
        assert_eq!(user("101"), user("web"));
        assert_eq!(user("web:disk"), Some((101, 6, vec![6, 2000])));
        assert_eq!(user("55"), Some((55, 0, vec![0, 2000])));
        assert_eq!(user("55:2000"), Some((55, 2000, vec![2000])));
        let many: Vec<String> = (1..=GROUPS_MAX).map(|gid| gid.to_string()).collect();
        assert_eq!(resolve("0", &many, "", ""), None);
        assert_eq!((user("nobody"), user("web:nobody")), (None, None));
    }

    #[test]
    fn the_topmost_layer_with_the_file_counts_and_no_link_is_followed() {
        let root = tempfile::tempdir().unwrap();
        let layers = ["empty", "top", "base", "linked"].map(|name| root.path().join(name));
        for (layer, text) in [(&layers[1], "top"), (&layers[2], "base")] {
            fs::create_dir_all(layer.join("etc")).unwrap();
            fs::write(layer.join("etc/passwd"), text).unwrap();
        }
        fs::create_dir(&layers[0]).unwrap();
        fs::create_dir(&layers[3]).unwrap();
        symlink(layers[2].join("etc"), layers[3].join("etc")).unwrap();
        assert_eq!(read(&layers, "passwd").as_deref(), Some("top"));
        assert_eq!(read(&layers[..3], "group").as_deref(), Some(""));
        assert_eq!(read(&layers[3..], "passwd"), None);
    }

    #[test]
    fn the_primary_group_of_a_user_is_found_in_the_image() {
        let layer = tempfile::tempdir().unwrap();
        fs::create_dir(layer.path().join("etc")).unwrap();
        fs::write(layer.path().join("etc/passwd"), "web:x:101:102::/:/bin/false\n").unwrap();
        assert_eq!(with_primary_group("101", &[layer.path().join("away")]), None);
        let image = [layer.path().to_owned()];
        let found = ["web", "101", "55", "nobody"].map(|user| with_primary_group(user, &image).unwrap_or_default());
        assert_eq!(found, ["101:102", "101:102", "55:0", ""]);
    }

    #[test]
    fn damaged_accounts_of_an_image_are_read_or_ignored() {
        let files = ["root:x:0:0:root:/root:/bin/sh\nweb:x:101:102::/:/bin/false\nlogs:x:7:other,web\n"];
        fuzzing::fuzz(&files, &[":", ",", "\n", "web", "é"], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            resolve("web", &[], &text, &text).inspect(|user| assert!(user.groups.len() <= GROUPS_MAX)).is_some()
        });
    }
}
