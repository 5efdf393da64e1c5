//! `forestay import`: converts all objects in a folder of its own, and only then changes this machine.

use std::{
    fs,
    net::IpAddr,
    path::{Path, PathBuf},
};

use ::objects::{finalizer, ip_family::Family};
use anyhow::{Context, Result, anyhow, bail, ensure};
use apiserver_kinds::Catalog;
use apiserver_storage::{EncryptedStore, SecretsKeys, keys};
use apiserver_verbs::ApiOptions;
use bytes::Bytes;
use clap::Args;
use forestay_data_dir::{
    lock::lock_data_dir,
    master_state::has_store,
    revisions,
    scratch::Scratch,
    staging::Staged,
    store::InProcessStore,
    swap::{self, Swap},
    temporary_store::{Pages, TemporaryStore, put_all},
    unfinished::{self, IMPORT_SCRATCH, Operation},
};
use forestay_machine::local_machine::LocalMachine;
use forestay_pki::keyring::{self, Authority, Keyring};
use jiff::Timestamp;
use process_runtime::tls::write_private;
use proto::{Kind, envelope, etcdserverpb::PutRequest, k8s::core::v1::Service, mvccpb::KeyValue};
use raft_store::Member;
use tracing::warn;

use crate::{
    installation::{Flags, KUBEADM, Keys},
    k3s, kine,
    layout::{EVENT_SECONDS, StorageKey, is_record},
    objects,
};

/// More of them are counted.
const LISTED_MAX: usize = 100;
/// An empty file in the data directory.
const MARK: &str = "imported";
/// The copy of the encryption configuration of k3s, in the data directory. `k3s-uninstall.sh` deletes the original.
pub const ENCRYPTION_CONFIG: &str = "encryption-config.json";
const DNS_SERVICE: &str = "/registry/services/kube-system/kube-dns";

/// The flags of `forestay import`.
#[derive(Clone, Debug, Args)]
pub struct ImportFlags {
    /// Source to import: an etcd snapshot, the data directory of a stopped member, or a k3s SQLite database
    #[arg(long, value_name = "PATH", required_unless_present = "k3s")]
    pub from: Option<PathBuf>,

    /// The k3s server directory, usually /var/lib/rancher/k3s/server. Provides the keys and, without --from, the objects
    #[arg(long, value_name = "FOLDER", conflicts_with_all = ["pki", "manifests"])]
    pub k3s: Option<PathBuf>,

    /// Directory containing kubeadm's certificates and keys
    #[arg(long, value_name = "FOLDER", default_value = "/etc/kubernetes/pki")]
    pub pki: PathBuf,

    /// Directory containing the kube-apiserver and kube-controller-manager manifests, from which their flags are read
    #[arg(long, value_name = "FOLDER", default_value = "/etc/kubernetes/manifests")]
    pub manifests: PathBuf,

    /// Skip etcd keys with this prefix; may be repeated
    #[arg(long, value_name = "PREFIX", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub leave_out: Vec<String>,

    /// Test the import by converting all objects in a temporary directory in --data-dir
    #[arg(long)]
    pub dry_run: bool,
}

/// The cluster-wide flags of the new master, which the import completes with what it finds.
pub trait ImportedFlags {
    /// This machine, with the flags that were adopted so far.
    fn local(&self) -> LocalMachine;
    /// Adopts the names in the API's certificate. Returns the cluster's domain.
    fn adopt_names(&mut self, api_names: Vec<String>, domain: Option<String>) -> String;
    fn adopt_flags(&mut self, flags: &[String]) -> Result<()>;
    /// Uses `dns` unless a flag sets it, validates all flags, and returns them one per line.
    fn finish(&mut self, dns: Vec<IpAddr>) -> Result<String>;
}

/// Makes this machine the first master of the cluster. Returns the message to print.
///
/// # Errors
/// This machine is a master already, a file cannot be used, or an object cannot be taken. Nothing is changed then.
pub async fn import(mut cluster: impl ImportedFlags, flags: ImportFlags, providers: Option<PathBuf>) -> Result<String> {
    let ImportFlags { from, k3s, pki, manifests, mut leave_out, dry_run } = flags;
    let local = cluster.local();
    let from = from.or_else(|| k3s.as_deref().map(k3s::datastore)).context("--from is required")?;
    let theirs = match &k3s {
        Some(server) => Keys::read(&server.join("tls"), &k3s::KEY_FILES)?,
        None => Keys::read(&pki, &KUBEADM)?,
    };
    let keyring = Keyring::create(theirs.authority.into(), Authority::generate("forestay-store")?, None)?
        .with_client_authority(theirs.client_authority.map(Authority::from))?;
    if !dry_run {
        choose_swap(&local, &keyring.cluster.signer, swap::pending(&local.data_dir)?)?;
    }
    let domain = cluster.adopt_names(theirs.names, theirs.cluster_domain);
    leave_out.extend(k3s.iter().flat_map(|_| k3s::RECORDS.map(str::to_owned)));
    let records = vec![
        (keys::SIGNING_KEYS.to_owned(), theirs.signing_keys.to_value().into()),
        (keys::FRONT_PROXY.to_owned(), theirs.front_proxy.to_stored().into()),
        // Its nodes could not make volumes of Forestay's class.
        (keys::STORAGE_CLASS_CREATED.to_owned(), Bytes::from_static(b"no")),
    ];
    let scratch = Scratch::create(&local.data_dir.join(IMPORT_SCRATCH))?;
    let snapshot = scratch.path().join("converted");
    let source = open_source(&from, scratch.path().join("source"), dry_run).await?;
    let converted = async {
        let cipher = source.encrypted(providers.clone(), SecretsKeys::default())?;
        let flags = match &k3s {
            Some(server) => k3s::flags(server, &source, &cipher, &local.node_name(), &domain).await?,
            None => Flags::of_manifests(&manifests)?,
        };
        if let (None, Some(file)) = (&providers, flags.values("--encryption-provider-config").pop()) {
            bail!(
                "kube-apiserver uses --encryption-provider-config={file}: pass that file here, and later pass it to every master"
            );
        }
        cluster.adopt_flags(&flags.of_cluster())?;
        let mut converter = Converter {
            catalog: Catalog::new((&ApiOptions::default()).into()),
            primary: Family::of_network(cluster.local().service_cidr.first()),
            leave_out,
            obsolete_finalizers: if k3s.is_some() { &finalizer::K3S } else { &[] },
            found: Found::default(),
        };
        converter.convert(&source, &cipher, records, &snapshot).await?;
        Ok((converter.found, flags.of_address()))
    }
    .await;
    source.close().await?;
    let (found, mut flags) = converted?;
    let Found { objects, dns, .. } = found.checked()?;
    let cluster_flags = cluster.finish(dns).context("the cluster's flags are inconsistent")?;
    if dry_run {
        return Ok(format!("All {objects} objects can be imported.\n"));
    }
    let providers = match providers {
        Some(file) if k3s.is_some() => Some(copy_encryption_config(&file, &local.data_dir)?),
        other => other,
    };
    create_master(&cluster.local(), &cluster_flags, &keyring, &snapshot, scratch).await?;
    if k3s.is_some() {
        warn!(
            "do not run k3s-uninstall.sh: it deletes the local-path volumes in /var/lib/rancher/k3s/storage. \
             Stop the old containers with k3s-killall.sh before a machine joins as a node"
        );
    }
    flags.extend(providers.map(|file| format!("--encryption-provider-config={}", file.display())));
    Ok(format!(
        "Imported {objects} objects. Writes made after the snapshot are lost, so all Kubernetes API servers must have stopped before it was taken. Start this master: forestay master {}\n",
        flags.join(" ")
    ))
}

/// Returns the path of the copy. Never replaces other keys, which backups may still need.
fn copy_encryption_config(file: &Path, data_dir: &Path) -> Result<PathBuf> {
    let text = fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
    let copy = data_dir.join(ENCRYPTION_CONFIG);
    ensure!(
        !copy.exists() || fs::read_to_string(&copy).is_ok_and(|existing| existing == text),
        "{} already exists with different contents: move it elsewhere and run the import again",
        copy.display()
    );
    write_private(&copy, &text)?;
    Ok(copy)
}

async fn open_source(from: &Path, folder: PathBuf, is_trial: bool) -> Result<TemporaryStore> {
    if !kine::is_sqlite(from) {
        return Ok(TemporaryStore::restore(from, folder, 0).await?);
    }
    ensure!(is_trial || !kine::is_in_use(from)?, "{} is in use: stop k3s first, or pass --dry-run", from.display());
    kine::restore(from, folder).await
}

/// `forestay up` would replace the cluster's flags by its own, or begin an empty cluster that the nodes trust.
///
/// # Errors
/// The data directory is that of an imported cluster.
pub fn check_not_imported(local: &LocalMachine) -> Result<()> {
    ensure!(
        !local.data_dir.join(MARK).exists(),
        "{} already contains an imported cluster: start it with `forestay master`",
        local.data_dir.display()
    );
    Ok(())
}

/// Returns an error if the data directory belongs to a cluster. An interrupted import may be repeated: version 0.3 left only its keyring.
fn choose_swap(local: &LocalMachine, cluster: &Authority, interrupted: Option<Swap>) -> Result<Swap> {
    let is_marked = interrupted.is_none() && unfinished::find(&local.data_dir)? == Some(Operation::Import);
    if is_marked || matches!(interrupted, Some(Swap::Import | Swap::Reimport)) {
        return Ok(Swap::Reimport);
    }
    unfinished::check_usable(&local.data_dir)?;
    let pki = local.directories().pki();
    let is_of_other =
        pki.join("ca.crt").exists() && !Keyring::load(&pki).is_ok_and(|own| own.cluster.signer.key == cluster.key);
    ensure!(
        !has_store(&local.data_dir) && !is_of_other,
        "{} already belongs to a cluster: choose another --data-dir, or clear this one with `forestay reset --force`",
        local.data_dir.display()
    );
    Ok(Swap::Import)
}

async fn create_master(
    local: &LocalMachine,
    cluster_flags: &str,
    keys: &Keyring,
    snapshot: &Path,
    scratch: Scratch,
) -> Result<()> {
    let _no_server = lock_data_dir(&local.data_dir)?;
    let lock = swap::lock(&local.data_dir).await?;
    let staged = Staged::create(choose_swap(local, &keys.cluster.signer, lock.completed)?, &local.data_dir, scratch)?;
    write_private(&staged.directories.root.join(MARK), "")?;
    write_private(&staged.directories.cluster_flags(), cluster_flags)?;
    keyring::lock(&staged.directories.pki()).and_then(|_lock| keys.save(&staged.directories.pki()))?;
    staged.create_store(local, &local.node_name(), snapshot, 0)?;
    Ok(staged.verify()?.swap(&lock)?)
}

#[derive(Default)]
struct Found {
    objects: usize,
    /// The addresses of the Service of DNS.
    dns: Vec<IpAddr>,
    refused: usize,
    /// Key and reason of the first of those.
    reasons: Vec<String>,
}

impl Found {
    fn checked(self) -> Result<Self> {
        let (refused, more) = (self.refused, if self.refused > LISTED_MAX { "\n  ..." } else { "" });
        ensure!(
            refused == 0,
            "{refused} keys cannot be imported, so nothing was changed. Delete or repair them in Kubernetes, or skip \
             them with --leave-out:\n  {}{more}",
            self.reasons.join("\n  ")
        );
        ensure!(self.objects > 0, "--from contains no Kubernetes objects");
        Ok(self)
    }
}

struct Converter {
    catalog: Catalog,
    primary: Family,
    leave_out: Vec<String>,
    obsolete_finalizers: &'static [&'static str],
    found: Found,
}

impl Converter {
    /// Writes the snapshot `to`, with `records` and all objects.
    async fn convert(
        &mut self,
        source: &TemporaryStore,
        cipher: &EncryptedStore,
        records: Vec<(String, Bytes)>,
        to: &Path,
    ) -> Result<()> {
        // No object may get a resourceVersion that a client knows it by.
        let revision = revisions::after_recovery(source.revision().await?, Timestamp::now());
        let target = TemporaryStore::empty(to.with_file_name("target"), revision).await?;
        let copied = self.copy(&source.member, cipher, records, &target.member).await;
        target.save(to).await?;
        copied
    }

    async fn copy(
        &mut self,
        source: &Member,
        cipher: &EncryptedStore,
        records: Vec<(String, Bytes)>,
        target: &Member,
    ) -> Result<()> {
        let (source, mut puts) = (InProcessStore(source.clone()), Vec::new());
        for (key, value) in records {
            let is_private = key != keys::STORAGE_CLASS_CREATED;
            let value = if is_private {
                cipher.encrypt_foreign("", "secrets", key.as_bytes(), value).await.map_err(|why| anyhow!(why))?
            } else {
                value
            };
            puts.push(PutRequest { key: key.into(), value, ..PutRequest::default() });
        }
        let (mut pages, mut lease) = (Pages::of(&source), 0);
        while let Some(page) = pages.next().await? {
            for stored in page {
                match self.rows_of(&stored, cipher).await {
                    Ok(rows) => {
                        if stored.lease != 0 && lease == 0 {
                            lease = target.lease_grant(EVENT_SECONDS).await?;
                        }
                        let lease = if stored.lease == 0 { 0 } else { lease };
                        puts.extend(rows.into_iter().map(|(key, value)| PutRequest {
                            key: key.into(),
                            value,
                            lease,
                            ..Default::default()
                        }));
                    }
                    // One may have come since a trial, and none is worth a longer outage.
                    Err(error) if stored.key.starts_with(b"/registry/events/") => {
                        warn!(key = %stored.key.escape_ascii(), error = format!("{error:#}"), "skipping an Event");
                    }
                    Err(error) => {
                        self.found.refused += 1;
                        self.found.reasons.push(format!("{}: {error:#}", stored.key.escape_ascii()));
                        self.found.reasons.truncate(LISTED_MAX);
                    }
                }
            }
            put_all(target, std::mem::take(&mut puts)).await?;
        }
        Ok(())
    }

    async fn rows_of(&mut self, stored: &KeyValue, cipher: &EncryptedStore) -> Result<Vec<(String, Bytes)>> {
        let key = String::from_utf8_lossy(&stored.key);
        if let Some(address) = key.strip_prefix(keys::MASTER_LEASES) {
            warn!(
                address,
                "this kube-apiserver was running less than 15 s before the snapshot: if it kept running, its later writes are missing"
            );
        }
        if is_record(&key) || self.leave_out.iter().any(|prefix| key.starts_with(prefix)) {
            return Ok(Vec::new());
        }
        let storage_key = StorageKey::in_kubernetes(&key).context("not an object of a supported resource type")?;
        if storage_key.is_held_by_control_plane() {
            return Ok(Vec::new());
        }
        let plain =
            cipher.decrypt_foreign(storage_key.group, storage_key.plural, stored).await.map_err(|why| anyhow!(why))?;
        let mut rows = objects::import(&self.catalog, self.primary, storage_key, &plain, self.obsolete_finalizers)?;
        let (key, value) = &mut rows[0];
        if key == DNS_SERVICE {
            let spec = Service::decode_bytes(envelope::unwrap(value)?.1)?.spec.unwrap_or_default();
            self.found.dns = spec.cluster_ip.parse().into_iter().collect();
        }
        *value = cipher
            .encrypt_foreign(storage_key.group, storage_key.plural, key.as_bytes(), value.clone())
            .await
            .map_err(|why| anyhow!(why))?;
        self.found.objects += 1;
        Ok(rows)
    }
}
