//! The integration tests, as one program: each further one is compiled and linked by itself.
#![allow(clippy::unwrap_used)]

mod etcd;
mod facts;
mod fuzz;
mod golden;
mod object;
mod properties;
mod strict;
