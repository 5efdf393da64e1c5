//! Encodes responses: objects, lists and errors as JSON, YAML, protobuf or Table.

use apiserver_kinds::warnings::printable;
use apiserver_request::{
    StoredObject,
    status_error::{Result, StatusError},
};
use axum::{body::Body, response::Response};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use model::table::custom::CustomPrinter;
use prost::Message;
use proto::{
    codec::{self, schema},
    envelope,
    k8s::meta::v1::{ListMeta, PartialObjectMetadata, Status},
};
use serde_json::{Value, json};

use super::{
    accept::{self, Accepted, Encoding, View},
    query::Query,
    table::{self, IncludeObject},
};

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

/// Encodes one object.
///
/// # Errors
/// If the stored bytes cannot be decoded.
pub fn object(code: StatusCode, stored: &StoredObject, format: ResponseFormat) -> Result<Response> {
    let bytes = match (format.view, format.encoding) {
        (View::Table, _) => {
            let mut out = table::head(stored.gvk, format, &list_meta(stored.revision, "", None));
            out.extend_from_slice(&table::row(stored, format)?);
            out.extend_from_slice(b"]}");
            out.into()
        }
        (View::Full, Encoding::Protobuf) => envelope::wrap(stored.gvk.api_version, stored.gvk.kind, &stored.raw).into(),
        (View::Full, _) => stored.json()?,
        (View::Metadata, Encoding::Protobuf) => {
            envelope::wrap(format.meta_version, "PartialObjectMetadata", &partial_metadata(stored)?.encode_to_vec())
                .into()
        }
        (View::Metadata, _) => partial_metadata_json(stored, format.meta_version)?.into(),
    };
    encode(code, bytes, format)
}

/// Encodes a document that has no protobuf message, such as discovery: as JSON, or YAML if requested.
///
/// # Errors
/// None for valid JSON.
pub fn document(code: StatusCode, value: &Value, format: ResponseFormat) -> Result<Response> {
    encode(code, value.to_string().into(), ResponseFormat { encoding: text_encoding(format.encoding), ..format })
}

fn text_encoding(encoding: Encoding) -> Encoding {
    if encoding == Encoding::Protobuf { Encoding::Json } else { encoding }
}

/// Encodes an error as Status.
pub fn error(error: &StatusError, encoding: Encoding) -> Response {
    let code = StatusCode::from_u16(error.code()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut body = error.status().clone();
    // kubectl requires details in every Status.
    body.details.get_or_insert_default();
    let mut response = status(code, &body, encoding);
    let retry = error.status().details.as_ref().map(|details| details.retry_after_seconds);
    if let Some(seconds) = retry.filter(|seconds| *seconds > 0) {
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(seconds));
    }
    response
}

/// Encodes a Status.
pub fn status(code: StatusCode, status: &Status, encoding: Encoding) -> Response {
    let bytes: Bytes = match encoding {
        Encoding::Protobuf => envelope::wrap("v1", "Status", &status.encode_to_vec()).into(),
        Encoding::Json => status_json(status).into(),
        Encoding::Yaml => yaml_of(&status_json(status)).unwrap_or_default().into(),
    };
    with_body(code, encoding.media_type(), bytes)
}

pub fn status_json(status: &Status) -> Vec<u8> {
    let mut out = Vec::new();
    let message = schema().message("k8s.api.meta.v1.Status").expect("Status is in the schema");
    codec::proto_to_json(message, &status.encode_to_vec(), Some(("v1", "Status")), &mut out)
        .expect("an encoded Status is a Status");
    out
}

/// A response with an encoded body.
pub fn with_body(code: StatusCode, media_type: &str, body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = code;
    let media_type = HeaderValue::from_str(media_type).unwrap_or(HeaderValue::from_static(accept::JSON));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, media_type);
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache, private"));
    // Users choose the text of logs and objects: a browser must not take it for a page or a script.
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// Adds `Warning` headers: `299 - "..."`.
pub fn add_warnings(response: &mut Response, warnings: &[String]) {
    for text in warnings {
        let text = printable(text).replace('\\', r"\\").replace('"', "\\\"");
        if let Ok(value) = HeaderValue::from_str(&format!("299 - \"{text}\"")) {
            response.headers_mut().append(header::WARNING, value);
        }
    }
}

fn encode(code: StatusCode, bytes: Bytes, format: ResponseFormat) -> Result<Response> {
    let bytes = match format.encoding {
        Encoding::Yaml => yaml_of(&bytes)?.into(),
        Encoding::Json if format.pretty => {
            let value: Value = serde_json::from_slice(&bytes).map_err(StatusError::internal)?;
            let mut text = serde_json::to_vec_pretty(&value).map_err(StatusError::internal)?;
            text.push(b'\n');
            text.into()
        }
        _ => bytes,
    };
    Ok(with_body(code, format.encoding.media_type(), bytes))
}

pub fn yaml_of(json: &[u8]) -> Result<String> {
    Ok(model::yaml::to_string(&serde_json::from_slice(json).map_err(StatusError::internal)?))
}

pub fn list_meta(revision: u64, continue_: &str, remaining: Option<i64>) -> ListMeta {
    ListMeta {
        resource_version: revision.to_string(),
        r#continue: continue_.to_owned(),
        remaining_item_count: remaining,
        ..ListMeta::default()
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

/// The object's metadata as a message.
///
/// # Errors
/// If the stored bytes cannot be decoded.
pub fn partial_metadata(stored: &StoredObject) -> Result<PartialObjectMetadata> {
    Ok(PartialObjectMetadata { metadata: Some(stored.metadata()?) })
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

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use http_body_util::BodyExt;

    use super::*;

    async fn body(response: Response) -> Bytes {
        response.into_body().collect().await.unwrap().to_bytes()
    }

    #[tokio::test]
    async fn errors_are_sent_in_the_requested_encoding() {
        let busy = StatusError::too_many_requests("try later", 4);
        let response = error(&busy, Encoding::Json);
        assert_eq!(
            (response.status(), &response.headers()["retry-after"]),
            (StatusCode::TOO_MANY_REQUESTS, &HeaderValue::from(4))
        );
        expect![[
            r#"{"kind":"Status","apiVersion":"v1","metadata":{},"status":"Failure","message":"try later","reason":"TooManyRequests","details":{"retryAfterSeconds":4},"code":429}"#
        ]]
        .assert_eq(std::str::from_utf8(&body(response).await).unwrap());
        let (meta, raw) = envelope::unwrap(&body(error(&busy, Encoding::Protobuf)).await).unwrap();
        assert_eq!((meta.kind.as_str(), Status::decode(raw).unwrap().code), ("Status", 429));
    }

    #[test]
    fn warnings_are_quoted() {
        let mut response = with_body(StatusCode::OK, accept::JSON, "");
        add_warnings(&mut response, &["unknown field \"spec.x\"".to_owned(), "naïve\n".to_owned()]);
        let values: Vec<_> =
            response.headers().get_all(header::WARNING).iter().map(|value| value.to_str().unwrap()).collect();
        assert_eq!(values, [r#"299 - "unknown field \"spec.x\"""#, r#"299 - "na\\u{ef}ve\\u{a}""#]);
    }
}
