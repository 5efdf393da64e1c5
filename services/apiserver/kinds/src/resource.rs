//! [`RegisteredResource`]: a stored resource with the rules of its kind.

use apiserver_request::CUSTOM_ARM;
use proto::codec::ResourceInfo;

use crate::DynStrategy;

/// A stored resource in one version, and the rules of its kind.
pub struct RegisteredResource {
    pub info: &'static ResourceInfo,
    /// In the version that is written to the store.
    pub stored: &'static ResourceInfo,
    pub strategy: Box<dyn DynStrategy>,
}

impl RegisteredResource {
    /// Whether an object of this resource, in any version, belongs to this one.
    pub fn is_same(&self, other: &ResourceInfo) -> bool {
        if self.info.arm != CUSTOM_ARM {
            return std::ptr::eq(self.info, other);
        }
        let (own, other) = (&self.info.resource, &other.resource);
        own.plural == other.plural && own.group == other.group
    }
}
