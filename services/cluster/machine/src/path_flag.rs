//! The parser of flags whose value is a path.

use std::path::PathBuf;

use clap::builder::{PathBufValueParser, TypedValueParser};

/// Makes a path absolute. Docker and child processes, which have other working directories, get it too.
pub fn absolute() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(std::path::absolute)
}
