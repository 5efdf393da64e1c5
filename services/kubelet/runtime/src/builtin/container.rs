//! The life of a container: created, started, ended and removed.

use std::{
    fs,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use files::file_tree;
use image_store::RunSettings;
use jiff::Timestamp;
use kubelet_host::{cgroup, tasks};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::watch;
use tracing::warn;

use super::{
    Shared, blocking,
    bundle::Bundle,
    file_error,
    monitor::{self, Monitor},
    programs::{self, CALL_TIMEOUT},
    records::{self, ContainerRecord, Exit},
    rootfs, sandbox, spec, users,
};
use crate::{
    ContainerConfig, Error, RecursiveReadOnly, Resources, SANDBOX_OOM_SCORE_ADJ, SandboxConfig, Security,
    logs::log_path,
};

/// Exists once the OCI runtime has started the container.
const STARTED: &str = "started";
/// containerd's exit codes for a container that could not start, and for one whose own is lost.
const START_FAILED: i32 = 128;
const EXIT_UNKNOWN: i32 = 255;
/// How long conmon may take to end after its container, as it waits for whoever is attached.
const MONITOR_DELAY_MAX: Duration = Duration::from_secs(10);

pub struct Entry {
    pub record: watch::Sender<ContainerRecord>,
    /// Why it cannot start.
    start_error: Mutex<Option<String>>,
}

impl Entry {
    fn new(record: ContainerRecord) -> Arc<Self> {
        Arc::new(Self { record: watch::Sender::new(record), start_error: Mutex::default() })
    }

    pub fn get(&self) -> ContainerRecord {
        self.record.borrow().clone()
    }

    pub async fn ended(&self) {
        // The sender lives as long as `self`.
        let _ = self.record.subscribe().wait_for(|record| record.exit.is_some()).await;
    }

    async fn ends_within(&self, limit: Duration) -> bool {
        tokio::time::timeout(limit, self.ended()).await.is_ok()
    }
}

fn process_namespace(record: &ContainerRecord) -> PathBuf {
    format!("/proc/{}/ns/pid", record.pid).into()
}

impl Shared {
    pub(super) fn container_dir(&self, id: &str) -> PathBuf {
        self.dir.join("containers").join(id)
    }

    pub(super) fn container(&self, id: &str) -> Result<Arc<Entry>, Error> {
        self.containers.lock().get(id).cloned().ok_or_else(|| Error::NotFound(format!("No such container: {id}")))
    }

    pub(super) fn running(&self, id: &str) -> Result<ContainerRecord, Error> {
        let record = Some(self.container(id)?.get()).filter(ContainerRecord::is_running);
        record.ok_or_else(|| Error::Refused(format!("container {id} is not running")))
    }

    pub(super) fn containers(&self, is_wanted: impl Fn(&ContainerRecord) -> bool) -> Vec<ContainerRecord> {
        let all = self.containers.lock();
        all.values().filter(|entry| is_wanted(&entry.record.borrow())).map(|entry| entry.get()).collect()
    }

    /// The change holds in memory also if the disk is full.
    fn change(&self, entry: &Entry, change: impl FnOnce(&mut ContainerRecord)) -> Result<(), Error> {
        let mut written = Ok(());
        entry.record.send_modify(|record| {
            change(record);
            written = records::write(&self.container_dir(&record.id), record);
        });
        written
    }

    pub(super) async fn create_container(self: &Arc<Self>, config: &ContainerConfig) -> Result<String, Error> {
        let _turn = self.turns.take(format!("{}/{}", config.pod.uid, config.name)).await;
        let is_same = |it: &ContainerRecord| {
            (&it.pod, &it.name, it.attempt, &it.node) == (&config.pod, &config.name, config.attempt, &self.node)
        };
        for known in self.containers(is_same) {
            if known.sandbox_id == config.sandbox_id || known.started_at.is_some() {
                return Ok(known.id);
            }
            self.remove_container(&known.id).await?;
        }
        let sandbox = self.sandboxes(|it| it.id == config.sandbox_id).pop().filter(|it| self.sandbox_runs(it));
        let sandbox = sandbox.ok_or_else(|| Error::Refused(format!("sandbox {} is not running", config.sandbox_id)))?;
        let target = Some(&config.target_id).filter(|id| !id.is_empty() && !config.sandbox.host_pid);
        let holder = sandbox.record.pause_id.as_ref().or(target).map(|id| self.running(id)).transpose()?;
        let (id, _images_stay) = (records::new_id(), self.image_removal.read().await);
        let image = self.store.image(&config.image_id);
        let image = image.ok_or_else(|| Error::NotFound(format!("No such image: {}", config.image)))?;
        let layers = self.store.layer_folders(&image);
        self.create(&id, config, (image.settings, layers), holder.as_ref().map(process_namespace)).await.map(|()| id)
    }

    /// Starts the process that holds a pod's shared namespace of processes.
    pub(super) async fn start_pause(
        self: &Arc<Self>,
        id: &str,
        sandbox_id: &str,
        pod: &SandboxConfig,
    ) -> Result<(), Error> {
        let config = ContainerConfig {
            pod: pod.pod.clone(),
            sandbox_id: sandbox_id.to_owned(),
            sandbox: pod.clone(),
            command: vec!["/pause".to_owned()],
            resources: Resources { cpu_shares: 2, oom_score_adj: SANDBOX_OOM_SCORE_ADJ, ..Default::default() },
            cgroup_parent: pod.cgroup_parent.clone(),
            security: Security {
                user: "65535:65535".to_owned(),
                capabilities_drop: vec!["ALL".to_owned()],
                read_only_root: true,
                no_new_privileges: true,
                ..Default::default()
            },
            ..Default::default()
        };
        self.create(id, &config, (RunSettings::default(), vec![self.dir.join("pause")]), None).await?;
        self.start_container(id).await
    }

    /// `processes` is the namespace that it joins; None: it has its own, or the node's.
    async fn create(
        self: &Arc<Self>,
        id: &str,
        config: &ContainerConfig,
        (image, layers): (RunSettings, Vec<PathBuf>),
        processes: Option<PathBuf>,
    ) -> Result<(), Error> {
        let handler = self.handler(&config.sandbox.runtime_handler)?;
        let (has_recursive_read_only, is_crun) = (handler.has_recursive_read_only, handler.is_crun);
        if !has_recursive_read_only
            && config.mounts.iter().any(|it| it.recursive_read_only == RecursiveReadOnly::Enabled)
        {
            let name = handler.runtime.name();
            return Err(Error::Refused(format!(
                "recursiveReadOnly: Enabled is not supported by this version of {name}: use IfPossible"
            )));
        }
        let stop_signal = if config.stop_signal.is_empty() { &image.stop_signal } else { &config.stop_signal };
        let stop_signal = spec::signal_number(stop_signal).map(|_| stop_signal.clone()).ok_or_else(|| {
            Error::Refused(format!("unknown stop signal {stop_signal:.40?}: set lifecycle.stopSignal"))
        })?;
        let (dir, sandbox_dir) = (self.container_dir(id), self.sandbox_dir(&config.sandbox_id));
        let mut namespaces = sandbox::namespaces(&sandbox_dir, &config.sandbox);
        namespaces.extend((!config.sandbox.host_pid).then_some(("pid", processes)));
        let mut record = ContainerRecord {
            id: id.to_owned(),
            node: self.node.clone(),
            pod: config.pod.clone(),
            name: config.name.clone(),
            attempt: config.attempt,
            sandbox_id: config.sandbox_id.clone(),
            hash: config.hash.clone(),
            failures: config.failures,
            image: super::images::full_name(&config.image).unwrap_or_default(),
            image_id: config.image_id.clone(),
            image_digest: config.image_digest.clone(),
            runtime: handler.runtime.clone(),
            cgroup_parent: config.cgroup_parent.clone(),
            resources: config.resources,
            stop_signal,
            stdin: config.stdin,
            stdin_once: config.stdin_once,
            tty: config.tty,
            created_at: Timestamp::now(),
            ..Default::default()
        };
        let first_host_id = config.sandbox.first_host_id;
        let (id, config, shared) = (id.to_owned(), config.clone(), self.clone());
        let bundle = Bundle {
            dir: dir.clone(),
            id,
            config,
            image,
            layers,
            sandbox_dir,
            namespaces,
            has_recursive_read_only,
            is_crun,
        };
        let record = blocking(move || {
            let dir = bundle.dir.clone();
            let make = || {
                for folder in [&dir, &programs::run_dir(&record.id)] {
                    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(file_error(folder))?;
                }
                record.user = bundle.make(&shared.host)?;
                records::write(&dir, &record)
            };
            // What stays goes at the next start.
            make().map(|()| record).inspect_err(|_| _ = remove_folder(&dir))
        })
        .await?;

        // Listed first: the log of a container that is not listed is removed.
        let entry = Entry::new(record.clone());
        self.containers.lock().insert(record.id.clone(), entry.clone());
        let created = async {
            let log = log_path(&self.pod_logs, &record.summary());
            log.iter().try_for_each(|log| self.log_folders.add(&record.id, log).map_err(file_error(log)))?;
            let log = log.unwrap_or_else(|| dir.join("log"));
            // crun makes the root of a user namespace the owner of its standard streams.
            let chowns_streams = is_crun && first_host_id.is_some();
            let pid = monitor::create(&self.host, &self.conmon, &dir, &record, &log, chowns_streams).await?;
            if let Some(first) = first_host_id {
                let (id, dir) = (record.id.clone(), dir.clone());
                let owner = first.saturating_add(record.user.uid.try_into().unwrap_or(0));
                let ready = move || users::unmount_staging(&id).and_then(|()| users::give_pipes(pid, owner));
                blocking(move || ready().map_err(file_error(&dir))).await?;
            }
            Ok::<_, Error>(pid)
        };
        match created.await {
            Ok(pid) => {
                entry.record.send_modify(|record| record.pid = pid);
                self.watch(entry);
            }
            // Under containerd it is the start that fails, and the container counts as exited.
            Err(error) => {
                *entry.start_error.lock() = Some(error.to_string());
                Monitor::find(&dir, &record.id).into_iter().flatten().for_each(|monitor| monitor.kill());
                self.finish(&entry).await;
            }
        }
        Ok(())
    }

    pub(super) async fn start_container(self: &Arc<Self>, id: &str) -> Result<(), Error> {
        let _turn = self.turns.take(id.to_owned()).await;
        let entry = self.container(id)?;
        let record = entry.get();
        match (&record.exit, record.started_at) {
            (_, Some(_)) => return Ok(()),
            (Some(Exit { error, .. }), None) => return Err(Error::Refused(error.clone())),
            (None, None) => {}
        }
        let started_at = Some(Timestamp::now());
        // On the disk first: a kubelet that starts again must not take a running container for an unused one.
        let started = match records::write(&self.container_dir(id), &ContainerRecord { started_at, ..record.clone() }) {
            Ok(()) => record.runtime.call(&["start", id]).await,
            Err(error) => Err(error),
        };
        if let Err(error) = started {
            *entry.start_error.lock() = Some(error.to_string());
            self.kill(&entry).await?;
            return Err(error);
        }
        entry.record.send_modify(|record| record.started_at = started_at);
        self.changed(&record.pod.uid);
        // Without it the start is repeated, which fails and does no harm.
        let _ = fs::write(self.container_dir(id).join(STARTED), "");
        Ok(())
    }

    /// Takes over a container that an earlier kubelet has left.
    pub(super) async fn adopt(self: &Arc<Self>, id: String, record: Option<ContainerRecord>) -> Result<(), Error> {
        let dir = self.container_dir(&id);
        let Some(record) = record else { return blocking(move || remove_folder(&dir)).await };
        let entry = Entry::new(record.clone());
        self.containers.lock().insert(id.clone(), entry.clone());
        if record.exit.is_some() {
            return Ok(());
        }
        let runs = Monitor::find(&dir, &id).map_err(file_error(&dir))?.is_some();
        if runs && record.is_running() && !dir.join(STARTED).exists() {
            let _ = record.runtime.call(&["start", &id]).await;
        }
        if runs {
            self.watch(entry)
        } else {
            self.finish(&entry).await
        }
        if record.started_at.is_none() { self.remove_container(&id).await } else { Ok(()) }
    }

    /// Records the container's end once its monitor has ended.
    fn watch(self: &Arc<Self>, entry: Arc<Entry>) {
        let (shared, id) = (Arc::downgrade(self), entry.get().id);
        let (dir, closed) = (self.container_dir(&id), self.closed.token());
        let watch = async move {
            let monitor = loop {
                match Monitor::find(&dir, &id) {
                    Ok(monitor) => break monitor,
                    Err(error) => warn!(id, %error, "cannot watch a container, retrying"),
                }
                tokio::time::sleep(Duration::from_secs(5)).await;
            };
            let has_ended = match monitor {
                Some(monitor) => monitor.ended().await,
                None => true,
            };
            shared.upgrade().filter(|_| has_ended).map(|shared| (shared, entry))
        };
        tasks::spawn(async move {
            if let Some((shared, entry)) = closed.run_until_cancelled(watch).await.flatten() {
                // A start that is under way holds the turn, but for one that has failed and waits for this.
                let id = entry.get().id;
                let has_failed = entry.start_error.lock().is_some();
                let _turn = if has_failed {
                    None
                } else {
                    tokio::time::timeout(MONITOR_DELAY_MAX, shared.turns.take(id.clone())).await.ok()
                };
                shared.finish(&entry).await;
            }
        });
    }

    /// Ends what is left of a container whose monitor has ended.
    async fn finish(&self, entry: &Entry) {
        let record = entry.get();
        let dir = self.container_dir(&record.id);
        let start_error = entry.start_error.lock().clone();
        let failure =
            |code, error: &str| Exit { code, at: Timestamp::now(), oom_killed: false, error: error.to_owned() };
        let exit = match (start_error, monitor::exit_code(&dir, &record.id)) {
            (Some(error), _) => failure(START_FAILED, &error),
            _ if record.started_at.is_none() => failure(START_FAILED, "the container exited during startup"),
            (None, None) => failure(
                EXIT_UNKNOWN,
                "the exit code is unknown: the machine went down, or the container's conmon process was killed",
            ),
            (None, Some((code, at))) => Exit {
                code,
                // The clock of files is coarser.
                at: Timestamp::try_from(at).ok().max(record.started_at).unwrap_or_default(),
                oom_killed: code != 0
                    && (monitor::saw_oom(&dir) || cgroup::has_oom_kills(&record.cgroup_parent, &record.id)),
                error: String::new(),
            },
        };
        // Its removal tries these again.
        let deleted = record.runtime.delete(&record.id).await;
        let unmounted = blocking(move || unmount(&dir)).await;
        if let Err(error) = deleted.and(unmounted).and(self.change(entry, |record| record.exit = Some(exit))) {
            warn!(id = record.id, %error, "cannot clean up after a container");
        }
        self.changed(&record.pod.uid);
    }

    async fn kill(&self, entry: &Entry) -> Result<(), Error> {
        let ContainerRecord { id, runtime, .. } = entry.get();
        // Fails if it has just ended.
        let killed = runtime.call(&["kill", &id, "9"]).await;
        if entry.ends_within(MONITOR_DELAY_MAX).await {
            return Ok(());
        }
        let is_dead = !Path::new(&format!("/proc/{}/ns/pid", entry.get().pid)).exists();
        if is_dead {
            Monitor::find(&self.container_dir(&id), &id).into_iter().flatten().for_each(|monitor| monitor.kill());
        }
        match (killed.is_ok() || is_dead) && entry.ends_within(CALL_TIMEOUT).await {
            true => Ok(()),
            false => killed.and(Err(Error::Timeout { what: "stopping a killed container", limit: CALL_TIMEOUT })),
        }
    }

    pub(super) async fn stop_container(&self, id: &str, grace: Duration) -> Result<(), Error> {
        let Ok(entry) = self.container(id) else { return Ok(()) };
        let record = entry.get();
        if record.exit.is_some() {
            return Ok(());
        }
        if record.is_running() && !grace.is_zero() {
            let signal = spec::signal_number(&record.stop_signal).unwrap_or(libc::SIGTERM).to_string();
            // Fails if it has just ended.
            let _ = record.runtime.call(&["kill", id, &signal]).await;
            if entry.ends_within(grace).await {
                return Ok(());
            }
        }
        self.kill(&entry).await
    }

    pub(super) async fn remove_container(&self, id: &str) -> Result<(), Error> {
        self.stop_container(id, Duration::ZERO).await?;
        let _turn = self.turns.take(id.to_owned()).await;
        let Ok(record) = self.container(id).map(|entry| entry.get()) else { return Ok(()) };
        record.runtime.delete(id).await?;
        let dir = self.container_dir(id);
        blocking(move || remove_folder(&dir)).await?;
        self.containers.lock().remove(id);
        self.changed(&record.pod.uid);
        Ok(())
    }

    /// Gives a running container the OCI resources that are named.
    pub(super) async fn update(&self, id: &str, named: Value, resources: Option<Resources>) -> Result<(), Error> {
        let _turn = self.turns.take(id.to_owned()).await;
        let (record, path) = (self.running(id)?, self.container_dir(id).join("resources.json"));
        fs::write(&path, spec::without_nulls(named).to_string()).map_err(file_error(&path))?;
        record.runtime.call(&["update", "--resources", &path.to_string_lossy(), id]).await?;
        let Some(resources) = resources else { return Ok(()) };
        let resources = Resources { oom_score_adj: record.resources.oom_score_adj, ..resources };
        self.change(&*self.container(id)?, |record| record.resources = resources)
    }
}

fn unmount(dir: &Path) -> Result<(), Error> {
    let staging = users::remove_staging(&dir.file_name().unwrap_or_default().to_string_lossy());
    staging.and_then(|()| rootfs::unmount(&dir.join(rootfs::ROOT))).map_err(file_error(dir))
}

fn remove_folder(dir: &Path) -> Result<(), Error> {
    let run_dir = programs::run_dir(&dir.file_name().unwrap_or_default().to_string_lossy());
    file_tree::remove(&run_dir).map_err(file_error(&run_dir))?;
    unmount(dir)?;
    file_tree::remove(dir).map_err(file_error(dir))
}
