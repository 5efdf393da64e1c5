//! The Docker calls behind `stay cluster`.

use std::{collections::HashMap, fs::File, io::ErrorKind, time::Duration};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use bollard::{
    Docker,
    container::LogOutput,
    errors::Error,
    exec::StartExecResults,
    models::{ContainerCreateBody, ExecConfig, NetworkCreateRequest, NetworkDisconnectRequest, VolumeCreateRequest},
    query_parameters::{
        CreateContainerOptions, InspectImageOptions, ListContainersOptions, ListNetworksOptions, ListVolumesOptions,
        LogsOptions, RemoveContainerOptions, RemoveVolumeOptions,
    },
};
use futures::{StreamExt as _, TryStreamExt as _};
use tempfile::NamedTempFile;

use super::plan::{self, CLUSTER_LABEL, Topology};
use crate::docker::{self, is_not_found};

const MTU_OPTION: &str = "com.docker.network.driver.mtu";
/// On a cluster's marker. Its value is the path of a file that the creating process keeps locked.
const LOCK_LABEL: &str = "dev.forestay.lock";
const DELETE_RETRIES: u32 = 50;
const DELETE_INTERVAL: Duration = Duration::from_millis(200);

pub struct Engine(Docker);

/// Everything in Docker that has a cluster's label.
#[derive(Default, PartialEq, Eq)]
struct Resources {
    containers: Vec<String>,
    volumes: Vec<String>,
    networks: Vec<String>,
}

fn with_label(label: &str) -> Option<HashMap<String, Vec<String>>> {
    Some([("label".to_owned(), vec![label.to_owned()])].into())
}

/// An empty volume that exists while the cluster is partly created or partly deleted.
fn marker(cluster: &str) -> String {
    format!("{}.incomplete", plan::qualified(cluster))
}

fn is_locked(path: &str) -> bool {
    match File::open(path) {
        Ok(file) => file.try_lock_shared().is_err(),
        Err(error) => error.kind() == ErrorKind::PermissionDenied,
    }
}

impl Engine {
    pub async fn connect() -> Result<Self> {
        docker::connect().await.map(Self)
    }

    pub async fn clusters(&self) -> Result<Vec<Topology>> {
        let options = ListContainersOptions { all: true, filters: with_label(CLUSTER_LABEL), ..Default::default() };
        Ok(Topology::from_containers(&self.0.list_containers(Some(options)).await?))
    }

    pub async fn cluster(&self, name: &str) -> Result<Topology> {
        let found = self.clusters().await?.into_iter().find(|cluster| cluster.name == name);
        found.with_context(|| {
            format!("cluster {name:?} does not exist; run `stay cluster list` to see the available clusters")
        })
    }

    async fn resources(&self, cluster: &str) -> Result<Resources> {
        let filters = with_label(&format!("{CLUSTER_LABEL}={cluster}"));
        let options = ListContainersOptions { all: true, filters: filters.clone(), ..Default::default() };
        let containers = self.0.list_containers(Some(options)).await?;
        let volumes = self.0.list_volumes(Some(ListVolumesOptions { filters: filters.clone() })).await?.volumes;
        let networks = self.0.list_networks(Some(ListNetworksOptions { filters })).await?;
        Ok(Resources {
            containers: containers.into_iter().filter_map(|container| container.id).collect(),
            volumes: volumes.into_iter().flatten().map(|volume| volume.name).collect(),
            networks: networks.into_iter().filter_map(|network| network.id).collect(),
        })
    }

    pub async fn check_image(&self, image: &str) -> Result<()> {
        let security = self.0.info().await?.security_options.unwrap_or_default();
        ensure!(
            !security.iter().any(|option| ["name=rootless", "name=userns"].contains(&option.as_str())),
            "Docker is running in rootless mode or with userns-remap, but clusters require privileged containers: use a daemon that runs as root without userns-remap"
        );
        match self.0.inspect_image(image, None::<InspectImageOptions>).await {
            Err(error) if is_not_found(&error) => bail!(
                "Docker image {image:?} was not found locally: load it with `docker load -i forestay-cluster-image-VERSION-ARCHITECTURE.tar`, or pass --image"
            ),
            found => Ok(found.map(drop)?),
        }
    }

    pub async fn exists(&self, cluster: &str) -> Result<bool> {
        Ok(self.resources(cluster).await? != Resources::default())
    }

    pub async fn is_incomplete(&self, cluster: &str) -> bool {
        self.0.inspect_volume(&marker(cluster)).await.is_ok()
    }

    /// Returns false if another process has created the marker.
    async fn mark_incomplete(&self, cluster: &str, lock: &str) -> Result<bool> {
        let mut labels = plan::labels(cluster);
        labels.insert(LOCK_LABEL.to_owned(), lock.to_owned());
        let request = VolumeCreateRequest { name: Some(marker(cluster)), labels: Some(labels), ..Default::default() };
        Ok(self.0.create_volume(request).await?.labels.get(LOCK_LABEL).is_some_and(|stored| stored == lock))
    }

    pub async fn remove_marker(&self, cluster: &str) -> Result<()> {
        match self.0.remove_volume(&marker(cluster), None::<RemoveVolumeOptions>).await {
            Err(error) if !is_not_found(&error) => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Deletes what an interrupted command left, and reserves the cluster's name while the caller keeps the returned file.
    pub async fn reserve(&self, cluster: &Topology) -> Result<NamedTempFile> {
        let name = &cluster.name;
        let busy =
            format!("another process is creating cluster {name:?}: wait for it, or run `stay cluster delete {name}`");
        if let Ok(volume) = self.0.inspect_volume(&marker(name)).await {
            ensure!(!volume.labels.get(LOCK_LABEL).is_some_and(|path| is_locked(path)), "{busy}");
            self.delete(name).await?;
        }
        let exists = self.exists(name).await?;
        ensure!(
            !exists,
            "cluster {name:?} already exists: choose another name, or run `stay cluster start {name}` or `stay cluster delete {name}`"
        );
        for machine in &cluster.machines {
            let is_free = self.0.inspect_volume(&machine.name).await.is_err_and(|error| is_not_found(&error));
            ensure!(is_free, "the Docker volume {} already exists: choose another cluster name", machine.name);
        }
        let lock = NamedTempFile::with_prefix("stay-cluster-")?;
        lock.as_file().lock()?;
        let is_reserved = self.mark_incomplete(name, &lock.path().to_string_lossy()).await?;
        ensure!(is_reserved, "{busy}");
        Ok(lock)
    }

    /// Docker applies its `--mtu` only to the default network, so the value is copied from there.
    pub async fn create_network(&self, cluster: &str, mtu: Option<u16>) -> Result<()> {
        let default = self.0.inspect_network("bridge", None).await.ok();
        let mtu = mtu.map(|mtu| mtu.to_string()).or_else(|| default?.options?.remove(MTU_OPTION));
        let request = NetworkCreateRequest {
            name: plan::qualified(cluster),
            labels: Some(plan::labels(cluster)),
            options: mtu.map(|mtu| HashMap::from([(MTU_OPTION.to_owned(), mtu)])),
            ..Default::default()
        };
        self.0.create_network(request).await.map(drop).context("cannot create the cluster's Docker network")
    }

    /// Creates and starts a container.
    pub async fn run(&self, name: &str, container: ContainerCreateBody) -> Result<()> {
        let attempt = async |container: ContainerCreateBody| {
            let options = CreateContainerOptions { name: Some(name.to_owned()), ..Default::default() };
            self.0.create_container(Some(options), container).await?;
            self.0.start_container(name, None).await.map(drop)
        };
        let mut outcome = attempt(container.clone()).await;
        if outcome.as_ref().is_err_and(|error| error.to_string().contains("unable to apply caps")) {
            self.remove_container(name).await?;
            outcome = attempt(plan::without_sys_resource(container)).await;
        }
        let remedy =
            "choose a different port with --api-port, --http-port, --https-port or --publish (0 picks a free port)";
        outcome.map_err(|error| start_error(name, error, remedy))
    }

    pub async fn start(&self, name: &str) -> Result<()> {
        let started = self.0.start_container(name, None).await.map(drop);
        started.map_err(|error| start_error(name, error, "stop the process or cluster that is using the port"))
    }

    pub async fn stop(&self, name: &str) -> Result<()> {
        self.0.stop_container(name, None).await.map(drop).with_context(|| format!("cannot stop container {name}"))
    }

    /// Fails with the end of the container's log if it has stopped or keeps exiting.
    pub async fn check_running(&self, name: &str) -> Result<()> {
        const RESTARTS_MAX: i64 = 3;
        let container = self.0.inspect_container(name, None).await?;
        let state = container.state.unwrap_or_default();
        let keeps_exiting = state.restarting == Some(true) && container.restart_count > Some(RESTARTS_MAX);
        if state.running == Some(true) && !keeps_exiting {
            return Ok(());
        }
        bail!("container {name} exited. Its log ends with:\n{}", self.log_tail(name).await)
    }

    pub async fn log_tail(&self, name: &str) -> String {
        self.log(name, "10").await
    }

    /// `tail` is a number of lines, or "all".
    pub async fn log(&self, name: &str, tail: &str) -> String {
        let options = LogsOptions { stdout: true, stderr: true, tail: tail.to_owned(), ..Default::default() };
        let lines = self.0.logs(name, Some(options));
        lines.map(|line| line.map_or_else(|error| error.to_string(), |line| line.to_string())).collect().await
    }

    /// Runs a command in a container, and returns its standard output.
    pub async fn exec(&self, name: &str, command: &[&str]) -> Result<String> {
        let cmd = Some(command.iter().map(|&word| word.to_owned()).collect());
        let config = ExecConfig { cmd, attach_stdout: Some(true), attach_stderr: Some(true), ..Default::default() };
        let id = self.0.create_exec(name, config).await?.id;
        let (mut out, mut err) = (String::new(), String::new());
        if let StartExecResults::Attached { mut output, .. } = self.0.start_exec(&id, None).await? {
            while let Some(chunk) = output.try_next().await? {
                let text = if matches!(chunk, LogOutput::StdOut { .. }) { &mut out } else { &mut err };
                text.push_str(&chunk.to_string());
            }
        }
        ensure!(self.0.inspect_exec(&id).await?.exit_code == Some(0), "`{}` failed: {}", command.join(" "), err.trim());
        Ok(out)
    }

    async fn remove_container(&self, name: &str) -> Result<(), Error> {
        self.0.remove_container(name, Some(RemoveContainerOptions { force: true, v: true, ..Default::default() })).await
    }

    /// Also deletes a partly created or partly deleted cluster.
    pub async fn delete(&self, cluster: &str) -> Result<()> {
        // Deletion must work on a full disk, too.
        let _ = self.mark_incomplete(cluster, "").await;
        let mut retries = 0..DELETE_RETRIES;
        // Docker may still be processing a request of an interrupted command.
        while let Err(error) = self.remove_resources(cluster).await {
            let is_race = matches!(
                error.downcast_ref::<Error>(),
                Some(Error::DockerResponseServerError { status_code: 403 | 404 | 409, .. })
            );
            if !is_race || retries.next().is_none() {
                return Err(error);
            }
            tokio::time::sleep(DELETE_INTERVAL).await;
        }
        self.remove_marker(cluster).await
    }

    async fn remove_resources(&self, cluster: &str) -> Result<()> {
        let found = self.resources(cluster).await?;
        for container in &found.containers {
            self.remove_container(container).await?;
        }
        for volume in found.volumes.iter().filter(|volume| **volume != marker(cluster)) {
            self.0.remove_volume(volume, None::<RemoveVolumeOptions>).await?;
        }
        for network in &found.networks {
            // Other containers, such as a registry, are kept. A stopped one could not start without its network.
            let filters = Some(HashMap::from([("network".to_owned(), vec![plan::qualified(cluster)])]));
            let attached = self
                .0
                .list_containers(Some(ListContainersOptions { all: true, filters, ..Default::default() }))
                .await?;
            for container in attached.into_iter().filter_map(|container| container.id) {
                // A failure that matters makes the removal of the network fail.
                let _ =
                    self.0.disconnect_network(network, NetworkDisconnectRequest { container, force: Some(true) }).await;
            }
            self.0.remove_network(network).await?;
        }
        Ok(())
    }
}

fn start_error(name: &str, error: Error, port_remedy: &str) -> anyhow::Error {
    const PORT_IN_USE: [&str; 3] = ["port is already allocated", "address already in use", "ports are not available"];
    let text = error.to_string().to_lowercase();
    if PORT_IN_USE.iter().any(|phrase| text.contains(phrase)) {
        return anyhow!("cannot start container {name} because a port is in use: {port_remedy}\n{error}");
    }
    anyhow::Error::new(error).context(format!("cannot start container {name}"))
}
