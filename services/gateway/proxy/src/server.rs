//! The main thread: starts the workers, executes commands, accepts connections and sweeps them.

use std::{
    fs::File,
    io,
    os::{
        fd::{AsFd, OwnedFd},
        unix::net::UnixListener,
    },
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};

use gateway_table::{Message as _, Update};
use parking_lot::{Mutex, RwLock};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::{
    net::{TcpListener, UnixStream},
    runtime::{self, Handle},
    signal::unix::{SignalKind, signal},
    sync::Notify,
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::{
    access_log::AccessLog,
    budget::{Budget, EXHAUSTED},
    capacity::{Capacity, resident_bytes},
    check::Checks,
    config::Compiler,
    connections::{Connection, Connections},
    control::{
        self, PROBLEMS_MAX, Socket,
        wire::{self, Command, Reply, Request},
    },
    error::Error,
    frontend,
    limits::{OWN_FILES, Options},
    liveness::Liveness,
    meter::Meters,
    metrics::{Metrics, Samples, escape},
    password_queue::PasswordQueue,
    pool::{self, Pool},
    rate_limit::RateLimiter,
    state::{Shared, Worker},
};

const SWEEP_INTERVAL: Duration = Duration::from_millis(500);
/// The wait while memory or file descriptors are exhausted, and between evictions.
const PAUSE: Duration = Duration::from_millis(10);
/// The node accepts no more in one reply. Further routes keep their records for a later one.
const REPORTS_MAX: usize = 2000;

struct Server {
    shared: Arc<Shared>,
    workers: Vec<(Arc<Worker>, Handle)>,
    compiler: Mutex<Compiler>,
    listening: tokio::sync::Mutex<Listening>,
    connections: Connections,
    checks: Checks,
    accepted: Notify,
    drain: Notify,
}

#[derive(Default)]
struct Listening {
    sockets: Arc<[Socket]>,
    tasks: JoinSet<()>,
}

/// Runs this process as a proxy until it is drained, by a command or by SIGTERM. Standard input is the listening control
/// socket, and standard output the access log. Must be called outside an async runtime.
///
/// # Errors
/// Returns an error if standard input is not such a socket, or if threads cannot be started.
pub fn run(options: Options) -> Result<(), Error> {
    let control = UnixListener::from(io::stdin().as_fd().try_clone_to_owned().map_err(Error::Start)?);
    if control.local_addr().is_err() || !socket2::SockRef::from(&control).is_listener().unwrap_or(false) {
        return Err(Error::NoControlSocket);
    }
    let log = File::from(io::stdout().as_fd().try_clone_to_owned().map_err(Error::Start)?);
    raise_file_limit().map_err(Error::Start)?;
    serve(options, control, log, async {
        match signal(SignalKind::terminate()) {
            Ok(mut signals) => signals.recv().await.unwrap_or_default(),
            Err(_) => std::future::pending().await,
        }
    })
}

pub fn raise_file_limit() -> io::Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    Ok(setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?)
}

/// Like [`run`], but leaves the process alone, and drains when `stop` completes.
///
/// # Errors
/// Returns an error if threads cannot be started.
pub fn serve(options: Options, control: UnixListener, log: File, stop: impl Future<Output = ()>) -> Result<(), Error> {
    let sockets_max = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX).saturating_sub(OWN_FILES);
    let budget = Budget::new(Capacity::new(options.memory_bytes_max).bytes(), sockets_max);
    let shared = Arc::new(Shared {
        options,
        budget,
        passwords: PasswordQueue::default(),
        rates: RateLimiter::default(),
        meters: Meters::default(),
        liveness: Liveness::default(),
        metrics: Metrics::default(),
        log: AccessLog::default(),
        is_draining: AtomicBool::new(false),
    });
    let logging = shared.clone();
    let logger = thread::Builder::new()
        .name("access-log".to_owned())
        .spawn(move || logging.log.write_to(log))
        .map_err(Error::Start)?;
    let result = thread::scope(|scope| {
        let new_runtime = || runtime::Builder::new_current_thread().max_blocking_threads(1).enable_all().build();
        let finished = CancellationToken::new();
        let _finish = finished.drop_guard_ref();
        let mut workers = Vec::new();
        for _ in 0..shared.options.workers.max(1) {
            let (runtime, finished) = (new_runtime()?, finished.clone());
            let pool = Pool::new(shared.options.pooled_per_worker_max());
            workers.push((
                Arc::new(Worker { shared: shared.clone(), config: RwLock::default(), pool }),
                runtime.handle().clone(),
            ));
            thread::Builder::new()
                .name("gateway-worker".to_owned())
                .spawn_scoped(scope, move || runtime.block_on(finished.cancelled()))?;
        }
        let server = Arc::new(Server {
            shared: shared.clone(),
            workers,
            compiler: Mutex::default(),
            listening: tokio::sync::Mutex::default(),
            connections: Connections::default(),
            checks: Checks::default(),
            accepted: Notify::new(),
            drain: Notify::new(),
        });
        new_runtime()?.block_on(server.run(control, stop))
    });
    shared.log.close();
    let _ = logger.join();
    result.map_err(Error::Start)
}

impl Server {
    async fn run(self: Arc<Self>, control: UnixListener, stop: impl Future<Output = ()>) -> io::Result<()> {
        control.set_nonblocking(true)?;
        tokio::spawn(self.clone().accept_supervisors(tokio::net::UnixListener::from_std(control)?));
        tokio::spawn(self.clone().sweep());
        tokio::select! {
            () = stop => self.stop_accepting().await,
            () = self.drain.notified() => {}
        }
        let drained = async {
            while !self.connections.open().is_empty() {
                sleep(10 * PAUSE).await;
            }
        };
        let _ = timeout(self.shared.options.timeouts.drain, drained).await;
        Ok(())
    }

    async fn accept_supervisors(self: Arc<Self>, control: tokio::net::UnixListener) {
        loop {
            match control.accept().await {
                Ok((stream, _)) => drop(tokio::spawn(self.clone().serve_supervisor(stream))),
                Err(_) => sleep(PAUSE).await,
            }
        }
    }

    async fn serve_supervisor(self: Arc<Self>, mut stream: UnixStream) -> io::Result<()> {
        loop {
            let (Request { command }, descriptors) = wire::receive(&mut stream, u32::MAX).await?;
            let is_drain = matches!(command, Some(Command::Drain(())));
            let sockets = match command {
                Some(Command::GetSockets(())) => self.listening.lock().await.sockets.clone(),
                _ => Arc::default(),
            };
            let (ports, attached) = control::split(&sockets);
            let reply = match self.clone().execute(command, descriptors).await {
                Ok(reply) => Reply { ports, ..reply },
                Err(error) => Reply { error: Some(error.to_string()), ..Reply::default() },
            };
            let sent = wire::send(&mut stream, &reply, &attached).await;
            // Only after the reply, because a proxy without connections exits at once.
            if is_drain {
                self.drain.notify_one();
            }
            sent?;
        }
    }

    async fn execute(self: Arc<Self>, command: Option<Command>, descriptors: Vec<OwnedFd>) -> io::Result<Reply> {
        let mut reply = Reply::default();
        match command.ok_or_else(|| io::Error::other("this version does not support the command"))? {
            Command::Apply(update) => reply.text = tokio::task::spawn_blocking(move || self.apply(*update)).await?,
            Command::Metrics(gateway) => {
                reply.text = tokio::task::spawn_blocking(move || self.metrics(&gateway)).await?
            }
            Command::TakeTraffic(()) => {
                reply.reports = tokio::task::spawn_blocking(move || self.take_traffic()).await?
            }
            Command::Check(route) => reply.reports = self.check(route).await.unwrap_or_default(),
            Command::SetSockets(ports) => self.listen(control::join(&ports, descriptors)?).await?,
            Command::GetSockets(()) => {}
            Command::Drain(()) => self.stop_accepting().await,
        }
        Ok(reply)
    }

    fn take_traffic(&self) -> Vec<u8> {
        let compiler = self.compiler.lock();
        // A random start keeps the first namespaces from filling every reply.
        let (routes, start) = (compiler.routes.iter(), rand::random_range(0..=compiler.routes.len()));
        let routes = routes.clone().skip(start).chain(routes.take(start));
        let reports = routes.filter_map(|(key, route)| route.metrics.traffic.take(key));
        reports.take(REPORTS_MAX).flat_map(|report| report.encode_length_delimited_to_vec()).collect()
    }

    async fn check(self: Arc<Self>, route: String) -> Option<Vec<u8>> {
        let (server, key) = (self.clone(), route.clone());
        let visits = tokio::task::spawn_blocking(move || server.compiler.lock().visits(&key)).await.ok()??;
        let report = self.checks.run(&route, visits, self.workers.first()?).await;
        // The sweep closes the backend connections that the check left in the pool.
        self.accepted.notify_one();
        Some(report)
    }

    fn apply(&self, update: Update) -> String {
        let mut compiler = self.compiler.lock();
        let problems = compiler.apply(update, &self.shared.options);
        self.publish(&compiler);
        if compiler.retry_postponed(&self.shared.options) {
            self.publish(&compiler);
        }
        let line = |problem: &String| problem[..problem.floor_char_boundary(1000)].replace('\n', " ") + "\n";
        problems.iter().take(PROBLEMS_MAX).map(line).collect()
    }

    fn publish(&self, compiler: &Compiler) {
        let config = Arc::new(compiler.config.clone());
        // The old table is freed after the locks are released.
        let swap = |(worker, _): &(Arc<Worker>, Handle)| std::mem::replace(&mut *worker.config.write(), config.clone());
        drop(self.workers.iter().map(swap).collect::<Vec<_>>());
    }

    fn metrics(&self, gateway: &str) -> String {
        let mut samples = Samples::new(gateway);
        self.shared.metrics.write(&mut samples);
        for route in self.compiler.lock().routes.values() {
            route.metrics.write(&mut samples);
        }
        samples.add("connections", "", self.connections.open().len());
        samples.add("buffer_reserved_bytes", "", self.shared.budget.used());
        samples.add("buffer_limit_bytes", "", self.shared.budget.capacity.load(Relaxed));
        samples.add("socket_queue_bytes", "", self.shared.budget.queued.load(Relaxed));
        for (namespace, bytes) in self.shared.budget.used_by_namespace() {
            samples.add("namespace_reserved_bytes", &format!(",namespace=\"{}\"", escape(&namespace)), bytes);
        }
        for (name, expiry) in self.compiler.lock().certificate_expiries() {
            samples.add("certificate_expiry_timestamp_seconds", &format!(",certificate=\"{}\"", escape(name)), expiry);
        }
        samples.add("access_log_dropped_total", "", self.shared.log.dropped.get());
        samples.text
    }

    async fn listen(self: Arc<Self>, sockets: Vec<Socket>) -> io::Result<()> {
        let mut listening = self.listening.lock().await;
        if self.shared.is_draining.load(Relaxed) {
            return Err(io::Error::other("the proxy is draining"));
        }
        let mut tasks = JoinSet::new();
        for Socket { port, listener } in &sockets {
            listener.set_nonblocking(true)?;
            // Accepted sockets inherit the options.
            pool::configure(&listener.into())?;
            tasks.spawn(self.clone().accept(TcpListener::from_std(listener.try_clone()?)?, *port));
        }
        std::mem::replace(&mut *listening, Listening { sockets: sockets.into(), tasks }).tasks.shutdown().await;
        Ok(())
    }

    async fn stop_accepting(&self) {
        let mut listening = self.listening.lock().await;
        std::mem::take(&mut *listening).tasks.shutdown().await;
        self.shared.is_draining.store(true, Relaxed);
    }

    async fn accept(self: Arc<Self>, listener: TcpListener, port: u16) {
        loop {
            let Ok((stream, peer)) = listener.accept().await.and_then(|(stream, peer)| Ok((stream.into_std()?, peer)))
            else {
                sleep(PAUSE).await;
                continue;
            };
            // Further clients wait in the kernel's backlog until an eviction has made room.
            let Shared { budget, meters, .. } = &*self.shared;
            while budget.is_below(EXHAUSTED) {
                budget.scarce.notify_one();
                sleep(PAUSE).await;
            }
            let connection = Connection::new(peer.ip().to_canonical(), budget, meters);
            self.connections.insert(&connection);
            self.accepted.notify_one();
            // Each connection holds a reference to its worker.
            if let Some((worker, runtime)) = self.workers.iter().min_by_key(|(worker, _)| Arc::strong_count(worker)) {
                runtime.spawn(frontend::serve(worker.clone(), connection, stream, port));
            }
        }
    }

    /// Sleeps while there are no connections.
    async fn sweep(self: Arc<Self>) {
        let Shared { options, budget, meters, metrics, is_draining, .. } = &*self.shared;
        let mut capacity = Capacity::new(options.memory_bytes_max);
        loop {
            let (started, queued) = (Instant::now(), meters.measure_queues());
            let shortfall = capacity.update(budget, resident_bytes(), queued);
            let evicted = self.connections.sweep(&options.timeouts, shortfall, is_draining.load(Relaxed));
            budget.remove_unused_accounts();
            if let Some((worker, _)) = self.workers.first() {
                self.shared.liveness.check(meters, &worker.config.read());
            }
            // With many connections, sweeps must leave time for accepting.
            let pause = (4 * started.elapsed()).clamp(PAUSE, SWEEP_INTERVAL);
            metrics.evictions.add(evicted as u64);
            let is_unused = budget.used() == 0;
            if self.workers.iter().map(|(worker, _)| worker.pool.sweep()).sum::<usize>() == 0 && is_unused {
                self.accepted.notified().await;
            }
            sleep(pause).await;
            let _ = timeout(SWEEP_INTERVAL.saturating_sub(pause), budget.scarce.notified()).await;
        }
    }
}
