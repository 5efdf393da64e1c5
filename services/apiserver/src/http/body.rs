//! Reads request bodies up to a size limit, and decodes them from JSON, YAML or protobuf.

use std::time::Duration;

use apiserver_request::{
    BODY_BYTES_MAX, CUSTOM_ARM, Causes, FieldValidation, GroupVersionKind,
    status_error::{Result, StatusError},
};
use apiserver_verbs::handlers::apply::duplicate_keys;
use axum::body::Body;
use bytes::{Bytes, BytesMut};
use http::{HeaderMap, header};
use http_body_util::BodyExt;
use proto::{codec, envelope};

use super::accept::Encoding;

/// Largest YAML body: that of an object. The parser may need a hundred times as much memory, since it buffers flow sequences
/// (`[...]`).
const YAML_BYTES_MAX: usize = 1_572_864;
/// Values in a YAML body. An object that fits into the store hardly has more.
const YAML_VALUES_MAX: usize = 100_000;
/// Up to this size a body that is too large is read and discarded. HTTP/1.1 clients read the response only after they have
/// sent the whole body, and would otherwise see a broken connection.
const DISCARDED_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How long a client may take to send a body.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// How much of an unused body is read after an error, and for how long.
const UNUSED_BYTES_MAX: usize = 256 * 1024;
const UNUSED_TIMEOUT: Duration = Duration::from_secs(1);
/// How much of a body that cannot be read is shown in the error.
const SHOWN_BYTES: usize = 30;

/// A decoded request body.
#[derive(Debug)]
pub struct Received {
    /// The encoded message.
    pub raw: Bytes,
    /// Unknown and duplicate fields, for `Warning` headers.
    pub warnings: Vec<String>,
}

/// Reads a body.
///
/// # Errors
/// 413 above [`BODY_BYTES_MAX`]; 400 if the client aborts; 504 if it takes longer than [`READ_TIMEOUT`].
pub async fn read(headers: &HeaderMap, body: &mut Body) -> Result<Bytes> {
    tokio::time::timeout(READ_TIMEOUT, read_whole(headers, body)).await.unwrap_or_else(|_| {
        Err(StatusError::timeout(format!(
            "the request body was not fully received within {} s",
            READ_TIMEOUT.as_secs()
        )))
    })
}

async fn read_whole(headers: &HeaderMap, body: &mut Body) -> Result<Bytes> {
    let announced = headers.get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    let expects_continue = headers.contains_key(header::EXPECT);
    if let Some(length) = announced.filter(|length: &usize| expects_continue && *length > BODY_BYTES_MAX) {
        return Err(StatusError::too_large(length, BODY_BYTES_MAX));
    }
    let mut kept = BytesMut::new();
    let mut size = 0;
    while let Some(frame) = body.frame().await {
        let frame =
            frame.map_err(|error| StatusError::bad_request(format!("cannot read the request body: {error}")))?;
        let Ok(chunk) = frame.into_data() else { continue };
        size += chunk.len();
        if size <= BODY_BYTES_MAX {
            kept.extend_from_slice(&chunk);
        } else if size > DISCARDED_BYTES_MAX {
            break;
        }
    }
    if size > BODY_BYTES_MAX {
        return Err(StatusError::too_large(announced.unwrap_or(size).max(size), BODY_BYTES_MAX));
    }
    Ok(kept.freeze())
}

/// Reads the rest of a body that was not needed. Only then can an HTTP/1.1 connection be used for the next request.
pub async fn discard(body: &mut Body) {
    discard_within(body, UNUSED_BYTES_MAX, UNUSED_TIMEOUT).await;
}

/// Like [`discard`], for a request that the client should retry: it must see the response, however large its body is.
pub async fn discard_whole(body: &mut Body) {
    discard_within(body, BODY_BYTES_MAX, 5 * UNUSED_TIMEOUT).await;
}

async fn discard_within(body: &mut Body, bytes_max: usize, timeout: Duration) {
    let rest = async {
        let mut size = 0;
        while let Some(Ok(frame)) = body.frame().await {
            size += frame.data_ref().map_or(0, Bytes::len);
            if size > bytes_max {
                break;
            }
        }
    };
    let _ = tokio::time::timeout(timeout, rest).await;
}

/// Decodes an object of the kind that the path requires.
///
/// # Errors
/// 400 for another kind, a malformed object, or, with strict validation, unknown fields; 415 for an unsupported encoding.
pub fn object(
    content_type: Option<&str>,
    body: &Bytes,
    gvk: GroupVersionKind,
    validation: FieldValidation,
) -> Result<Received> {
    let encoding = Encoding::of_body(content_type)?;
    if encoding == Encoding::Protobuf {
        let (api_version, kind, raw) = envelope::parts(body).map_err(|error| unreadable(gvk, &error))?;
        check_kind(api_version, kind, gvk)?;
        let raw = codec::canonical(gvk.message, raw).map_err(|error| unreadable(gvk, &error))?;
        return Ok(Received { raw: raw.into(), warnings: Vec::new() });
    }
    let (json, duplicates) = as_json(encoding, body)?;
    let json = if json.trim_ascii() == b"null" { Bytes::from_static(b"{}") } else { with_reset_owners(json) };
    let named = codec::type_meta(&json).map_err(|error| unrecognized(gvk, &error, body))?;
    if gvk.arm == CUSTOM_ARM {
        check_custom_kind(&named.kind, gvk, &json)?;
    }
    check_kind(&named.api_version, &named.kind, gvk)?;
    let decoded = codec::json_to_proto(gvk.message, &json).map_err(|error| match error {
        codec::Error::Syntax { .. } => unrecognized(gvk, &error, body),
        _ => unreadable(gvk, &error),
    })?;
    let issues: Vec<String> = duplicates.into_iter().chain(decoded.issues.iter().map(ToString::to_string)).collect();
    match validation {
        FieldValidation::Strict if !issues.is_empty() => {
            Err(unreadable(gvk, &format_args!("strict decoding error: {}", issues.join(", "))))
        }
        FieldValidation::Ignore => Ok(Received { raw: decoded.bytes.into(), warnings: Vec::new() }),
        FieldValidation::Strict | FieldValidation::Warn => Ok(Received { raw: decoded.bytes.into(), warnings: issues }),
    }
}

/// Decodes request options, such as DeleteOptions. The body may be empty.
///
/// # Errors
/// 400 for a malformed body; 415 for an unsupported encoding.
pub fn options(content_type: Option<&str>, body: &Bytes, message_name: &str) -> Result<Bytes> {
    if body.is_empty() {
        return Ok(Bytes::new());
    }
    let unreadable =
        |error: &dyn std::fmt::Display| StatusError::bad_request(format!("cannot read the {message_name}: {error}"));
    let check_kind = |kind: &str| match kind {
        kind if kind.is_empty() || kind == message_name => Ok(()),
        other => Err(StatusError::bad_request(format!("{other} cannot be handled as {message_name}"))),
    };
    let encoding = Encoding::of_body(content_type)?;
    if encoding == Encoding::Protobuf {
        let (named, raw) = envelope::unwrap(body).map_err(|error| unreadable(&error))?;
        return check_kind(&named.kind).map(|()| raw);
    }
    let id = codec::schema().message(&format!("k8s.api.meta.v1.{message_name}"));
    let id = id.ok_or_else(|| StatusError::internal(format!("the schema does not define {message_name}")))?;
    let (json, _) = as_json(encoding, body)?;
    check_kind(&codec::type_meta(&json).map_err(|error| unreadable(&error))?.kind)?;
    Ok(codec::json_to_proto(id, &json).map_err(|error| unreadable(&error))?.bytes.into())
}

/// Converts a JSON or YAML body to JSON. Also returns the keys that YAML has twice.
///
/// # Errors
/// 400 for several documents; 413 for YAML above [`YAML_BYTES_MAX`].
fn as_json(encoding: Encoding, body: &Bytes) -> Result<(Bytes, Vec<String>)> {
    if encoding != Encoding::Yaml {
        return Ok((body.clone(), Vec::new()));
    }
    if body.len() > YAML_BYTES_MAX {
        return Err(StatusError::too_large(body.len(), YAML_BYTES_MAX));
    }
    let text = std::str::from_utf8(body)
        .map_err(|error| StatusError::bad_request(format!("cannot read the YAML body: {error}")))?;
    let (documents, duplicates) = objects::yaml::parse_with_duplicates_within(text, "body", YAML_VALUES_MAX)
        .map_err(|error| StatusError::bad_request(format!("cannot read the YAML {error}")))?;
    match documents.as_slice() {
        [] => Ok((Bytes::from_static(b"null"), Vec::new())),
        [document] => Ok((document.value.to_string().into(), duplicate_keys(&duplicates))),
        documents => {
            let message = format!("the request body contains {} YAML documents; expected exactly one", documents.len());
            Err(StatusError::bad_request(message))
        }
    }
}

/// An empty list of managedFields resets the owners of all fields, as one empty entry does. Protobuf has no empty lists.
fn with_reset_owners(json: Bytes) -> Bytes {
    const FIELD: &str = "\"managedFields\"";
    let is_empty_list = |rest: &[u8]| {
        let mut rest = rest.iter().filter(|byte| !byte.is_ascii_whitespace());
        [b':', b'[', b']'].iter().all(|expected| rest.next() == Some(expected))
    };
    let text = std::str::from_utf8(&json).unwrap_or_default();
    if !text.match_indices(FIELD).any(|(at, _)| is_empty_list(&text.as_bytes()[at + FIELD.len()..])) {
        return json;
    }
    let Ok(mut object) = serde_json::from_slice::<serde_json::Value>(&json) else { return json };
    if !object["metadata"]["managedFields"].as_array().is_some_and(Vec::is_empty) {
        return json;
    }
    object["metadata"]["managedFields"] = serde_json::json!([{}]);
    object.to_string().into()
}

/// # Errors
/// 400 if a custom object names no kind, 422 if another one.
fn check_custom_kind(kind: &str, gvk: GroupVersionKind, json: &[u8]) -> Result<()> {
    if kind == gvk.kind {
        return Ok(());
    }
    if kind.is_empty() {
        return Err(StatusError::bad_request(format!("Object 'Kind' is missing: it must be {}", gvk.kind)));
    }
    let mut causes = Causes::default();
    causes.invalid("kind", &codec::abridged(kind), format_args!("must be {}", gvk.kind));
    let object: serde_json::Value = serde_json::from_slice(json).unwrap_or_default();
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    let group = gvk.api_version.split('/').next().unwrap_or_default();
    Err(StatusError::invalid_kind(group, gvk.kind, name, causes.into_causes()))
}

/// apiVersion and kind may be missing, but must match the path.
fn check_kind(api_version: &str, kind: &str, gvk: GroupVersionKind) -> Result<()> {
    if !kind.is_empty() && kind != gvk.kind {
        let version = if api_version.is_empty() { gvk.api_version } else { api_version };
        let message = format!(
            "{kind} in version {version:?} cannot be handled as a {}: this path expects a {}",
            gvk.kind, gvk.kind
        );
        return Err(StatusError::bad_request(message));
    }
    // Evictions are the same in both versions, and older clients send that one.
    let is_old_eviction = (gvk.kind, api_version) == ("Eviction", "policy/v1beta1");
    if !api_version.is_empty() && api_version.trim_start_matches('/') != gvk.api_version && !is_old_eviction {
        let message = format!(
            "the API version in the data ({api_version}) does not match the expected API version ({})",
            gvk.api_version
        );
        return Err(StatusError::bad_request(message));
    }
    Ok(())
}

/// The body names no kind that can be read. Follows `transformDecodeError`.
fn unrecognized(gvk: GroupVersionKind, error: &codec::Error, body: &[u8]) -> StatusError {
    let start = &body[..body.len().min(SHOWN_BYTES)];
    let shown = match start {
        [] => "<empty>".to_owned(),
        [b'{', ..] => String::from_utf8_lossy(start).into_owned(),
        _ => hex::encode(start),
    };
    let (kind, more) = (gvk.kind, if body.len() > SHOWN_BYTES { " ..." } else { "" });
    StatusError::bad_request(format!(
        "the object provided is unrecognized (must be of type {kind}): couldn't get version/kind; json parse error: \
         {error} ({shown}{more})"
    ))
}

fn unreadable(gvk: GroupVersionKind, error: &dyn std::fmt::Display) -> StatusError {
    let GroupVersionKind { api_version, kind, .. } = gvk;
    let version = api_version.rsplit('/').next().unwrap_or(api_version);
    StatusError::bad_request(format!("{kind} in version {version:?} cannot be handled as a {kind}: {error}"))
}

#[cfg(test)]
mod limit_tests;

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use futures::StreamExt;
    use prost::Message;
    use proto::k8s::{core::v1::ConfigMap, meta::v1::DeleteOptions};

    use super::*;

    fn config_map() -> GroupVersionKind {
        GroupVersionKind::of(super::super::path::resource("", "v1", "configmaps").unwrap())
    }

    fn take(content_type: &str, body: &str, validation: FieldValidation) -> Result<Received> {
        object(Some(content_type), &Bytes::copy_from_slice(body.as_bytes()), config_map(), validation)
    }

    fn check_error(content_type: &str, body: &str, validation: FieldValidation, expected: Expect) {
        let error = take(content_type, body, validation).unwrap_err();
        expected.assert_eq(&format!("{} {}", error.code(), error.message()));
    }

    #[test]
    fn all_encodings_decode_to_the_same_object() {
        let json = r#"{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"},"data":{"k":"v"}}"#;
        let yaml = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata:\n  k: v\n";
        let from_json = take("application/json", json, FieldValidation::Strict).unwrap().raw;
        assert_eq!(take("application/yaml", yaml, FieldValidation::Strict).unwrap().raw, from_json);
        let wrapped = Bytes::from(envelope::wrap("v1", "ConfigMap", &from_json));
        let protobuf =
            object(Some("application/vnd.kubernetes.protobuf"), &wrapped, config_map(), FieldValidation::Warn);
        assert_eq!(protobuf.unwrap().raw, from_json);
        assert_eq!(ConfigMap::decode(from_json).unwrap().data["k"], "v");
    }

    #[test]
    fn an_empty_list_of_managed_fields_resets_the_owners() {
        let entries = |body: &str| {
            let raw = take("application/json", body, FieldValidation::Strict).unwrap().raw;
            ConfigMap::decode(raw).unwrap().metadata.unwrap().managed_fields.len()
        };
        assert_eq!(entries(r#"{"metadata":{"name":"a","managedFields" : [ ]}}"#), 1);
        assert_eq!(entries(r#"{"metadata":{"name":"a"},"data":{"x":"\"managedFields\":[]"}}"#), 0);
    }

    #[test]
    fn unknown_fields_are_errors_warnings_or_ignored() {
        let body = r#"{"metadata":{"name":"a","labells":{}},"dataa":{}}"#;
        check_error(
            "application/json",
            body,
            FieldValidation::Strict,
            expect![[
                r#"400 ConfigMap in version "v1" cannot be handled as a ConfigMap: strict decoding error: unknown field "metadata.labells", unknown field "dataa""#
            ]],
        );
        let warned = take("application/json", body, FieldValidation::Warn).unwrap().warnings;
        expect![[r#"unknown field "metadata.labells" | unknown field "dataa""#]].assert_eq(&warned.join(" | "));
        assert!(take("application/json", body, FieldValidation::Ignore).unwrap().warnings.is_empty());
    }

    #[test]
    fn another_kind_is_a_bad_request() {
        check_error(
            "application/json",
            r#"{"apiVersion":"v1","kind":"Secret"}"#,
            FieldValidation::Warn,
            expect![[r#"400 Secret in version "v1" cannot be handled as a ConfigMap: this path expects a ConfigMap"#]],
        );
        check_error(
            "application/json",
            r#"{"apiVersion":"v2","kind":"ConfigMap"}"#,
            FieldValidation::Warn,
            expect!["400 the API version in the data (v2) does not match the expected API version (v1)"],
        );
    }

    #[test]
    fn a_body_that_is_no_json_is_unrecognized() {
        check_error(
            "application/json",
            "kind: Secret",
            FieldValidation::Warn,
            expect![
                "400 the object provided is unrecognized (must be of type ConfigMap): couldn't get version/kind; json parse error: invalid JSON at line 1, column 1: expected a value (6b696e643a20536563726574)"
            ],
        );
    }

    #[test]
    fn errors_of_malformed_bodies_have_the_position() {
        check_error(
            "application/json",
            r#"{"metadata":{"name":7}}"#,
            FieldValidation::Warn,
            expect![[
                r#"400 ConfigMap in version "v1" cannot be handled as a ConfigMap: cannot unmarshal number 7 into field metadata.name of type string"#
            ]],
        );
        check_error(
            "application/yaml",
            "a: 1\n---\nb: 2\n",
            FieldValidation::Warn,
            expect!["400 the request body contains 2 YAML documents; expected exactly one"],
        );
        check_error(
            "application/yaml",
            &format!("data:\n{}", "- 0\n".repeat(YAML_VALUES_MAX)),
            FieldValidation::Warn,
            expect!["400 cannot read the YAML body:99999:3: more than 100000 values"],
        );
        let large = " ".repeat(YAML_BYTES_MAX + 1);
        assert_eq!(take("application/yaml", &large, FieldValidation::Warn).unwrap_err().code(), 413);
        assert_eq!(take("application/json", "[", FieldValidation::Warn).unwrap_err().code(), 400);
        assert_eq!(take("application/xml", "<a/>", FieldValidation::Warn).unwrap_err().code(), 415);
        assert_eq!(take(super::super::accept::PROTOBUF, "{}", FieldValidation::Warn).unwrap_err().code(), 400);
    }

    #[test]
    fn options_may_be_left_out() {
        assert!(options(None, &Bytes::new(), "DeleteOptions").unwrap().is_empty());
        let body =
            Bytes::from_static(br#"{"kind":"DeleteOptions","apiVersion":"v1","propagationPolicy":"Background"}"#);
        let raw = options(Some("application/json"), &body, "DeleteOptions").unwrap();
        assert_eq!(DeleteOptions::decode(raw).unwrap().propagation_policy.as_deref(), Some("Background"));
        assert_eq!(options(None, &Bytes::from_static(b"{]"), "DeleteOptions").unwrap_err().code(), 400);
        let other = Bytes::from_static(br#"{"kind":"ConfigMap","apiVersion":"v1"}"#);
        assert_eq!(
            options(None, &other, "DeleteOptions").unwrap_err().message(),
            "ConfigMap cannot be handled as DeleteOptions"
        );
        let wrapped = Bytes::from(envelope::wrap("v1", "ConfigMap", &[]));
        let protobuf = Some("application/vnd.kubernetes.protobuf");
        assert_eq!(options(protobuf, &wrapped, "DeleteOptions").unwrap_err().code(), 400);
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_that_never_ends_is_refused_in_time() {
        let parts = futures::stream::iter([Ok::<_, std::io::Error>("{")]).chain(futures::stream::pending());
        let error = read(&HeaderMap::new(), &mut Body::from_stream(parts)).await.unwrap_err();
        assert_eq!((error.code(), error.message()), (504, "the request body was not fully received within 60 s"));
    }

    #[tokio::test]
    async fn a_large_body_is_read_to_its_end_before_the_error() {
        let mut sent =
            Body::from_stream(futures::stream::iter((0..4).map(|_| Ok::<_, std::io::Error>(vec![b'x'; 1 << 20]))));
        let error = read(&HeaderMap::new(), &mut sent).await.unwrap_err();
        assert_eq!(error.code(), 413);
        assert!(error.message().contains("4194304") && error.message().contains("3145728"), "{error}");
        let all = read(&HeaderMap::new(), &mut Body::from(vec![b'x'; BODY_BYTES_MAX])).await.unwrap();
        assert_eq!(all.len(), BODY_BYTES_MAX);
        // Above DISCARDED_BYTES_MAX the message has the announced size.
        let mut headers = HeaderMap::new();
        headers.insert(header::CONTENT_LENGTH, "1000000000".parse().unwrap());
        let mut endless =
            Body::from_stream(futures::stream::repeat_with(|| Ok::<_, std::io::Error>(vec![b'x'; 1 << 20])));
        let error = read(&headers, &mut endless).await.unwrap_err();
        assert!(error.message().contains("1000000000"), "{error}");
        // A client that expects `100 Continue` need not send the body.
        headers.insert(header::EXPECT, "100-continue".parse().unwrap());
        let mut never = Body::from_stream(futures::stream::pending::<Result<Bytes, std::io::Error>>());
        assert_eq!(read(&headers, &mut never).await.unwrap_err().code(), 413);
    }
}
