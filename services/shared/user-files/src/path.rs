//! Paths in flags and settings, and the names of files in directories of manifests or drop-ins.

use std::path::{Path, PathBuf};

use crate::lookalike::{self, SettingError};

pub const MANIFEST_EXTENSIONS: &[&str] = &["yaml", "yml", "json"];

/// How to treat a file in a directory.
#[derive(Debug, PartialEq, Eq)]
pub enum Selection {
    Read,
    /// The file was probably meant to be read, like `web.YAML` or `web.yaml.txt`. Holds the message for the user.
    Misnamed(String),
    Unrelated,
}

pub fn select(file: &Path, extensions: &[&str]) -> Selection {
    let has_one_of = |file: &Path, all: &[&str]| file.extension().is_some_and(|own| all.iter().any(|one| own == *one));
    if has_one_of(file, extensions) {
        return Selection::Read;
    }
    let name = file.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    if has_one_of(Path::new(name.trim_end().trim_end_matches(".txt")), MANIFEST_EXTENSIONS) {
        return Selection::Misnamed(skipped_message(extensions));
    }
    Selection::Unrelated
}

pub fn skipped_message(extensions: &[&str]) -> String {
    format!("skipped because the file name must end in .{} (lowercase)", extensions.join(" or ."))
}

/// Parses the value of a flag. See [`resolve`].
pub fn parse(text: &str) -> Result<PathBuf, SettingError> {
    if text.is_empty() {
        return Err(SettingError::EmptyPath);
    }
    resolve(Path::new(""), text)
}

/// Resolves a path relative to the directory `base`.
///
/// # Errors
/// Returns an error if the path needs a shell to expand it, or has stray characters. A path that exists as written is
/// accepted, because earlier versions may have stored data there.
pub fn resolve(base: &Path, text: &str) -> Result<PathBuf, SettingError> {
    let literal = base.join(text);
    let checked = if text.starts_with(['~', '$']) || text.contains("${") {
        Err(SettingError::UnexpandedPath)
    } else {
        lookalike::check_setting(text)
    };
    if checked == Ok(text) || literal.exists() {
        return Ok(literal);
    }
    checked.map(|text| base.join(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misnamed_manifests_are_distinguished_from_other_files() {
        let of = |name: &str| select(Path::new(name), MANIFEST_EXTENSIONS);
        assert_eq!(of("a.yml"), Selection::Read);
        for name in ["a.YAML", "a.Json", "a.yaml.txt", "a.yaml "] {
            assert!(matches!(of(name), Selection::Misnamed(_)), "{name}");
        }
        for name in ["README.md", "notes.txt", "a.yaml.bak", "a.yaml~", "yaml"] {
            assert_eq!(of(name), Selection::Unrelated, "{name}");
        }
    }

    #[test]
    fn unexpanded_paths_are_rejected_unless_they_exist() {
        let directory = tempfile::tempdir().unwrap();
        let base = directory.path();
        for text in ["~/x", "$HOME/x", "a/${USER}", "x\u{a0}", "\u{201c}x\u{201d}"] {
            assert!(resolve(base, text).is_err(), "{text}");
            std::fs::create_dir_all(base.join(text)).unwrap();
            assert_eq!(resolve(base, text), Ok(base.join(text)));
        }
        assert_eq!(resolve(base, "a~b\n"), Ok(base.join("a~b")));
    }
}
