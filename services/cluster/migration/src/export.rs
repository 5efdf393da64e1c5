//! `forestay export`: the way back to Kubernetes.

use std::{
    fs::{self, DirBuilder},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, ensure};
use apiserver_auth::tokens::signing_keys::KeySet;
use apiserver_storage::{EncryptedStore, SecretsKeys, keys};
use apiserver_verbs::aggregation::FrontProxyAuthority;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use clap::Args;
use forestay_backup::{contents, manual, options::BackupOptions};
use forestay_data_dir::{
    revisions,
    scratch::Scratch,
    temporary_store::{Pages, TemporaryStore, put_all},
};
use forestay_membership::join::FIRST_JOIN;
use forestay_pki::keyring::{Keyring, Stage};
use pem::{EncodeConfig, LineEnding, Pem};
use process_runtime::tls::write_private;
use proto::etcdserverpb::PutRequest;
use raft_store::Member;
use serde_json::{Value, json};
use tracing::warn;

use crate::{
    layout::{EVENT_SECONDS, StorageKey, is_record},
    objects,
};

const SNAPSHOT: &str = "etcd.db";
const ENCRYPTION: &str = "encryption.yaml";

/// The flags of `forestay export`.
#[derive(Clone, Debug, Args)]
pub struct ExportFlags {
    /// Directory to create for the export. It will contain secret keys
    #[arg(long, value_name = "FOLDER")]
    pub to: PathBuf,
}

/// Creates the directory, completely or not at all. Returns the message to print.
///
/// # Errors
/// This machine is no master, the directory exists, or an object cannot be read.
pub async fn export(
    options: &BackupOptions,
    ExportFlags { to }: ExportFlags,
    providers: Option<PathBuf>,
    kube_apiserver_flags: impl FnOnce() -> Result<Vec<String>>,
) -> Result<String> {
    ensure!(!to.exists(), "--to {} already exists: choose a new directory", to.display());
    let name = to.file_name().with_context(|| format!("--to {} is not a valid directory name", to.display()))?;
    let keyring = Keyring::load(&options.local.directories().pki())?;
    ensure!(
        keyring.stage == Stage::Idle,
        "a key rotation is in progress ({}): finish it first",
        keyring.stage.describe()
    );
    let scratch = Scratch::create(&to.with_file_name(format!(".{}.exporting", name.to_string_lossy())))?;
    let (copy, out) = (scratch.path().join("backup"), scratch.path().join("out"));
    DirBuilder::new().mode(0o700).recursive(true).create(out.join("pki"))?;
    if manual::write_unrecorded(options, &copy).await? {
        warn!(
            "the cluster is running, so the export will not include later writes: stop all masters for the final \
             migration"
        );
    } else if fs::read_to_string(options.local.directories().known_stores())
        .is_ok_and(|known| known.lines().count() > 1)
    {
        warn!(
            "the export contains only the writes that reached this master: make sure that this master was the last one to be stopped"
        );
    }
    let backup = contents::open(&copy)?;
    let encryption = encryption_configuration(&backup.keys, providers.as_deref())?;
    let converted = scratch.path().join("converted");
    let source = TemporaryStore::restore(&backup.snapshot, scratch.path().join("source"), 0).await?;
    let count = async { convert(&source, &source.encrypted(providers, backup.keys)?, &converted, &out).await }.await;
    source.close().await?;
    let count = count?;
    let snapshot = out.join(SNAPSHOT);
    tokio::task::spawn_blocking(move || raft_store::export_to_etcd(&converted, &snapshot)).await??;
    let authority = &keyring.cluster.signer;
    write_private(&out.join("pki/ca.crt"), &authority.certificate)?;
    write_private(&out.join("pki/ca.key"), &authority.key)?;
    let mut flags = kube_apiserver_flags()?;
    if let Some(clients) = &keyring.cluster.clients {
        // Its own certificate first, for the key. Certificates that Forestay has issued are of the other.
        write_private(&out.join("pki/client-ca.crt"), &(clients.certificate.clone() + &authority.certificate))?;
        write_private(&out.join("pki/client-ca.key"), &clients.key)?;
        flags.push(format!("--client-ca-file={}", to.join("pki/client-ca.crt").display()));
    }
    if let Some(encryption) = encryption {
        write_private(&out.join(ENCRYPTION), &::objects::yaml::to_string(&encryption))?;
        flags.push(format!("--encryption-provider-config={}", to.join(ENCRYPTION).display()));
    }
    fs::rename(&out, &to).with_context(|| format!("cannot create {}", to.display()))?;
    files::sync_parent(&to)?;
    Ok(format!(
        "Exported {count} objects. Run `etcdutl snapshot restore` on {}. kube-apiserver needs the keys in {} and these flags: {}\n",
        to.join(SNAPSHOT).display(),
        to.join("pki").display(),
        flags.join(" ")
    ))
}

/// Writes the snapshot `to`, and the store's private keys into `out`. Returns the number of objects.
async fn convert(source: &TemporaryStore, objects: &EncryptedStore, to: &Path, out: &Path) -> Result<usize> {
    // No object may get a resourceVersion that a client knows it by, also if another master was ahead of this one.
    let target =
        TemporaryStore::empty(to.with_file_name("target"), source.revision().await? + revisions::SKIPPED).await?;
    let count = copy(objects, &target.member, &out.join("pki")).await;
    target.save(to).await?;
    count
}

async fn copy(source: &EncryptedStore, target: &Member, pki: &Path) -> Result<usize> {
    let (mut pages, mut count) = (Pages::of(source), 0);
    let events = target.lease_grant(EVENT_SECONDS).await?;
    while let Some(page) = pages.next().await? {
        let mut puts = Vec::new();
        for stored in page {
            let key = String::from_utf8_lossy(&stored.key);
            if let Some(revoked) = key.strip_prefix(keys::REVOCATIONS)
                && !serde_json::from_slice::<apiserver_auth::revocation::Revocation>(&stored.value)
                    .is_ok_and(|revocation| revocation.reason == FIRST_JOIN)
            {
                warn!(
                    revoked,
                    "Kubernetes does not support revocation, and will accept this certificate again: run `forestay keys rotate-authorities` before exporting"
                );
            }
            write_keys(&key, &stored.value, pki).with_context(|| format!("cannot export {key}"))?;
            let storage_key = StorageKey::in_forestay(&key)
                .filter(|storage_key| !is_record(&key) && !storage_key.is_held_by_control_plane());
            let Some(storage_key) = storage_key else { continue };
            let (key, lease) = (storage_key.key_in_kubernetes(), if stored.lease == 0 { 0 } else { events });
            let value =
                objects::export(storage_key, stored.value.clone()).with_context(|| format!("cannot export {key}"))?;
            let value = source.encrypt_foreign(storage_key.group, storage_key.plural, key.as_bytes(), value).await;
            let value = value.map_err(|why| anyhow!("encrypt {key}: {why}"))?;
            puts.push(PutRequest { key: key.into(), value, lease, ..PutRequest::default() });
        }
        count += puts.len();
        put_all(target, puts).await?;
    }
    Ok(count)
}

/// Writes the files of a record with private keys, with kubeadm's names.
fn write_keys(key: &str, value: &[u8], pki: &Path) -> Result<()> {
    let pem = |label: &str, der: &[u8]| {
        pem::encode_config(&Pem::new(label, der), EncodeConfig::new().set_line_ending(LineEnding::LF))
    };
    let files = match key {
        keys::FRONT_PROXY => {
            let FrontProxyAuthority { certificate, private_key } = FrontProxyAuthority::of_stored(value)?;
            [("front-proxy-ca.crt", certificate), ("front-proxy-ca.key", private_key)]
        }
        keys::SIGNING_KEYS => {
            let all = KeySet::read(value)?;
            let signing = all.signing().context("there is no signing key for service account tokens")?;
            if !all.iter().all(|key| key.is_imported()) {
                warn!(
                    "kube-apiserver does not accept tokens signed with Forestay's own keys: restart the pods that use \
                     the API, and recreate any other tokens"
                );
            }
            let public = all.iter().map(|key| pem("PUBLIC KEY", &key.export().1)).collect();
            [("sa.key", pem("PRIVATE KEY", signing.export().0)), ("sa.pub", public)]
        }
        _ => return Ok(()),
    };
    Ok(files.iter().try_for_each(|(name, text)| write_private(&pki.join(name), text))?)
}

/// An EncryptionConfiguration with the cluster's own keys first, and then the rules of the file.
fn encryption_configuration(own: &SecretsKeys, file: Option<&Path>) -> Result<Option<Value>> {
    let mut rules = Vec::new();
    if let Some(active) = &own.active {
        let (_, secret) =
            own.keys.iter().find(|(name, _)| name == active).context("the keyring is missing its current key")?;
        let keys = json!([{"name": active, "secret": STANDARD.encode(secret)}]);
        rules.push(json!({"resources": ["secrets"], "providers": [{"aesgcm": {"keys": keys}}]}));
    }
    if let Some(file) = file {
        let text = user_files::text::read(file).with_context(|| format!("cannot read {}", file.display()))?;
        let documents = user_files::documents::parse(&text, &file.to_string_lossy())?;
        rules.extend(documents.iter().filter_map(|document| document.value["resources"].as_array()).flatten().cloned());
    }
    let kind = "EncryptionConfiguration";
    Ok((!rules.is_empty())
        .then(|| json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": kind, "resources": rules})))
}
