//! `forestay import`: converts all objects in a folder of its own, and only then changes this machine.

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
};

use ::objects::ip_family::Family;
use anyhow::{Context, Result, anyhow, bail, ensure};
use apiserver::{
    ApiOptions,
    kinds::Catalog,
    storage::{EncryptedStore, SecretsKeys, keys},
};
use bytes::Bytes;
use clap::Args;
use jiff::Timestamp;
use process_runtime::tls::write_private;
use proto::{Kind, envelope, etcdserverpb::PutRequest, k8s::core::v1::Service, mvccpb::KeyValue};
use raft_store::Member;
use tracing::warn;

use super::{
    EVENT_SECONDS,
    kubeadm::Kubeadm,
    layout::{StorageKey, is_record},
    objects,
};
use crate::{
    backup::scratch::Scratch,
    keyring::{self, Authority, Keyring},
    master,
    recovery::{self, revisions},
    settings::Settings,
    store::InProcessStore,
    temporary_store::{Pages, TemporaryStore, put_all},
    up,
};

/// More of them are counted.
const LISTED_MAX: usize = 100;
/// An empty file in the data directory.
const MARK: &str = "imported";
const DNS_SERVICE: &str = "/registry/services/kube-system/kube-dns";

/// The flags of `forestay import`.
#[derive(Clone, Debug, Args)]
pub struct ImportFlags {
    #[command(flatten)]
    pub settings: Settings,

    /// A snapshot of the cluster's etcd, or the data directory of a stopped member
    #[arg(long, value_name = "PATH")]
    pub from: PathBuf,

    /// kubeadm's certificates and keys
    #[arg(long, value_name = "FOLDER", default_value = "/etc/kubernetes/pki")]
    pub pki: PathBuf,

    /// The static pods of kube-apiserver and kube-controller-manager, for their flags
    #[arg(long, value_name = "FOLDER", default_value = "/etc/kubernetes/manifests")]
    pub manifests: PathBuf,

    /// Leave out the keys of etcd that begin with this; may be repeated
    #[arg(long, value_name = "PREFIX", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub leave_out: Vec<String>,

    /// Only try it: convert all objects in a temporary folder in --data-dir
    #[arg(long)]
    pub dry_run: bool,
}

/// Makes this machine the first master of the cluster. Returns the message to print.
///
/// # Errors
/// This machine is a master already, a file cannot be used, or an object cannot be taken. Nothing is changed then.
pub async fn import(flags: ImportFlags) -> Result<String> {
    let ImportFlags { mut settings, from, pki, manifests, leave_out, dry_run } = flags;
    ensure!(
        !settings.keys.secrets_encryption
            && settings.keys.cluster_ca_file.is_none()
            && settings.keys.store_ca_file.is_none(),
        "the keys are those of --pki: give --secrets-encryption to `forestay master`, and authorities to `forestay keys rotate-authorities`"
    );
    let kubeadm = Kubeadm::read(&pki, &manifests)?;
    let cluster = kubeadm.authority.into();
    if !dry_run {
        check_is_free(&settings, &cluster)?;
    }
    settings.apply_cluster_flags(kubeadm.cluster_flags.iter().map(String::as_str))?;
    settings.addresses.tls_san.extend(kubeadm.names);
    let providers = settings.requests.encryption_provider_config.clone();
    if let (None, Some(theirs)) = (&providers, kubeadm.encryption_provider_config) {
        bail!(
            "kube-apiserver has --encryption-provider-config={theirs}: give that file here, and later to every master"
        );
    }
    let records = vec![
        (keys::SIGNING_KEYS.to_owned(), kubeadm.signing_keys.to_value().into()),
        (keys::FRONT_PROXY.to_owned(), kubeadm.front_proxy.to_stored().into()),
        // Its nodes could not make volumes of Forestay's class.
        (keys::STORAGE_CLASS_CREATED.to_owned(), Bytes::from_static(b"no")),
    ];
    let scratch = Scratch::create(&settings.data_dir.join(".importing"))?;
    let snapshot = scratch.path().join("converted");
    let mut converter = Converter {
        catalog: Catalog::new((&ApiOptions::default()).into()),
        primary: Family::of_network(settings.service_cidr.first()),
        leave_out,
        found: Found::default(),
    };
    let source = TemporaryStore::restore(&from, scratch.path().join("source"), 0).await?;
    let converted = converter.convert(&source, providers.clone(), records, &snapshot).await;
    source.close().await?;
    converted?;
    let Found { objects, dns, .. } = converter.found.checked()?;
    if settings.cluster_dns.is_empty() {
        settings.cluster_dns = dns;
    }
    settings.check(&[]).context("the cluster's flags do not fit together")?;
    if dry_run {
        return Ok(format!("All {objects} objects can be taken.\n"));
    }
    create_master(&settings, cluster, &snapshot)?;
    let mut flags = kubeadm.address_flags;
    flags.extend(providers.map(|file| format!("--encryption-provider-config={}", file.display())));
    Ok(format!(
        "Imported {objects} objects. What Kubernetes wrote after the snapshot is lost, so all its API servers must have stopped before. Start this master: forestay master {}\n",
        flags.join(" ")
    ))
}

/// `forestay up` would replace the cluster's flags by its own, or begin an empty cluster that the nodes trust.
///
/// # Errors
/// The data directory is that of an imported cluster.
pub(crate) fn check_not_imported(settings: &Settings) -> Result<()> {
    ensure!(
        !settings.data_dir.join(MARK).exists(),
        "{} has an imported cluster: start it with `forestay master`",
        settings.data_dir.display()
    );
    Ok(())
}

/// An import that was interrupted has left its keyring, and may be repeated.
fn check_is_free(settings: &Settings, cluster: &Authority) -> Result<()> {
    let pki = settings.directories().pki();
    let is_of_other =
        pki.join("ca.crt").exists() && !Keyring::load(&pki).is_ok_and(|own| own.cluster.signer == *cluster);
    ensure!(
        !master::has_store(settings) && !is_of_other,
        "{} belongs to a cluster already: choose another --data-dir, or remove it with `forestay reset --force`",
        settings.data_dir.display()
    );
    Ok(())
}

/// The store comes last: until it is there, this machine is no master.
fn create_master(settings: &Settings, cluster: Authority, snapshot: &Path) -> Result<()> {
    let (_lock, directories, name) = (up::lock_data_dir(settings)?, settings.directories(), settings.node_name());
    check_is_free(settings, &cluster)?;
    // From here on neither `up` nor `master --init` begins a new cluster here.
    write_private(&settings.data_dir.join(MARK), "")?;
    recovery::forget_other_masters(settings, &name)?;
    let created = Keyring::create(cluster, Authority::generate("forestay-store")?, None)?;
    let _keys_lock = keyring::lock(&directories.pki())?;
    created.save(&directories.pki())?;
    write_private(&directories.cluster_flags(), &settings.cluster_flags_text())?;
    recovery::create_first_store(settings, &name, snapshot, &directories.store(), 0).map(drop)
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
            "{refused} keys cannot be taken, and nothing was changed. Delete or repair them in Kubernetes, or name them with --leave-out:\n  {}{more}",
            self.reasons.join("\n  ")
        );
        ensure!(self.objects > 0, "--from has no objects of Kubernetes");
        Ok(self)
    }
}

struct Converter {
    catalog: Catalog,
    primary: Family,
    leave_out: Vec<String>,
    found: Found,
}

impl Converter {
    /// Writes the snapshot `to`, with `records` and all objects.
    async fn convert(
        &mut self,
        source: &TemporaryStore,
        providers: Option<PathBuf>,
        records: Vec<(String, Bytes)>,
        to: &Path,
    ) -> Result<()> {
        let cipher = source.encrypted(providers, SecretsKeys::default())?;
        // No object may get a resourceVersion that a client knows it by.
        let revision = revisions::after_recovery(source.revision().await?, Timestamp::now());
        let target = TemporaryStore::empty(to.with_file_name("target"), revision).await?;
        let copied = self.copy(&source.member, &cipher, records, &target.member).await;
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
                        warn!(key = %stored.key.escape_ascii(), error = format!("{error:#}"), "leaving out an Event");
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
                "this kube-apiserver ran less than 15 s before the snapshot: if it went on, its later writes are missing"
            );
        }
        if is_record(&key) || self.leave_out.iter().any(|prefix| key.starts_with(prefix)) {
            return Ok(Vec::new());
        }
        let storage_key = StorageKey::in_kubernetes(&key).context("it is no object of a resource that Forestay has")?;
        if storage_key.is_held_by_control_plane() {
            return Ok(Vec::new());
        }
        let plain =
            cipher.decrypt_foreign(storage_key.group, storage_key.plural, stored).await.map_err(|why| anyhow!(why))?;
        let mut rows = objects::import(&self.catalog, self.primary, storage_key, &plain)?;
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
