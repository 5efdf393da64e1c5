//! Generated code of the API of KMS plugins. Tests use its server.
#![allow(clippy::all, clippy::pedantic, dead_code, missing_docs)]

include!(concat!(env!("OUT_DIR"), "/plugin_api.rs"));

pub use v2::*;
