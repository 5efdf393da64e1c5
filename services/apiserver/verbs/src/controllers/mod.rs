//! Controllers that run in every API server, and keep the objects without which no cluster works.

pub(crate) mod api_services;
pub(crate) mod bootstrap;
pub mod default_roles;
pub(crate) mod default_storage_class;
pub mod ensure;
pub(crate) mod older_masters;
mod renewals;
pub(crate) mod restored_volumes;
pub(crate) mod service_addresses;
pub(crate) mod stored_defaults;
