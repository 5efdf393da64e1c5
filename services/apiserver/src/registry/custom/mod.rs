//! Custom resources: what CustomResourceDefinitions say, as resources like all others.

mod definition;
mod object;
mod printer;
mod scale;
mod strategy;
mod version;

pub use definition::{CustomResources, Definition, SharedCustomResources};
pub use object::CustomValue;
pub use strategy::CustomStrategy;
pub(crate) use version::version_order;

pub use crate::api::CUSTOM_ARM as ARM;
