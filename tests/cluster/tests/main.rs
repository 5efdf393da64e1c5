//! The integration tests, as one program: each further one is compiled and linked by itself.
#![allow(clippy::unwrap_used)]

mod addresses;
mod backups;
mod binaries;
mod command_lines;
mod configuration;
mod contract;
mod control_plane;
mod credentials;
mod custom_objects;
mod dependencies;
mod doctor;
mod history;
mod idle;
mod install;
mod keys;
mod kubernetes_service;
mod limits;
mod masters;
mod monitoring;
mod node_leases;
mod plan;
mod pod_lifecycle;
mod ports;
mod preflight;
mod processes;
mod recovery;
mod released;
mod shell;
mod store_contract;
mod support_bundle;
mod test_clusters;
mod upgrades;
mod user_input;
mod why;
mod witness;
