//! An operator as others write them: the `kube` crate, a custom resource with a status, owned objects, a finalizer, and a
//! lease that lets one of several operators work.

pub mod controller;
pub mod election;
pub mod objects;
pub mod website;
