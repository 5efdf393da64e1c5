//! Sends a request to an endpoint, and repeats it where that is safe.

use std::{future::poll_fn, net::SocketAddr, sync::Arc, time::Duration};

use http::{HeaderValue, Request, Response, Uri, Version, header, request::Parts};
use hyper::body::Body;
use tokio::time::{Instant, sleep_until, timeout};

use crate::{
    budget::Payer,
    config::{backend::Backend, route::Policy},
    download::BackendBody,
    failure::Failure,
    flow::Flow,
    headers,
    limits::{BACKEND_WINDOW_BYTES, BUFFER_BYTES, WAITING_BYTES},
    pool::{self, ConnectTimeout, Lease, RequestBody, Stream},
    state::Worker,
    upload::{self, MIRROR_FRAMES_MAX, Progress, Upload},
};

const ATTEMPTS_MAX: usize = 4;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Applies to the TCP handshake while another endpoint is available.
const SKIP_TIMEOUT: Duration = Duration::from_millis(500);
const SKIPS_MAX: usize = 4;
/// A request that cannot be repeated avoids connections that the backend may be about to close as idle.
const RECENTLY_USED: Duration = Duration::from_millis(900);
const MIRROR_TIMEOUT: Duration = Duration::from_secs(10);

/// The attempts to reach one backend.
pub struct Attempts<'a> {
    worker: &'a Worker,
    payer: &'a Arc<Payer>,
    backend: Arc<Backend>,
    policy: &'a Policy,
    tried: Vec<SocketAddr>,
    /// Endpoints that were left after [`SKIP_TIMEOUT`]. They do not count as tried.
    skips: usize,
    /// The endpoint to prefer, and afterwards the one that was used.
    pub endpoint_id: Option<u64>,
    pub address: Option<SocketAddr>,
}

impl<'a> Attempts<'a> {
    pub fn new(worker: &'a Worker, payer: &'a Arc<Payer>, backend: Arc<Backend>, policy: &'a Policy) -> Self {
        Self { worker, payer, backend, policy, tried: Vec::new(), skips: 0, endpoint_id: None, address: None }
    }

    /// A request is repeated if it was not written at all, or if it is idempotent and has no body.
    pub async fn send(
        &mut self,
        mut head: Parts,
        mut body: RequestBody,
        upload: Option<&Progress>,
    ) -> Result<Response<Box<BackendBody>>, Failure> {
        adapt(&mut head, &body, &self.backend)?;
        let is_repeatable = head.method.is_idempotent() && body.is_end_stream();
        let idle_max = if is_repeatable { pool::IDLE_TIMEOUT } else { RECENTLY_USED };
        let after = |timeout| Instant::now() + timeout;
        let (overall, read_timeout) = (self.policy.request_timeout.map(after), self.policy.read_timeout);
        let mut is_first = true;
        loop {
            let deadline = overall.into_iter().chain(self.policy.backend_timeout.map(after)).min();
            let address = self.choose()?;
            // After a failure, the other pooled connections may be stale too.
            let pooled = if std::mem::take(&mut is_first) {
                self.worker.pool.take(&self.backend, address, idle_max, self.payer)
            } else {
                None
            };
            // A session keeps its endpoint when only the connection is stale.
            let keeps_endpoint = pooled.is_some() && self.policy.is_sticky();
            let mut lease = match pooled {
                Some(lease) => lease,
                None => match Box::pin(self.connect(address, deadline)).await? {
                    Some(lease) => lease,
                    None => continue,
                },
            };
            let copy = is_repeatable.then(|| head.clone());
            let can_leave = || self.tried.len() + 1 < ATTEMPTS_MAX && self.has_alternative();
            let result = tokio::select! {
                biased;
                result = lease.send(Request::from_parts(head, body)) => Some(result),
                () = expiry(deadline, read_timeout, upload) => return Err(Failure::Timeout),
                () = self.worker.shared.liveness.until_silent(address, can_leave), if is_repeatable => None,
            };
            let Some(result) = result else {
                lease.abandon();
                (head, body) = (copy.ok_or(Failure::Timeout)?, upload::empty());
                self.retry(Failure::Timeout)?;
                continue;
            };
            let mut error = match result {
                Ok(response) => {
                    let flow = Flow::new(self.payer, if self.backend.is_http2 { BACKEND_WINDOW_BYTES } else { 0 });
                    return Ok(
                        response.map(|body| Box::new(BackendBody::new(body, flow, lease, deadline, read_timeout)))
                    );
                }
                Err(error) => error,
            };
            let failure = upload
                .and_then(|upload| upload.failure.get().cloned())
                .unwrap_or_else(|| Failure::backend(error.error()));
            (head, body) = match (error.take_message(), copy) {
                (Some(unsent), _) => unsent.into_parts(),
                (None, Some(copy)) if !error.error().is_parse() => (copy, upload::empty()),
                _ => return Err(failure),
            };
            self.retry(failure)?;
            if keeps_endpoint {
                self.tried.clear();
            }
        }
    }

    /// `None` asks for another attempt.
    async fn connect(&mut self, address: SocketAddr, deadline: Option<Instant>) -> Result<Option<Lease>, Failure> {
        let meter = self.worker.shared.meters.open(self.payer);
        let (started, limit) = (Instant::now(), self.connect_timeout());
        let result = tokio::select! {
            result = self.worker.pool.connect(&self.backend, address, meter, limit) => result,
            () = expiry(deadline, None, None) => return Err(Failure::Timeout),
        };
        result.map(Some).or_else(|failure| self.retry_elsewhere(failure, started, limit).map(|()| None))
    }

    /// Connects for a TCP or TLS route.
    pub async fn dial(&mut self) -> Result<Box<dyn Stream>, Failure> {
        loop {
            let address = self.choose()?;
            let meter = self.worker.shared.meters.open(self.payer);
            let (started, limit) = (Instant::now(), self.connect_timeout());
            match pool::dial(&self.backend, address, &meter, limit).await {
                Ok(stream) => return Ok(stream),
                Err(failure) => self.retry_elsewhere(failure, started, limit)?,
            }
        }
    }

    fn connect_timeout(&self) -> ConnectTimeout {
        let total = self.policy.connect_timeout.unwrap_or(CONNECT_TIMEOUT);
        // One lost packet must not move a session.
        let may_skip = !self.policy.is_sticky() && self.skips < SKIPS_MAX && self.has_alternative();
        ConnectTimeout { tcp: if may_skip { SKIP_TIMEOUT.min(total) } else { total }, total }
    }

    fn has_alternative(&self) -> bool {
        let mut others = self.backend.endpoints.iter().filter(|endpoint| Some(endpoint.address) != self.address);
        others.any(|endpoint| !endpoint.is_failed() && !self.tried.contains(&endpoint.address))
    }

    fn choose(&mut self) -> Result<SocketAddr, Failure> {
        let endpoint = self.backend.choose(self.endpoint_id, &self.tried).ok_or(Failure::NoEndpoints)?;
        (self.endpoint_id, self.address) = (Some(endpoint.id), Some(endpoint.address));
        Ok(endpoint.address)
    }

    fn retry_elsewhere(&mut self, failure: Failure, started: Instant, limit: ConnectTimeout) -> Result<(), Failure> {
        if let Some(endpoint) = self.endpoint_id.and_then(|id| self.backend.endpoint(id)) {
            endpoint.record_failure();
        }
        if limit.tcp < limit.total && started.elapsed() >= limit.tcp {
            self.skips += 1;
            self.worker.shared.metrics.retries.add(1);
            return Ok(());
        }
        self.retry(failure)
    }

    /// Prepares another attempt with the latest endpoints, or returns `failure`.
    fn retry(&mut self, failure: Failure) -> Result<(), Failure> {
        self.tried.extend(self.address);
        let latest = self.worker.config.read().backends.get(&self.backend.name).cloned();
        self.backend = latest
            .filter(|latest| self.tried.len() < ATTEMPTS_MAX && latest.is_http2 == self.backend.is_http2)
            .ok_or(failure)?;
        self.worker.shared.metrics.retries.add(1);
        Ok(())
    }
}

/// Completes at `deadline`, or `read_timeout` after the request last made progress.
async fn expiry(deadline: Option<Instant>, read_timeout: Option<Duration>, upload: Option<&Progress>) {
    if deadline.is_none() && read_timeout.is_none() {
        return std::future::pending().await;
    }
    let start = Instant::now();
    let next = || {
        let progress = upload.map_or(start, |upload| start.max(*upload.last_frame.lock()));
        deadline.into_iter().chain(read_timeout.map(|timeout| progress + timeout)).min()
    };
    while let Some(time) = next().filter(|&time| time > Instant::now()) {
        sleep_until(time).await;
    }
}

/// Puts the target and framing of a request into the form of the backend's protocol.
fn adapt(head: &mut Parts, body: &RequestBody, backend: &Backend) -> Result<(), Failure> {
    // The length that is sent must be the one that was enforced.
    let length = body.size_hint().exact();
    if head.headers.remove(header::CONTENT_LENGTH).is_some()
        && let Some(length) = length
    {
        head.headers.insert(header::CONTENT_LENGTH, length.into());
    }
    if backend.is_http2 {
        let host = head.headers.remove(header::HOST).ok_or(headers::INVALID_HOST)?;
        let uri = Uri::builder()
            .scheme(if backend.tls.is_some() { "https" } else { "http" })
            .authority(host.as_bytes())
            .path_and_query(head.uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str));
        head.uri = uri.build().map_err(|_| headers::INVALID_HOST)?;
        head.version = Version::HTTP_2;
        headers::detach(&mut head.headers);
    } else {
        if length.is_none() {
            head.headers.insert(header::TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
        }
        head.version = Version::HTTP_11;
    }
    Ok(())
}

/// Sends a copy of a request in the background, unless more than half of the memory is in use.
pub fn mirror(
    worker: &Arc<Worker>,
    payer: &Arc<Payer>,
    backend: Arc<Backend>,
    head: &Parts,
    upload: Option<&mut Upload>,
) {
    if payer.budget.is_below(2) {
        return;
    }
    let frames = upload.as_ref().map_or(0, |_| MIRROR_FRAMES_MAX as usize * BUFFER_BYTES);
    let reservation = payer.reserve(WAITING_BYTES + headers::size(&head.headers) + frames);
    let (worker, head, body) = (worker.clone(), head.clone(), upload.map_or_else(upload::empty, Upload::mirror));
    tokio::spawn(timeout(MIRROR_TIMEOUT, async move {
        let (reservation, policy) = (reservation, Policy::default());
        let Ok(mut response) =
            Attempts::new(&worker, &reservation.payer, backend, &policy).send(head, body, None).await
        else {
            return;
        };
        while let Some(Ok(_)) = poll_fn(|context| response.body_mut().poll_frame(context)).await {}
        if let Some(lease) = response.body_mut().take_lease() {
            worker.pool.release(lease);
        }
    }));
}
