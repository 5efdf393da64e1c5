//! `/ui/api/why`: why an object is not as it should be, or what is wrong in a namespace, as far as the user may read it.

use std::sync::Arc;

use api_client::{Client, Error, Target, error::failure};
use axum::{
    body::Body,
    extract::{Query, State},
    response::Response,
};
use diagnosis::{
    ObjectVerdict, Source, Survey,
    impact::{self, Voters},
};
use http::{Extensions, HeaderValue, StatusCode, header};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// Makes a client with the rights of a request's user. Fails for users who have not logged in.
pub type Clients = Arc<dyn Fn(&Extensions) -> Result<Client, Error> + Send + Sync>;

/// Names an object; without a name it is a Helm release, a namespace, or the cluster.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Subject {
    group: String,
    version: String,
    resource: String,
    namespace: String,
    name: String,
    release: String,
}

#[derive(Serialize)]
struct SurveyResponse {
    verdicts: Vec<ObjectVerdict>,
    #[serde(flatten)]
    survey: Survey,
}

pub async fn serve(State(client): State<Client>, Query(subject): Query<Subject>) -> Response {
    let Subject { group, version, resource, namespace, name, release } = subject;
    if !release.is_empty() && (namespace.is_empty() || !name.is_empty()) {
        let message = "the parameter \"release\" requires a namespace, and cannot be combined with a name";
        return refusal(&Error::from_status(failure(400, "BadRequest", message)));
    }
    if name.is_empty() {
        let survey = async {
            let mut survey = if release.is_empty() {
                diagnosis::diagnose_namespace(&client, &namespace).await?
            } else {
                diagnosis::diagnose_release(Source::from(&client), &namespace, &release).await?.unwrap_or_default()
            };
            survey.add_changes(&client).await;
            Ok(SurveyResponse { verdicts: std::mem::take(&mut survey.verdicts), survey })
        };
        return answer(survey.await);
    }
    if resource.is_empty() {
        let message = "the parameter \"resource\" is missing: specify a plural resource name, such as pods";
        return refusal(&Error::from_status(failure(400, "BadRequest", message)));
    }
    let target = Target { group, version, resource, namespace, name, subresource: String::new() };
    let found = async {
        let mut found = diagnosis::diagnose(&client, &target).await?;
        diagnosis::add_changes(&client, &mut found).await;
        Ok(found)
    };
    answer(found.await)
}

/// `/ui/api/recoverable`: the files that nodes still keep for replaced claims.
pub async fn recoverable(State(client): State<Client>, Query(subject): Query<Subject>) -> Response {
    answer(Ok(Box::pin(diagnosis::recoverable::in_namespace(&client, &subject.namespace)).await))
}

/// `/ui/api/weak-points`: the single points of failure.
pub async fn weak_points(State(client): State<Client>) -> Response {
    let found = impact::weak_points(Source::from(&client), Voters::new()).await;
    answer(Ok(found))
}

/// Answers with JSON.
pub fn answer(found: Result<impl Serialize, Error>) -> Response {
    match found.map(|found| serde_json::to_vec(&found)) {
        Ok(Ok(body)) => json(StatusCode::OK, body),
        Ok(Err(error)) => refusal(&Error::from_status(failure(500, "InternalError", error.to_string()))),
        Err(error) => refusal(&error),
    }
}

/// Answers with a Status, as the API does.
pub fn refusal(error: &Error) -> Response {
    let status = error.status();
    let code = u16::try_from(status.code).ok().and_then(|code| StatusCode::from_u16(code).ok());
    let code = code.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let body = json!({
        "kind": "Status",
        "apiVersion": "v1",
        "status": "Failure",
        "message": status.message,
        "reason": status.reason,
        "code": code.as_u16(),
    });
    json(code, body.to_string().into_bytes())
}

/// An answer for the user alone, which nothing may keep.
pub fn json(code: StatusCode, body: Vec<u8>) -> Response {
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = code;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}
