//! Custom resources: what CustomResourceDefinitions say, as resources like all others.

mod definition;
mod object;
mod printer;
mod scale;
mod strategy;
mod version;

pub(crate) use self::version::version_order;
pub use self::{
    definition::{CustomResources, Definition, SharedCustomResources},
    object::CustomValue,
    strategy::CustomStrategy,
};
