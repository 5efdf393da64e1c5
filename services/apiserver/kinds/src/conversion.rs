//! Conversion between API versions: some resources are served in two versions or groups, and stored in one.

use std::marker::PhantomData;

use apiserver_request::{
    Causes, StoredObject,
    status_error::{Result, StatusError},
};
use prost::Message as _;
use proto::{
    Kind,
    codec::ResourceInfo,
    k8s::{self, certificates, storagemigration as migration},
};

use crate::object::{AnyObject, DecodeError};

/// A kind that is stored as another kind. Both functions are pure; the caller copies the metadata before `update_storage`.
pub(crate) trait ApiVersion: Kind {
    /// The kind that is stored.
    type Storage: Kind;
    /// The fields that both versions have are at the same paths.
    const HAS_SAME_FIELDS: bool = false;

    fn from_storage(stored: &Self::Storage) -> Self;

    /// Writes the fields of this version into the stored object. Fields that this version lacks stay.
    fn update_storage(&self, stored: &mut Self::Storage);

    /// Rules of this version alone, in addition to those of the stored kind. `old` is the stored object, if it exists.
    fn validate(_new: &Self::Storage, _old: Option<&Self::Storage>, _causes: &mut Causes) {}
}

/// An [`ApiVersion`] whose kinds are known at run time only.
pub trait Conversion: Sync {
    /// The arm of the stored kind.
    fn storage_arm(&self) -> u32;
    fn decode(&self, raw: &[u8]) -> Result<Box<dyn AnyObject>, DecodeError>;
    fn convert_stored(&self, stored: &dyn AnyObject) -> Box<dyn AnyObject>;
    fn bytes_from_storage(&self, stored: &[u8]) -> Result<Vec<u8>, prost::DecodeError>;
    /// Whether both versions have the same fields.
    fn has_same_fields(&self) -> bool {
        false
    }
    /// The object to store; `old` is the stored one, if it exists.
    ///
    /// # Errors
    /// Why the object is invalid in this version.
    fn to_storage(&self, sent: &dyn AnyObject, old: Option<&dyn AnyObject>) -> Result<Box<dyn AnyObject>, Causes>;
}

struct Typed<V>(PhantomData<fn() -> V>);

impl<V: ApiVersion> Conversion for Typed<V> {
    fn storage_arm(&self) -> u32 {
        V::Storage::ARM
    }

    fn decode(&self, raw: &[u8]) -> Result<Box<dyn AnyObject>, DecodeError> {
        Ok(Box::new(V::decode(raw)?))
    }

    fn convert_stored(&self, stored: &dyn AnyObject) -> Box<dyn AnyObject> {
        Box::new(V::from_storage(stored.as_kind().expect("the caller passes an object of the stored kind")))
    }

    fn bytes_from_storage(&self, stored: &[u8]) -> Result<Vec<u8>, prost::DecodeError> {
        Ok(V::from_storage(&V::Storage::decode(stored)?).encode_to_vec())
    }

    fn has_same_fields(&self) -> bool {
        V::HAS_SAME_FIELDS
    }

    fn to_storage(&self, sent: &dyn AnyObject, old: Option<&dyn AnyObject>) -> Result<Box<dyn AnyObject>, Causes> {
        let sent: &V = sent.as_kind().expect("the caller passes an object that this conversion decoded");
        let old = old.and_then(|old| old.as_kind::<V::Storage>());
        let mut stored = old.cloned().unwrap_or_default();
        stored.metadata_mut().clone_from(sent.metadata());
        sent.update_storage(&mut stored);
        let mut causes = Causes::default();
        V::validate(&stored, old, &mut causes);
        if causes.is_empty() { Ok(Box::new(stored)) } else { Err(causes) }
    }
}

/// A version `V` whose messages are those of the stored kind `S`, field by field.
struct Same<V, S>(PhantomData<fn() -> (V, S)>);

impl<V: Kind, S: Kind> Conversion for Same<V, S> {
    fn storage_arm(&self) -> u32 {
        S::ARM
    }

    fn decode(&self, raw: &[u8]) -> Result<Box<dyn AnyObject>, DecodeError> {
        Ok(Box::new(V::decode(raw)?))
    }

    fn convert_stored(&self, stored: &dyn AnyObject) -> Box<dyn AnyObject> {
        Box::new(V::decode(stored.encode().as_slice()).expect("both versions have the same fields"))
    }

    fn bytes_from_storage(&self, stored: &[u8]) -> Result<Vec<u8>, prost::DecodeError> {
        Ok(stored.to_vec())
    }

    fn has_same_fields(&self) -> bool {
        true
    }

    fn to_storage(&self, sent: &dyn AnyObject, _old: Option<&dyn AnyObject>) -> Result<Box<dyn AnyObject>, Causes> {
        Ok(Box::new(S::decode(sent.encode().as_slice()).expect("both versions have the same fields")))
    }
}

/// The conversion of a resource; `None` for one that is stored in its own version.
pub fn of(resource: &ResourceInfo) -> Option<&'static dyn Conversion> {
    const EVENTS: u32 = k8s::events::v1::Event::ARM;
    const AUTOSCALERS: u32 = k8s::autoscaling::v1::HorizontalPodAutoscaler::ARM;
    const MIGRATIONS: u32 = migration::v1beta1::StorageVersionMigration::ARM;
    const BUNDLES: u32 = certificates::v1beta1::ClusterTrustBundle::ARM;
    const POD_CERTIFICATES: u32 = certificates::v1beta1::PodCertificateRequest::ARM;
    match resource.arm {
        EVENTS => Some(&Typed::<k8s::events::v1::Event>(PhantomData)),
        AUTOSCALERS => Some(&Typed::<k8s::autoscaling::v1::HorizontalPodAutoscaler>(PhantomData)),
        MIGRATIONS => Some(
            &Same::<migration::v1beta1::StorageVersionMigration, migration::v1::StorageVersionMigration>(PhantomData),
        ),
        BUNDLES => {
            Some(&Same::<certificates::v1beta1::ClusterTrustBundle, certificates::v1::ClusterTrustBundle>(PhantomData))
        }
        POD_CERTIFICATES => Some(&Typed::<certificates::v1beta1::PodCertificateRequest>(PhantomData)),
        _ => None,
    }
}

/// Gives a stored object the version that a client has asked for.
pub trait Convert: Sized {
    /// Converts the object to the version of the requested resource.
    ///
    /// # Errors
    /// If the stored bytes cannot be decoded.
    fn converted_to(self, resource: &'static ResourceInfo) -> Result<Self>;
}

impl Convert for StoredObject {
    fn converted_to(self, resource: &'static ResourceInfo) -> Result<Self> {
        let Some(conversion) = of(resource) else { return Ok(self) };
        let raw = conversion.bytes_from_storage(&self.raw).map_err(StatusError::internal)?;
        Ok(Self::new(resource, self.revision, raw.into()))
    }
}
