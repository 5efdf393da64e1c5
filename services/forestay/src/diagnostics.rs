//! `forestay.cluster.v1.Diagnostics`: what `stay doctor` and `stay support-bundle` ask a master about its machine.

use anyhow::{Context as _, Result, ensure};
use forestay_machine::local_machine::LocalMachine;
use forestay_pki::{callers::require_administrator, certificates::Holder};
use jiff::Timestamp;
use kubelet::inspection::{self, SyncProbe, TIMEOUT};
use process_runtime::tls::{self, ClientTls};
use proto::{
    forestay::cluster::v1::{
        Disk, ElectedComponent, InspectRequest, Machine, ReadLogRequest, RecentLog, StatusRequest,
        cluster_client::ClusterClient, diagnostics_server::Diagnostics,
    },
    k8s::coordination::v1::Lease,
};
use raft_store::consensus::PUTS_MIN_BYTES;
use tokio::time::timeout;
use tonic::{Code, Request, Response, Status};

pub struct DiagnosticsService(pub LocalMachine);

#[tonic::async_trait]
impl Diagnostics for DiagnosticsService {
    async fn inspect(&self, request: Request<InspectRequest>) -> Result<Response<Machine>, Status> {
        require_administrator(&request)?;
        let (machine, scheduler, controllers) = tokio::join!(
            inspection::machine(store_disk(&self.0, !request.metadata().contains_key(health::NO_SYNC_PROBE))),
            elected(&self.0, "kube-scheduler"),
            elected(&self.0, "kube-controller-manager"),
        );
        let components = vec![scheduler, controllers];
        Ok(Response::new(Machine { components, answered_millis: Timestamp::now().as_millisecond(), ..machine }))
    }

    async fn read_log(&self, request: Request<ReadLogRequest>) -> Result<Response<RecentLog>, Status> {
        require_administrator(&request)?;
        Ok(Response::new(inspection::log()))
    }
}

/// The disk of the store, if that runs in this process.
async fn store_disk(local: &LocalMachine, is_probed: bool) -> Option<Disk> {
    static PROBE: SyncProbe = SyncProbe::new();
    local.store.as_ref()?;
    let directory = local.directories().store();
    let disk = if is_probed { PROBE.disk(&directory).await } else { inspection::disk(&directory) };
    Some(Disk { required_bytes: PUTS_MIN_BYTES, ..disk? })
}

/// Looks for the leader of a component. The age of its Lease says nothing: clocks differ, and an idle cluster writes none.
async fn elected(local: &LocalMachine, lease: &str) -> ElectedComponent {
    let mut holder = String::new();
    let error = match timeout(TIMEOUT, find_leader(local, lease, &mut holder)).await {
        Ok(Ok(())) => String::new(),
        Ok(Err(error)) => format!("{error:#}"),
        Err(_) => format!("no response within {} s", TIMEOUT.as_secs()),
    };
    ElectedComponent { lease: lease.to_owned(), holder, error }
}

async fn find_leader(local: &LocalMachine, lease: &str, holder: &mut String) -> Result<()> {
    let (own, leads) = (local.node_name(), leads_here(lease));
    if leads == Some(true) {
        *holder = own;
        return Ok(());
    }
    let lease = local
        .client_as(&Holder::Admin)?
        .get::<Lease>("kube-system", lease)
        .await
        .context("cannot read the leader lease")?;
    let identity = lease.spec.and_then(|spec| spec.holder_identity).unwrap_or_default();
    // As `ProcessContext::candidate` writes it.
    let mut parts = identity.split('_');
    let (name, address) = parts.next().zip(parts.next()).context("the leader lease has no holder")?;
    name.clone_into(holder);
    let members = local.store.as_ref().and_then(|store| store.members().ok()).unwrap_or_default();
    // Another master speaks for itself: this port need not be open between masters.
    let is_master = name == own || members.iter().any(|member| member.name == name);
    ensure!(leads.is_none() || !is_master, "{name} holds the leader lease but is not acting as the leader");
    let address: std::net::SocketAddr =
        address.parse().with_context(|| format!("{identity:?} holds the leader lease"))?;
    let certificates = local.certificates();
    let tls = ClientTls { ca_pem: certificates.cluster_ca()?, identity: Some(certificates.identity(&Holder::Admin)?) };
    // A process of its own. That it refuses a method shows that it runs.
    let answer =
        ClusterClient::new(tls::channel(&[format!("https://{address}")], &tls)?).status(StatusRequest {}).await;
    let runs = answer.is_err_and(|status| status.code() == Code::Unimplemented);
    ensure!(runs, "{name} holds the leader lease but is not responding at {address}");
    Ok(())
}

/// `None` if this process is no candidate.
fn leads_here(lease: &str) -> Option<bool> {
    let gauge = format!("leader_election_master_status{{name=\"{lease}\"}} ");
    controllers::metrics_text().lines().find_map(|line| Some(line.strip_prefix(&gauge)? == "1"))
}
