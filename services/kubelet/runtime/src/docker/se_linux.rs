//! Gives the files of a volume the SELinux label of a container, so that it may use them.

use std::{ffi::CString, io, path::Path};

use files::file_tree::visit;
use rustix::fs::{XattrFlags, setxattr};

const ATTRIBUTE: &str = "security.selinux";

/// Labels a file, or a folder and all below it. File systems that are read-only or have no labels stay as they are.
///
/// # Errors
/// A file cannot be read or changed.
pub fn relabel(root: &Path, label: &str) -> io::Result<()> {
    let label = CString::new(label)?;
    let set = |file: &Path| setxattr(file, ATTRIBUTE, label.as_bytes_with_nul(), XattrFlags::empty());
    match visit(root, |file, _| Ok(set(file)?)) {
        Err(error) if matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::EROFS)) => Ok(()),
        labelled => labelled,
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use super::*;

    #[test]
    fn all_files_of_a_volume_are_labelled_and_none_that_a_link_leads_to() {
        const LABEL: &str = "system_u:object_r:container_file_t:s0:c1,c2";
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        fs::create_dir_all(path("volume/folder")).unwrap();
        fs::write(path("volume/folder/file"), "").unwrap();
        fs::write(path("outside"), "").unwrap();
        symlink(path("outside"), path("volume/link")).unwrap();
        relabel(&path("volume"), LABEL).unwrap();
        let is_labelled = |name: &str| {
            let mut value = [0; 256];
            rustix::fs::getxattr(path(name), ATTRIBUTE, &mut value).is_ok() && value.starts_with(LABEL.as_bytes())
        };
        assert_eq!(["volume", "volume/folder/file", "outside"].map(is_labelled), [true, true, false]);
    }
}
