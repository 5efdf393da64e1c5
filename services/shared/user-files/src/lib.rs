//! Reads the YAML, JSON and text files that users write (docs/reference/input.md).
//!
//! Request bodies go directly to [`objects::yaml`], so that the API accepts what Kubernetes' API accepts.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod documents;
pub mod lookalike;
pub mod path;
pub mod text;
