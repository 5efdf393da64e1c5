//! Tests of consensus: openraft's storage suite, three members with a lossy network, and a deterministic simulation.

mod full_disk;
mod lossy_network;
mod random_faults;
mod seeded_runtime;
mod simulation;
mod storage_suite;
mod three_members;

pub(super) use seeded_runtime::ConsensusRuntime;
