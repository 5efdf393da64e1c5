//! Reads objects of aggregated API servers for clients of gRPC, and for those of another version. Other requests of REST are
//! passed on as they are.

use std::time::Duration;

use apiserver_request::{
    ListOptions, ObjectList, RequestContext, StoredObject, Target,
    status_error::{Result, StatusError},
};
use bytes::Bytes;
use http::{Request, Response, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use proto::codec::value_to_proto;
use serde_json::Value;

use super::{AggregatedApi, Aggregation, front_proxy::set_identity};

const TIMEOUT: Duration = Duration::from_secs(30);
const ANSWER_BYTES_MAX: usize = 64 << 20;

impl AggregatedApi {
    /// Reads one object.
    ///
    /// # Errors
    /// Those of the other server, 503 if it does not answer.
    pub async fn get(
        &self,
        aggregation: &Aggregation,
        context: &RequestContext,
        target: Target<'_>,
    ) -> Result<StoredObject> {
        let object = self.read(aggregation, context, &path(&self.spec.version, &target)).await?;
        stored(target, &object)
    }

    /// Reads a list.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub async fn list(
        &self,
        aggregation: &Aggregation,
        context: &RequestContext,
        target: Target<'_>,
        options: &ListOptions,
    ) -> Result<ObjectList> {
        let mut path = path(&self.spec.version, &target);
        let selection = &options.selection;
        let mut separator = '?';
        for (name, selector) in [("labelSelector", &selection.labels), ("fieldSelector", &selection.fields)] {
            if !selector.is_empty() {
                path.push_str(&format!("{separator}{name}={}", escaped(selector)));
                separator = '&';
            }
        }
        let list = self.read(aggregation, context, &path).await?;
        let items = list["items"].as_array().into_iter().flatten().map(|item| stored(target, item));
        let revision = list["metadata"]["resourceVersion"].as_str().and_then(|text| text.parse().ok());
        Ok(ObjectList {
            revision: revision.unwrap_or_default(),
            items: items.collect::<Result<_>>()?,
            ..ObjectList::default()
        })
    }

    async fn read(&self, aggregation: &Aggregation, context: &RequestContext, path: &str) -> Result<Value> {
        if !self.is_available() {
            return Err(StatusError::unavailable(format!("APIService {} is not available", self.name)));
        }
        let request = Request::get(path).header(header::ACCEPT, "application/json").body(axum::body::Body::empty());
        let mut request = request.map_err(|error| StatusError::bad_request(error.to_string()))?;
        set_identity(request.headers_mut(), context)?;
        let client = self.client(aggregation)?;
        let answer =
            self.wait_for(aggregation, None, Box::pin(client.call(request, TIMEOUT, ANSWER_BYTES_MAX))).await?;
        decoded(answer.map_err(|error| StatusError::unavailable(format!("APIService {}: {error:#}", self.name)))?)
    }
}

fn decoded(answer: Response<Bytes>) -> Result<Value> {
    let value = serde_json::from_slice::<Value>(answer.body());
    if answer.status().is_success() {
        return value.map_err(|error| {
            StatusError::internal(format!("cannot read an aggregated API server's response: {error}"))
        });
    }
    let status = value.unwrap_or_default();
    let text = |field: &str, other: &str| status[field].as_str().unwrap_or(other).to_owned();
    let reason = text("reason", "InternalError");
    let message = text("message", "an aggregated API server responded with an error");
    Err(StatusError::new(i32::from(answer.status().as_u16()), &reason, message))
}

fn stored(target: Target<'_>, object: &Value) -> Result<StoredObject> {
    let decoded = value_to_proto(target.resource.message, object).map_err(StatusError::internal)?;
    Ok(StoredObject::new(target.resource, 0, decoded.bytes.into()))
}

/// `version` is the other server's. The target's may be another one with the same fields.
fn path(version: &str, target: &Target<'_>) -> String {
    let resource = &target.resource.resource;
    let mut path = format!("/apis/{}/{version}", resource.group);
    if !target.namespace.is_empty() {
        path.push_str(&format!("/namespaces/{}", escaped(target.namespace)));
    }
    path.push_str(&format!("/{}", resource.plural));
    if !target.name.is_empty() {
        path.push_str(&format!("/{}", escaped(target.name)));
    }
    path
}

fn escaped(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
}
