//! Volumes in the machine's other data directory: `DATA` for a node in `DATA/node`, and the reverse.

use std::path::{Path, PathBuf};

use objects::volume::moves::STRANDED;

use super::directories::{Directory, list};

const VOLUMES: &str = "kubelet/volumes";
const NODE: &str = "node";

/// Each has its listed name, and its path. Blocks.
pub fn list_stranded(root: &Path) -> Vec<(Directory, PathBuf)> {
    let Some(other) = other_root(root) else { return Vec::new() };
    let found = list(&other).unwrap_or_default().into_iter().filter(|found| found.deleted_seconds.is_none());
    found
        .map(|found| (Directory::in_place(&format!("{}{STRANDED}", found.name)), found.path(&other)))
        .filter(|(_, path)| !path.is_symlink())
        .collect()
}

pub(super) fn other_root(root: &Path) -> Option<PathBuf> {
    let data = root.ancestors().nth(2).filter(|_| root.ends_with(VOLUMES))?;
    let other = if data.ends_with(NODE) {
        data.parent()?.canonicalize().ok()?.join(VOLUMES)
    } else {
        data.canonicalize().ok()?.join(NODE).join(VOLUMES)
    };
    // A sandboxed master could point a link anywhere, and an operator may have linked the two roots.
    let is_separate = other.canonicalize().ok()? == other && root.canonicalize().ok().as_ref() != Some(&other);
    is_separate.then_some(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_layout_finds_the_volumes_of_the_other() {
        let data = tempfile::tempdir().unwrap();
        let (outer, inner) = (data.path().join(VOLUMES), data.path().join(NODE).join(VOLUMES));
        std::fs::create_dir_all(outer.join("a")).unwrap();
        assert!(list_stranded(&outer).is_empty());
        assert_eq!(list_stranded(&inner)[0].0.name, "a.stranded");
        std::fs::create_dir_all(inner.join("b")).unwrap();
        assert_eq!(list_stranded(&outer)[0].0.name, "b.stranded");
    }
}
