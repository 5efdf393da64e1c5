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
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::{
    io::{AsyncWriteExt as _, duplex},
    runtime::Handle,
    sync::{OnceCell, mpsc},
    time::sleep,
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
    traffic::{Outcome, Report, UNANSWERED, shortened},
};

/// No real connection has this address.
const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
const TIMEOUT: Duration = Duration::from_secs(3);
/// A route is checked at most this often, however many users ask.
const INTERVAL: Duration = Duration::from_secs(1);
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
        let Some(result) = self.join(object) else { return Vec::new() };
        let check = async move {
            let mut running = Vec::new();
            for visit in visits {
                running.push(runtime.spawn(send(worker.clone(), visit)));
            }
            let outcomes = join_all(running).await;
            report.checks = outcomes.into_iter().flatten().flatten().collect();
            report.encode_length_delimited_to_vec()
        };
        result.get_or_init(|| check).await.clone()
    }

    fn join(&self, object: &str) -> Option<EncodedReport> {
        let mut all = self.0.lock();
        all.retain(|_, (started, result)| !result.initialized() || started.elapsed() < INTERVAL);
        let running =
            all.iter().filter(|(key, (_, result))| !result.initialized() && namespace_of(key) == namespace_of(object));
        if running.count() >= RUNNING_PER_NAMESPACE_MAX && !all.contains_key(object) {
            return None;
        }
        Some(all.entry(object.to_owned()).or_insert_with(|| (Instant::now(), Arc::default())).1.clone())
    }
}

async fn send(worker: Arc<Worker>, Visit { port, tls, host, path }: Visit) -> Option<Outcome> {
    let connection = Connection::new(CLIENT, &worker.shared.budget, &worker.shared.meters);
    let peer_header = headers::address_value(CLIENT);
    let session = Arc::new(Session { worker, connection, port, tls, peer_header, port_header: port.into() });
    let head = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: forestay-check\r\nAccept: */*\r\n\r\n");
    let (mut client, server) = duplex(head.len());
    client.write_all(head.as_bytes()).await.ok()?;
    let (sender, mut outcomes) = mpsc::unbounded_channel::<Outcome>();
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
                let _ = sender.send(Outcome::default().describing(&exchange.summary()));
            }
            Ok::<_, Infallible>(response)
        }
    });
    let serving = http1::Builder::new().header_read_timeout(None).serve_connection(TokioIo::new(server), service);
    tokio::select! {
        outcome = outcomes.recv() => outcome,
        _ = serving => outcomes.try_recv().ok(),
        () = sleep(TIMEOUT) => {
            let [reason, method, host, path] =
                [UNANSWERED, "GET", shortened(&host), shortened(&path)].map(str::to_owned);
            let time_ms = jiff::Timestamp::now().as_millisecond();
            Some(Outcome { time_ms, reason, method, host, path, ..Outcome::default() })
        }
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
