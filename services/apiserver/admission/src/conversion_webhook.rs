//! Conversion webhooks: convert objects of a custom resource into another of its versions.

use std::time::{Duration, Instant};

use apiserver_kinds::meta;
use apiserver_outbound::{
    service_client::ServiceClients,
    webhook::{Webhook, metrics::WebhookMetrics},
};
use apiserver_request::{
    Causes,
    status_error::{Result, StatusError},
};
use bytes::Bytes;
use proto::k8s::apiextensions::v1::WebhookConversion;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use uuid::Uuid;

const GROUP: &str = "apiextensions.k8s.io";
const REVIEW_VERSIONS: [&str; 2] = ["v1", "v1beta1"];
const TIMEOUT: Duration = Duration::from_secs(30);

/// The conversion webhook of a CustomResourceDefinition.
#[derive(Clone, Debug)]
pub(crate) struct ConversionWebhook {
    webhook: Result<Webhook, String>,
    /// Of the reviews: "v1"
    review_version: Option<&'static str>,
}

/// Objects of one resource, as JSON with apiVersion and kind.
pub(crate) struct ConversionRequest {
    /// "example.com/v2"
    pub desired_api_version: String,
    /// Those that have the desired version stay as they are.
    pub objects: Vec<Value>,
}

/// An answer, and the label of the metrics if it is wrong.
type Converted<T> = std::result::Result<T, (&'static str, String)>;

#[derive(Deserialize)]
struct Review {
    #[serde(default, rename = "apiVersion")]
    api_version: String,
    #[serde(default)]
    kind: String,
    response: Option<Response>,
}

#[derive(Deserialize)]
struct Response {
    #[serde(default)]
    uid: String,
    #[serde(default, rename = "convertedObjects")]
    converted_objects: Option<Vec<Value>>,
    #[serde(default)]
    result: Value,
}

impl ConversionWebhook {
    pub fn new(conversion: &WebhookConversion) -> Self {
        let config = conversion.client_config.clone().unwrap_or_default();
        let versions = &conversion.conversion_review_versions;
        let known = versions.iter().find_map(|version| REVIEW_VERSIONS.into_iter().find(|known| known == version));
        Self { webhook: Webhook::for_conversion(&config), review_version: known }
    }

    /// Converts objects in one call. They come back in the same order.
    ///
    /// # Errors
    /// 500 if the webhook fails, or changes more than it may.
    pub async fn convert(
        &self,
        clients: &ServiceClients,
        metrics: &WebhookMetrics,
        request: ConversionRequest,
    ) -> Result<Vec<Value>> {
        let ConversionRequest { desired_api_version, mut objects } = request;
        let is_wanted = |object: &Value| object["apiVersion"] != desired_api_version.as_str();
        let places: Vec<usize> = (0..objects.len()).filter(|place| is_wanted(&objects[*place])).collect();
        let Some(first) = places.first().map(|place| &objects[*place]) else { return Ok(objects) };
        let named = kind_name(first);
        let began = Instant::now();
        let originals: Vec<&Value> = places.iter().map(|place| &objects[*place]).collect();
        let converted = self.call(clients, &desired_api_version, &originals).await;
        metrics.converted(converted.as_ref().err().map(|(kind, _)| *kind), began.elapsed());
        let converted =
            converted.map_err(|(_, why)| StatusError::new(500, "", format!("conversion webhook for {named} {why}")))?;
        for (place, object) in places.into_iter().zip(converted) {
            objects[place] = object;
        }
        Ok(objects)
    }

    async fn call(&self, clients: &ServiceClients, desired: &str, originals: &[&Value]) -> Converted<Vec<Value>> {
        let failed = |why: String| ("conversion_webhook_call_failure", format!("failed: {why}"));
        let webhook = self.webhook.as_ref().map_err(|why| failed(why.clone()))?;
        let version =
            self.review_version.ok_or_else(|| failed("no supported conversion review versions".to_owned()))?;
        let uid = Uuid::new_v4().to_string();
        let review = json!({
            "kind": "ConversionReview",
            "apiVersion": format!("{GROUP}/{version}"),
            "request": { "uid": uid, "desiredAPIVersion": desired, "objects": originals },
        });
        let answer = Box::pin(webhook.call(clients, review.to_string().into_bytes(), TIMEOUT));
        let answer = clients.slow_calls.limit(format!("the webhook at {webhook}"), None, answer).await;
        let answer = answer.map_err(|error| failed(error.message().to_owned()))?;
        let answer = answer.map_err(|error| failed(error.message))?;
        let converted = answered(&answer, version, &uid)
            .map_err(|why| ("conversion_webhook_malformed_response_failure", format!("failed: {why}")))?;
        if converted.len() != originals.len() {
            let why = format!("returned {} objects, expected {}", converted.len(), originals.len());
            return Err(("conversion_webhook_partial_response_failure", why));
        }
        let pairs = originals.iter().zip(converted).enumerate();
        let restored = pairs.map(|(index, (original, converted))| {
            restored(original, converted, desired).map_err(|why| {
                let why = format!("returned invalid converted object at index {index}: {why}");
                ("conversion_webhook_invalid_converted_object_failure", why)
            })
        });
        restored.collect()
    }
}

/// "example.com/v1, Kind=Widget"
fn kind_name(object: &Value) -> String {
    let text = |name: &str| object[name].as_str().unwrap_or_default().to_owned();
    format!("{}, Kind={}", text("apiVersion"), text("kind"))
}

/// The objects of an answer.
fn answered(answer: &Bytes, version: &str, uid: &str) -> std::result::Result<Vec<Value>, String> {
    let review: Review =
        serde_json::from_slice(answer).map_err(|error| format!("the response is not a ConversionReview: {error}"))?;
    let expected = format!("{GROUP}/{version}");
    // Webhooks of the older version need not name the review.
    if version == "v1" && (review.api_version != expected || review.kind != "ConversionReview") {
        let found = format!("{}, Kind={}", review.api_version, review.kind);
        return Err(format!("expected webhook response of {expected}, Kind=ConversionReview, got {found}"));
    }
    let response = review.response.ok_or("no response provided")?;
    if version == "v1" && response.uid != uid {
        return Err(format!("expected response.uid={uid:?}, got {:?}", response.uid));
    }
    let text = |name: &str| response.result[name].as_str().unwrap_or_default();
    match (text("status"), text("message")) {
        ("Success", _) => Ok(response.converted_objects.unwrap_or_default()),
        (status, "") => Err(format!("response.result.status was '{status}', not 'Success'")),
        (_, message) => Err(message.to_owned()),
    }
}

/// The converted object with the metadata of the original: a webhook may change labels and annotations alone.
fn restored(original: &Value, mut converted: Value, desired: &str) -> std::result::Result<Value, String> {
    let same = |what: &str, expected: &Value, found: &Value| {
        if expected == found { Ok(()) } else { Err(format!("invalid {what} (expected {expected}, received {found})")) }
    };
    same("groupVersion", &json!(desired), &converted["apiVersion"])?;
    same("kind", &original["kind"], &converted["kind"])?;
    let Some(found) = converted.get_mut("metadata").map(Value::take) else {
        return Err("missing metadata in converted object".to_owned());
    };
    for name in ["name", "namespace", "uid"] {
        let (expected, found) = (&original["metadata"][name], &found[name]);
        if expected != found {
            return Err(format!("must have the same {name}: {expected} != {found}"));
        }
    }
    let mut metadata = original["metadata"].as_object().cloned().unwrap_or_default();
    for name in ["labels", "annotations"] {
        metadata.shift_remove(name);
        match &found[name] {
            Value::Null => {}
            Value::Object(pairs) => {
                if original["metadata"][name].as_object() != Some(pairs) {
                    check_pairs(name, pairs)?;
                }
                metadata.insert(name.to_owned(), found[name].clone());
            }
            _ => return Err(format!("metadata.{name} is not an object")),
        }
    }
    converted["metadata"] = metadata.into();
    Ok(converted)
}

fn check_pairs(name: &str, pairs: &Map<String, Value>) -> std::result::Result<(), String> {
    let mut texts = std::collections::BTreeMap::new();
    for (key, value) in pairs {
        let Value::String(text) = value else { return Err(format!("metadata.{name}[{key}] must be a string")) };
        texts.insert(key.clone(), text.clone());
    }
    let mut causes = Causes::default();
    let field = format!("metadata.{name}");
    if name == "labels" {
        meta::validate_labels(&texts, &field, &mut causes);
    } else {
        meta::validate_annotations(&texts, &field, &mut causes);
    }
    match causes.into_causes().first() {
        None => Ok(()),
        Some(cause) => Err(format!("{}: {}", cause.field, cause.message)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn widget(version: &str, metadata: Value) -> Value {
        json!({ "apiVersion": format!("example.com/{version}"), "kind": "Widget", "metadata": metadata, "spec": {} })
    }

    #[test]
    fn a_webhook_changes_labels_and_no_other_metadata() {
        let original = widget("v1", json!({ "name": "a", "uid": "1", "generation": 3, "labels": { "x": "y" } }));
        let convert = |metadata: Value| restored(&original, widget("v2", metadata), "example.com/v2");
        let converted = convert(json!({ "name": "a", "uid": "1", "generation": 9, "labels": { "x": "z" } })).unwrap();
        assert_eq!(converted["metadata"], json!({ "name": "a", "uid": "1", "generation": 3, "labels": { "x": "z" } }));
        assert_eq!(convert(json!({ "name": "b", "uid": "1" })).unwrap_err(), "must have the same name: \"a\" != \"b\"");
        let error = convert(json!({ "name": "a", "uid": "1", "labels": { "x": "not valid" } })).unwrap_err();
        assert!(error.starts_with("metadata.labels: Invalid value"), "{error}");
        let error = restored(&original, widget("v3", json!({})), "example.com/v2").unwrap_err();
        assert!(error.starts_with("invalid groupVersion"), "{error}");
    }

    #[test]
    fn an_answer_is_for_its_request() {
        let answer = |version: &str, response: Value| {
            let review =
                json!({ "apiVersion": format!("{GROUP}/{version}"), "kind": "ConversionReview", "response": response });
            answered(&review.to_string().into(), "v1", "7")
        };
        let done = json!({ "uid": "7", "result": { "status": "Success" }, "convertedObjects": [{}] });
        assert_eq!(answer("v1", done.clone()), Ok(vec![json!({})]));
        assert!(answer("v1beta1", done).is_err());
        assert!(answer("v1", json!({ "uid": "8", "result": { "status": "Success" } })).is_err());
        let refused = json!({ "uid": "7", "result": { "status": "Failed", "message": "no such unit" } });
        assert_eq!(answer("v1", refused), Err("no such unit".to_owned()));
        assert_eq!(answer("v1", Value::Null), Err("no response provided".to_owned()));
    }
}
