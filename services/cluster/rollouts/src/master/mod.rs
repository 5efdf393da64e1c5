//! Connects the engine to this master's store, API and files.

pub(crate) mod dependents;
pub(crate) mod health;
pub(crate) mod masters;
pub(crate) mod restarts;

use std::sync::Arc;

use anyhow::{Context, Result};
use api_client::{Config, Error};
use forestay_machine::local_machine::LocalMachine;
use forestay_membership::status::master_status;
use forestay_operations::{Cluster, Members, Operation, store_records::Records};
use forestay_pki::{
    certificates::Holder,
    keyring::{Keyring, Rotation},
};
use jiff::Timestamp;
use process_runtime::tls::is_signed_by;
use proto::{
    etcdserverpb::{RangeRequest, RangeResponse, TxnRequest, TxnResponse},
    forestay::cluster::v1 as wire,
    k8s::core::v1::ConfigMap,
};
use raft_store::Member;
use tokio::{task::spawn_blocking, time::timeout};
use tonic::Status;

use self::masters::Masters;
use crate::plans::{
    Engine, Machines, OPERATIONS,
    progress::{NAME, NAMESPACE, Progress},
    rotation::{Followers, KeyRotation, Keyrings, Proposal, STEP_TIMEOUT},
    skipping::Pending,
};

struct LocalMaster {
    local: LocalMachine,
    store: Member,
}

pub(crate) fn engine(local: &LocalMachine, store: &Member) -> Engine {
    Engine { cluster: Arc::new(LocalMaster { local: local.clone(), store: store.clone() }), operations: OPERATIONS }
}

/// The running operation, or else a paused rotation.
pub async fn operation_status(local: LocalMachine) -> Option<wire::Operation> {
    engine(&local, local.store.as_ref()?).status().await.or_else(|| {
        let stage = local.certificates().keyring().ok()?.stage;
        let rotation = stage.rotation()?;
        Some(wire::Operation {
            name: format!("{} (paused)", KeyRotation(rotation).name()),
            step: stage.describe().to_owned(),
            waiting_for: vec![format!("run `{}` to resume it", rotation.command())],
        })
    })
}

#[tonic::async_trait]
impl Cluster for LocalMaster {
    type Effect = Box<Proposal>;

    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        self.store.range(request).await
    }

    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Status> {
        self.store.txn(request).await
    }

    async fn members(&self) -> Result<Members, Status> {
        let (store, records) = (&self.store, Records(self.store.clone()));
        Ok(Members {
            cluster_id: store.cluster_id(),
            own_id: records.own_id(),
            own_name: self.local.node_name(),
            is_leader: store.status().await?.leader == store.member_id(),
            masters: records.masters()?,
            witness: store.witness().map(|witness| witness.name),
        })
    }

    async fn probe_voters(&self) -> Result<(usize, Vec<String>), Status> {
        let store = master_status(&self.local).await?.store.unwrap_or_default();
        let masters = store.members.into_iter().filter(|it| it.votes).map(|it| (it.name, it.silence));
        let witness = store.witness.filter(|it| it.votes).map(|it| (it.name, it.silence + &it.disk_error));
        let voters: Vec<_> = masters.chain(witness).collect();
        Ok((voters.len(), voters.into_iter().filter(|(_, fault)| !fault.is_empty()).map(|(name, _)| name).collect()))
    }

    async fn resyncing_volumes(&self) -> Vec<String> {
        health::resyncing_volumes(&self.local).await.unwrap_or_default()
    }

    async fn perform(&self, proposal: Box<Proposal>) -> Result<(), Status> {
        let (Proposal { keyring, progress }, directory) = (*proposal, self.local.directories().pki());
        let proposed = async {
            spawn_blocking(move || keyring.propose(&directory)).await??;
            timeout(STEP_TIMEOUT, self.local.client_as(&Holder::Admin)?.update(&progress.0)).await??;
            anyhow::Ok(())
        };
        proposed.await.map_err(|error| Status::unavailable(format!("cannot propose the next keyring: {error:#}")))
    }

    fn now(&self) -> i64 {
        Timestamp::now().as_second()
    }
}

#[tonic::async_trait]
impl Machines for LocalMaster {
    async fn problems(&self, machines: &[String]) -> Vec<String> {
        health::of_cluster(&self.local, machines).await
    }

    fn keyrings(&self) -> Result<Keyrings> {
        // In this order: adopting a proposal writes the keyring, and then removes the proposal.
        let proposed = Keyring::proposed(&self.local.directories().pki());
        Ok(Keyrings { proposed, present: self.local.certificates().keyring()? })
    }

    async fn followers(&self, keyring: &Keyring, is_last: bool) -> Result<Followers> {
        timeout(STEP_TIMEOUT, Box::pin(followers(&self.local, keyring, is_last))).await.context("timed out")?
    }
}

async fn followers(local: &LocalMachine, keyring: &Keyring, is_last: bool) -> Result<Followers> {
    let client = local.client_as(&Holder::Admin)?;
    let progress = match client.get::<ConfigMap>(NAMESPACE, NAME).await {
        Err(Error::NotFound(_)) => Progress(client.create(&Progress::empty().0).await?),
        found => Progress(found?),
    };
    let masters = Masters(master_status(local).await?.store.unwrap_or_default());
    let mut pending = masters.pending(&progress, keyring);
    if pending.is_empty() && keyring.stage.rotation() == Some(Rotation::Authorities) {
        pending = dependents::announce(&client, keyring).await?;
        pending.extend(dependents::pending(&client, keyring).await?);
        pending.extend(masters.pending_witness());
        pending.extend(outdated_kubeconfig(local, keyring));
        if !is_last {
            pending.extend(dependents::old_pods(&client, keyring).await);
        }
    }
    Ok(Followers { progress, pending })
}

/// The parent process of `up --masters` writes it, some time after its first master has reported.
fn outdated_kubeconfig(local: &LocalMachine, keyring: &Keyring) -> Option<Pending> {
    let path = local.directories().admin_kubeconfig();
    let admin = Config::from_kubeconfig(&path).ok()?.identity?;
    let is_current = is_signed_by(&admin.cert_pem, &keyring.cluster.signer.certificate);
    (!is_current).then(|| Pending::optional(path.display().to_string(), "has not been rewritten yet"))
}
