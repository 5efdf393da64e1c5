//! `kubectl logs`: streams a container's log from the kubelet.

use apiserver_outbound::kubelet_client::kubelet_error;
use apiserver_request::{
    Causes, Target,
    state::RequestState,
    status_error::{Result, StatusError},
};
use apiserver_verbs::{
    Api,
    handlers::connect::{ContainerConnection, Session, unscheduled},
};
use axum::{body::Body, response::Response};
use futures::{StreamExt, future::BoxFuture};
use http::StatusCode;
use process_runtime::long_running::{stopping, until_shutdown};
use proto::{forestay::node::v1::LogsRequest, k8s::meta::v1::Time, time};

use super::response;
use crate::query::Query;

pub fn serve<'a>(
    api: &'a Api,
    state: &'a RequestState,
    target: Target<'a>,
    query: &'a Query,
) -> BoxFuture<'a, Result<Response>> {
    Box::pin(async move {
        let options = options(query, target.name)?;
        let ContainerConnection { mut client, target, node } =
            match api.connect(state, target, &query.text("container"), Session::Logs).await {
                // A pod without a node has written nothing yet.
                Err(error) if error == unscheduled(target.name) => {
                    return Ok(response::with_body(StatusCode::NO_CONTENT, "text/plain", Body::empty()));
                }
                connected => connected?,
            };
        let request = LogsRequest { target: Some(target), ..options };
        let response = client.logs(request).await.map_err(|status| kubelet_error(&node, status))?;
        // An error in the stream aborts the body: the HTTP status has been sent already.
        let chunks =
            response.into_inner().map(|part| part.map(|response| response.chunk).map_err(std::io::Error::other));
        let stopping = || Err(std::io::Error::other(stopping()));
        let chunks = until_shutdown(chunks, api.shutdown.clone(), stopping);
        Ok(response::with_body(StatusCode::OK, "text/plain", Body::from_stream(chunks)))
    })
}

/// Reads the log options from the query. Follows `ValidatePodLogOptions`.
fn options(query: &Query, pod: &str) -> Result<LogsRequest> {
    let since_time = match query.get("sinceTime") {
        None => None,
        Some(text) => {
            let (seconds, nanos) = time::parse(text).map_err(|error| {
                StatusError::bad_request(format!("invalid value {text:?} for query parameter sinceTime: {error}"))
            })?;
            Some(Time { seconds, nanos })
        }
    };
    let options = LogsRequest {
        target: None,
        follow: query.boolean("follow").unwrap_or_default(),
        previous: query.boolean("previous").unwrap_or_default(),
        timestamps: query.boolean("timestamps").unwrap_or_default(),
        tail_lines: query.number("tailLines")?,
        since_seconds: query.number("sinceSeconds")?,
        since_time,
        limit_bytes: query.number("limitBytes")?,
    };
    let mut causes = Causes::default();
    causes.not_negative("tailLines", options.tail_lines.unwrap_or(0));
    if let Some(bytes) = options.limit_bytes.filter(|bytes| *bytes < 1) {
        causes.invalid_number("limitBytes", bytes, "must be greater than 0");
    }
    match options.since_seconds {
        Some(_) if since_time.is_some() => {
            causes.forbidden("[]", "at most one of `sinceTime` or `sinceSeconds` may be specified");
        }
        Some(seconds @ ..1) => causes.invalid_number("sinceSeconds", seconds, "must be greater than 0"),
        _ => {}
    }
    if query.get("stream").is_some() {
        causes.forbidden("stream", "may not be specified");
    }
    match causes.is_empty() {
        true => Ok(options),
        false => Err(StatusError::invalid_kind("", "PodLogOptions", pod, causes.into_causes())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<LogsRequest> {
        let uri = format!("/api/v1/namespaces/a/pods/web/log?{text}").parse().unwrap();
        options(&Query::of(&uri).unwrap(), "web")
    }

    #[test]
    fn all_options_are_passed_to_the_kubelet() {
        let options = read(
            "container=c&follow=true&previous=true&timestamps=true&tailLines=0&limitBytes=9\
             &sinceTime=2026-01-02T03:04:05Z",
        )
        .unwrap();
        assert!(options.follow && options.previous && options.timestamps);
        assert_eq!((options.tail_lines, options.limit_bytes, options.since_seconds), (Some(0), Some(9), None));
        assert_eq!(options.since_time.unwrap().seconds, 1_767_323_045);
    }
}
