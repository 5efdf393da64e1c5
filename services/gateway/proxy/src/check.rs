//! Requests a route's own paths as an anonymous client, so that all of its restrictions apply.

use std::{
    collections::HashMap,
    convert::Infallible,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::join_all;
use gateway_table::namespace_of;
use http::{
    HeaderMap, Uri,
    header::{LOCATION, SET_COOKIE},
};
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::{
    io::{AsyncWriteExt as _, duplex},
    runtime::Handle,
    sync::{OnceCell, mpsc},
    time::timeout,
};

use crate::{
    config::visits::Visit,
    connections::Connection,
    exchange::Exchange,
    failure::Failure,
    forward::Attempts,
    headers,
    request::{self, Http1},
    state::{Session, Worker},
    traffic::{Outcome, RESPONSE, Report, UNANSWERED, shortened},
};

/// No real connection has this address.
const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
const TIMEOUT: Duration = Duration::from_secs(3);
/// A route is checked at most this often, however many users ask.
const INTERVAL: Duration = Duration::from_millis(400);
const REDIRECTS_MAX: usize = 4;
const RUNNING_PER_NAMESPACE_MAX: usize = 16;

type EncodedReport = Arc<OnceCell<Vec<u8>>>;

/// The running and recent checks by object, with their start times.
#[derive(Default)]
pub struct Checks(Mutex<HashMap<String, (Instant, EncodedReport)>>);

impl Checks {
    /// Returns the encoded report, or nothing if the namespace has too many running checks.
    pub async fn run(
        &self,
        object: &str,
        (mut report, visits): (Report, Vec<Visit>),
        (worker, runtime): &(Arc<Worker>, Handle),
    ) -> Vec<u8> {
        let Some((start, result)) = self.join(object) else { return Vec::new() };
        let check = async move {
            tokio::time::sleep(start.saturating_duration_since(Instant::now())).await;
            let mut running = Vec::new();
            for visit in visits {
                running.push(runtime.spawn(follow(worker.clone(), visit)));
            }
            let outcomes = join_all(running).await;
            report.checks = outcomes.into_iter().flatten().flatten().collect();
            report.encode_length_delimited_to_vec()
        };
        result.get_or_init(|| check).await.clone()
    }

    /// A finished check is not reused, because the route may have changed since.
    fn join(&self, object: &str) -> Option<(Instant, EncodedReport)> {
        let mut all = self.0.lock();
        all.retain(|_, (started, result)| !result.initialized() || started.elapsed() < INTERVAL);
        let running =
            all.iter().filter(|(key, (_, result))| !result.initialized() && namespace_of(key) == namespace_of(object));
        if running.count() >= RUNNING_PER_NAMESPACE_MAX
            && all.get(object).is_none_or(|(_, result)| result.initialized())
        {
            return None;
        }
        let check = all.entry(object.to_owned()).or_insert_with(|| (Instant::now(), Arc::default()));
        if check.1.initialized() {
            *check = (check.0 + INTERVAL, Arc::default());
        }
        Some(check.clone())
    }
}

/// If the backend's redirects end in an error or a loop, the outcome has that status, and the last target as its detail.
async fn follow(worker: Arc<Worker>, mut visit: Visit) -> Option<Outcome> {
    let began = Instant::now();
    let Ok(first) = timeout(TIMEOUT, send(worker.clone(), visit.clone())).await else {
        let [reason, method, host, path] =
            [UNANSWERED, "GET", shortened(&visit.host), shortened(&visit.path)].map(str::to_owned);
        let time_ms = jiff::Timestamp::now().as_millisecond();
        return Some(Outcome { time_ms, reason, method, host, path, ..Outcome::default() });
    };
    let (first, mut headers) = first?;
    let (mut status, mut seen, mut has_cookie) = (first.status, Vec::new(), false);
    while first.reason == RESPONSE && status / 100 == 3 && seen.len() < REDIRECTS_MAX {
        let Some((target, detail)) = redirect(&visit, &headers) else { break };
        seen.push(std::mem::replace(&mut visit.path, target));
        // A browser would send the cookie back, and might get another response.
        has_cookie |= headers.contains_key(SET_COOKIE);
        if seen.contains(&visit.path) && !has_cookie {
            return Some(Outcome { detail, ..first });
        }
        let next = timeout(TIMEOUT.saturating_sub(began.elapsed()), send(worker.clone(), visit.clone())).await;
        let Some((next, next_headers)) = next.ok().flatten().filter(|(next, _)| next.reason == RESPONSE) else { break };
        (status, headers) = (next.status, next_headers);
        if status >= 500 || (status >= 400 && !has_cookie) {
            return Some(Outcome { status, detail, ..first });
        }
    }
    Some(first)
}

/// The target of a redirect within the same site, and its location without the query, which may contain a token.
fn redirect(visit: &Visit, headers: &HeaderMap) -> Option<(String, String)> {
    let location = headers.get(LOCATION)?.to_str().ok().filter(|text| !text.starts_with("//"))?;
    let uri: Uri = location.parse().ok()?;
    let is_same_site = uri.host().is_none_or(|host| {
        host.eq_ignore_ascii_case(&visit.host)
            && uri.port_u16().is_none_or(|port| port == visit.port)
            // Plain HTTP normally redirects back to HTTPS.
            && (uri.scheme_str() == Some("http") || (uri.scheme_str() == Some("https") && visit.tls.is_some()))
    });
    let target = uri.query().map_or_else(|| uri.path().to_owned(), |query| format!("{}?{query}", uri.path()));
    let shown = shortened(location.split(['?', '#', ';']).next()?).to_owned();
    (is_same_site && target.starts_with('/')).then_some((target, shown))
}

async fn send(worker: Arc<Worker>, Visit { port, tls, host, path }: Visit) -> Option<(Outcome, HeaderMap)> {
    let connection = Connection::new(CLIENT, &worker.shared.budget, &worker.shared.meters);
    let peer_header = headers::address_value(CLIENT);
    let session = Arc::new(Session { worker, connection, port, tls, peer_header, port_header: port.into() });
    let head = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: forestay-check\r\nAccept: */*\r\n\r\n");
    let (mut client, server) = duplex(head.len());
    client.write_all(head.as_bytes()).await.ok()?;
    let (sender, mut outcomes) = mpsc::unbounded_channel::<(Outcome, HeaderMap)>();
    let service = service_fn(move |request| {
        let handling = request::handle(&session, request, Some(Http1 { has_length: false, upgrade: Arc::default() }));
        let sender = sender.clone();
        async move {
            let mut response = handling.await?;
            if let Some(exchange) = &mut response.body_mut().exchange {
                if let Err(failure) = connect_behind_login(exchange).await {
                    exchange.status = Some(failure.status().as_u16());
                    exchange.failure = Some(failure);
                }
                let outcome = Outcome::default().describing(&exchange.summary());
                let _ = sender.send((outcome, response.headers().clone()));
            }
            Ok::<_, Infallible>(response)
        }
    });
    let serving = http1::Builder::new().header_read_timeout(None).serve_connection(TokioIo::new(server), service);
    tokio::select! {
        outcome = outcomes.recv() => outcome,
        _ = serving => outcomes.try_recv().ok(),
    }
}

/// If a login stopped the request, tests whether the backend accepts a connection. No request is sent on it.
async fn connect_behind_login(exchange: &mut Exchange) -> Result<(), Failure> {
    let Some(rule) = exchange.rule.clone() else { return Ok(()) };
    let target = rule.choose_target();
    let was_stopped = exchange.endpoint.is_none() && exchange.status.is_some_and(|status| status < 500);
    let redirects = rule.filters(target).any(|filters| filters.redirect.is_some());
    if rule.policy().authentication.is_none() || !was_stopped || redirects {
        return Ok(());
    }
    let worker = exchange.session.worker.clone();
    let name = rule.targets[target.ok_or(Failure::NoBackend)?].backend.as_str();
    let backend = worker.config.read().backends.get(name).cloned().ok_or(Failure::NoBackend)?;
    let payer = exchange.assign(backend.name.clone());
    payer.admit()?;
    let mut attempts = Attempts::new(&worker, &payer, backend, rule.policy());
    let result = attempts.dial().await.map(drop);
    // With an endpoint and no failure, the login's status would count as the backend's.
    exchange.endpoint = attempts.address.filter(|_| result.is_err());
    result
}
