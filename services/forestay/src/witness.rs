//! `forestay witness`: runs the third vote beside two masters (docs/design/0032).

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use forestay_config::{command_flags::WitnessFlags, settings::Settings};
use forestay_data_dir::{
    master_state::has_store,
    swap,
    witness_files::{Files, server_config},
};
use forestay_membership::{
    addresses::follow::ProcessKind,
    join::{self, options::JoinFlags},
    witness::{announce, maintenance::Maintenance, settings::MASTERS_MAX},
};
use forestay_rollouts::upgrade;
use process_runtime::{grpc, sd_notify, shutdown::Shutdown, tls::Request};
use proto::forestay::{
    cluster::v1::{JoinWitnessRequest, WitnessSettings, witness_maintenance_server::WitnessMaintenanceServer},
    raft::v1::witness_server::WitnessServer,
};
use raft_store::consensus::Timing;
use tokio::net::TcpListener;
use tonic::service::RoutesBuilder;
use tracing::{info, warn};

use crate::role::ProcessContext;

const REPLACE: &str = "remove this witness with `forestay members --remove` on a master, run `forestay reset --witness` here, and rejoin the cluster";
/// Certificates with their chains are the largest requests.
const REQUEST_BYTES_MAX: usize = 256 << 10;

/// Runs a witness until `shutdown`.
///
/// # Errors
/// Where it cannot join, or its files are damaged.
pub async fn witness(WitnessFlags { settings, joining }: WitnessFlags, shutdown: Shutdown) -> Result<()> {
    let (files, folder) = (Files::in_data_dir(&settings.data_dir), settings.data_dir.display());
    swap::check_none_pending(&settings.data_dir)?;
    ensure!(
        !has_store(&settings.data_dir),
        "{folder} contains master data: run the witness on a third machine, or run `forestay reset` here first"
    );
    ensure!(
        files.has_joined() || joining.target()?.is_some(),
        "{folder} contains no witness data: run `forestay token create --for witness --print-join-command` on a master to get a join command"
    );
    let _lock = files.lock()?;
    settings.upgrades.public_keys()?;
    let mut settings = with_cluster_flags(Settings { data_dir: files.folder().to_owned(), ..settings }, &files);
    let own_address = settings.settle_address();
    let address = settings.local().listen(settings.ports.store_peer_port);
    let listener =
        TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address} (--store-peer-port)"))?;
    tokio::select! {
        joined = join_once(&settings, &joining, &files) => joined?,
        () = shutdown.triggered() => return Ok(()),
    }
    let voter = files.vote().open(&Timing::with_election_timeout(settings.store_election_timeout));
    let voter =
        voter.with_context(|| format!("cannot read {} (if it is lost, {REPLACE})", files.vote().0.display()))?;
    let identity = files.identity()?;
    if identity.validity()?.has_expired() {
        warn!("the certificate has expired: unless this machine's clock is wrong, {REPLACE}");
    }
    let tls = server_config(&identity, &files.authorities()?)?;
    let context = ProcessContext::new(settings);
    let _following = context.follow_address(own_address, ProcessKind::Witness);
    let maintenance = Maintenance::new(files.clone(), voter.clone(), context.current.clone(), applied, |settings| {
        settings.store_election_timeout
    })?;
    let local = context.local();
    let upgrades = upgrade::Mailbox::new(voter.clone());
    let mut routes = RoutesBuilder::default();
    routes
        .add_service(WitnessServer::new(voter.clone()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(WitnessMaintenanceServer::new(maintenance).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(upgrades.server());
    info!(%address, "witness serving");
    sd_notify::ready();
    // All that it has answered is on disk, so it need not wait for connections to close.
    tokio::select! {
        ended = grpc::serve(listener, tls, routes, shutdown.clone()) => ended.context("cannot serve requests from the masters"),
        never = announce::run(&local, &files, &voter) => match never {},
        never = upgrade::follow_as_witness(&local, context.agent_options(&[]), upgrades) => match never {},
        () = shutdown.triggered() => Ok(()),
    }
}

/// A damaged file must not keep it from voting.
fn with_cluster_flags(own: Settings, files: &Files) -> Settings {
    match files.settings().map_err(anyhow::Error::from).and_then(|known| applied(&own, &known)) {
        Ok(settings) => {
            let (given, used) = (own.store_election_timeout, settings.store_election_timeout);
            if given != used && given != Timing::default().election_max {
                warn!(
                    ?used,
                    "--store-election-timeout has no effect because the cluster has a different value: change it with `forestay settings set`"
                );
            }
            settings
        }
        Err(error) => {
            warn!(error = format!("{error:#}"), "starting without the cluster's settings until a master sends them");
            own
        }
    }
}

async fn join_once(settings: &Settings, joining: &JoinFlags, files: &Files) -> Result<()> {
    if files.has_joined() {
        if joining.join.is_some() {
            info!("ignoring --join and --token: this witness has already joined");
        }
        return Ok(());
    }
    let (master, token) = joining.target()?.context("--join is required")?;
    settings.local().report_address();
    let key = Request::create()?;
    let request = JoinWitnessRequest {
        token: None,
        name: settings.node_name(),
        address: SocketAddr::new(settings.local().advertise_address(), settings.ports.store_peer_port).to_string(),
        signing_request: key.request_pem.clone(),
    };
    let joined = join::as_witness(request, master, token).await?;
    files.save(&joined.credentials.unwrap_or_default(), &key)?;
    // Last: with this file it has joined.
    let vote = files.vote();
    vote.create(joined.cluster_id, joined.member_id).with_context(|| format!("cannot write {}", vote.0.display()))?;
    info!(witness = settings.node_name(), "joined the cluster");
    Ok(())
}

/// # Errors
/// Names the value that this build cannot read.
pub fn applied(own: &Settings, known: &WitnessSettings) -> Result<Settings> {
    ensure!(known.masters.len() <= MASTERS_MAX, "masters: must not have more than {MASTERS_MAX} entries");
    let mut settings = own.clone();
    settings.apply_cluster_flags(known.flags.iter().map(String::as_str))?;
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::test_settings::settings;

    #[tokio::test]
    async fn a_witness_starts_neither_without_a_token_nor_beside_a_master() {
        let folder = tempfile::tempdir().unwrap();
        let settings = settings(&[&format!("--data-dir={}", folder.path().display())]);
        let flags = WitnessFlags { settings: settings.clone(), joining: JoinFlags { join: None, token: None } };
        let refusal = async || witness(flags.clone(), Shutdown::new()).await.unwrap_err().to_string();
        assert!(refusal().await.contains("token create --for witness"));
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
        fs::create_dir(settings.directories().store()).unwrap();
        fs::write(settings.directories().store().join("IDENTITY"), "").unwrap();
        assert!(refusal().await.contains("contains master data"));
    }

    #[test]
    fn a_flag_that_the_cluster_unsets_is_unset_at_the_witness() {
        let plain = settings(&[]);
        let set = settings(&["--store-election-timeout=3s", "--virtual-address=10.0.0.9", "--pod-cidr=10.7.0.0/16"]);
        for (own, cluster) in [(&plain, &set), (&set, &plain)] {
            let known = WitnessSettings { flags: cluster.witness_flags(), ..WitnessSettings::default() };
            assert_eq!(applied(own, &known).unwrap().cluster_flags(), cluster.cluster_flags());
        }
    }
}
