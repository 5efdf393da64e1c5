//! Tests of the rules between pods, and of all rules together against a reference.

mod cached_decisions;
mod explain;
mod extended_resources;
mod incremental;
mod pod_affinity;
mod profiles;
mod quality;
mod reference;
mod scores;
mod topology_spread;
mod volume_binding;
mod volumes;
