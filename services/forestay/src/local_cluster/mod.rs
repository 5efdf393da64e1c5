//! `forestay up --masters N --nodes N`: a cluster on one machine, with a child process for each master and node.
//!
//! This process starts, supervises and stops them. It does not restart a process that exits, so that failover can be
//! tried out: the cluster continues as long as a majority of masters runs. SIGHUP restarts those that exited.

mod plan;
mod supervisor;

use std::{convert::Infallible, fs, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use forestay_config::{command_flags::UpFlags, own_keys, settings::Settings};
use forestay_data_dir::swap;
use forestay_machine::{calls::apiserver_ready, node_name};
use forestay_membership::{addresses::follow::ProcessKind, join::token::MachineKind, members::wait_for_voters};
use forestay_pki::{
    certificates::{Certificates, Holder},
    kubeconfig,
};
use forestay_rollouts::shared_settings::{Machine, Saved};
use process_runtime::{sd_notify, shutdown::Shutdown, tls::write_private};
use tokio::time::timeout;
use tracing::{info, warn};

use self::{plan::Plan, supervisor::Supervisor};
use crate::{reset, role::ProcessContext, up};

/// How long to wait for the first master to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// How much longer to wait for the other masters to join.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How often the saved settings are read if inotify is unavailable.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Runs the masters and nodes until `shutdown`.
///
/// # Errors
/// Where the flags are invalid, a process cannot start, or too many exited.
pub async fn up(flags: UpFlags, shutdown: Shutdown) -> Result<()> {
    let UpFlags { mut settings, masters, nodes, joining } = flags;
    anyhow::ensure!(joining.join.is_none(), "--join cannot be used with --masters or --nodes: remove those flags");
    let maintenance = tokio::select! {
        lock = swap::lock_if_present(&settings.data_dir) => lock?,
        () = shutdown.triggered() => return Ok(()),
    };
    settings.settle_name_of_node()?;
    up::prepare_data_dir(&mut settings)?;
    let own_address = settings.settle_address();
    settings.local().report_address();
    let unresolved = ProcessContext::new(settings.clone());
    let settings = settings.with_resolved_identity();
    let plan = Plan::new(&settings, masters, nodes.unwrap_or(1))?;
    let _lock = reset::lock_to_run(&settings)?;
    drop(maintenance);
    settings.check(&plan.ports())?;
    settings.create_keyring()?;
    make_certificates(&latest(&settings), &plan)?;
    let _following = unresolved.follow_address(own_address, ProcessKind::Supervisor);
    node_name::remember(&settings.directories(), &settings.node_name())?;

    let mut supervisor = Supervisor::new()?;
    let ended = run(&settings, &plan, &mut supervisor, &shutdown).await;
    let stopped = supervisor.stop().await;
    info!("stopped");
    ended.and(stopped)
}

async fn run(settings: &Settings, plan: &Plan, supervisor: &mut Supervisor, shutdown: &Shutdown) -> Result<()> {
    for process in plan.of_kind(MachineKind::Master) {
        supervisor.start(process)?;
    }
    tokio::select! {
        () = shutdown.triggered() => return Ok(()),
        ended = supervisor.watch() => return ended,
        ready = masters_ready(settings, plan) => ready?,
    }
    // The first master may have replaced revoked certificates, of which the nodes have copies.
    make_certificates(&latest(settings), plan)?;
    write_kubeconfig(settings, plan)?;
    info!(masters = ?plan.servers(), kubeconfig = %settings.directories().admin_kubeconfig().display(), "the API answers");
    for process in plan.of_kind(MachineKind::Node) {
        supervisor.start(process)?;
    }
    sd_notify::ready();
    tokio::select! {
        () = shutdown.triggered() => Ok(()),
        ended = supervisor.watch() => ended,
        never = renew_certificates(settings, plan) => match never {},
    }
}

async fn renew_certificates(settings: &Settings, plan: &Plan) -> Infallible {
    let renew = || make_certificates(&latest(settings), plan).and_then(|()| write_kubeconfig(settings, plan));
    let mut saved = process_runtime::file_watch::FileWatch::new(vec![settings.data_dir.clone()], POLL_INTERVAL);
    let (current, nodes) = (tokio::sync::watch::Sender::new(latest(settings)), plan.node_names());
    let mut renewing = std::pin::pin!(own_keys::keep_issued(current.subscribe(), &nodes, renew));
    loop {
        tokio::select! {
            never = &mut renewing => return never,
            () = saved.changed() => {
                let next = latest(settings);
                let names = next.addresses.api_names();
                current.send_if_modified(|known| std::mem::replace(known, next).addresses.api_names() != names);
            }
        }
    }
}

/// With the changes that the first master, which shares this directory, has taken from the cluster.
fn latest(settings: &Settings) -> Arc<Settings> {
    let mut settings = settings.clone();
    // That master reports a file that cannot be read.
    let _ = Saved::preview(&mut settings, Machine::SupervisedMaster);
    Arc::new(settings)
}

/// Waits until one master responds and all vote, so that the cluster survives the loss of any of them.
async fn masters_ready(settings: &Settings, plan: &Plan) -> Result<()> {
    let (local, count) = (Settings { servers: plan.servers(), ..settings.clone() }.local(), plan.servers().len());
    timeout(READY_TIMEOUT, apiserver_ready(&local)).await.context("no master became ready")??;
    timeout(JOIN_TIMEOUT, wait_for_voters(&local, count)).await.unwrap_or_else(|_| {
        warn!("fewer than {count} masters vote, so the cluster may not survive the loss of one; run `stay status`");
        Ok(())
    })
}

/// Issues the certificates of all processes. They share the first master's CAs.
fn make_certificates(settings: &Settings, plan: &Plan) -> Result<()> {
    let own = Certificates::of(&settings.directories());
    let mut names = plan.node_names();
    names.extend(settings.hollow_names());
    let (servers, lifetime) = (settings.server_names(), settings.certificate_lifetime());
    own.keep_or_issue_all(&servers, &names, lifetime)?;
    for process in plan.processes.iter().filter(|process| process.directories != settings.directories()) {
        let theirs = Certificates::of(&process.directories);
        fs::create_dir_all(&process.directories.root)
            .with_context(|| format!("cannot create {}", process.directories))?;
        match process.kind {
            MachineKind::Master => {
                // Once it has joined, it follows rotations by itself.
                if !process.directories.joined().exists() || theirs.keyring().is_err() {
                    theirs.import_bundle(&own.export_bundle()?)?;
                }
                theirs.keep_or_issue_all(&servers, &[], lifetime)?;
            }
            MachineKind::Node => own.copy_to_node(&process.name, &theirs)?,
            MachineKind::Witness => anyhow::bail!("`up` does not run a witness"),
        }
    }
    Ok(())
}

/// The server is the first node's API proxy if there is one. The list of masters is for clients with failover of
/// their own.
fn write_kubeconfig(settings: &Settings, plan: &Plan) -> Result<()> {
    let certificates = Certificates::of(&settings.directories());
    let admin = certificates.identity(&Holder::Admin)?;
    let servers = plan.servers();
    let server = plan.api_proxy().unwrap_or_else(|| servers[0].clone());
    let text = kubeconfig::render(&server, &servers, &certificates.cluster_ca()?, &admin);
    Ok(write_private(&settings.directories().admin_kubeconfig(), &text)?)
}
