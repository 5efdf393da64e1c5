//! Clients of all members, which record their requests and the responses.

use std::{
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use eventually::eventually;
use linearizability::{
    EtcdRequest, History, Kv, Message, Precondition, Range, Recorder, Request, Response, WatchOptions, WriteOp,
};
use proto::etcdserverpb::{
    WatchProgressRequest, WatchRequest, kv_client::KvClient, watch_client::WatchClient, watch_request::RequestUnion,
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::{sync::mpsc, task::JoinHandle, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, transport::Channel};

use crate::test_cluster::{POLL_INTERVAL, TestCluster};

/// How soon after a fault writes must succeed again, on an idle machine.
const WRITING_AGAIN: Duration = Duration::from_secs(3);

/// Number of runnable tasks per processor, at least one.
pub fn busyness() -> f64 {
    let load = std::fs::read_to_string("/proc/loadavg").unwrap();
    let load: f64 = load.split(' ').next().unwrap().parse().unwrap();
    (load / std::thread::available_parallelism().unwrap().get() as f64).max(1.0)
}

/// Timeouts of a request, and of a probe.
const ANSWER: Duration = Duration::from_secs(2);
const PROBE: Duration = Duration::from_millis(250);

/// How often a watcher requests progress.
const PROGRESS: Duration = Duration::from_millis(150);

/// Timeout for the events of a watch on the past.
const OLD_WATCH: Duration = Duration::from_millis(700);

const KEYS: usize = 12;
const WRITERS: usize = 4;
const READERS: usize = 2;

/// Revisions that a compaction keeps.
const KEPT: i64 = 100;

/// Shared by all clients.
#[derive(Clone)]
struct Store {
    channels: Vec<Channel>,
    recorder: Recorder,
    is_over: Arc<AtomicBool>,
    written: Arc<AtomicUsize>,
    newest: Arc<AtomicI64>,
    compacted: Arc<AtomicI64>,
}

pub struct Load {
    store: Store,
    clients: Vec<JoinHandle<()>>,
    /// Progress of the clients that watch everything from the first revision on.
    followers: Vec<(JoinHandle<()>, Arc<AtomicI64>)>,
}

impl Load {
    /// Starts the clients on an empty store.
    pub async fn start(cluster: &TestCluster, seed: u64) -> Load {
        println!("SEED={seed}");
        let store = Store {
            channels: (1..=3).map(|number| cluster.channel(number)).collect(),
            recorder: Recorder::at_revision(1),
            is_over: Arc::default(),
            written: Arc::default(),
            newest: Arc::new(AtomicI64::new(1)),
            compacted: Arc::default(),
        };
        let mut rng = StdRng::seed_from_u64(seed);
        let mut load = Load { store: store.clone(), clients: Vec::new(), followers: Vec::new() };
        let mut client = |work: fn(Client) -> WorkOf, client: usize| {
            let rng = StdRng::seed_from_u64(rng.random());
            tokio::spawn(work(Client { id: client, store: store.clone(), rng }))
        };
        for id in 0..WRITERS {
            load.clients.push(client(|client| Box::pin(client.write()), id));
        }
        for id in WRITERS..WRITERS + READERS {
            load.clients.push(client(|client| Box::pin(client.read()), id));
        }
        load.clients.push(client(|client| Box::pin(client.compact()), 10));
        for id in 11..13 {
            load.clients.push(client(|client| Box::pin(client.watch_old()), id));
        }
        for id in 0..3 {
            let heard = Arc::new(AtomicI64::new(1));
            let client = Client { id: 20 + id, store: load.store.clone(), rng: StdRng::seed_from_u64(seed) };
            load.followers.push((tokio::spawn(client.follow(id, heard.clone())), heard));
        }
        load.writing_again("at the start").await;
        load
    }

    pub fn acknowledged(&self) -> usize {
        self.store.written.load(Ordering::SeqCst)
    }

    /// Waits until `count` more writes were acknowledged.
    pub async fn more(&self, count: usize) {
        let goal = self.acknowledged() + count;
        eventually(&format!("{count} more writes are acknowledged"), async || self.acknowledged() >= goal).await;
    }

    /// Waits until a write that starts now is acknowledged, at most as long as recovery from a fault may take.
    pub async fn writing_again(&self, when: &str) {
        let began = std::time::Instant::now();
        let members = 0..self.store.channels.len();
        let probes = members.map(|member| {
            let rng = StdRng::seed_from_u64(member as u64);
            let mut client = Client { id: 40 + member, store: self.store.clone(), rng };
            Box::pin(async move {
                for number in 0.. {
                    let value = format!("{}.{number}.{}", client.id, client.store.recorder.now());
                    let put = WriteOp::Put { key: "probe".to_owned(), value };
                    let put = Request::Write { precondition: None, ops: vec![put] };
                    // A short timeout, since this does not test whether a lost member recovers.
                    if let Response::Wrote { .. } = client.ask_within(PROBE.mul_f64(busyness()), member, put).await {
                        return;
                    }
                }
            })
        });
        let within = WRITING_AGAIN.mul_f64(busyness());
        let written = timeout(within, futures::future::select_all(probes)).await.is_ok();
        assert!(written, "{when}: no write was acknowledged within {within:?}");
        println!("{when}: writing again after {:?}", began.elapsed());
    }

    /// Stops all clients once the watchers have received everything, then reads all data from every member.
    pub async fn finish(self) -> History {
        self.store.is_over.store(true, Ordering::SeqCst);
        for client in self.clients {
            client.await.unwrap();
        }
        let mut last = Client { id: 30, store: self.store.clone(), rng: StdRng::seed_from_u64(0) };
        for member in 0..self.store.channels.len() {
            let all = Request::Get { range: Range::all(), revision: 0, serializable: false };
            let found = last.ask(member, all).await;
            assert!(matches!(found, Response::Got { .. }), "member {member} cannot be read: {found:?}");
        }
        let newest = self.store.newest.load(Ordering::SeqCst);
        for (follower, heard) in self.followers {
            eventually("each watcher has the newest revision", async || heard.load(Ordering::SeqCst) >= newest).await;
            follower.abort();
        }
        self.store.recorder.history()
    }
}

type WorkOf = std::pin::Pin<Box<dyn Future<Output = ()> + Send>>;

struct Client {
    id: usize,
    store: Store,
    rng: StdRng,
}

impl Client {
    fn is_over(&self) -> bool {
        self.store.is_over.load(Ordering::SeqCst)
    }

    fn key(&mut self) -> String {
        format!("k{:02}", self.rng.random_range(0..KEYS))
    }

    fn member(&mut self) -> usize {
        self.rng.random_range(0..self.store.channels.len())
    }

    fn saw(&self, revision: i64) {
        self.store.newest.fetch_max(revision, Ordering::SeqCst);
    }

    /// Sends a request to a member and records the outcome.
    async fn ask(&mut self, member: usize, request: Request) -> Response {
        self.ask_within(ANSWER, member, request).await
    }

    async fn ask_within(&mut self, patience: Duration, member: usize, request: Request) -> Response {
        let mut kv = KvClient::new(self.store.channels[member].clone());
        let ticket = self.store.recorder.invoke(self.id, request.clone());
        let asked = async {
            Ok::<Response, Status>(match request.to_etcd() {
                EtcdRequest::Range(range) => Response::from(kv.range(range).await?.get_ref()),
                EtcdRequest::Put(put) => Response::from(kv.put(put).await?.get_ref()),
                EtcdRequest::Delete(delete) => Response::from(kv.delete_range(delete).await?.get_ref()),
                EtcdRequest::Txn(txn) => Response::from(kv.txn(txn).await?.get_ref()),
                EtcdRequest::Compact(compaction) => Response::from(kv.compact(compaction).await?.get_ref()),
            })
        };
        let response = match timeout(patience, asked).await {
            Ok(Ok(response)) => response,
            Ok(Err(refused)) => Response::from_error(refused.message()),
            Err(_) => Response::Unknown,
        };
        if let Response::Got { revision, .. } | Response::Wrote { revision } = response {
            self.saw(revision);
        }
        self.store.recorder.complete(ticket, response.clone());
        if response == Response::Unknown {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        response
    }

    async fn write(mut self) {
        let mut known: Option<Kv> = None;
        for number in 0.. {
            if self.is_over() {
                return;
            }
            let value = format!("{}.{number}", self.id);
            let (member, key) = (self.member(), self.key());
            let put = |key: String| WriteOp::Put { key, value: value.clone() };
            let request = match self.rng.random_range(0..10) {
                0 => Request::Write { precondition: None, ops: vec![WriteOp::Delete(Range::one(key))] },
                1 => {
                    let end = Some(format!("k{:02}", self.rng.random_range(0..KEYS)));
                    Request::Write { precondition: None, ops: vec![WriteOp::Delete(Range { key, end })] }
                }
                2 => Request::Write {
                    precondition: None,
                    ops: ["a", "b", "c"].map(|part| put(format!("{key}{part}"))).to_vec(),
                },
                3..=6 => {
                    let guard = known.take().map_or(Precondition { key, mod_revision: 0 }, |kv| Precondition {
                        key: kv.key,
                        mod_revision: kv.mod_revision,
                    });
                    Request::Write { ops: vec![put(guard.key.clone())], precondition: Some(guard) }
                }
                _ => Request::Write { precondition: None, ops: vec![put(key)] },
            };
            match self.ask(member, request).await {
                Response::Wrote { .. } => {
                    self.store.written.fetch_add(1, Ordering::SeqCst);
                }
                Response::PreconditionFailed { current, .. } => known = current,
                _ => {}
            }
        }
    }

    async fn read(mut self) {
        while !self.is_over() {
            let (member, key) = (self.member(), self.key());
            let (newest, compacted) =
                (self.store.newest.load(Ordering::SeqCst), self.store.compacted.load(Ordering::SeqCst));
            let request = match self.rng.random_range(0..8) {
                0 => Request::Get { range: Range::all(), revision: 0, serializable: false },
                1 => Request::Get { range: Range::all(), revision: 0, serializable: true },
                2 => {
                    let revision = self.rng.random_range((compacted - 20).max(1)..=newest + 1);
                    Request::Get { range: Range::all(), revision, serializable: false }
                }
                _ => Request::Get { range: Range::one(key), revision: 0, serializable: false },
            };
            self.ask(member, request).await;
        }
    }

    async fn compact(mut self) {
        while !self.is_over() {
            tokio::time::sleep(Duration::from_millis(200)).await;
            let revision = self.store.newest.load(Ordering::SeqCst) - KEPT;
            if revision > 1 {
                let member = self.member();
                if let Response::Compacted { .. } = self.ask(member, Request::Compact { revision }).await {
                    self.store.compacted.fetch_max(revision, Ordering::SeqCst);
                }
            }
        }
    }

    /// Watches everything. Continues at the next member when one is lost.
    async fn follow(mut self, first: usize, heard: Arc<AtomicI64>) {
        for member in (0..self.store.channels.len()).cycle().skip(first) {
            let next = heard.load(Ordering::SeqCst) + 1;
            let reached = heard.clone();
            let note = move |revision| {
                reached.fetch_max(revision, Ordering::SeqCst);
            };
            if let Some(compacted) = self.listen(member, WatchOptions::all(next), &note).await {
                // The revision is compacted: continue with the oldest available one.
                heard.fetch_max(compacted - 1, Ordering::SeqCst);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Watches parts of the history with all watch options.
    async fn watch_old(mut self) {
        while !self.is_over() {
            let member = self.member();
            let (newest, compacted) =
                (self.store.newest.load(Ordering::SeqCst), self.store.compacted.load(Ordering::SeqCst));
            let range = match self.rng.random_range(0..3) {
                0 => Range::one(self.key()),
                1 => Range { key: self.key(), end: Some("k99".to_owned()) },
                _ => Range::all(),
            };
            let start = match self.rng.random_range(0..4) {
                0 => 0,
                1 => newest + self.rng.random_range(0..20),
                _ => self.rng.random_range((compacted - 20).max(1)..=newest),
            };
            let interest = WatchOptions {
                range,
                start,
                previous: self.rng.random_range(0..2) == 0,
                puts: self.rng.random_range(0..4) > 0,
                deletes: self.rng.random_range(0..4) > 0,
                progress: self.rng.random_range(0..2) == 0,
            };
            let _ = timeout(OLD_WATCH, self.listen(member, interest, &|_| {})).await;
        }
    }

    /// Watches until the stream ends. Returns the compacted revision if that was the reason.
    async fn listen(
        &mut self,
        member: usize,
        interest: WatchOptions,
        heard: &(dyn Fn(i64) + Send + Sync),
    ) -> Option<i64> {
        let (requests, queue) = mpsc::channel(4);
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(interest.to_etcd())) };
        requests.send(create).await.ok()?;
        let ticket = self.store.recorder.watch(self.id, interest);
        let mut watch = WatchClient::new(self.store.channels[member].clone());
        let mut stream = timeout(ANSWER, watch.watch(ReceiverStream::new(queue))).await.ok()?.ok()?.into_inner();
        let mut silent = false;
        loop {
            let message = match timeout(PROGRESS, stream.message()).await {
                Ok(message) => Message::from(&message.ok()??),
                // Gives up on a member that does not answer in time.
                Err(_) if silent => match timeout(ANSWER, stream.message()).await {
                    Ok(message) => Message::from(&message.ok()??),
                    Err(_) => return None,
                },
                Err(_) => {
                    let ask = RequestUnion::ProgressRequest(WatchProgressRequest {});
                    requests.try_send(WatchRequest { request_union: Some(ask) }).ok()?;
                    silent = true;
                    continue;
                }
            };
            silent = false;
            self.store.recorder.message(ticket, message.clone());
            match message {
                Message::Events { events, more: false } => {
                    let last = events.last().map_or(0, |event| event.revision());
                    self.saw(last);
                    heard(last);
                }
                Message::Progress { revision } => heard(revision),
                Message::Canceled { compacted } => return Some(compacted),
                _ => {}
            }
        }
    }
}
