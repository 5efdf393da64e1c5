//! `forestay restore --claims`: sends copies of volumes from backups to the nodes of a running cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use forestay_data_dir::{scratch::Scratch, shared_directory, unfinished::RESTORE_SCRATCH};
use forestay_machine::local_machine::LocalMachine;
use forestay_pki::certificates::Holder;
use futures::{StreamExt, stream};
use health::copies::{Copies, RecordedCopy, age};
use jiff::Timestamp;
use objects::volume::Layout;
use proto::forestay::node::v1::{ImportVolumeRequest, volumes_client::VolumesClient};
use tokio::{fs::File, io::AsyncReadExt, sync::Notify, time::timeout};
use tracing::warn;

use crate::{
    catalog,
    claims::CHUNK_BYTES,
    contents::cluster_id,
    copy_choice::{self, Choice},
    flags::{Location, RestoreFlags},
    inventory::{Inventory, record_restore},
    kubelets,
    last_copies::Release,
    manifest::{Manifest, VolumeCopy, copy_time},
    options::BackupOptions,
    peer_directory, peer_plan, recorded, relocate,
    remote::Remote,
    report, restore_replicated,
    space::Reserve,
    transfer::{blocking, refused},
};

/// How long a node may take for a chunk of an import; after the last it syncs its disk and deletes the old files.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(600);
const KUBELET_TIMEOUT: Duration = Duration::from_secs(45);

/// The backups to choose from. Those in `--from` come last, oldest first.
#[derive(Default)]
struct Backups {
    readable: Vec<(Location, Manifest)>,
    /// The newest unreadable one up to `--to-time`, which may have better copies than earlier ones.
    unreadable: Option<(Timestamp, String)>,
    /// The claims that have a copy in `volume-copies`.
    peer_claims: BTreeSet<String>,
}

/// Restores each claim completely or not at all. Returns the message to print.
pub async fn restore(options: &BackupOptions, flags: RestoreFlags) -> Result<String> {
    let is_all = flags.claims == ["all"];
    ensure!(
        flags.volume.is_none() || (flags.claims.len() == 1 && !is_all),
        "--volume requires exactly one claim in --claims"
    );
    ensure!(
        flags.to_node.is_none() || !is_all,
        "--to-node cannot be used with --claims all: specify the claims to move"
    );
    let (own, time) = ((options.clone(), flags.clone()), flags.to_time.unwrap_or(Timestamp::MAX));
    let mut backups = blocking(move || Backups::read(&own.0, &own.1)).await?;
    let client = options.local.client_as(&Holder::Admin)?;
    let (inventory, record) = (Inventory::read(&client).await?, report::read(&client).await?);
    let (releases, mut known) = (report::releases_in(&record), Copies::parse(&record));
    known.all.retain(|copy| {
        let is_named =
            if is_all { inventory.claims.contains_key(&copy.claim) } else { flags.claims.contains(&copy.claim) };
        is_named && recorded::is_eligible(copy, &flags)
    });
    let (own, cluster) = ((options.clone(), flags.clone(), known.all.clone()), cluster_id(&options.local).await?);
    let backups = blocking(move || {
        backups.add_peer_copies(&own.0, &own.1, &cluster)?;
        backups.add_recorded(&own.0, &own.2, time);
        Ok(backups)
    })
    .await?;
    let mut candidates = copy_choice::candidates(&backups.readable, time);
    // The empty volume of a recreated claim is copied before any scheduled backup marks the old one as lost.
    for copy in candidates.iter_mut().map(|candidate| &mut candidate.copy) {
        copy.is_lost |= backups.peer_claims.contains(&copy.claim)
            && !copy.volume.is_unknown()
            && peer_plan::is_lost(copy, &inventory);
    }
    let mut names = if is_all { backups.all_claims(time, &inventory) } else { flags.claims.iter().cloned().collect() };
    names.extend(known.all.iter().map(|copy| copy.claim.clone()));
    if known.all.is_empty() && (candidates.is_empty() || names.is_empty()) {
        backups.check_readable_since(Timestamp::MIN)?;
        bail!(
            "found no claim data: only backups made with --backup-claims include it; run `forestay backups` to list \
             those backups"
        );
    }

    let (mut restored, mut failed) = (String::new(), String::new());
    let mut by_backup = BTreeMap::<Location, Vec<Choice>>::new();
    for claim in names {
        let choice = recorded::check_newest(&known, &candidates, &claim, &flags).and_then(|warning| {
            if let Some(warning) = warning {
                eprintln!("{warning}");
            }
            copy_choice::choose(&candidates, &claim, flags.volume.as_deref(), &releases)
        });
        match choice.and_then(|choice| backups.check_readable_since(choice.chosen.backup_time).map(|()| choice)) {
            Ok(choice) => by_backup.entry(choice.chosen.backup.clone()).or_default().push(choice),
            Err(error) => failed += &format!("{claim}: {error:#}\n"),
        }
    }
    ensure!(is_all || failed.is_empty(), "no claim was restored\n{}", failed.trim_end());
    for Choice { chosen, .. } in by_backup.values().flatten() {
        let VolumeCopy { claim, time, .. } = &chosen.copy;
        eprintln!("Restoring {claim} loses everything written to it since {time} ({}).", age(*time, Timestamp::now()));
    }
    for (backup, manifest) in backups.readable {
        let Some(choices) = by_backup.remove(&backup) else { continue };
        let scratch = Scratch::create(&options.local.data_dir.join(RESTORE_SCRATCH))?;
        let copies: Vec<_> = choices.iter().map(|choice| choice.chosen.copy.clone()).collect();
        let (from, own, to) = (backup.clone(), options.clone(), scratch.path().to_owned());
        let archives = match blocking(move || fetch(&from, &manifest, &copies, &own, &to)).await {
            Ok(archives) => archives,
            Err(error) => {
                failed += &format!("{backup}: {error:#}\n");
                continue;
            }
        };
        for (Choice { chosen, note }, archive) in choices.into_iter().zip(archives) {
            let claim = &chosen.copy.claim;
            if flags.dry_run {
                restored += &format!("{claim}: the copy made at {} is intact (dry run){note}\n", chosen.copy.time);
                continue;
            }
            match import(&options.local, &flags, &inventory, &chosen.copy, archive).await {
                Ok(line) => restored += &format!("{claim}: {line}{note}\n"),
                Err(error) => failed += &format!("{claim}: {error:#}\n"),
            }
        }
        restored += &format!("Backup used: {backup}\n");
    }
    ensure!(failed.is_empty(), "some claims were not restored\n{restored}{}", failed.trim_end());
    Ok(restored)
}

impl Backups {
    /// Blocks.
    fn read(options: &BackupOptions, RestoreFlags { from, to_time, .. }: &RestoreFlags) -> Result<Self> {
        let place = from.clone().unwrap_or_else(|| Location::Folder(options.flags.folder(&options.local.data_dir)));
        let (s3, mut backups) = (&options.flags.s3, Self::default());
        let Some(time) = *to_time else {
            backups.readable.push((place.clone(), catalog::manifest(&place, s3)?));
            return Ok(backups);
        };
        let entries = catalog::candidates(&place, s3)?;
        let has_peer_copies = matches!(&place, Location::Folder(path) if path.join(peer_directory::DIRECTORY).exists());
        if entries.is_empty() && (from.is_none() || has_peer_copies) {
            return Ok(backups);
        }
        // A later backup can have inherited a copy that is old enough.
        let until = entries.first().map_or(time, |oldest| oldest.name.time.max(time));
        catalog::choose(&entries, until).with_context(|| format!("cannot select a backup from {place}"))?;
        let cluster = entries.iter().map(|entry| &entry.name.cluster).find(|cluster| !cluster.is_empty());
        for entry in entries.iter().filter(|entry| entry.name.time <= until || Some(&entry.name.cluster) == cluster) {
            match catalog::manifest(&entry.location, s3) {
                Ok(manifest) => backups.readable.push((entry.location.clone(), manifest)),
                // A running master has renamed or deleted it since the listing.
                Err(_) if matches!(&entry.location, Location::Folder(path) if !path.exists()) => {}
                Err(error) if entry.name.time <= time => {
                    backups.unreadable = Some((entry.name.time, format!("{error:#}")))
                }
                Err(_) => {}
            }
        }
        Ok(backups)
    }

    /// Blocks.
    fn add_peer_copies(&mut self, options: &BackupOptions, flags: &RestoreFlags, cluster: &str) -> Result<()> {
        let directory = match &flags.from {
            None => options.flags.folder(&options.local.data_dir),
            Some(Location::Folder(directory)) => directory.clone(),
            Some(Location::S3(_)) => return Ok(()),
        };
        for held in peer_directory::list(&directory, cluster)? {
            self.peer_claims.insert(held.copy.claim);
            self.readable.insert(0, (Location::Folder(held.path), held.manifest));
        }
        Ok(())
    }

    /// Adds the recorded backups that have a newer copy of a volume, and that this machine can read. Blocks.
    fn add_recorded(&mut self, options: &BackupOptions, copies: &[RecordedCopy], until: Timestamp) {
        let mut tried = BTreeSet::new();
        for wanted in copies {
            let has_copy = |manifest: &Manifest| {
                manifest
                    .copies()
                    .iter()
                    .any(|copy| copy.volume.uid == wanted.volume && (wanted.time..=until).contains(&copy.time))
            };
            let Ok(location) = wanted.path.parse::<Location>() else { continue };
            if self.readable.iter().any(|(_, manifest)| has_copy(manifest))
                || !tried.insert(&wanted.path)
                || matches!(&location, Location::Folder(path) if shared_directory::is_foreign(path))
            {
                continue;
            }
            match catalog::manifest(&location, &options.flags.s3) {
                Ok(manifest) if has_copy(&manifest) => self.readable.insert(0, (location, manifest)),
                Ok(_) => {}
                Err(error) => warn!(error = format!("{error:#}"), "cannot read a recorded backup"),
            }
        }
    }

    fn check_readable_since(&self, since: Timestamp) -> Result<()> {
        match &self.unreadable {
            Some((time, error)) if *time > since => {
                bail!("{error}; to skip this backup, pass a --to-time before {time}")
            }
            _ => Ok(()),
        }
    }

    /// The claims that the newest backup with claims tried to copy, and existing claims that any backup has.
    fn all_claims(&self, time: Timestamp, inventory: &Inventory) -> BTreeSet<String> {
        let manifests = || self.readable.iter().map(|(_, manifest)| manifest);
        let tried = |it: &Manifest| it.claims.keys().chain(it.missing_claims.keys()).cloned().collect::<Vec<_>>();
        let newest = manifests()
            .filter(|it| it.time <= time && it.series != peer_directory::SERIES)
            .map(tried)
            .rfind(|claims| !claims.is_empty());
        let saved = manifests().flat_map(Manifest::copies).filter(|copy| copy.time <= time).map(|copy| copy.claim);
        saved.filter(|claim| inventory.claims.contains_key(claim)).chain(newest.unwrap_or_default()).collect()
    }
}

/// A verified archive on this machine.
struct Archive {
    directory: PathBuf,
    sha256: Vec<u8>,
}

/// Blocks.
fn fetch(
    backup: &Location,
    manifest: &Manifest,
    copies: &[VolumeCopy],
    options: &BackupOptions,
    scratch: &Path,
) -> Result<Vec<Archive>> {
    let files: Vec<_> = copies.iter().map(|copy| copy.file.clone()).collect();
    let link = |from: &Path, file: &str| !from.is_symlink() && std::fs::hard_link(from, scratch.join(file)).is_ok();
    let directory = match backup {
        // Retention may delete the backup meanwhile.
        Location::Folder(from) if files.iter().all(|file| link(&from.join(file), file)) => scratch,
        Location::Folder(from) => from,
        Location::S3(object) => {
            let reserve = Reserve::configured(&options.local.data_dir, options)?;
            Remote::open(object, &options.flags.s3)?.download(scratch, &reserve, |_| Ok(files.clone()))?;
            scratch
        }
    };
    manifest.verify(directory, &files)?;
    let archive = |file| Ok(Archive { directory: directory.to_owned(), sha256: hex::decode(&manifest.files[file])? });
    files.iter().map(archive).collect()
}

/// Returns the line to print.
async fn import(
    local: &LocalMachine,
    flags: &RestoreFlags,
    inventory: &Inventory,
    copy: &VolumeCopy,
    archive: Archive,
) -> Result<String> {
    let (claim, client) = (&copy.claim, local.client_as(&Holder::Admin)?);
    let (namespace, name) = claim.split_once('/').context("the backup does not record the claim's namespace")?;
    let file = shared_directory::open(&archive.directory.join(&copy.file))
        .with_context(|| format!("cannot read {}", copy.file))?;
    let volume = inventory.claims.get(claim).cloned();
    let volume = volume
        .context("the claim does not exist or has no built-in volume: create the claim, then run a pod that uses it")?;
    let mut is_sent = false;
    let upload = |first| {
        is_sent = true;
        send(local, ImportVolumeRequest { sha256: archive.sha256.into(), ..first }, file.into())
    };
    let line = if volume.layout == Layout::Replicated {
        let node = flags.to_node.as_ref().unwrap_or(&volume.node);
        _ = timeout(KUBELET_TIMEOUT, kubelets::wait_for(local, node)).await;
        let request = relocate::Request { namespace, claim: name, node, overwrite: flags.overwrite };
        Box::pin(restore_replicated::restore(local, request, &volume, upload)).await?
    } else if let Some(node) = &flags.to_node {
        relocate::relocate(
            local,
            relocate::Request { namespace, claim: name, node, overwrite: flags.overwrite },
            upload,
        )
        .await?
    } else {
        let first = ImportVolumeRequest {
            node: volume.node.clone(),
            folder: volume.directory,
            claim_namespace: namespace.to_owned(),
            claim_name: name.to_owned(),
            overwrite: flags.overwrite,
            ..ImportVolumeRequest::default()
        };
        let is_ready = inventory.ready_nodes.contains(&volume.id.node_uid);
        let hint = if is_ready { "" } else { " is not ready (if it is lost, add --to-node NODE)" };
        if is_ready {
            _ = timeout(KUBELET_TIMEOUT, kubelets::wait_for(local, &volume.node)).await;
        }
        upload(first).await.with_context(|| format!("node {}{hint}", volume.node))?;
        if let Err(error) = record_restore(&client, &volume.name).await {
            warn!(claim, error = format!("{error:#}"), "cannot request a new copy of the restored volume");
        }
        format!("restored on node {}", volume.node)
    };
    if !is_sent {
        ensure!(volume.id.uid == copy.volume.uid || copy.volume.is_unknown(), "the copy was not restored: {line}");
        return Ok(line);
    }
    if volume.id.uid != copy.volume.uid {
        let release = Release { time: copy_time(), copy_time: copy.time, restored_to: Some(volume.id.uid) };
        if let Err(error) = report::release(&client, &copy.volume.uid, &release).await {
            warn!(
                claim,
                error = format!("{error:#}"),
                "cannot record the restore; backups will keep the old volume's copy"
            );
        }
    }
    Ok(format!("{line}\n  from the copy made at {}", copy.time))
}

async fn send(local: &LocalMachine, first: ImportVolumeRequest, archive: File) -> Result<()> {
    let progress = Arc::new(Notify::new());
    let chunks = stream::unfold((archive, progress.clone()), |(mut file, progress)| async move {
        let mut chunk: Vec<u8> = Vec::with_capacity(CHUNK_BYTES);
        // After an error the node finds the archive incomplete.
        file.read_buf(&mut chunk).await.ok().filter(|count| *count > 0)?;
        progress.notify_one();
        Some((ImportVolumeRequest { chunk: chunk.into(), ..ImportVolumeRequest::default() }, (file, progress)))
    });
    let mut nodes = VolumesClient::new(local.channel_as(&Holder::Admin)?);
    let stalled = async { while timeout(IMPORT_TIMEOUT, progress.notified()).await.is_ok() {} };
    tokio::select! {
        answer = nodes.import(stream::iter([first]).chain(chunks)) => answer.map(drop).map_err(refused),
        () = stalled => Err(anyhow!("no response")),
    }
}
