//! Keeps the manifests of `--manifests-dir` applied (docs/design/0027). It never deletes an object.
#![cfg_attr(test, allow(clippy::unwrap_used))]
// Futures that call the store are nested more deeply than the default allows.
#![recursion_limit = "256"]

mod applier;
mod digest_key;
mod folder;
mod plan;

use std::{
    collections::BTreeMap,
    convert::Infallible,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Result;
use api_client::{
    Backoff, Client,
    events::{EventRecord, Recorder, WARNING},
};
use forestay_machine::local_machine::LocalMachine;
use forestay_operations::store_records::Records;
use forestay_pki::certificates::Holder;
use process_runtime::{
    file_watch::FileWatch,
    shutdown::{Shutdown, Tasks},
    tick,
};
use proto::{forestay::cluster::v1::ManifestFolder, k8s::core::v1::ObjectReference};
use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep, sleep_until},
};
use tonic::Status;
use tracing::warn;

use self::{
    applier::{Applier, COMPONENT},
    digest_key::{DigestKey, is_secret},
    folder::{Content, Listing},
    plan::Folder,
};

/// The prefix of each master's [`Folder`], by id.
const FOLDERS: &str = "manifests/";
/// Between two looks at the files' metadata, and at least between two repairs of an object.
const INTERVAL: Duration = Duration::from_secs(2);
/// How long the files must stay the same before they are read: half a file may be valid YAML.
const SETTLE: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(30);
/// What is published of the problems.
const PROBLEMS_MAX: usize = 20;
const PROBLEM_CHARACTERS_MAX: usize = 900;

struct Reconciler {
    root: PathBuf,
    records: Records,
    client: Client,
    recorder: Recorder,
    applier: Applier,
    digest_key: DigestKey,
    /// The files from which `content` was read.
    listing: Option<Listing>,
    content: Content,
    /// For kinds that the cluster does not have yet.
    discovery: Backoff,
}

/// To be run while the API server is ready.
pub async fn keep_applied(local: &LocalMachine, directory: Option<&Path>, shutdown: &Shutdown) -> Infallible {
    let mut backoff = Backoff::new(SETTLE, RETRY_MAX);
    loop {
        let began = Instant::now();
        let Err(error) = run(local, directory, shutdown).await else { std::future::pending::<!>().await };
        if directory.is_some() {
            warn!(error = format!("{error:#}"), "cannot apply --manifests-dir; retrying");
        }
        if began.elapsed() > RETRY_MAX {
            backoff.reset();
        }
        sleep(backoff.wait()).await;
    }
}

/// The state of each master's folder.
pub async fn folders(records: &Records) -> Result<Vec<ManifestFolder>, Status> {
    let message = |(master, Folder { path, claims, problems }): (String, Folder)| ManifestFolder {
        master,
        path,
        objects: claims.len() as u64,
        problems,
    };
    Ok(published(records).await?.into_iter().map(message).collect())
}

/// By the master's name. What a removed master has left does not count.
async fn published(records: &Records) -> Result<BTreeMap<String, Folder>, Status> {
    let mut by_id = records.list::<Folder>(FOLDERS).await?;
    Ok(records.masters()?.into_iter().filter_map(|(id, name)| Some((name, by_id.remove(&id)?))).collect())
}

async fn publish(records: &Records, folder: &Folder) -> Result<(), Status> {
    records.set(&format!("{FOLDERS}{}", records.own_id()), folder).await
}

/// Deletes the records of removed masters. Those of version 0.3 contain plain digests of Secrets.
async fn delete_orphaned(records: &Records) -> Result<(), Status> {
    let (published, masters) = (records.list::<Folder>(FOLDERS).await?, records.masters()?);
    for id in published.keys().filter(|id| !masters.contains_key(*id)) {
        records.set(&format!("{FOLDERS}{id}"), &Folder::default()).await?;
    }
    Ok(())
}

/// Returns if this master has no folder.
async fn run(local: &LocalMachine, directory: Option<&Path>, shutdown: &Shutdown) -> Result<()> {
    let Some(records) = local.store.clone().map(Records) else { return Ok(()) };
    delete_orphaned(&records).await?;
    let Some(root) = directory.map(Path::to_owned) else {
        // It may have had one.
        return Ok(publish(&records, &Folder::default()).await?);
    };
    let (client, tasks) = (local.client_as(&Holder::Admin)?.with_field_manager(COMPONENT), Tasks::new());
    let mut changes = records.watch(FOLDERS).await?;
    let (mut files, mut may_have_changed) = (FileWatch::recursive(vec![root.clone()], INTERVAL), true);
    let mut reconciler = Reconciler {
        root,
        records,
        recorder: Recorder::start(client.clone(), COMPONENT, &local.node_name(), &tasks, shutdown.clone()),
        applier: Applier::new(client.clone()),
        client,
        digest_key: DigestKey(rand::random()),
        listing: None,
        content: Content::default(),
        discovery: Backoff::new(INTERVAL, RETRY_MAX),
    };
    let (mut next_look, mut due) = (Instant::now(), None);
    loop {
        tokio::select! {
            () = reconciler.applier.observe() => {}
            () = files.changed(), if !may_have_changed => may_have_changed = true,
            changed = changes.changed() => {
                changed?;
                due = Some(Instant::now());
            }
            () = sleep_until(next_look) => {
                let is_due = (std::mem::take(&mut may_have_changed) && reconciler.read_if_changed().await?)
                    || reconciler.applier.is_due()
                    || due.is_some_and(|due| due <= Instant::now());
                if is_due && reconciler.listing.is_some() {
                    due = reconciler.reconcile().await?;
                }
                next_look = if is_due { Instant::now() + INTERVAL } else { tick::deadline(INTERVAL) };
            }
        }
    }
}

impl Reconciler {
    /// Returns whether the content is new.
    async fn read_if_changed(&mut self) -> Result<bool> {
        let root = self.root.clone();
        let (listing, root) = spawn_blocking(move || (folder::list(&root), root)).await?;
        if self.listing.as_ref() == Some(&listing) && !self.content.has_io_error {
            return Ok(false);
        }
        sleep(SETTLE).await;
        let read = move || {
            let content = folder::read(&root, &listing);
            (folder::list(&root) == listing).then_some((listing, content))
        };
        let Some((listing, content)) = spawn_blocking(read).await? else { return Ok(false) };
        (self.listing, self.content) = (Some(listing), content);
        self.discovery.reset();
        Ok(true)
    }

    /// Returns when to look for unknown kinds again.
    async fn reconcile(&mut self) -> Result<Option<Instant>> {
        let resources = self.client.resources().await?;
        let mut folders = published(&self.records).await?;
        let own = self.records.masters()?.remove(&self.records.own_id()).unwrap_or_default();
        let had_secrets = folders.get(&own).is_some_and(|folder| folder.claims.keys().any(|key| is_secret(key)));
        if had_secrets || self.content.manifests.iter().any(|manifest| manifest.kind == "Secret") {
            self.digest_key.sync(&self.client).await?;
        }
        let plan = plan::plan(&self.content, &resources, &folders, &own, &self.digest_key);
        let reported = folders.remove(&own).unwrap_or_default().problems;
        let mut folder = Folder { path: self.root.display().to_string(), claims: plan.claims, problems: reported };
        // Before the objects change, or another master would take that for drift.
        publish(&self.records, &folder).await?;

        let mut problems = plan.problems;
        problems.extend(self.applier.apply(&plan.objects).await);
        let due = (!plan.unknown_kinds.is_empty()).then(|| Instant::now() + self.discovery.wait());
        // At first, their definitions may have been applied only just now.
        if self.discovery.failures() > 1 {
            problems.extend(plan.unknown_kinds);
        }
        let problems = shortened(&problems);
        for problem in problems.iter().filter(|problem| !folder.problems.contains(problem)) {
            warn!(problem, "a manifest was not applied");
            self.recorder.record(event(&own, problem));
        }
        folder.problems = problems;
        publish(&self.records, &folder).await?;
        Ok(due)
    }
}

fn shortened(problems: &[String]) -> Vec<String> {
    let line = |problem: &String| problem.replace(char::is_control, " ").chars().take(PROBLEM_CHARACTERS_MAX).collect();
    problems.iter().take(PROBLEMS_MAX).map(line).collect()
}

fn event(master: &str, problem: &str) -> EventRecord {
    let regarding = ObjectReference {
        kind: "ManifestFolder".to_owned(),
        namespace: "kube-system".to_owned(),
        name: master.to_owned(),
        ..ObjectReference::default()
    };
    let (reason, message) = ("ManifestNotApplied".to_owned(), problem.to_owned());
    EventRecord { regarding, r#type: WARNING.to_owned(), reason, message }
}
