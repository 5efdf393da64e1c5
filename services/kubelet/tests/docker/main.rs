//! Tests of the kubelet with a real container runtime, in a network namespace of its own, against the fake API.
//!
//! Each test starts its own runtime and cleans up. The tests are skipped, with a message, where Docker cannot run.
#![allow(clippy::unwrap_used)]

mod builders;
mod builtin;
mod cni;
mod containerd;
mod containers;
mod contract;
mod cpus;
mod csi;
mod deletion;
mod devices;
mod eviction;
mod faults;
mod network;
mod node_service;
mod pod_logs;
mod probes;
mod registry;
mod resize;
mod restarts;
mod testbed;
mod volumes;
