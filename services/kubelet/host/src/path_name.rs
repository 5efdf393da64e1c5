//! Names from API objects, plugins and runtimes that are safe to append to a path. Pure.
//!
//! The kubelet does not rely on the API server's validation. It rejects only names that would lead to another directory, so
//! objects that older releases accepted keep working.

use std::{
    io,
    path::{Component, Path},
};

/// A name that would lead out of its directory.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidName {
    #[error("{what} {name:?} cannot be used as a file name: it must not be empty, \".\" or \"..\", or contain \"/\"")]
    FileName { what: &'static str, name: String },
    #[error("{what} {path:?} must be a relative path and must not contain \"..\"")]
    RelativePath { what: &'static str, path: String },
}

impl From<InvalidName> for io::Error {
    fn from(error: InvalidName) -> Self {
        Self::new(io::ErrorKind::InvalidInput, error)
    }
}

impl From<InvalidName> for String {
    fn from(error: InvalidName) -> Self {
        error.to_string()
    }
}

/// Exactly one path component.
#[derive(Clone, Copy, Debug)]
pub struct FileName<'a>(&'a str);

impl<'a> FileName<'a> {
    /// `what` describes the name in the error, such as "volume name".
    pub fn parse(what: &'static str, name: &'a str) -> Result<Self, InvalidName> {
        if matches!(name, "" | "." | "..") || name.contains(['/', '\0']) {
            return Err(InvalidName::FileName { what, name: name.to_owned() });
        }
        Ok(Self(name))
    }

    pub fn pod_uid(uid: &'a str) -> Result<Self, InvalidName> {
        Self::parse("pod uid", uid)
    }

    pub fn volume(name: &'a str) -> Result<Self, InvalidName> {
        Self::parse("volume name", name)
    }

    pub fn container(name: &'a str) -> Result<Self, InvalidName> {
        Self::parse("container name", name)
    }
}

impl AsRef<Path> for FileName<'_> {
    fn as_ref(&self) -> &Path {
        Path::new(self.0)
    }
}

/// A path that is not empty, not absolute, and has no ".." component. It may still pass through symbolic links.
#[derive(Clone, Copy, Debug)]
pub struct RelativePath<'a>(&'a str);

impl<'a> RelativePath<'a> {
    /// `what` describes the path in the error, such as "subPath".
    pub fn parse(what: &'static str, path: &'a str) -> Result<Self, InvalidName> {
        let descends = |part| matches!(part, Component::Normal(_) | Component::CurDir);
        if path.is_empty() || path.contains('\0') || !Path::new(path).components().all(descends) {
            return Err(InvalidName::RelativePath { what, path: path.to_owned() });
        }
        Ok(Self(path))
    }
}

impl AsRef<Path> for RelativePath<'_> {
    fn as_ref(&self) -> &Path {
        Path::new(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_leave_their_directory_are_rejected() {
        let accepted = |name| (FileName::volume(name).is_ok(), RelativePath::parse("path", name).is_ok());
        for name in ["", "..", "/etc", "../a", "a/../../b", "a\0"] {
            assert_eq!(accepted(name), (false, false), "{name}");
        }
        for name in [".", "a/b", "a/", "./a"] {
            assert_eq!(accepted(name), (false, true), "{name}");
        }
        for name in ["data", "My_Data.1", ".env", "a..b"] {
            assert_eq!(accepted(name), (true, true), "{name}");
        }
    }
}
