//! A host runs one component. Faults are states of a host, which act on the requests and watches of its process.

use std::{sync::Arc, time::Duration};

use futures::{FutureExt, StreamExt, future::BoxFuture, stream::BoxStream};
use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use process_runtime::{clock::Clock, shutdown::Shutdown};
use tokio::time::sleep;
use tonic::Status;

use super::{faults::Fault, recorder::Recorder, system::elapsed};

/// A connection fails when its packets are not acknowledged for this long, as those of the product do.
const UNACKNOWLEDGED_TIMEOUT: Duration = Duration::from_secs(4);

pub struct Host {
    pub name: String,
    pub recorder: Arc<Recorder>,
    pub state: Mutex<HostState>,
}

#[derive(Default)]
pub struct HostState {
    /// Triggered when the present process crashes.
    pub crashed: Shutdown,
    /// Triggered to break the open watches.
    pub watches: Shutdown,
    /// No packet passes before this time.
    pub cut_until: Duration,
    /// Before this time watch events are late by `lag`.
    pub stale_until: Duration,
    pub lag: Duration,
    pub clock_skew_seconds: i64,
    /// A fault that strikes a write, after so many others.
    pub armed: Option<(Fault, u32)>,
}

/// A process on a host, from its start to its crash.
#[derive(Clone)]
pub struct Process {
    pub host: Arc<Host>,
    pub crashed: Shutdown,
}

impl Clock for Host {
    fn now(&self) -> Timestamp {
        Timestamp::now() + SignedDuration::from_secs(self.state.lock().clock_skew_seconds)
    }
}

impl Host {
    pub fn new(name: &str, recorder: &Arc<Recorder>) -> Arc<Self> {
        Arc::new(Self { name: name.to_owned(), recorder: recorder.clone(), state: Mutex::default() })
    }

    pub fn start_process(self: &Arc<Self>) -> Process {
        let crashed = Shutdown::new();
        self.state.lock().crashed = crashed.clone();
        Process { host: self.clone(), crashed }
    }

    pub fn cut_off(&self, duration: Duration) {
        self.recorder.note(format!("{} is cut off for {duration:?}", self.name));
        self.state.lock().cut_until = elapsed() + duration;
    }

    pub fn is_cut_off(&self) -> bool {
        self.state.lock().cut_until > elapsed()
    }

    pub fn delay_watches(&self, lag: Duration, duration: Duration) {
        self.recorder.note(format!("{} gets events {lag:?} late for {duration:?}", self.name));
        let mut state = self.state.lock();
        (state.lag, state.stale_until) = (lag, elapsed() + duration);
    }

    /// Events that are under way are lost.
    pub fn break_watches(&self) {
        std::mem::take(&mut self.state.lock().watches).trigger();
    }

    pub fn heal(&self) {
        let mut state = self.state.lock();
        *state = HostState { crashed: state.crashed.clone(), watches: state.watches.clone(), ..HostState::default() };
    }

    pub fn fired(&self, fault: Fault) {
        self.recorder.fired(fault, &self.name);
    }

    fn fault_of_write(&self) -> Option<Fault> {
        let mut state = self.state.lock();
        let (fault, others) = state.armed.take()?;
        state.armed = others.checked_sub(1).map(|others| (fault, others));
        (others == 0).then_some(fault)
    }

    /// When an event arrives that is sent now.
    fn arrival_of_event(&self) -> Duration {
        let (state, now) = (self.state.lock(), elapsed());
        if state.stale_until > now {
            self.fired(Fault::StaleWatch);
            return now + state.lag;
        }
        if rand::random_ratio(1, 8) { now + milliseconds(1, 30) } else { now }
    }
}

impl Process {
    /// Passes one message from or to this process. A crashed one neither sends nor receives: the call never returns.
    pub async fn transmit(&self) -> Result<(), Status> {
        let cut = self.host.state.lock().cut_until.saturating_sub(elapsed());
        if !cut.is_zero() {
            sleep(cut.min(UNACKNOWLEDGED_TIMEOUT)).await;
        }
        if self.crashed.is_triggered() {
            return std::future::pending().await;
        }
        if cut > UNACKNOWLEDGED_TIMEOUT { Err(broken()) } else { Ok(()) }
    }

    /// A request that no armed fault strikes.
    pub async fn request<T>(&self, serve: BoxFuture<'_, Result<T, Status>>) -> Result<T, Status> {
        self.transmit().await?;
        sleep(milliseconds(1, 4)).await;
        let answer = serve.await;
        self.transmit().await?;
        answer
    }

    /// A write. Once sent it is served, whatever becomes of its sender.
    pub async fn write<T: Send + 'static>(&self, serve: BoxFuture<'static, Result<T, Status>>) -> Result<T, Status> {
        self.transmit().await?;
        let fault = self.host.fault_of_write().inspect(|fault| self.host.fired(*fault));
        let mut delay = milliseconds(1, 10);
        match fault {
            Some(Fault::CrashBeforeWrite) => {
                self.crashed.trigger();
                return std::future::pending().await;
            }
            Some(Fault::LateWrite) => {
                delay = milliseconds(5_000, 12_000);
                self.host.cut_off(delay);
            }
            // What loses an answer often holds up the watches too.
            Some(Fault::LostAnswer) if rand::random() => {
                self.host.delay_watches(milliseconds(100, 3_000), Duration::from_secs(1));
            }
            _ => {}
        }
        let served = tokio::spawn(sleep(delay).then(move |()| serve).boxed());
        self.transmit().await?;
        let answer = served.await.map_err(|_| broken())?;
        match fault {
            Some(Fault::CrashAfterWrite | Fault::ApiServerCrash) => self.crashed.trigger(),
            Some(Fault::LostAnswer) => return Err(broken()),
            _ if rand::random_ratio(1, 4) => sleep(milliseconds(1, 10)).await,
            _ => {}
        }
        self.transmit().await?;
        answer
    }

    /// Carries the messages of a watch to this process: in order, but late, and until the watch breaks.
    pub fn receive<T: Send + 'static>(
        &self,
        mut sent: BoxStream<'static, Result<T, Status>>,
    ) -> BoxStream<'static, Result<T, Status>> {
        // Bounded by the events of one lag.
        let (sender, under_way) = futures::channel::mpsc::unbounded();
        let (host, crashed) = (self.host.clone(), self.crashed.clone());
        tokio::spawn(async move {
            while let Some(message) = sent.next().await {
                if crashed.is_triggered() || sender.unbounded_send((host.arrival_of_event(), message)).is_err() {
                    return;
                }
            }
        });
        let process = self.clone();
        let arrived = under_way.then(move |(arrival, message)| process.clone().deliver(arrival, message));
        let watches = self.host.state.lock().watches.clone();
        break_at(arrived.boxed(), watches)
    }

    async fn deliver<T>(self, arrival: Duration, message: Result<T, Status>) -> Result<T, Status> {
        if arrival > elapsed() {
            sleep(arrival - elapsed()).await;
        }
        self.transmit().await?;
        message
    }
}

/// Ends a stream with a failure of its connection.
pub fn break_at<T: 'static>(
    stream: BoxStream<'static, Result<T, Status>>,
    signal: Shutdown,
) -> BoxStream<'static, Result<T, Status>> {
    process_runtime::long_running::until_shutdown(stream, signal, || Err(broken())).boxed()
}

/// The failure of a connection.
pub fn broken() -> Status {
    let mut status = Status::unavailable("the connection failed");
    status.set_source(Arc::new(std::io::Error::from(std::io::ErrorKind::ConnectionReset)));
    status
}

pub fn milliseconds(min: u32, max: u32) -> Duration {
    Duration::from_millis(rand::random_range(min..=max).into())
}
