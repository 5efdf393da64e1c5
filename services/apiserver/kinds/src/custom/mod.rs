//! Custom resources: what CustomResourceDefinitions say, as resources like all others.

mod definition;
mod object;
mod printer;
mod scale;
mod strategy;
mod version;

pub use self::{definition::CustomResources, object::CustomValue, version::version_order};
pub(crate) use self::{
    definition::{Definition, SharedCustomResources},
    strategy::CustomStrategy,
};
