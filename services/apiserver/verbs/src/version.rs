//! An object before or after a write.

use proto::k8s::meta::v1::ObjectMeta;

#[derive(Clone, Copy)]
pub struct Version<'a> {
    pub meta: &'a ObjectMeta,
    pub raw: &'a [u8],
}
