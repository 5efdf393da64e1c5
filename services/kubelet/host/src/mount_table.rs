//! The mount table of this process.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// All mounts below a directory, in the order in which they were mounted.
pub fn mounts_below(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let dir = dir.canonicalize()?;
    let mounts = fs::read_to_string("/proc/self/mounts")?;
    let path = |line: &str| {
        // The kernel's octal escapes. The backslash must come last.
        let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
        let path = line.split(' ').nth(1)?.to_owned();
        Some(PathBuf::from(escapes.iter().fold(path, |path, (number, character)| path.replace(number, character))))
    };
    Ok(mounts.lines().filter_map(path).filter(|path| path.starts_with(&dir)).collect())
}
