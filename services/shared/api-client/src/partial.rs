//! [`Partial`]: Kubernetes' PartialObjectMetadata.

use proto::{Object, k8s::meta::v1::ObjectMeta};

use crate::Error;

/// The part that all kinds have in common: apiVersion, kind and metadata.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Partial {
    pub api_version: String,
    pub kind: String,
    pub metadata: ObjectMeta,
}

impl Partial {
    /// Reads the metadata of any object, whole or in the METADATA view.
    pub fn of(object: &Object) -> Result<Self, Error> {
        let metadata = match &object.metadata {
            Some(metadata) => metadata.clone(),
            None => decode_metadata(&object.raw)?,
        };
        Ok(Self { api_version: object.api_version.clone(), kind: object.kind.clone(), metadata })
    }
}

/// The metadata is field 1 of every kind.
fn decode_metadata(raw: &bytes::Bytes) -> Result<ObjectMeta, Error> {
    #[derive(Clone, PartialEq, prost::Message)]
    struct WithMeta {
        #[prost(message, optional, tag = "1")]
        metadata: Option<ObjectMeta>,
    }
    let with_meta = <WithMeta as prost::Message>::decode(raw.clone())
        .map_err(|error| Error::internal(format!("cannot decode an object's metadata: {error}")))?;
    Ok(with_meta.metadata.unwrap_or_default())
}
