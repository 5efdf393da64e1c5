//! The integration tests, as one program: each further one is compiled and linked by itself.
#![allow(clippy::unwrap_used)]

mod attachments;
mod autoscaler;
mod cluster;
mod custom_resources;
mod disruption;
mod failures;
mod jobs;
mod stateful_and_daemon_sets;
mod volumes;
