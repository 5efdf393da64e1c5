//! The integration tests, as one program: each further one is compiled and linked by itself.
#![allow(clippy::unwrap_used)]

mod controller;
mod leader_election;
mod pacing;
