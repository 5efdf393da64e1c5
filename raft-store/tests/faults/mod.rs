//! Three real processes under faults. The clients' history must be linearizable, and no acknowledged write may be lost.

mod clients;
mod disks;
mod networks;
mod processes;
