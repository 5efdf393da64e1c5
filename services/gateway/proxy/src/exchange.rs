//! The record of one request or tunnel. Dropping it writes the metrics and the access log, however the request ended.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Instant,
};

use http::{HeaderValue, Method, Uri};

use crate::{
    access_log::Entry,
    budget::{Holder, Payer},
    config::route::Rule,
    connections::Activity,
    failure::Failure,
    rate_limit::Permit,
    state::Session,
    traffic::Summary,
};

/// nginx's status for a client that left before the response.
const CANCELED: u16 = 499;
const LOGGED_BYTES_MAX: usize = 1024;

pub struct Exchange {
    pub session: Arc<Session>,
    pub started: Instant,
    pub client: IpAddr,
    /// `None` for a TCP or TLS connection.
    pub request: Option<(Method, Uri)>,
    pub host: HeaderValue,
    pub rule: Option<Arc<Rule>>,
    pub permit: Option<Permit>,
    pub endpoint: Option<SocketAddr>,
    pub status: Option<u16>,
    pub bytes: u64,
    pub failure: Option<Failure>,
    pub activity: Option<Activity>,
}

impl Exchange {
    pub fn new(session: Arc<Session>, request: Option<(Method, Uri)>) -> Box<Self> {
        Box::new(Self {
            started: Instant::now(),
            client: session.connection.peer,
            session,
            status: request.is_none().then_some(0),
            request,
            host: HeaderValue::from_static(""),
            rule: None,
            permit: None,
            endpoint: None,
            bytes: 0,
            failure: None,
            activity: None,
        })
    }

    /// Charges the connection to the namespace of the route, and to `backend`.
    pub fn assign(&self, backend: Arc<str>) -> Arc<Payer> {
        let namespace = self.rule.as_ref().and_then(|rule| rule.namespace.clone()).unwrap_or_default();
        self.session.connection.assign(Holder::new(namespace, backend, self.client))
    }

    pub fn summary(&self) -> Summary<'_> {
        let (request, failure) = (self.request.as_ref(), self.failure.as_ref());
        Summary { request, host: &self.host, endpoint: self.endpoint, status: self.status, failure }
    }

    /// Copies what the log needs out of the read buffer, which a long response would otherwise keep allocated.
    pub fn detach(&mut self) {
        if let Ok(host) = HeaderValue::from_bytes(self.host.as_bytes()) {
            self.host = host;
        }
        if let Some((_, uri)) = &mut self.request
            && let Ok(path) = Uri::try_from(uri.path())
        {
            *uri = path;
        }
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        // Only the proxy's own checks have no client address.
        if self.session.connection.peer.is_unspecified() {
            return;
        }
        let (worker, duration) = (&self.session.worker, self.started.elapsed());
        if self.status.is_none() {
            self.session.connection.record_cancellation();
        }
        let status = self.status.unwrap_or(CANCELED);
        let route = self.rule.as_ref().map_or(&worker.shared.metrics.unrouted, |rule| &*rule.metrics);
        route.record(status, self.bytes);
        route.traffic.record(&self.summary(), status, duration);
        if status >= 200 {
            worker.shared.metrics.record_duration(duration);
        }
        if !worker.config.read().access_log {
            return;
        }
        let (method, path) = self.request.as_ref().map_or(("", ""), |(method, uri)| (method.as_str(), uri.path()));
        let path = percent_encoding::utf8_percent_encode(shortened(path), percent_encoding::CONTROLS);
        worker.shared.log.record(&Entry {
            time: jiff::Timestamp::now(),
            client: self.client,
            port: self.session.port,
            method: shortened(method),
            host: shortened(self.host.to_str().unwrap_or_default()),
            path: &std::borrow::Cow::from(path),
            status,
            bytes: self.bytes,
            duration_micros: u64::try_from(duration.as_micros()).unwrap_or(u64::MAX),
            route: &route.name,
            endpoint: self.endpoint,
            error: self.failure.as_ref().map(Failure::log_message),
        });
    }
}

fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(LOGGED_BYTES_MAX)]
}
