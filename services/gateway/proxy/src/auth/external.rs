//! Asks an authentication server, and acts on its response.

use std::{future::poll_fn, sync::Arc, time::Duration};

use http::{HeaderMap, HeaderName, Response, StatusCode, Version, header, request::Parts};
use tokio::time::timeout;

use super::{SessionCookies, Verdict, copy, denied, remove_variants, subrequest::Subrequest};
use crate::{
    budget::Payer,
    config::{access::External, route::Policy},
    download::{BackendBody, Source},
    failure::Failure,
    forward::Attempts,
    headers,
    limits::HEADERS_MAX,
    state::Worker,
    upload,
};

const TIMEOUT: Duration = Duration::from_secs(30);
/// An unused body is read only to keep the connection.
const DISCARD_TIMEOUT: Duration = Duration::from_millis(50);
const DISCARDED_FRAMES_MAX: usize = 4;

pub async fn verify(
    settings: &External,
    subrequest: Subrequest,
    worker: &Worker,
    payer: &Arc<Payer>,
    head: &mut Parts,
) -> Result<Verdict, Failure> {
    let policy = Policy::default();
    let mut attempts = Attempts::new(worker, payer, subrequest.backend, &policy);
    let sent = timeout(TIMEOUT, attempts.send(subrequest.head, upload::empty(), None)).await;
    let sent = sent.unwrap_or(Err(Failure::Timeout));
    let (mut response, mut body) = sent.map_err(|failure| Failure::Authentication(failure.log_message()))?.into_parts();
    let status = response.status;
    let unexpected = || Failure::Authentication(format!("unexpected response with status {status}"));
    if status.is_informational() || response.headers.len() > HEADERS_MAX {
        return Err(unexpected());
    }
    if response.headers.contains_key(header::TRANSFER_ENCODING) {
        response.headers.remove(header::CONTENT_LENGTH);
    }
    headers::remove_hop_by_hop(&mut response.headers);
    if settings.is_filter() && status != StatusCode::OK {
        response.version = Version::HTTP_11;
        return Ok(Verdict::Denied(Box::new(Response::from_parts(response, Source::Backend(body)))));
    }
    headers::detach(&mut response.headers);
    let _ = timeout(DISCARD_TIMEOUT, discard(&mut body, worker)).await;

    let mut returned = HeaderMap::new();
    copy(&response.headers, &header::SET_COOKIE, &mut returned);
    match (status.as_u16(), subrequest.sign_in_url) {
        (200..=299, _) => {
            set_identity(settings, &response.headers, &mut head.headers);
            let cookies = SessionCookies { headers: returned, accompany_errors: settings.always_sets_cookie };
            Ok(Verdict::Allowed(Some(Box::new(cookies))))
        }
        (401, Some(location)) => {
            returned.insert(header::LOCATION, location);
            Ok(denied(StatusCode::FOUND, returned, head))
        }
        (401 | 403, _) => {
            if !settings.always_sets_cookie {
                returned.clear();
            }
            copy(&response.headers, &header::WWW_AUTHENTICATE, &mut returned);
            Ok(denied(status, returned, head))
        }
        _ => Err(unexpected()),
    }
}

async fn discard(body: &mut BackendBody, worker: &Worker) {
    for _ in 0..DISCARDED_FRAMES_MAX {
        let Some(Ok(_)) = poll_fn(|context| body.poll_frame(context)).await else { break };
    }
    if let Some(lease) = body.take_lease() {
        worker.pool.release(lease);
    }
}

fn set_identity(settings: &External, response: &HeaderMap, request: &mut HeaderMap) {
    let mut names: Vec<&HeaderName> = settings.response_headers.iter().collect();
    // In Gateway API, an empty list means all headers. Those that describe the response would corrupt the request.
    if names.is_empty() && settings.is_filter() {
        let is_own = |name: &str| name.starts_with("content-") || matches!(name, "host" | "date" | "set-cookie");
        names.extend(response.keys().filter(|name| !is_own(name.as_str())));
    }
    for name in names {
        remove_variants(request, name);
        copy(response, name, request);
    }
}
