//! Collects and saves the traffic of this node's gateway proxies, and serves it as `forestay.node.v1.Traffic`.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use files::{Durability, file_tree::UntrustedFile};
use jiff::Timestamp;
use kubelet_history::{
    traffic::{TrafficHistory, key, reports},
    usage::SAMPLE_SECONDS,
};
use kubelet_host::tasks;
use parking_lot::Mutex;
use process_runtime::shutdown::Shutdown;
use prost::Message as _;
use proto::forestay::node::v1::{ListTrafficRequest, ListTrafficResponse, traffic_server::Traffic};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout},
};
use tonic::{Request, Response, Status};
use tracing::warn;

use super::{NodeService, StreamKind, history::blocking};
use crate::options::GatewayTraffic;

const FILE: &str = "traffic-history";
const FILE_BYTES_MAX: u64 = 32 << 20;
const SAVE_INTERVAL: Duration = Duration::from_mins(10);
/// After this time, a request is answered without the newest records.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

pub struct TrafficCollector {
    path: PathBuf,
    proxies: GatewayTraffic,
    history: Mutex<TrafficHistory>,
    is_unsaved: AtomicBool,
    wanted: Notify,
    /// When the last finished collection began.
    collected: watch::Sender<Instant>,
}

impl TrafficCollector {
    pub fn new(root_dir: &Path, proxies: GatewayTraffic) -> Arc<Self> {
        Arc::new(Self {
            path: root_dir.join(FILE),
            proxies,
            history: Mutex::default(),
            is_unsaved: AtomicBool::new(false),
            wanted: Notify::new(),
            collected: watch::Sender::new(Instant::now()),
        })
    }

    pub async fn run(self: Arc<Self>, shutdown: Shutdown) {
        let this = self.clone();
        if let Ok(Err(error)) = tasks::blocking(move || this.load()).await
            && error.kind() != io::ErrorKind::NotFound
        {
            warn!(%error, "cannot read the traffic history; starting a new one");
        }
        tokio::select! {
            () = shutdown.triggered() => {}
            () = self.keep_collecting() => {}
        }
        self.save().await;
    }

    fn load(&self) -> io::Result<()> {
        let content = UntrustedFile::at(&self.path)?.read(FILE_BYTES_MAX)?;
        *self.history.lock() = TrafficHistory::decode(content.as_slice())?;
        Ok(())
    }

    /// Only this task takes records from the proxies, so that a canceled request loses none.
    async fn keep_collecting(self: &Arc<Self>) {
        let (mut saved, step) = (Instant::now(), u64::from(SAMPLE_SECONDS));
        loop {
            let pause = Duration::from_secs(step - Timestamp::now().as_second().unsigned_abs() % step);
            let _ = timeout(pause, self.wanted.notified()).await;
            let began = Instant::now();
            for reply in (self.proxies)(None).await {
                if !reply.is_empty() {
                    let (this, now) = (self.clone(), Timestamp::now().as_second());
                    self.is_unsaved.store(true, Relaxed);
                    let _ = tasks::blocking(move || this.history.lock().record(reports(&reply), now)).await;
                }
            }
            self.collected.send_replace(began);
            if saved.elapsed() >= SAVE_INTERVAL {
                self.save().await;
                saved = began;
            }
        }
    }

    async fn save(self: &Arc<Self>) {
        let this = self.clone();
        let write = move || {
            let content = this.history.lock().encode_to_vec();
            files::write(&this.path, content, 0o600, Durability::Intact)
        };
        if self.is_unsaved.swap(false, Relaxed)
            && let Ok(Err(error)) = tasks::blocking(write).await
        {
            warn!(%error, "cannot save the traffic history");
        }
    }

    async fn refresh(&self) {
        let (asked, mut collected) = (Instant::now(), self.collected.subscribe());
        self.wanted.notify_one();
        drop(timeout(REFRESH_TIMEOUT, collected.wait_for(|began| *began >= asked)).await);
    }
}

pub(super) struct TrafficService {
    pub node: NodeService,
    pub collector: Arc<TrafficCollector>,
}

#[tonic::async_trait]
impl Traffic for TrafficService {
    async fn list_traffic(
        &self,
        request: Request<ListTrafficRequest>,
    ) -> Result<Response<ListTrafficResponse>, Status> {
        self.node.authorize(request.extensions())?;
        let (request, collector) = (request.into_inner(), self.collector.clone());
        let replies = if request.check {
            // A check holds a connection to each proxy for as long as the backend takes.
            let _permit = self.node.streams.acquire(&request.namespace, StreamKind::Log)?;
            let checking = (collector.proxies)(Some(key(&request.kind, &request.namespace, &request.name)));
            tokio::join!(checking, collector.refresh()).0
        } else {
            collector.refresh().await;
            Vec::new()
        };
        let found = blocking(move || {
            let (mut history, now) = (collector.history.lock(), Timestamp::now());
            let mut found = history.list(&request, now.as_second());
            for checked in replies.iter().filter_map(|reply| reports(reply).next()) {
                collector.is_unsaved.fetch_or(history.confirm(&checked, now.as_millisecond()), Relaxed);
                // The API server merges the entries of one route.
                found.routes.push(checked);
            }
            found
        })
        .await?;
        Ok(Response::new(found))
    }
}
