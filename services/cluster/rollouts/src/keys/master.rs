//! A master adopts each new keyring, and reports it once it is on disk and in use.

use std::{convert::Infallible, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use anyhow::{Context, Result, anyhow, ensure};
use api_client::{Backoff, PatchKind};
use apiserver_storage::{EncryptedStore, Store, keys};
use apiserver_verbs::{Api, aggregation::FrontProxyStep};
use forestay_machine::{
    calls::status_text,
    local_machine::{Live, LocalMachine},
};
use forestay_membership::join;
use forestay_operations::restart;
use forestay_pki::{
    certificates::Holder,
    keyring::{self, Keyring, Rotation, Stage},
};
use futures::StreamExt;
use process_runtime::tls::{Pinned, channel_pinned, fingerprints};
use proto::{
    etcdserverpb::WatchCreateRequest,
    forestay::cluster::v1::{FetchKeyringRequest, cluster_client::ClusterClient},
    k8s::core::v1::ConfigMap,
};
use raft_store::Member;
use serde_json::json;
use tokio::{
    sync::watch,
    task::spawn_blocking,
    time::{sleep, timeout},
};
use tracing::{info, warn};

use super::rotation::{self, Goal};
use crate::plans::{
    progress::{NAME, NAMESPACE, Progress, Report},
    rotation::BACKGROUND_ID,
};

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Some are normal while the API starts.
const FAILURES_PER_WARNING: u32 = 20;
/// How long turning encryption on waits for a stage before it warns, and then before it tries again.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Secrets that are rewritten at once, and share a sync of the store.
const REWRITES_MAX: usize = 32;

/// How a master encrypts Secrets, and what it does with a new keyring.
pub struct KeyOptions {
    pub secrets_encryption: bool,
    pub encryption_provider_config: Option<PathBuf>,
    /// Issues this master's certificates with the keyring on disk.
    pub issue_certificates: Live<Result<()>>,
    /// Notified once a new keyring is in use.
    pub keyring_changes: watch::Sender<()>,
}

/// Encrypts what is written to `store` with the keyring's keys, and as `--encryption-provider-config` says.
///
/// # Errors
/// Where either cannot be read.
pub fn encrypted(local: &LocalMachine, options: &KeyOptions, store: Arc<dyn Store>) -> Result<Arc<EncryptedStore>> {
    let own = Keyring::saved(&local.directories().pki())?.map(|saved| saved.storage_keys()).unwrap_or_default();
    ensure!(
        !options.secrets_encryption || local.store.is_some() || own.active.is_some(),
        "--secrets-encryption needs `forestay up` or `forestay master`: for a separate API server, use --encryption-provider-config"
    );
    let file = options.encryption_provider_config.clone();
    if file.is_some() && (options.secrets_encryption || own.active.is_some()) {
        warn!(
            "Secrets are encrypted with the cluster's own key: the providers in --encryption-provider-config are used \
             only for reading"
        );
    }
    let store = EncryptedStore::new(store, file)?;
    store.set_keys(own);
    Ok(Arc::new(store))
}

/// Follows the cluster's keyring. It reads the store directly: the API is not ready while it lacks a key.
pub async fn follow(local: &LocalMachine, options: &KeyOptions, api: &Api, store: &EncryptedStore) -> Infallible {
    let Some(member) = &local.store else { std::future::pending::<!>().await };
    let follower = Follower { local, options, api, store, member };
    let following = async {
        let mut failures = 0_u32;
        loop {
            if let Err(error) = follower.watch().await {
                failures = (failures + 1) % FAILURES_PER_WARNING;
                if failures == 0 {
                    warn!(error = format!("{error:#}"), "cannot sync the cluster's keyring; retrying");
                }
            }
            sleep(RETRY_DELAY).await;
        }
    };
    let turning_on = async {
        if options.secrets_encryption {
            Box::pin(turn_encryption_on(local, member)).await;
        }
        std::future::pending().await
    };
    tokio::select! {
        never = following => never,
        never = turning_on => never,
    }
}

/// For `--secrets-encryption` on a cluster that exists.
async fn turn_encryption_on(local: &LocalMachine, store: &Member) {
    let is_on = |keyring: Keyring| match keyring.secrets_keys.len() {
        0 => false,
        1 => keyring.stage.rotation() != Some(Rotation::Encryption),
        _ => true,
    };
    // Each attempt writes to the store, so failing attempts become rare.
    let (engine, mut backoff) =
        (crate::master::engine(local, store), Backoff::new(WARNING_INTERVAL, 20 * WARNING_INTERVAL));
    while !local.certificates().keyring().is_ok_and(is_on) {
        if !engine.view().await.is_ok_and(|view| engine.running(&view).is_none()) {
            sleep(RETRY_DELAY).await;
            continue;
        }
        let log = |step: &str| info!(step, "enabling Secret encryption");
        if let Err(error) = rotation::run(local, BACKGROUND_ID, &Goal::FirstKey, WARNING_INTERVAL, &log).await {
            warn!(error = format!("{error:#}"), "--secrets-encryption has not taken effect yet; retrying");
            sleep(backoff.wait()).await;
        }
    }
}

struct Follower<'a> {
    local: &'a LocalMachine,
    options: &'a KeyOptions,
    api: &'a Api,
    store: &'a EncryptedStore,
    member: &'a Member,
}

impl Follower<'_> {
    /// Returns without an error when the store does not answer, which the API server logs.
    async fn watch(&self) -> Result<()> {
        let key = format!("{}configmaps/{NAMESPACE}/{NAME}", keys::ROOT).into();
        let create = WatchCreateRequest { key, ..WatchCreateRequest::default() };
        let Ok(mut changes) = self.store.watch(create).await else { return Ok(()) };
        // The first response says that the watch was created.
        while changes.next().await.and_then(Result::ok).is_some_and(|response| !response.canceled) {
            let Ok(found) = self.api.objects.read::<ConfigMap>(NAMESPACE, NAME).await else { break };
            if let Some(map) = found {
                Box::pin(self.reconcile(&Progress(map))).await?;
            }
        }
        Ok(())
    }

    async fn reconcile(&self, progress: &Progress) -> Result<()> {
        let mut others = self.member.members()?;
        let own = others.iter().position(|member| member.id == self.member.member_id());
        let name = others.remove(own.context("this master is not a member of the store yet")?).name;
        let reports = others.iter().filter_map(|other| progress.report(&other.name)).collect();
        let mut keyring = self.local.certificates().keyring()?;
        if let Some(newer) = self.newer(&keyring, progress, reports).await? {
            self.adopt(&keyring, &newer).await?;
            keyring = newer;
        }
        let local = self.local;
        let server = format!("https://{}", SocketAddr::new(local.advertise_address(), local.api_port));
        let report = Report::new(&keyring, &name, server);
        if progress.report(&name).as_ref() == Some(&report) {
            return Ok(());
        }
        self.apply(&keyring).await?;
        let patch = json!({"data": {Report::key(&name): serde_json::to_string(&report)?}}).to_string();
        let client = self.local.client_as(&Holder::Admin)?;
        client.patch::<ConfigMap>(NAMESPACE, NAME, "", PatchKind::Merge, patch.as_bytes()).await?;
        Ok(())
    }

    /// The keyring that this machine has proposed with success, or a later one of another master.
    async fn newer(&self, own: &Keyring, progress: &Progress, reports: Vec<Report>) -> Result<Option<Keyring>> {
        if let Some(proposal) = progress.proposal_after(own)
            && let Some(proposed) = Keyring::proposed(&self.local.directories().pki())
            && proposal.is_of(&proposed)
        {
            return Ok(Some(proposed));
        }
        let mut failure = None;
        for report in reports {
            if report.generation <= own.generation {
                continue;
            }
            match fetch(own, &report.server).await {
                Ok(fetched) if fetched.generation > own.generation => return Ok(Some(fetched)),
                Ok(_) => {}
                Err(error) => failure = Some(error.context(format!("cannot fetch the keyring from {}", report.server))),
            }
        }
        failure.map_or(Ok(None), Err)
    }

    async fn adopt(&self, own: &Keyring, newer: &Keyring) -> Result<()> {
        ensure!(
            own.active_key().is_none_or(|key| newer.secrets_keys.contains(key)),
            "another master's keyring is missing this master's current encryption key"
        );
        let (folder, saved) = (self.local.directories().pki(), newer.clone());
        spawn_blocking(move || keyring::lock(&folder).and_then(|_lock| saved.save(&folder))).await??;
        info!(generation = newer.generation, stage = newer.stage.describe(), "adopted a new keyring");
        // It was no member yet when the others began to use the key. Its caches may lack Secrets.
        if newer.active_key().is_some_and(|key| !own.secrets_keys.contains(key)) {
            restart::request_in_turn("the encryption key was rotated while this master was joining");
        }
        Ok(())
    }

    async fn apply(&self, keyring: &Keyring) -> Result<()> {
        self.store.set_keys(keyring.storage_keys());
        // It syncs many files, and this task also accepts the API's connections.
        let issue_certificates = self.options.issue_certificates.clone();
        spawn_blocking(move || issue_certificates()).await??;
        self.options.keyring_changes.send_replace(());
        let step = match keyring.stage {
            Stage::BothTrusted => FrontProxyStep::TrustNew,
            Stage::NewSigns => FrontProxyStep::SignWithNew,
            _ => FrontProxyStep::DropOld,
        };
        self.api.publish_authorities(keyring.cluster.trusted_pem(), step).await?;
        // Twice, for a handshake that was under way.
        if matches!(keyring.stage, Stage::OldDropped | Stage::Idle) && !keyring.cluster.dropped.is_empty() {
            self.api.revocations().disconnect_other_authorities(keyring.cluster.trusted_pem());
        }
        if keyring.stage == Stage::Rewriting {
            self.rewrite_secrets().await.context("cannot rewrite the Secrets")?;
        }
        Ok(())
    }

    /// Each is written only if it has not changed since it was read.
    async fn rewrite_secrets(&self) -> Result<()> {
        let objects = &self.api.objects;
        let mut all = objects.keys(&format!("{}secrets/", keys::ROOT)).await?;
        all.extend([keys::SIGNING_KEYS, keys::FRONT_PROXY].map(str::to_owned));
        for some in all.chunks(REWRITES_MAX) {
            let rewrites: Vec<_> = some.iter().map(|key| objects.rewrite_if_stale(key)).collect();
            futures::future::try_join_all(rewrites).await?;
        }
        Ok(())
    }
}

/// The credential is sent only to a server with the certificate of a master, whatever the URL.
async fn fetch(own: &Keyring, server: &str) -> Result<Keyring> {
    let mut failure = String::new();
    for authority in fingerprints(&own.cluster.trusted_pem())? {
        let pin = Pinned { authority, common_name: join::MASTER.to_owned() };
        let mut master = ClusterClient::new(channel_pinned(&[server.to_owned()], pin)?);
        let request = FetchKeyringRequest { credential: own.credential() };
        match timeout(FETCH_TIMEOUT, master.fetch_keyring(request)).await.context("no response")? {
            Ok(answer) => return Ok(Keyring::from_json(&answer.into_inner().keyring)?),
            Err(status) => failure = status_text(&status),
        }
    }
    Err(anyhow!(failure))
}
