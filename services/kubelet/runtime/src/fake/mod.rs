//! Fake container runtime for hollow nodes and tests.
//!
//! Containers "start" at once and run until they are stopped; those whose command is `true` or `false` exit at once.
//! Tests can make them exit and can simulate failures of the runtime.

mod script;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    net::IpAddr,
    path::Path,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream::BoxStream};
use parking_lot::Mutex;
use process_runtime::clock;
use tokio::{sync::broadcast, time::Instant};
use tokio_stream::wrappers::BroadcastStream;

use super::{
    Container, ContainerConfig, ContainerState, ContainerSummary, Error, Event, ExecResult, Image, LogOptions, Output,
    PodKey, PodState, RegistryCredentials, Resources, Runtime, Sandbox, SandboxConfig, Session, SessionControl, Stats,
    Streams, Version,
    labels::{container_name, sandbox_name},
    namespace::NetworkNamespace,
};
use script::Script;

/// If a receiver misses more events than this, it gets one [`Event::Resync`].
const EVENTS_MAX: usize = 1024;
/// The exit code of a container that could not be started.
const START_FAILED: u8 = 128;

/// A handle; clones share their state.
#[derive(Clone, Debug)]
pub struct Fake(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    fake: Mutex<FakeState>,
    events: broadcast::Sender<String>,
}

#[derive(Debug, Default)]
struct FakeState {
    pods: BTreeMap<String, (PodKey, PodState)>,
    /// Pod uids by container or sandbox id.
    owners: HashMap<String, String>,
    ids: HashMap<String, String>,
    follows_annotations: bool,
    /// Of the containers that do not just run on, by id.
    scripts: HashMap<String, Script>,
    missing_images: HashSet<String>,
    /// By id. All other images are present, too, but not listed.
    images: BTreeMap<String, Image>,
    stalled_images: HashSet<String>,
    stalls_sandboxes: bool,
    ignoring_stop_signal: HashSet<String>,
    drops_events: bool,
    is_hanging: bool,
    is_down: bool,
    failing_to_stop: HashSet<String>,
    /// By container name.
    usage: HashMap<String, Usage>,
    /// Calls to read a pod's state, and to stop a container.
    inspect_count: u64,
    stop_count: u64,
    panics: bool,
    /// Names of containers whose creation panics.
    panicking: HashSet<String>,
    last_id: u64,
}

/// The simulated use of a container: CPU time grows steadily.
#[derive(Debug)]
struct Usage {
    cpu_milli: u64,
    memory_bytes: u64,
    /// CPU time used before `since`.
    cpu_ns: u64,
    since: Instant,
}

impl Usage {
    fn stats(&self) -> Stats {
        let elapsed = u64::try_from(self.since.elapsed().as_millis()).unwrap_or(u64::MAX);
        // A thousandth of a core is a thousand nanoseconds in each millisecond.
        let used = elapsed.saturating_mul(self.cpu_milli * 1000);
        let cpu_ns = self.cpu_ns.saturating_add(used);
        Stats { cpu_ns, memory_bytes: self.memory_bytes, ..Default::default() }
    }
}

impl Default for Fake {
    fn default() -> Self {
        Self(Arc::new(Inner { fake: Mutex::default(), events: broadcast::Sender::new(EVENTS_MAX) }))
    }
}

impl Fake {
    pub fn new() -> Self {
        Self::default()
    }

    /// For clusters that test other programs: init containers end, no image runs as root, and annotations say the rest.
    pub fn scripted() -> Self {
        let fake = Self::default();
        fake.0.fake.lock().follows_annotations = true;
        fake
    }

    /// Whether a container answers no probe.
    pub fn hangs(&self, id: &str) -> bool {
        self.0.fake.lock().scripts.get(id) == Some(&Script::Hang)
    }

    fn end(&self, uid: &str, id: &str, code: u8) {
        self.0.fake.lock().end(uid, |container| container.id == id, code.into());
        self.send_event(uid);
    }

    /// Makes the newest attempt of a container exit. False if it is not running.
    pub fn exit(&self, uid: &str, container: &str, code: i32) -> bool {
        let ended = self.0.fake.lock().end(uid, |c| c.name == container, code);
        self.send_event(uid);
        ended
    }

    /// Makes an image unavailable: pulling it fails.
    pub fn remove_image(&self, name: &str) {
        self.0.fake.lock().missing_images.insert(name.to_owned());
    }

    /// Makes an image unavailable: pulling it never ends.
    pub fn stall_pull(&self, name: &str) {
        self.remove_image(name);
        self.0.fake.lock().stalled_images.insert(name.to_owned());
    }

    /// The start of a sandbox never ends.
    pub fn stall_sandboxes(&self) {
        self.0.fake.lock().stalls_sandboxes = true;
    }

    /// Adds an image to the list.
    pub fn put_image(&self, image: Image) {
        self.0.fake.lock().images.insert(image.id.clone(), image);
    }

    pub fn add_image(&self, name: &str) {
        self.0.fake.lock().missing_images.remove(name);
    }

    /// Containers of this name ignore the stop signal. They end only when they are killed.
    pub fn ignore_stop_signal(&self, container: &str) {
        self.0.fake.lock().ignoring_stop_signal.insert(container.to_owned());
    }

    /// Stops sending events.
    pub fn drop_events(&self) {
        self.0.fake.lock().drops_events = true;
    }

    /// Makes the runtime accept calls without answering, or ends that.
    pub fn hang(&self, is_hanging: bool) {
        self.0.fake.lock().is_hanging = is_hanging;
    }

    /// Makes the runtime refuse connections, or ends that.
    pub fn set_down(&self, is_down: bool) {
        self.0.fake.lock().is_down = is_down;
    }

    /// Makes stopping containers of this name fail.
    pub fn fail_to_stop(&self, container: &str) {
        self.0.fake.lock().failing_to_stop.insert(container.to_owned());
    }

    /// From now on containers of this name use so much; by default they use nothing.
    pub fn set_usage(&self, container: &str, cpu_milli: u64, memory_bytes: u64) {
        let mut fake = self.0.fake.lock();
        let cpu_ns = fake.usage.get(container).map_or(0, |usage| usage.stats().cpu_ns);
        let usage = Usage { cpu_milli, memory_bytes, cpu_ns, since: Instant::now() };
        fake.usage.insert(container.to_owned(), usage);
    }

    /// How many times a pod's state was read.
    pub fn inspect_count(&self) -> u64 {
        self.0.fake.lock().inspect_count
    }

    /// How many times a container was to be stopped.
    pub fn stop_count(&self) -> u64 {
        self.0.fake.lock().stop_count
    }

    fn check_available(&self) -> Result<(), Error> {
        match self.0.fake.lock().is_down {
            true => Err(Error::Unavailable("connection refused".into())),
            false => Ok(()),
        }
    }

    /// Restarts an exited container, as Docker may do by itself.
    pub fn restart_container(&self, uid: &str, id: &str) {
        if let Some((_, state)) = self.0.fake.lock().pods.get_mut(uid) {
            let restarted = state.containers.iter_mut().filter(|container| container.id == id);
            restarted.for_each(|container| container.state = ContainerState::Running);
        }
        self.send_event(uid);
    }

    /// The next call that reads a pod's state panics.
    pub fn panic_once(&self) {
        self.0.fake.lock().panics = true;
    }

    /// Makes the creation of containers of this name panic, or ends that.
    pub fn panic_at_creation(&self, container: &str, panics: bool) {
        let names = &mut self.0.fake.lock().panicking;
        match panics {
            true => names.insert(container.to_owned()),
            false => names.remove(container),
        };
    }

    /// Stops a pod's sandbox, as a reboot would.
    pub fn stop_sandbox(&self, uid: &str) {
        if let Some((_, state)) = self.0.fake.lock().pods.get_mut(uid) {
            state.sandboxes.iter_mut().for_each(|sandbox| sandbox.running = false);
        }
        self.send_event(uid);
    }

    pub fn state(&self, uid: &str) -> PodState {
        self.0.fake.lock().pods.get(uid).map(|(_, state)| state.clone()).unwrap_or_default()
    }

    fn send_event(&self, uid: &str) {
        if !self.0.fake.lock().drops_events {
            // Fails if nobody listens. Later subscribers list all pods first.
            let _ = self.0.events.send(uid.to_owned());
        }
    }
}

impl FakeState {
    fn id(&mut self, name: String, uid: &str) -> (String, bool) {
        if let Some(id) = self.ids.get(&name) {
            return (id.clone(), false);
        }
        self.last_id += 1;
        let id = format!("{:064x}", self.last_id);
        self.ids.insert(name, id.clone());
        self.owners.insert(id.clone(), uid.to_owned());
        (id, true)
    }

    fn container(&mut self, id: &str) -> Result<(&str, &mut Container), Error> {
        let gone = || Error::NotFound(format!("No such container: {id}"));
        let uid = self.owners.get(id).ok_or_else(gone)?;
        let (key, state) = self.pods.get_mut(uid).ok_or_else(gone)?;
        let container = state.containers.iter_mut().find(|container| container.id == id).ok_or_else(gone)?;
        Ok((&key.uid, container))
    }

    fn end(&mut self, uid: &str, which: impl Fn(&Container) -> bool, code: i32) -> bool {
        let Some((_, state)) = self.pods.get_mut(uid) else { return false };
        let running = state.containers.iter_mut().find(|container| container.is_running() && which(container));
        let Some(container) = running else { return false };
        container.state = ContainerState::Exited;
        container.exit_code = code;
        container.finished_at = Some(clock::now());
        true
    }
}

#[async_trait]
impl Runtime for Fake {
    async fn version(&self) -> Result<Version, Error> {
        Ok(Version { name: "fake".into(), version: "1.0".into(), has_strict_groups: Some(true), ..Default::default() })
    }

    async fn ping(&self) -> Result<(), Error> {
        self.check_available()?;
        let is_hanging = self.0.fake.lock().is_hanging;
        if is_hanging {
            return std::future::pending().await;
        }
        Ok(())
    }

    async fn pods(&self) -> Result<Vec<ContainerSummary>, Error> {
        self.check_available()?;
        let fake = self.0.fake.lock();
        let summaries = fake.pods.values().flat_map(|(pod, state)| {
            let of =
                move |id: &String, container: Option<&String>, attempt, running, ips: &[IpAddr]| ContainerSummary {
                    id: id.clone(),
                    pod: pod.clone(),
                    container: container.cloned(),
                    attempt,
                    running,
                    ips: ips.to_vec(),
                    host_ports: String::new(),
                };
            let sandboxes = state.sandboxes.iter().map(move |s| of(&s.id, None, s.attempt, s.running, &s.ips));
            let containers =
                state.containers.iter().map(move |c| of(&c.id, Some(&c.name), c.attempt, c.is_running(), &[]));
            sandboxes.chain(containers)
        });
        Ok(summaries.collect())
    }

    async fn pod(&self, uid: &str) -> Result<PodState, Error> {
        self.0.fake.lock().inspect_count += 1;
        self.check_available()?;
        let panics = std::mem::take(&mut self.0.fake.lock().panics);
        assert!(!panics, "panic_once was called");
        Ok(self.state(uid).newest_first())
    }

    async fn events(&self) -> Result<BoxStream<'static, Result<Event, Error>>, Error> {
        self.ping().await?;
        let events = BroadcastStream::new(self.0.events.subscribe());
        let event = |event: Result<String, _>| Ok(event.map_or(Event::Resync, |uid| Event::Pod { uid }));
        Ok(events.map(event).boxed())
    }

    async fn start_sandbox(&self, config: &SandboxConfig) -> Result<Sandbox, Error> {
        self.check_available()?;
        if self.0.fake.lock().stalls_sandboxes {
            return std::future::pending().await;
        }
        let sandbox = {
            let mut fake = self.0.fake.lock();
            // Else a test that forwards a port would reach the servers of its machine.
            let network_namespace =
                if fake.follows_annotations { NetworkNamespace::Unknown } else { NetworkNamespace::Own };
            let (id, is_new) = fake.id(sandbox_name(config), &config.pod.uid);
            let (_, state) =
                fake.pods.entry(config.pod.uid.clone()).or_insert_with(|| (config.pod.clone(), PodState::default()));
            if is_new {
                state.sandboxes.insert(
                    0,
                    Sandbox {
                        id: id.clone(),
                        attempt: config.attempt,
                        running: true,
                        network_namespace,
                        ips: config.ips.clone(),
                        created_at: clock::now(),
                    },
                );
            }
            let found = state.sandboxes.iter_mut().find(|sandbox| sandbox.id == id);
            let sandbox = found.ok_or_else(|| Error::NotFound(format!("No such container: {id}")))?;
            sandbox.running = true;
            sandbox.clone()
        };
        self.send_event(&config.pod.uid);
        Ok(sandbox)
    }

    async fn stop_sandbox(&self, id: &str) -> Result<(), Error> {
        self.stop_container(id, Duration::ZERO).await
    }

    async fn remove_sandbox(&self, id: &str) -> Result<(), Error> {
        self.remove_container(id).await
    }

    async fn create_container(&self, config: &ContainerConfig) -> Result<String, Error> {
        self.check_available()?;
        let mut fake = self.0.fake.lock();
        assert!(!fake.panicking.contains(&config.name), "panic_at_creation was called");
        let script = match fake.follows_annotations {
            true => Script::of(config).map_err(Error::Refused)?,
            false => Script::of_command(config),
        };
        let (id, is_new) = fake.id(container_name(config), &config.pod.uid);
        if is_new {
            if script != Script::Run {
                fake.scripts.insert(id.clone(), script);
            }
            let (_, state) = fake
                .pods
                .get_mut(&config.pod.uid)
                .ok_or_else(|| Error::NotFound(format!("No such container: {}", config.sandbox_id)))?;
            state.containers.insert(
                0,
                Container {
                    id: id.clone(),
                    // What hollow nodes have always reported.
                    runtime: "docker".to_owned(),
                    name: config.name.clone(),
                    attempt: config.attempt,
                    sandbox_id: config.sandbox_id.clone(),
                    image: config.image.clone(),
                    image_id: format!("docker://sha256:{}", config.image),
                    created_at: clock::now(),
                    hash: config.hash.clone(),
                    failures: config.failures,
                    resources: Some(config.resources),
                    ..Default::default()
                },
            );
        }
        Ok(id)
    }

    async fn start_container(&self, id: &str) -> Result<(), Error> {
        let (uid, script) = {
            let mut fake = self.0.fake.lock();
            let (uid, container) = fake.container(id)?;
            container.state = ContainerState::Running;
            container.started_at = Some(clock::now());
            (uid.to_owned(), fake.scripts.get(id).copied())
        };
        match script {
            Some(Script::Fail) => {
                self.end(&uid, id, START_FAILED);
                return Err(Error::Refused(format!(
                    "simulated failure requested by annotation {}",
                    objects::annotation::FAKE
                )));
            }
            Some(Script::Exit { code, after }) if after.is_zero() => self.end(&uid, id, code),
            Some(Script::Exit { code, after }) => {
                self.send_event(&uid);
                let (fake, id, over) = (self.clone(), id.to_owned(), clock::sleep(after));
                tokio::spawn(async move {
                    over.await;
                    fake.end(&uid, &id, code);
                });
            }
            Some(Script::Run | Script::Hang) | None => self.send_event(&uid),
        }
        Ok(())
    }

    async fn update_resources(&self, id: &str, resources: &Resources) -> Result<(), Error> {
        let uid = {
            let mut fake = self.0.fake.lock();
            let (uid, container) = fake.container(id)?;
            container.resources = Some(*resources);
            uid.to_owned()
        };
        self.send_event(&uid);
        Ok(())
    }

    async fn set_cpus(&self, id: &str, _cpus: &str) -> Result<(), Error> {
        self.0.fake.lock().container(id).map(drop)
    }

    async fn stop_container(&self, id: &str, grace: Duration) -> Result<(), Error> {
        let (uid, ignores_stop_signal) = {
            let mut fake = self.0.fake.lock();
            fake.stop_count += 1;
            if fake.is_down {
                return Err(Error::Unavailable("connection refused".into()));
            }
            let Some(uid) = fake.owners.get(id).cloned() else { return Ok(()) };
            let name = fake.container(id).map(|(_, container)| container.name.clone()).unwrap_or_default();
            if fake.failing_to_stop.contains(&name) {
                return Err(Error::Refused(format!("cannot stop container {id}: it did not exit")));
            }
            (uid, fake.ignoring_stop_signal.contains(&name) || fake.scripts.get(id) == Some(&Script::Hang))
        };
        if ignores_stop_signal {
            clock::sleep(grace).await;
        }
        {
            let mut fake = self.0.fake.lock();
            fake.end(&uid, |container| container.id == id, if ignores_stop_signal { 137 } else { 143 });
            if let Some((_, state)) = fake.pods.get_mut(&uid) {
                state
                    .sandboxes
                    .iter_mut()
                    .filter(|sandbox| sandbox.id == id)
                    .for_each(|sandbox| sandbox.running = false);
            }
        }
        self.send_event(&uid);
        Ok(())
    }

    async fn remove_container(&self, id: &str) -> Result<(), Error> {
        self.check_available()?;
        let mut fake = self.0.fake.lock();
        let Some(uid) = fake.owners.remove(id) else { return Ok(()) };
        fake.ids.retain(|_, known| known != id);
        fake.scripts.remove(id);
        if let Some((_, state)) = fake.pods.get_mut(&uid) {
            state.sandboxes.retain(|sandbox| sandbox.id != id);
            state.containers.retain(|container| container.id != id);
            if state.is_empty() {
                fake.pods.remove(&uid);
            }
        }
        drop(fake);
        self.send_event(&uid);
        Ok(())
    }

    async fn image(&self, name: &str) -> Result<Option<Image>, Error> {
        let fake = self.0.fake.lock();
        let (is_missing, user) =
            (fake.missing_images.contains(name), if fake.follows_annotations { "65532" } else { "" });
        Ok((!is_missing).then(|| Image {
            id: name.to_owned(),
            names: vec![name.to_owned()],
            user: user.to_owned(),
            ..Default::default()
        }))
    }

    async fn images(&self) -> Result<Vec<Image>, Error> {
        Ok(self.0.fake.lock().images.values().cloned().collect())
    }

    async fn images_in_use(&self) -> Result<BTreeSet<String>, Error> {
        let fake = self.0.fake.lock();
        let containers = fake.pods.values().flat_map(|(_, state)| &state.containers);
        let used: HashSet<&String> = containers.map(|container| &container.image).collect();
        let is_used = |image: &&Image| image.names.iter().any(|name| used.contains(name));
        Ok(fake.images.values().filter(is_used).map(|image| image.id.clone()).collect())
    }

    async fn delete_image(&self, name: &str) -> Result<(), Error> {
        let mut fake = self.0.fake.lock();
        let is_meant = |image: &Image| image.id == name || image.names.iter().any(|known| known == name);
        let id = fake.images.values().find(|image| is_meant(image)).map(|image| image.id.clone());
        let id = id.ok_or_else(|| Error::NotFound(format!("No such image: {name}")))?;
        fake.images.remove(&id);
        Ok(())
    }

    async fn mount_image(&self, _id: &str, _target: &Path) -> Result<(), Error> {
        Ok(())
    }

    async fn imported_names(&self, _used: &[String]) -> Result<Vec<String>, Error> {
        Ok(self.images().await?.into_iter().flat_map(|image| image.names).collect())
    }

    async fn save_image(&self, name: &str, mut target: std::fs::File) -> Result<(), Error> {
        std::io::Write::write_all(&mut target, name.as_bytes()).map_err(|error| Error::Refused(error.to_string()))
    }

    async fn load_images(&self, archive: BoxStream<'static, Bytes>) -> Result<Vec<String>, Error> {
        let size_bytes = archive.fold(0, async |size, chunk| size + chunk.len()).await;
        let size_bytes = i64::try_from(size_bytes).unwrap_or(i64::MAX);
        let names = vec!["loaded:1".to_owned()];
        self.add_image("loaded:1");
        self.put_image(Image { id: "loaded".into(), names: names.clone(), size_bytes, ..Default::default() });
        Ok(names)
    }

    async fn pull_image(
        &self,
        name: &str,
        _credentials: Option<&RegistryCredentials>,
        _report: &(dyn Fn(super::PullProgress) + Sync),
    ) -> Result<(), Error> {
        let is_stalled = self.0.fake.lock().stalled_images.contains(name);
        if is_stalled {
            return std::future::pending().await;
        }
        match self.0.fake.lock().missing_images.contains(name) {
            true => Err(Error::NotFound(format!("pull access denied for {name}, repository does not exist"))),
            false => Ok(()),
        }
    }

    async fn import_image(
        &self,
        name: &str,
        _changes: &[String],
        archive: BoxStream<'static, Bytes>,
    ) -> Result<String, Error> {
        archive.for_each(|_| async {}).await;
        self.add_image(name);
        Ok(format!("sha256:{name}"))
    }

    async fn logs(&self, id: &str, _options: &LogOptions) -> Result<BoxStream<'static, Result<Bytes, Error>>, Error> {
        let line = Bytes::from(format!("container {id} runs on a hollow node and produces no logs\n"));
        Ok(futures::stream::iter([Ok(line)]).boxed())
    }

    async fn exec(&self, _id: &str, command: &[String], _streams: &Streams) -> Result<Session, Error> {
        let said = Bytes::from(format!("{}\n", command.join(" ")));
        Ok(Session {
            output: futures::stream::iter([Ok(Output::Stdout(said))]).boxed(),
            input: None,
            control: Arc::new(EndedSession),
        })
    }

    async fn attach(&self, id: &str, streams: &Streams) -> Result<Session, Error> {
        self.exec(id, &[], streams).await
    }

    async fn exec_wait(&self, _id: &str, command: &[String], limit: Duration) -> Result<ExecResult, Error> {
        let is_hanging = self.0.fake.lock().is_hanging;
        if is_hanging {
            return Err(Error::Unavailable(format!("the command did not start within {limit:?}")));
        }
        let exit_code = i32::from(command.first().is_some_and(|program| program == "false"));
        Ok(ExecResult { exit_code, output: Vec::new() })
    }

    async fn stats(&self, id: &str) -> Result<Stats, Error> {
        let mut fake = self.0.fake.lock();
        let name = fake.container(id)?.1.name.clone();
        Ok(fake.usage.get(&name).map(Usage::stats).unwrap_or_default())
    }

    async fn disk_use(&self, _id: &str) -> Result<crate::ContainerDiskUse, Error> {
        Ok(crate::ContainerDiskUse::default())
    }
}

struct EndedSession;

#[async_trait]
impl SessionControl for EndedSession {
    async fn resize(&self, _width: u16, _height: u16) -> Result<(), Error> {
        Ok(())
    }

    async fn exit_code(&self) -> Result<i32, Error> {
        Ok(0)
    }
}
