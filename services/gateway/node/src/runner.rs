//! Keeps the proxy of one Gateway running and up to date.
//!
//! The runner and the proxy both hold the listening sockets. While either restarts, new connections are served or queued.

use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, SocketAddr, TcpListener},
    path::PathBuf,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use api_client::{
    Backoff,
    events::{EventRecord, Recorder, WARNING},
};
use gateway_proxy::{Control, Socket};
use gateway_table::VersionedTable;
use process_runtime::tick;
use proto::k8s::core::v1::ObjectReference;
use proxy::gateways::{Proxies, Proxy};
use socket2::{Domain, Type};
use tokio::{
    sync::watch,
    time::{sleep_until, timeout},
};
use tracing::warn;

use crate::{directory::Directory, instance::Instance, traffic};

/// How often the proxy is probed and its logs are rotated.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The node's Service rules wait for the adoption.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(25);
/// How long the connections of a deleted Gateway may continue.
const STOP_GRACE: Duration = Duration::from_secs(30);
/// With two IP families, this stays within the descriptors that one control message can carry.
const PORTS_MAX: usize = 125;
const OUT_OF_MEMORY: &str = "the process ran out of memory; raise the gateway-memory-limit setting";

#[derive(Clone)]
pub struct Options {
    pub node_name: String,
    /// The parent of the Gateways' directories.
    pub directory: PathBuf,
    /// The node-local addresses on which proxies listen, one for each IP family.
    pub addresses: Vec<IpAddr>,
    pub memory_bytes_max: u64,
    pub gateways_max: usize,
    pub recorder: Recorder,
}

/// The table that a proxy should serve, with the updates that led to it.
#[derive(Default)]
pub struct Desired {
    pub table: VersionedTable,
    pub is_removed: bool,
}

struct Process {
    instance: Instance,
    control: Control,
    /// The version of [`Desired`] that it serves.
    version: u64,
    is_up_to_date: bool,
    has_sockets: bool,
}

impl Process {
    async fn update(&mut self, gateway: &str, desired: &watch::Receiver<Desired>, sockets: &[Socket]) -> Result<()> {
        let (updates, version) = {
            let desired = desired.borrow();
            (desired.table.since(self.version), desired.table.version())
        };
        for update in updates {
            for problem in self.control.apply(update).await? {
                warn!(gateway, problem, "the gateway proxy rejected part of its configuration");
            }
        }
        self.version = version;
        if !std::mem::replace(&mut self.has_sockets, true) {
            self.control.set_sockets(sockets).await?;
        }
        Ok(())
    }
}

pub struct Runner {
    options: Options,
    directory: Directory,
    proxies: watch::Sender<Proxies>,
    sockets: Vec<Socket>,
    process: Option<Process>,
    saved_routes: Option<String>,
}

impl Runner {
    pub fn new(options: Options, directory: Directory, proxies: watch::Sender<Proxies>) -> Self {
        Self { options, directory, proxies, sockets: Vec::new(), process: None, saved_routes: None }
    }

    /// Takes over the newest process that is serving, and drains the others.
    pub async fn adopt(&mut self) {
        for instance in Instance::list(&self.directory) {
            let connecting = async {
                let mut control = instance.connect().await?;
                anyhow::Ok((control.sockets().await?, control))
            };
            let connected = timeout(ADOPTION_TIMEOUT, connecting).await;
            match connected {
                Ok(Ok((sockets, control))) if self.process.is_none() && !sockets.is_empty() => {
                    // The proxy is not trusted to choose where the Service rules lead.
                    let is_ours =
                        |socket: &Socket| address(socket).is_some_and(|it| self.options.addresses.contains(&it.ip()));
                    self.sockets = sockets.into_iter().filter(is_ours).collect();
                    let is_up_to_date = instance.is_up_to_date(self.options.memory_bytes_max);
                    self.process = Some(Process { instance, control, version: 0, is_up_to_date, has_sockets: true });
                    self.publish(String::new());
                }
                Ok(_) if instance.was_oom_killed() => self.record_failure(OUT_OF_MEMORY),
                Ok(_) => instance.drain(),
                Err(_) => kill(&instance).await,
            }
        }
    }

    /// Runs until the sender of `desired` is dropped. The proxy keeps running unless its Gateway was removed.
    pub async fn run(mut self, mut desired: watch::Receiver<Desired>) {
        let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(10));
        while let Err(error) = self.serve(&mut desired, &mut backoff).await {
            let error = format!("{error:#}");
            warn!(gateway = self.directory.key(), error, "the gateway proxy failed; retrying");
            self.record_failure(&error);
            if desired.borrow().table.version() == 0 {
                // No process can start without a table, so connections must not queue.
                self.sockets.clear();
            }
            // A single crash is repaired faster than clients could move to another node.
            if self.process.is_none() && (backoff.failures() > 0 || self.sockets.is_empty()) {
                self.publish(error);
            }
            tokio::time::sleep(backoff.wait()).await;
        }
        if !desired.borrow().is_removed {
            return;
        }
        self.proxies.send_modify(|proxies| drop(proxies.remove(&self.directory.gateway.uid)));
        self.sockets.clear();
        if let Err(error) = remove(&self.directory, STOP_GRACE).await {
            warn!(gateway = self.directory.key(), error = format!("{error:#}"), "cannot remove a gateway proxy");
        }
    }

    async fn serve(&mut self, desired: &mut watch::Receiver<Desired>, backoff: &mut Backoff) -> Result<()> {
        let mut check_at = tick::deadline(CHECK_INTERVAL);
        while desired.has_changed().is_ok() {
            if desired.borrow_and_update().table.version() > 0 {
                self.reconcile(desired).await?;
            }
            tokio::select! {
                _ = desired.changed() => {}
                () = exited(self.process.as_mut()) => {
                    return Err(self.discard(anyhow!("the process exited; see its error.log")).await);
                }
                () = sleep_until(check_at) => {
                    self.check().await?;
                    backoff.reset();
                    check_at = tick::deadline(CHECK_INTERVAL);
                }
            }
        }
        Ok(())
    }

    /// An outdated process is updated first, so that it keeps serving if its successor cannot start.
    async fn reconcile(&mut self, desired: &watch::Receiver<Desired>) -> Result<()> {
        let routes = traffic::route_names(desired.borrow().table.table());
        if self.saved_routes.as_ref() != Some(&routes) {
            match traffic::save_route_names(&self.directory, &routes) {
                Ok(()) => self.saved_routes = Some(routes),
                Err(error) => warn!(%error, "cannot save the names of routes; new routes will have no traffic records"),
            }
        }
        let ports =
            desired.borrow().table.table().listeners.values().filter_map(|it| u16::try_from(it.port).ok()).collect();
        // Routes on the existing ports are updated even if this fails.
        let bound = self.bind(&ports).context("cannot open a listening socket");
        if let Some(process) = &mut self.process
            && let Err(error) = process.update(&self.directory.key(), desired, &self.sockets).await
        {
            return Err(self.discard(error.context("cannot configure the process")).await);
        }
        if !self.process.as_ref().is_some_and(|process| process.is_up_to_date) {
            let successor = self.start(desired).await.context("cannot start the process")?;
            if let Some(predecessor) = self.process.replace(successor) {
                predecessor.instance.drain();
            }
        }
        self.publish(bound.err().map(|error| format!("{error:#}")).unwrap_or_default());
        Ok(())
    }

    async fn start(&mut self, desired: &watch::Receiver<Desired>) -> Result<Process> {
        let instance = Instance::spawn(&self.directory, self.options.memory_bytes_max)?;
        let (gateway, sockets) = (self.directory.key(), &self.sockets);
        let starting = async {
            let control = instance.connect().await?;
            let mut process =
                Process { instance: instance.clone(), control, version: 0, is_up_to_date: true, has_sockets: false };
            process.update(&gateway, desired, sockets).await?;
            anyhow::Ok(process)
        };
        let started = starting.await;
        if started.is_err() {
            let was_oom_killed = instance.was_oom_killed();
            kill(&instance).await;
            ensure!(!was_oom_killed, OUT_OF_MEMORY);
        }
        started.map_err(|error| match self.directory.last_error() {
            Some(line) => anyhow!("{error:#} (last log line: {line})"),
            None => anyhow!("{error:#}; check --gateway-memory-limit"),
        })
    }

    fn bind(&mut self, ports: &BTreeSet<u16>) -> Result<()> {
        ensure!(ports.len() <= PORTS_MAX, "a Gateway can have at most {PORTS_MAX} ports");
        let key = |socket: &Socket| Some((socket.port, address(socket)?.ip()));
        let present: BTreeSet<_> = self.sockets.iter().filter_map(key).collect();
        let addresses = &self.options.addresses;
        let wanted: BTreeSet<_> = ports.iter().flat_map(|port| addresses.iter().map(|ip| (*port, *ip))).collect();
        if let Some(process) = &mut self.process {
            process.has_sockets &= present == wanted;
        }
        self.sockets.retain(|socket| ports.contains(&socket.port));
        for (port, ip) in &wanted - &present {
            self.sockets.push(Socket { port, listener: listen(SocketAddr::new(ip, 0))? });
        }
        Ok(())
    }

    async fn check(&mut self) -> Result<()> {
        // Without a table, no successor could start.
        if let Some(process) = self.process.as_mut().filter(|process| process.version > 0) {
            match process.control.sockets().await {
                // Another program has sent it SIGTERM, so it is draining.
                Ok(sockets) if sockets.is_empty() && !self.sockets.is_empty() => self.process = None,
                Ok(_) => {}
                Err(error) => return Err(self.discard(anyhow!("the process is not responding: {error}")).await),
            }
        }
        let directory = self.directory.clone();
        let tidy = move || {
            for instance in Instance::list(&directory) {
                instance.remove_if_exited();
            }
            if let Err(error) = directory.rotate_logs() {
                warn!(gateway = directory.key(), %error, "cannot rotate the logs of a gateway proxy");
            }
        };
        Ok(tokio::task::spawn_blocking(tidy).await?)
    }

    /// Kills the process that has failed with `error`.
    async fn discard(&mut self, error: anyhow::Error) -> anyhow::Error {
        let Some(process) = self.process.take() else { return error };
        let error = if process.instance.was_oom_killed() { anyhow!(OUT_OF_MEMORY) } else { error };
        kill(&process.instance).await;
        error
    }

    /// Records an event on the Gateway, because a quick restart leaves no trace in its status.
    fn record_failure(&self, cause: &str) {
        let gateway = self.directory.gateway.clone();
        self.options.recorder.record(EventRecord {
            regarding: ObjectReference {
                api_version: objects::gateway::API_VERSION.to_owned(),
                kind: "Gateway".to_owned(),
                namespace: gateway.namespace,
                name: gateway.name,
                uid: gateway.uid,
                ..ObjectReference::default()
            },
            r#type: WARNING.to_owned(),
            reason: "ProxyFailed".to_owned(),
            message: format!("Restarting the proxy on node {}: {cause}", self.options.node_name),
        });
    }

    fn publish(&self, error: String) {
        let sockets = self.sockets.iter().filter_map(|socket| Some((socket.port, address(socket)?))).collect();
        let proxy = Proxy { namespace: self.directory.gateway.namespace.clone(), sockets, error };
        self.proxies
            .send_if_modified(|all| all.insert(self.directory.gateway.uid.clone(), proxy.clone()) != Some(proxy));
    }
}

/// Stops all processes of a Gateway, and removes its directory.
pub async fn remove(directory: &Directory, grace: Duration) -> Result<()> {
    for instance in Instance::list(directory) {
        instance.stop(grace).await?;
    }
    files::file_tree::remove(&directory.path).with_context(|| format!("cannot remove {}", directory.path.display()))
}

async fn kill(instance: &Instance) {
    if let Err(error) = instance.stop(Duration::ZERO).await {
        warn!(%error, "cannot stop a gateway proxy");
    }
}

async fn exited(process: Option<&mut Process>) {
    match process {
        Some(process) => process.control.closed().await,
        None => std::future::pending().await,
    }
}

fn address(socket: &Socket) -> Option<SocketAddr> {
    socket.listener.local_addr().ok()
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = socket2::Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    // A route makes the address local; no interface has it.
    if address.is_ipv4() { socket.set_freebind_v4(true) } else { socket.set_freebind_v6(true) }?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(4096)?;
    Ok(socket.into())
}
