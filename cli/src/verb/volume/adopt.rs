//! `stay volume adopt`: points a claim's volume at an existing directory. It deletes no files, and can be repeated.

use anyhow::{Context as _, bail, ensure};
use api_client::{Client, Selection, events::reference};
use health::{inventory::Inventory, is_ready};
use objects::{
    annotation::RESTORING_TO_NODE,
    meta::{controller_of, has_finalizer, is_deleting},
    pod::{is_scheduled, is_terminal, spec},
    resources::Amount,
    volume::{FILESYSTEM, Layout, PROVISIONED_BY, STORAGE, claim_class, claims_of, local, requested},
};
use proto::{
    Kind as _,
    forestay::node::v1::VolumeDirectory,
    k8s::{
        core::v1::{Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod},
        meta::v1::{DeleteOptions, Preconditions},
        storage::v1::StorageClass,
    },
};

use super::Location;
use crate::{output::Streams, session::Session};

/// Assign an orphaned, stranded or deleted directory to a claim and restart the claim's pods; no files are deleted
#[derive(Debug, clap::Args)]
pub struct Adopt {
    #[command(flatten)]
    pub location: Location,
    /// Name of the claim. The claim and its namespace are created if they do not exist
    #[arg(long, value_name = "NAME")]
    pub claim: String,
    /// Replace the claim's current directory, which is kept as an orphan
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub replace: bool,
}

impl Adopt {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let (client, namespace) = (session.client()?, session.namespace());
        let node_name = &self.location.node;
        let (nodes, _) = client.list::<Node>("", Selection::default()).await?;
        let ready: Vec<&Node> = nodes.iter().filter(|node| is_ready(node)).collect();
        let node = ready.iter().find(|node| node.meta().name == *node_name);
        let node = node.with_context(|| format!("node {node_name} does not exist or is not ready"))?;
        let inventory = Inventory::read(&session.client()?, session.volume_directories_client()?, &ready).await?;
        let (root, directory) = self.location.find(&inventory)?;
        let claim = inventory.claim(&namespace, &self.claim);
        self.check(&inventory, directory, claim)?;
        let name = self.location.recover(session).await?;

        let claim = match claim {
            Some(claim) => claim.clone(),
            None => self.create_claim(&client, &namespace, directory, streams).await?,
        };
        let current = inventory.volume_of(&claim);
        let mut volume = match current {
            Some(volume) => volume.clone(),
            None => new_volume(&client, &claim).await?,
        };
        volume_record::discard(&mut volume);
        local::set_existing_location(&mut volume, node, format!("{root}/{name}"));
        volume.meta_mut().annotations.remove(RESTORING_TO_NODE);
        let written = if current.is_some() { client.update(&volume).await } else { client.create(&volume).await };
        written.with_context(|| format!("cannot save PersistentVolume {}", volume.meta().name))?;
        writeln!(streams.out, "persistentvolumeclaim/{} now uses {name} on node {node_name}", self.claim)?;
        if current.is_some() {
            restart_pods(&client, &claim, &ready, streams).await?;
        }
        Ok(())
    }

    fn check(
        &self,
        inventory: &Inventory,
        directory: &VolumeDirectory,
        claim: Option<&PersistentVolumeClaim>,
    ) -> anyhow::Result<()> {
        let (name, current) = (&self.claim, claim.and_then(|claim| inventory.volume_of(claim)));
        ensure!(
            claim.is_none_or(|claim| !is_deleting(claim.meta())),
            "claim {name} is being deleted: choose another claim"
        );
        let mode = claim.and_then(|claim| claim.spec.as_ref()?.volume_mode.as_deref());
        ensure!(
            current.is_none_or(local::is_local) && mode.is_none_or(|mode| mode == FILESYSTEM),
            "claim {name} cannot use a built-in volume: choose another claim"
        );
        match inventory.volume_in(&self.location.node, directory) {
            None => {}
            // Adoption discards the record, so it could activate a stale copy.
            Some(owner) if local::peer(owner).is_some() => bail!(
                "directory {} is a copy of the replicated volume {}: see `stay volume promote --help`",
                directory.name,
                owner.meta().name
            ),
            owner if owner == current => return Ok(()),
            Some(owner) => {
                bail!("directory {} is not orphaned: volume {} is using it", directory.name, owner.meta().name)
            }
        }
        let may_have_files = current.is_some_and(|volume| {
            let is_unknown = local::node(volume).and_then(|node| inventory.nodes.get(node)).is_some_and(Result::is_err);
            inventory.directory_of(volume).is_some()
                || local::peer(volume).is_some()
                || is_unknown && has_finalizer(volume.meta(), local::FOLDER)
        });
        ensure!(
            self.replace || !may_have_files,
            "claim {name} already has a directory: choose another claim with --claim, or pass --replace to orphan the existing directory"
        );
        Ok(())
    }

    async fn create_claim(
        &self,
        client: &Client,
        namespace: &str,
        directory: &VolumeDirectory,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<PersistentVolumeClaim> {
        if client.get::<Namespace>("", namespace).await.is_err_and(|error| error.is_not_found()) {
            let mut new = Namespace::default();
            namespace.clone_into(&mut new.meta_mut().name);
            client.create(&new).await?;
            writeln!(streams.out, "namespace/{namespace} created")?;
        }
        let mut claim = PersistentVolumeClaim::default();
        let meta = claim.meta_mut();
        (meta.namespace, meta.name) = (namespace.to_owned(), self.claim.clone());
        let spec = claim.spec.get_or_insert_default();
        // With a volume name, no provisioner gives it an empty volume first.
        spec.volume_name = format!("adopted-{:016x}", rand::random::<u64>());
        spec.access_modes = vec!["ReadWriteOnce".to_owned()];
        let gibibytes = (directory.used_bytes.unwrap_or(0) >> 30) + 1;
        let size = Amount::bytes(gibibytes.saturating_mul(1 << 30)).quantity();
        spec.resources.get_or_insert_default().requests.insert(STORAGE.to_owned(), size);
        let claim = client.create(&claim).await?;
        writeln!(streams.out, "persistentvolumeclaim/{} created", self.claim)?;
        Ok(claim)
    }
}

/// A built-in volume that is reserved for the claim, and has no location yet.
async fn new_volume(client: &Client, claim: &PersistentVolumeClaim) -> anyhow::Result<PersistentVolume> {
    let (classes, _) = client.list::<StorageClass>("", Selection::default()).await?;
    let class = classes.into_iter().find(|class| class.meta().name == claim_class(claim));
    let (wanted, mut volume) = (claim.spec.clone().unwrap_or_default(), PersistentVolume::default());
    let meta = volume.meta_mut();
    // Provisioners use the same name, so at most one volume is created for the claim.
    meta.name = if wanted.volume_name.is_empty() { format!("pvc-{}", claim.meta().uid) } else { wanted.volume_name };
    let layout = class.as_ref().and_then(|class| Layout::of_provisioner(&class.provisioner)).unwrap_or_default();
    meta.annotations.insert(PROVISIONED_BY.to_owned(), layout.provisioner().to_owned());
    let spec = volume.spec.get_or_insert_default();
    spec.capacity.insert(STORAGE.to_owned(), requested(claim).quantity());
    spec.access_modes = wanted.access_modes;
    spec.claim_ref = Some(reference(claim));
    claim_class(claim).clone_into(&mut spec.storage_class_name);
    // The API's default is Retain.
    spec.persistent_volume_reclaim_policy = class.and_then(|class| class.reclaim_policy).unwrap_or_default();
    Ok(volume)
}

/// A pod keeps the directory that it has mounted, and the node that it was scheduled on.
async fn restart_pods(
    client: &Client,
    claim: &PersistentVolumeClaim,
    ready: &[&Node],
    streams: &mut Streams<'_>,
) -> anyhow::Result<()> {
    let claim = claim.meta();
    let (mut pods, _) = client.list::<Pod>(&claim.namespace, Selection::default()).await?;
    pods.retain(|pod| claims_of(pod).iter().any(|used| used.claim == claim.name && !used.is_ephemeral));
    for pod in pods.iter().filter(|pod| is_scheduled(pod) && !is_terminal(pod)) {
        let (meta, is_lost) = (pod.meta(), ready.iter().all(|node| node.meta().name != spec(pod).node_name));
        let options = DeleteOptions {
            grace_period_seconds: is_lost.then_some(0),
            preconditions: Some(Preconditions { uid: Some(meta.uid.clone()), ..Preconditions::default() }),
            ..DeleteOptions::default()
        };
        match client.delete::<Pod>(&meta.namespace, &meta.name, options).await {
            Err(error) if error.is_not_found() || error.is_conflict() => continue,
            deleted => deleted.with_context(|| format!("cannot delete pod {}", meta.name))?,
        };
        let next =
            if controller_of(meta).is_some() { "its controller will replace it" } else { "recreate it manually" };
        writeln!(streams.out, "pod/{} deleted: {next}", meta.name)?;
    }
    Ok(())
}
