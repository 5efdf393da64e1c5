//! Admission reviews: what a webhook is asked, and what it answers.

use std::collections::BTreeMap;

use apiserver_request::status_error::{Result, StatusError};
use base64::{Engine, engine::general_purpose::STANDARD};
use prost::Message;
use proto::{
    codec::{schema, value_to_proto},
    k8s::meta::v1::{ListMeta, Status},
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, value::RawValue};

use super::Phase;
use crate::request::{AdmissionRequest, JsonObject, View};

const GROUP: &str = "admission.k8s.io";
const KIND: &str = "AdmissionReview";

#[derive(Serialize)]
struct Question<'a> {
    kind: &'static str,
    #[serde(rename = "apiVersion")]
    api_version: String,
    request: Request<'a>,
}

#[derive(Serialize)]
struct Request<'a> {
    uid: &'a str,
    #[serde(flatten)]
    description: Map<String, Value>,
    object: Option<&'a RawValue>,
    #[serde(rename = "oldObject")]
    old_object: Option<&'a RawValue>,
}

/// The review that a webhook gets.
///
/// # Errors
/// If an object cannot be encoded.
pub(super) fn question(request: &AdmissionRequest<'_>, view: &View, version: &str, uid: &str) -> Result<Vec<u8>> {
    fn json(object: Option<&JsonObject>) -> Result<Option<&RawValue>> {
        let text = object.map(JsonObject::text).transpose()?;
        text.map(|text| serde_json::from_slice(text)).transpose().map_err(StatusError::internal)
    }
    let question = Question {
        kind: KIND,
        api_version: format!("{GROUP}/{version}"),
        request: Request {
            uid,
            description: request.describe(view),
            object: json(view.object.as_ref())?,
            old_object: json(view.old_object.as_ref())?,
        },
    };
    serde_json::to_vec(&question).map_err(StatusError::internal)
}

#[derive(Deserialize)]
struct Review {
    #[serde(default, rename = "apiVersion")]
    api_version: String,
    #[serde(default)]
    kind: String,
    response: Option<Response>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Response {
    #[serde(default)]
    uid: String,
    #[serde(default)]
    allowed: bool,
    status: Option<Value>,
    patch: Option<String>,
    patch_type: Option<String>,
    audit_annotations: Option<BTreeMap<String, String>>,
    warnings: Option<Vec<String>>,
}

/// What a webhook has decided.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Verdict {
    pub allowed: bool,
    /// Why not.
    pub status: Option<Status>,
    /// A JSON patch; empty if the object stays as it is.
    pub patch: Vec<u8>,
    pub annotations: BTreeMap<String, String>,
    pub warnings: Vec<String>,
}

/// Reads an answer.
///
/// # Errors
/// Why it is no answer to the question with this uid.
pub(super) fn verdict(answer: &[u8], phase: Phase, version: &str, uid: &str) -> Result<Verdict, String> {
    let review: Review =
        serde_json::from_slice(answer).map_err(|error| format!("the response is not an {KIND}: {error}"))?;
    let response = review.response.ok_or("webhook response was absent")?;
    // Webhooks of the older version need not repeat the uid.
    let is_strict = version == "v1";
    if is_strict && response.uid != uid {
        return Err(format!("expected response.uid={uid:?}, got {:?}", response.uid));
    }
    if is_strict && (review.api_version != format!("{GROUP}/v1") || review.kind != KIND) {
        let found = format!("{}, Kind={}", review.api_version, review.kind);
        return Err(format!("expected webhook response of {GROUP}/v1, Kind={KIND}, got {found}"));
    }
    let patch = response.patch.filter(|patch| !patch.is_empty());
    let patch = if is_strict { checked_patch(patch, response.patch_type.as_deref(), phase)? } else { patch };
    let patch = patch.filter(|_| phase == Phase::Mutating);
    let patch = patch.map(|patch| STANDARD.decode(patch)).transpose();
    Ok(Verdict {
        allowed: response.allowed,
        status: response.status.as_ref().map(status).transpose()?,
        patch: patch.map_err(|error| format!("response.patch is not valid base64: {error}"))?.unwrap_or_default(),
        annotations: response.audit_annotations.unwrap_or_default(),
        warnings: response.warnings.unwrap_or_default(),
    })
}

fn checked_patch(patch: Option<String>, patch_type: Option<&str>, phase: Phase) -> Result<Option<String>, String> {
    let problem = match (phase, &patch, patch_type) {
        (Phase::Validating, Some(_), _) => "validating webhook may not return response.patch".to_owned(),
        (Phase::Validating, None, Some(_)) => "validating webhook may not return response.patchType".to_owned(),
        (Phase::Mutating, Some(_), None) => "webhook returned response.patch but not response.patchType".to_owned(),
        (Phase::Mutating, None, Some(_)) => "webhook returned response.patchType but not response.patch".to_owned(),
        (Phase::Mutating, Some(_), Some(other)) if other != "JSONPatch" => format!("unsupported patch type {other:?}"),
        _ => return Ok(patch),
    };
    Err(problem)
}

fn status(value: &Value) -> Result<Status, String> {
    let message = schema().message("k8s.api.meta.v1.Status").ok_or("no message Status")?;
    let decoded = value_to_proto(message, value).map_err(|error| format!("response.status: {error}"))?;
    Status::decode(decoded.bytes.as_slice()).map_err(|error| error.to_string())
}

/// The refusal of a webhook as clients see it.
pub(super) fn refusal(webhook: &str, status: Option<Status>) -> StatusError {
    let mut status = status.unwrap_or_default();
    status.metadata.get_or_insert_with(ListMeta::default);
    status.code = status.code.max(400);
    if matches!(status.status.as_str(), "" | "Success") {
        status.status = "Failure".to_owned();
    }
    let denied = format!("admission webhook {webhook:?} denied the request");
    status.message = match (status.message.as_str(), status.reason.as_str()) {
        ("", "") => format!("{denied} without explanation"),
        ("", why) | (why, _) => format!("{denied}: {why}"),
    };
    StatusError::from_status(status)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(phase: Phase, response: Value) -> Result<Verdict, String> {
        let review = json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response });
        verdict(review.to_string().as_bytes(), phase, "v1", "7")
    }

    #[test]
    fn an_answer_allows_changes_or_refuses() {
        assert_eq!(
            read(Phase::Validating, json!({ "uid": "7", "allowed": true, "warnings": ["old"], "status": null })),
            Ok(Verdict { allowed: true, warnings: vec!["old".into()], ..Verdict::default() })
        );
        let patched =
            read(Phase::Mutating, json!({ "uid": "7", "allowed": true, "patchType": "JSONPatch", "patch": "W10=" }));
        assert_eq!(patched.unwrap().patch, b"[]");
    }

    #[test]
    fn an_answer_that_does_not_fit_the_question_is_an_error() {
        for (phase, response, expected) in [
            (Phase::Mutating, Value::Null, "webhook response was absent"),
            (Phase::Mutating, json!({ "uid": "8" }), "expected response.uid=\"7\", got \"8\""),
            (
                Phase::Validating,
                json!({ "uid": "7", "patch": "W10=" }),
                "validating webhook may not return response.patch",
            ),
            (
                Phase::Mutating,
                json!({ "uid": "7", "patch": "W10=" }),
                "webhook returned response.patch but not response.patchType",
            ),
            (Phase::Mutating, json!({ "uid": "7", "patch": "W10=", "patchType": "x" }), "unsupported patch type \"x\""),
            (
                Phase::Mutating,
                json!({ "uid": "7", "patch": "?", "patchType": "JSONPatch" }),
                "response.patch is not valid base64",
            ),
        ] {
            let error = read(phase, response).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
        let other = json!({ "apiVersion": "v1", "kind": "Pod", "response": { "uid": "7" } }).to_string();
        let error = verdict(other.as_bytes(), Phase::Mutating, "v1", "7").unwrap_err();
        assert_eq!(error, "expected webhook response of admission.k8s.io/v1, Kind=AdmissionReview, got v1, Kind=Pod");
        assert!(verdict(other.as_bytes(), Phase::Mutating, "v1beta1", "").is_ok());
    }

    #[test]
    fn a_refusal_names_the_webhook() {
        let status = |value: Value| Some(status(&value).unwrap());
        for (found, code, message) in [
            (None, 400, "admission webhook \"a.b.c\" denied the request without explanation"),
            (status(json!({ "reason": "NoLabel" })), 400, "admission webhook \"a.b.c\" denied the request: NoLabel"),
            (
                status(json!({ "message": "no", "code": 403 })),
                403,
                "admission webhook \"a.b.c\" denied the request: no",
            ),
            (
                status(json!({ "message": "no", "code": 200 })),
                400,
                "admission webhook \"a.b.c\" denied the request: no",
            ),
        ] {
            let error = refusal("a.b.c", found);
            assert_eq!((error.code(), error.message()), (code, message));
        }
    }
}
