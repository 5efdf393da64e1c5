//! Forwards queries for external names to the node's resolvers, and caches the responses.

use std::{
    collections::HashSet,
    fs,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{StreamExt, stream::FuturesUnordered};
use hickory_proto::{
    op::{Query, ResponseCode},
    rr::{Name, Record, RecordType},
    serialize::binary::BinEncodable,
};
use hickory_resolver::{
    Resolver, TokioResolver,
    config::{NameServerConfig, ResolveHosts, ResolverConfig},
    lookup::Lookup,
    net::{DnsError, NetError, runtime::TokioRuntimeProvider},
};
use moka::sync::Cache;
use parking_lot::Mutex;
use process_runtime::shutdown::{Shutdown, Tasks};
use tracing::{info, warn};

use super::zone::Answer;

/// Timeout of one attempt, of two. Clients give up after five seconds, and should get an error before.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1500);
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
/// How long to wait for other resolvers after the first reported that a name does not exist.
const DENIAL_GRACE: Duration = Duration::from_millis(100);
/// Timeout of the liveness check after a query without response.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(1);
/// While no resolver responds, one query per interval is let through.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How long the client of that query waits for it.
const TRIAL_WAIT: Duration = Duration::from_millis(200);
/// How often to re-read the resolver configuration, if there are queries.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Size of the cache in bytes, since a response may have 64 KiB.
const CACHE_BYTES_MAX: u64 = 4 << 20;
/// Size of a cache entry without its records.
const ENTRY_BYTES: usize = 256;
/// Upper bound of TTLs, so that pods notice changed records in time.
const TTL_MAX: Duration = Duration::from_secs(300);
const NEGATIVE_TTL_MAX: Duration = Duration::from_secs(30);
/// Caching failures prevents query floods (RFC 9520).
const FAILURE_TTL: Duration = Duration::from_secs(1);

const PORT: u16 = 53;
/// The same limit as in the C library.
const SERVERS_MAX: usize = 3;

pub struct Upstream {
    resolv_conf: PathBuf,
    /// The addresses of this server itself.
    own: Vec<SocketAddr>,
    configured: Mutex<ConfiguredResolvers>,
    cache: Cache<Query, CachedAnswer>,
    /// Random names for loop detection. A query for one of them comes from a resolver that forwards to this server.
    loop_probes: Mutex<HashSet<Name>>,
    tasks: Tasks,
    shutdown: Shutdown,
}

/// The resolvers as configured when the file was last read.
#[derive(Default)]
struct ConfiguredResolvers {
    read_at: Option<Instant>,
    text: Option<String>,
    resolvers: Option<Arc<Resolvers>>,
}

struct Resolvers {
    /// One resolver per server. With several servers hickory waits for all of them, even unresponsive ones, before it
    /// repeats a truncated query over TCP.
    each: Vec<TokioResolver>,
    /// While no server responds: when to let the next query through.
    next_try: Mutex<Option<Instant>>,
}

#[derive(Clone)]
struct CachedAnswer {
    answer: Arc<Answer>,
    at: Instant,
    ttl: Duration,
    bytes: u32,
}

impl Upstream {
    /// `own` are the addresses of this server.
    pub fn new(resolv_conf: PathBuf, own: Vec<SocketAddr>, tasks: &Tasks, shutdown: &Shutdown) -> Arc<Self> {
        let cache = Cache::builder()
            .max_capacity(CACHE_BYTES_MAX)
            .weigher(|_: &Query, found: &CachedAnswer| found.bytes)
            .time_to_live(TTL_MAX)
            .build();
        let upstream = Arc::new(Self {
            resolv_conf,
            own,
            configured: Mutex::default(),
            cache,
            loop_probes: Mutex::default(),
            tasks: tasks.clone(),
            shutdown: shutdown.clone(),
        });
        // Logs the resolvers at start, and checks them for forwarding loops.
        upstream.resolvers();
        upstream
    }

    /// The cached response, if it has not expired.
    pub fn cached(&self, question: &Query) -> Option<Answer> {
        let found = self.cache.get(question)?;
        let age = found.at.elapsed();
        if age >= found.ttl {
            return None;
        }
        let mut answer = (*found.answer).clone();
        let seconds = u32::try_from(age.as_secs()).unwrap_or(u32::MAX);
        for record in answer.records.iter_mut().chain(&mut answer.authority) {
            record.ttl = record.ttl.saturating_sub(seconds);
        }
        Some(answer)
    }

    /// Forwards a query. SERVFAIL if no resolver responds within [`QUERY_TIMEOUT`].
    pub async fn ask(self: &Arc<Self>, question: Query) -> Answer {
        if question.query_type == RecordType::HINFO && self.loop_probes.lock().remove(&question.name) {
            return Answer::server_failure();
        }
        let Some(resolvers) = self.resolvers().filter(|resolvers| resolvers.may_query()) else {
            return Answer::server_failure();
        };
        if !resolvers.are_down() {
            return self.forward(&resolvers, question).await;
        }
        // A trial goes on without its client. Where queries are rare, each would be one, and wait for all timeouts.
        let (sender, answer) = tokio::sync::oneshot::channel();
        let (upstream, shutdown) = (self.clone(), self.shutdown.clone());
        self.tasks.spawn("DNS trial query", async move {
            tokio::select! {
                () = shutdown.triggered() => {}
                found = upstream.forward(&resolvers, question) => drop(sender.send(found)),
            }
        });
        let answer = tokio::time::timeout(TRIAL_WAIT, answer).await;
        answer.ok().and_then(Result::ok).unwrap_or_else(Answer::server_failure)
    }

    async fn forward(&self, resolvers: &Resolvers, question: Query) -> Answer {
        let Some(found) = resolvers.ask(&question).await else { return Answer::server_failure() };
        let answer = (*found.answer).clone();
        if !found.ttl.is_zero() {
            self.cache.insert(question, found);
        }
        answer
    }

    fn resolvers(self: &Arc<Self>) -> Option<Arc<Resolvers>> {
        let mut configured = self.configured.lock();
        if configured.read_at.is_some_and(|at| at.elapsed() < CHECK_INTERVAL) {
            return configured.resolvers.clone();
        }
        configured.read_at = Some(Instant::now());
        let text = fs::read_to_string(&self.resolv_conf).unwrap_or_default();
        if configured.text.as_ref() != Some(&text) {
            let servers: Vec<SocketAddr> =
                name_servers(&text).into_iter().filter(|server| !self.own.contains(server)).collect();
            let file = self.resolv_conf.display();
            match servers.is_empty() {
                true => warn!(%file, "this node has no DNS resolver: pods can resolve only cluster names"),
                false => info!(%file, ?servers, "forwarding external DNS queries to the node's resolvers"),
            }
            configured.resolvers = Resolvers::of(&servers);
            configured.text = Some(text.clone());
            self.cache.invalidate_all();
            let (upstream, shutdown) = (self.clone(), self.shutdown.clone());
            self.tasks.spawn("DNS loop detection", async move {
                tokio::select! {
                    () = shutdown.triggered() => {}
                    () = upstream.exclude_loops(&text, servers) => {}
                }
            });
        }
        configured.resolvers.clone()
    }

    /// Stops forwarding to resolvers that forward to this server.
    async fn exclude_loops(&self, text: &str, servers: Vec<SocketAddr>) {
        let looked = servers.into_iter().map(|server| async move { (server, self.is_loop(server).await) });
        let (loops, usable): (Vec<_>, Vec<_>) =
            futures::future::join_all(looked).await.into_iter().partition(|(_, is_loop)| *is_loop);
        if loops.is_empty() {
            return;
        }
        let servers = |found: Vec<(SocketAddr, bool)>| found.into_iter().map(|(server, _)| server).collect::<Vec<_>>();
        let (loops, usable) = (servers(loops), servers(usable));
        warn!(
            ?loops,
            file = %self.resolv_conf.display(),
            "DNS forwarding loop: these resolvers forward queries back to the cluster's DNS server and will no longer be used; configure different upstream servers for them"
        );
        let mut configured = self.configured.lock();
        if configured.text.as_deref() == Some(text) {
            configured.resolvers = Resolvers::of(&usable);
        }
    }

    async fn is_loop(&self, server: SocketAddr) -> bool {
        let Some(single) = Resolvers::of(&[server]) else { return false };
        let labels = [(); 2].map(|()| format!("{:016x}", rand::random::<u64>()));
        let Ok(name) = Name::from_labels(labels.iter().map(String::as_bytes)) else { return false };
        self.loop_probes.lock().insert(name.clone());
        single.lookup(&Query::query(name.clone(), RecordType::HINFO), QUERY_TIMEOUT).await;
        // If the query came back to this server, the name is gone.
        !self.loop_probes.lock().remove(&name)
    }
}

impl Resolvers {
    /// `None` without servers.
    fn of(servers: &[SocketAddr]) -> Option<Arc<Self>> {
        let each: Vec<TokioResolver> = servers.iter().take(SERVERS_MAX).filter_map(Self::single).collect();
        (!each.is_empty()).then(|| Arc::new(Self { each, next_try: Mutex::default() }))
    }

    fn single(server: &SocketAddr) -> Option<TokioResolver> {
        let mut name_server = NameServerConfig::udp_and_tcp(server.ip());
        name_server.connections.iter_mut().for_each(|connection| connection.port = server.port());
        let config = ResolverConfig::from_name_servers(vec![name_server]);
        let mut builder = Resolver::builder_with_config(config, TokioRuntimeProvider::default());
        let options = builder.options_mut();
        options.timeout = ATTEMPT_TIMEOUT;
        options.attempts = 1;
        options.use_hosts_file = ResolveHosts::Never;
        // Its cache limits the number of entries, ours their size.
        options.cache_size = 0;
        options.max_active_requests = super::slots::TOTAL;
        builder.build().inspect_err(|error| warn!(%server, %error, "cannot use one of the node's DNS resolvers")).ok()
    }

    fn are_down(&self) -> bool {
        self.next_try.lock().is_some()
    }

    fn may_query(&self) -> bool {
        let mut next_try = self.next_try.lock();
        match *next_try {
            Some(at) if Instant::now() < at => false,
            Some(_) => {
                *next_try = Some(Instant::now() + RETRY_INTERVAL);
                true
            }
            None => true,
        }
    }

    /// `None` if no resolver responded.
    async fn ask(&self, question: &Query) -> Option<CachedAnswer> {
        let was_down = self.are_down();
        let found = self.lookup(question, QUERY_TIMEOUT).await;
        // A single name may be slow. The resolvers count as down only if they do not even answer for the root.
        let root = Query::query(Name::root(), RecordType::NS);
        let is_alive = found.is_some() || self.lookup(&root, LIVENESS_TIMEOUT).await.is_some();
        // Trials overlap: one that fails late says nothing against an answer that came meanwhile.
        if was_down && !is_alive {
            return None;
        }
        let next_try = (!is_alive).then(|| Instant::now() + RETRY_INTERVAL);
        if std::mem::replace(&mut *self.next_try.lock(), next_try).is_none() && !is_alive {
            warn!(
                "the node's DNS resolvers are not responding: external lookups will fail immediately until one recovers"
            );
        }
        found
    }

    /// Queries all resolvers at once. The first one with records wins: a local resolver may know names that public
    /// ones deny. Without any, a denial is preferred to a failure.
    async fn lookup(&self, question: &Query, within: Duration) -> Option<CachedAnswer> {
        let asked = self.each.iter().map(|resolver| resolver.lookup(question.name.clone(), question.query_type));
        let mut asked: FuturesUnordered<_> = asked.collect();
        let (mut deadline, mut denial, mut failure) = (tokio::time::Instant::now() + within, None, None);
        while let Ok(Some(result)) = tokio::time::timeout_at(deadline, asked.next()).await {
            match CachedAnswer::of(result) {
                Some(found) if !found.answer.records.is_empty() => return Some(found),
                Some(found) if found.answer.code != ResponseCode::ServFail => {
                    deadline = deadline.min(tokio::time::Instant::now() + DENIAL_GRACE);
                    denial.get_or_insert(found);
                }
                other => failure = failure.or(other),
            }
        }
        denial.or(failure)
    }
}

impl CachedAnswer {
    /// `None` if there was no response.
    fn of(result: Result<Lookup, NetError>) -> Option<Self> {
        let (answer, ttl) = match result {
            Ok(lookup) => {
                let records = lookup.answers().to_vec();
                let ttl = records.iter().map(|record| record.ttl).min().unwrap_or_default();
                (Answer { records, ..Answer::default() }, seconds(ttl).min(TTL_MAX))
            }
            Err(NetError::Dns(DnsError::NoRecordsFound(none))) => {
                let authority = none.soa.map(|soa| (*soa).into_record_of_rdata());
                let answer = Answer { code: none.response_code, authority, ..Answer::default() };
                (answer, seconds(none.negative_ttl.unwrap_or_default()).min(NEGATIVE_TTL_MAX))
            }
            Err(
                NetError::Timeout
                | NetError::NoConnections
                | NetError::Busy
                | NetError::ConnectionClosed
                | NetError::Io(_),
            ) => return None,
            Err(_) => (Answer::server_failure(), FAILURE_TTL),
        };
        let records = answer.records.iter().chain(&answer.authority);
        let bytes = records.map(|record| size_of::<Record>() + record.to_bytes().map_or(0, |bytes| bytes.len()));
        let bytes = u32::try_from(ENTRY_BYTES + bytes.sum::<usize>()).unwrap_or(u32::MAX);
        Some(Self { answer: Arc::new(answer), at: Instant::now(), ttl, bytes })
    }
}

fn seconds(count: u32) -> Duration {
    Duration::from_secs(count.into())
}

/// The servers in a resolver configuration. As on some BSDs, one may have a port: `nameserver 127.0.0.1:5353`.
fn name_servers(text: &str) -> Vec<SocketAddr> {
    let server = |line: &str| {
        let (key, server) = line.trim().split_once(char::is_whitespace)?;
        let server = server.split_whitespace().next().filter(|_| key == "nameserver")?;
        let found = server.parse().map(|ip: IpAddr| SocketAddr::new(ip, PORT)).or_else(|_| server.parse());
        found.inspect_err(|_| warn!(server, "ignoring a nameserver entry that is not an IP address")).ok()
    };
    text.lines().filter_map(server).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resolver_file_names_servers_and_some_of_them_ports() {
        let text = "# nameserver 9.9.9.9\nsearch example.org\n nameserver\t192.0.2.1 # first\nnameserver ::1\n\
                    nameserver 127.0.0.1:5353\nnameserver what\noptions ndots:1\n";
        let expected = ["192.0.2.1:53", "[::1]:53", "127.0.0.1:5353"].map(|server| server.parse().unwrap());
        assert_eq!(name_servers(text), expected);
    }
}
