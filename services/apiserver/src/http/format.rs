//! The representation that a client requests, and the parts of JSON that all representations share.

use apiserver_request::{
    StoredObject,
    status_error::{Result, StatusError},
};
use http::{HeaderMap, header};
use model::table::custom::CustomPrinter;
use proto::{
    codec::{self, schema},
    k8s::meta::v1::ListMeta,
};
use serde_json::{Value, json};

use super::accept::{self, Accepted, Encoding, View};
use crate::query::Query;

/// How much of an object is sent with its row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IncludeObject {
    Nothing,
    Metadata,
    Object,
}

/// The representation that a client requests.
#[derive(Clone, Copy, Debug)]
pub struct ResponseFormat {
    pub encoding: Encoding,
    pub view: View,
    /// The API version of a Table or of PartialObjectMetadata.
    pub meta_version: &'static str,
    /// The client asks for a PartialObjectMetadataList.
    pub names_list: bool,
    pub include: IncludeObject,
    pub pretty: bool,
    /// Seconds since 1970, for ages in a Table.
    pub now: i64,
    /// The columns of a custom resource.
    pub printer: Option<&'static CustomPrinter>,
}

impl ResponseFormat {
    /// Reads the `Accept` header and the query.
    ///
    /// # Errors
    /// 406 if the client accepts no supported media type; 400 for invalid parameters.
    pub fn of(headers: &HeaderMap, query: &Query, now: i64) -> Result<Self> {
        let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
        Self::accepted(accept::negotiate(accept)?, headers, query, now)
    }

    /// As [`Self::of`], after the negotiation.
    ///
    /// # Errors
    /// 400 for invalid parameters.
    pub fn accepted(accepted: Accepted, headers: &HeaderMap, query: &Query, now: i64) -> Result<Self> {
        let Accepted { encoding, view, meta_version, names_list } = accepted;
        let include = match query.get("includeObject").filter(|_| view == View::Table) {
            None | Some("Metadata") => IncludeObject::Metadata,
            Some("None") => IncludeObject::Nothing,
            Some("Object") => IncludeObject::Object,
            Some(other) => {
                return Err(StatusError::bad_request(format!(
                    "Unable to convert to Table as requested: includeObject: Invalid value: {other:?}: must be \
                     'Metadata', 'Object', 'None', or empty"
                )));
            }
        };
        let agent = headers.get(header::USER_AGENT).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let is_interactive = ["curl", "Wget", "Mozilla/5.0"].iter().any(|name| agent.starts_with(name));
        // literal: Go's booleans
        let is_true = |value| matches!(value, "1" | "t" | "T" | "true" | "True" | "TRUE");
        let pretty = query.get("pretty").map_or(is_interactive, is_true);
        Ok(Self { encoding, view, meta_version, names_list, include, pretty, now, printer: None })
    }

    /// # Errors
    /// 406 if the client asks for the metadata of one object and would get that of a list, or the other way round.
    pub fn check_metadata_kind(self, is_list: bool) -> Result<()> {
        if self.view != View::Metadata || self.names_list == is_list {
            return Ok(());
        }
        Err(StatusError::not_acceptable(if is_list {
            "you requested PartialObjectMetadata, but the requested object is a list"
        } else {
            "you requested PartialObjectMetadataList, but the requested object is not a list"
        }))
    }

    /// The same with another time.
    pub fn at(self, now: i64) -> Self {
        Self { now, ..self }
    }

    #[cfg(test)]
    pub fn new(encoding: Encoding, view: View, include: IncludeObject) -> Self {
        let (meta_version, names_list) = (accept::META, false);
        Self { encoding, view, meta_version, names_list, include, pretty: false, now: 0, printer: None }
    }

    /// The encoding of an error. A Status is never sent as Table or metadata.
    pub fn error_encoding(headers: &HeaderMap) -> Encoding {
        let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
        accept::of_error(accept)
    }
}

pub fn list_meta_json(meta: &ListMeta) -> Value {
    let mut value = json!({});
    // The object of a dry run has none.
    if meta.resource_version != "0" {
        value["resourceVersion"] = meta.resource_version.as_str().into();
    }
    if !meta.r#continue.is_empty() {
        value["continue"] = meta.r#continue.as_str().into();
    }
    if let Some(remaining) = meta.remaining_item_count {
        value["remainingItemCount"] = remaining.into();
    }
    value
}

/// The object's metadata as JSON.
///
/// # Errors
/// As [`partial_metadata`].
pub fn partial_metadata_json(stored: &StoredObject, api_version: &str) -> Result<Vec<u8>> {
    let message = schema().message("k8s.api.meta.v1.PartialObjectMetadata");
    let message = message.expect("PartialObjectMetadata is in the schema");
    let mut out = Vec::with_capacity(512);
    codec::proto_to_json(message, &stored.raw, Some((api_version, "PartialObjectMetadata")), &mut out)
        .map_err(StatusError::internal)?;
    Ok(out)
}
