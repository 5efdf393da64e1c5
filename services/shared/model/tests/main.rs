//! The integration tests, as one program: each further one is compiled and linked by itself.
#![allow(clippy::unwrap_used)]

mod fuzz;
mod managed_fields;
mod skipped_work;
