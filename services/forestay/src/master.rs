//! `forestay master`: store, API server, scheduler and controllers in one process.
//!
//! The first master creates the cluster. Every other one joins it, first as a learner. `forestay up` with other
//! masters is a master that also runs the roles of a node.

use std::{
    fs,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use forestay_config::{command_flags::MasterFlags, own_keys::make_certificates, roles::Role, settings::Settings};
use forestay_data_dir::{
    control::ControlSocket,
    lock::lock_data_dir,
    master_state::{OTHER_MASTERS, has_store},
    store::store_failed,
    swap, unfinished,
    witness_files::Files,
};
use forestay_machine::{
    calls::{self, apiserver_ready},
    local_machine::LocalMachine,
    node_name,
};
use forestay_membership::{
    addresses::{follow::ProcessKind, problems, reconnect},
    api_failover,
    join::{self, options::JoinFlags},
    members, peer_port, replaced, witness,
};
use forestay_operations::restart;
use forestay_rollouts::shared_settings::{Machine, Saved};
use futures::future::LocalBoxFuture;
use process_runtime::{
    ports_and_paths::{self, Port},
    shutdown::{Shutdown, Tasks},
    tls::{Servers, write_private},
};
use raft_store::{Bootstrap, Cluster, Member, consensus::Timing, membership_requests};
use tonic::Status;
use tracing::{info, warn};

use crate::{reset, role::ProcessContext, supervised::stop_when_parent_exits, up};

/// A master may wait long for the others to form a quorum.
const READY_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// How long the roles may take for their last writes.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(1);

/// The roles of a master besides the store.
const ROLES: [Role; 3] = [Role::Apiserver, Role::Controllers, Role::Scheduler];

/// Every port a master listens on.
pub fn ports(settings: &Settings) -> Vec<(Port, u16)> {
    ports_of(&ROLES, settings)
}

/// The ports of `roles`, and the peer port.
pub(crate) fn ports_of(roles: &[Role], settings: &Settings) -> Vec<(Port, u16)> {
    let store = (ports_and_paths::STORE_PEER, settings.ports.store_peer_port);
    roles.iter().flat_map(|role| role.ports(settings)).chain([store]).collect()
}

/// Runs a master until `shutdown`, or until it is removed from the cluster.
///
/// # Errors
/// Where it cannot start or join, a role exits by itself, or the store fails.
pub fn master(flags: MasterFlags, shutdown: Shutdown) -> LocalBoxFuture<'static, Result<()>> {
    let machine = if flags.supervision.supervised { Machine::SupervisedMaster } else { Machine::Master };
    run_as(machine, flags, shutdown)
}

pub(crate) fn run_as(machine: Machine, flags: MasterFlags, shutdown: Shutdown) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let has_node = machine == Machine::UpWithPeers;
        let MasterFlags { mut settings, init, joining, peer_store, supervision } = flags;
        Files::in_data_dir(&settings.data_dir).check_not_joined()?;
        let maintenance = tokio::select! {
            lock = swap::lock_if_present(&settings.data_dir) => lock?,
            () = shutdown.triggered() => return Ok(()),
        };
        if has_node {
            settings.settle_name_of_node()?;
        }
        let _node_lock = has_node.then(|| reset::lock_to_run(&settings)).transpose()?;
        let _lock = if supervision.supervised || has_node { None } else { Some(lock_data_dir(&settings.data_dir)?) };
        unfinished::check_usable(&settings.data_dir)?;
        // A join can wait indefinitely. Without a store, the lock of the data directory excludes swaps.
        let maintenance = maintenance.filter(|_| has_store(&settings.data_dir));
        if !supervision.supervised {
            node_name::settle(&settings.directories(), &mut settings.node_name)?;
            settings.load_cluster_flags()?;
        }
        let saved = Saved::start(&mut settings, machine)?;
        let own_address = settings.settle_address();
        let roles = if has_node { up::roles(&settings) } else { ROLES.to_vec() };
        settings.check(&ports_of(&roles, &settings))?;
        if !supervision.supervised {
            settings.local().report_address();
        }
        if has_store(&settings.data_dir) && !supervision.supervised {
            join::ignored::on_master(&settings.local(), init, &joining);
        }
        let start_mode = tokio::select! {
            start_mode = start_mode(&mut settings, init, &joining, peer_store) => start_mode?,
            () = shutdown.triggered() => return Ok(()),
        };
        if supervision.supervised {
            stop_when_parent_exits(&shutdown);
        } else {
            if start_mode == StartMode::NewCluster {
                settings.set_defaults_if_new();
            }
            settings.create_keyring()?;
            make_certificates(&settings)?;
        }
        if let (StartMode::Join(_), Some(address), true) = (&start_mode, &joining.join, has_node) {
            let local = settings.local();
            tokio::select! {
                free = join::machine::until_name_is_free(&local, address) => free?,
                () = shutdown.triggered() => return Ok(()),
            }
        }

        let mut context = ProcessContext::new(settings);
        context.saved_settings = Some(saved.into());
        context.is_supervised = supervision.supervised;
        let _following = (!supervision.supervised)
            .then(|| context.follow_address(own_address, ProcessKind::ControlPlane(context.live(make_certificates))));
        if let Some(successor) = replaced::recorded(&context.settings.local()) {
            drop(maintenance);
            replaced::serve(&context.local(), successor, &shutdown).await?;
            if !shutdown.is_triggered() {
                restart::request("this master is being recovered");
            }
            return Ok(());
        }
        let control = ControlSocket::bind(&context.settings.data_dir);
        let store = tokio::select! {
            store = open_store(&context, &start_mode) => store?,
            () = shutdown.triggered() => return Ok(()),
        };
        drop(maintenance);
        context.store = Some(store.clone());
        let tasks = Tasks::of(&shutdown);
        if start_mode == StartMode::NewCluster && !supervision.supervised {
            tasks.spawn("print_join_commands", print_join_commands(context.local(), shutdown.clone()));
        }
        let (started, api_proxy_shutdown) = (Instant::now(), Shutdown::new());
        let ended = async {
            if has_node {
                prepare_node(&mut context, &store)?;
                up::start_pod_api_proxy(&mut context, &roles, &tasks, &api_proxy_shutdown)?;
            }
            run(&context, roles, &store, &control, &shutdown).await
        }
        .await;
        api_proxy_shutdown.trigger();
        let has_failed_early = unfinished::Operation::Join.marker(&context.settings.data_dir).exists()
            || (ended.is_err() && !shutdown.is_triggered() && started.elapsed() < join::machine::TRIAL);
        let has_withdrawn = match &start_mode {
            StartMode::Join(stores) if has_node && has_failed_early && !matches!(ended, Ok(Ending::StartAgain)) => {
                join::machine::withdraw(&context.local(), &store, stores).await
            }
            _ => false,
        };
        tasks.join(SHUTDOWN_GRACE).await;
        if supervision.supervised && shutdown.is_triggered() {
            // The masters of `up --masters` stop together. Roles of the others still need this store for their last
            // writes.
            tokio::time::sleep(SHUTDOWN_GRACE).await;
        }
        let closed = store.shutdown().await.context("cannot close the store");
        drop(control);
        if has_withdrawn {
            join::machine::discard(&context.local()).await?;
        }
        info!("stopped");
        if let (Ending::StartAgain, ()) = (ended?, closed?) {
            restart::request("the cluster now uses a different store");
        }
        Ok(())
    })
}

fn prepare_node(context: &mut ProcessContext, store: &Member) -> Result<()> {
    let (directories, others) = (context.settings.directories(), store.other_members());
    let mut supervised = fs::read_dir(directories.root.join(OTHER_MASTERS)).into_iter().flatten().flatten();
    ensure!(
        !supervised
            .any(|entry| raft_store::member_in(&entry.path().join("store")).is_ok_and(|id| others.contains(&id))),
        "the store in {directories} has {} members: start it with `up --masters` as before, or remove the other members \
         with `forestay members --remove`; if they are lost, run `forestay recover`",
        others.len() + 1
    );
    context.node_servers = Some(Servers::new(&[context.settings.local().local_server()])?);
    peer_port::record(&directories)
}

/// What follows once the store is closed.
enum Ending {
    Exit,
    /// As a replaced master, or with the store that `forestay recover` puts in place.
    StartAgain,
}

async fn run(
    context: &ProcessContext,
    roles: Vec<Role>,
    store: &Member,
    control: &ControlSocket,
    shutdown: &Shutdown,
) -> Result<Ending> {
    let (settings, local, witness) = (&context.settings, &context.local(), context.witness_options());
    if !context.is_supervised {
        node_name::remember(&settings.directories(), &settings.node_name())?;
    }
    let (peering, known_stores) = (calls::peering(local)?, settings.directories().known_stores());
    let serving = async {
        problems::until_reconnected(local, store, shutdown).await?;
        up::run_roles(context, roles, READY_TIMEOUT, shutdown).await
    };
    // Before the API serves anybody.
    let successor = match replaced::find_successor(store, &peering).await {
        Some(successor) => successor,
        None => tokio::select! {
            successor = replaced::until_replaced(store, &peering) => successor,
            () = control.serve_until_restart(local) => return Ok(Ending::StartAgain),
            ended = serving => return ended.map(|()| Ending::Exit),
            failure = store.stopped() => return Err(store_failed(failure)),
            never = witness::on_master::maintain(&witness, store) => match never {},
            never = members::follow_peers(store, &known_stores) => match never {},
            never = api_failover::follow(local, store, context.node_servers.as_ref()) => match never {},
            never = local.on_each_address(|| store.move_to(vec![local.peer_url()])) => match never {},
            never = store.follow_moves(|| reconnect::peer_urls(local, store)) => match never {},
            () = store.until_removed() => {
                warn!(
                    master = settings.node_name(),
                    data = %settings.data_dir.display(),
                    "this master was removed from the cluster; run `forestay reset --master-only` before it joins a cluster again"
                );
                return Ok(Ending::Exit);
            }
        },
    };
    replaced::record(local, store.member_id(), &successor)?;
    Ok(Ending::StartAgain)
}

/// How a master starts.
#[derive(Debug, PartialEq, Eq)]
enum StartMode {
    /// Creates a new cluster.
    NewCluster,
    /// Has its certificates, and joins the cluster of these stores.
    Join(Vec<String>),
    /// Opens its existing store.
    Restart,
}

async fn start_mode(
    settings: &mut Settings,
    init: bool,
    joining: &JoinFlags,
    peer_store: Option<String>,
) -> Result<StartMode> {
    if has_store(&settings.data_dir) {
        return Ok(StartMode::Restart);
    }
    if let Some(store) = peer_store {
        return Ok(StartMode::Join(vec![store]));
    }
    if let Some((address, token)) = joining.target()? {
        let stores = join::as_master(&settings.local(), address, token).await?;
        settings.load_cluster_flags()?;
        return Ok(StartMode::Join(stores));
    }
    // A master that lost its disk must not create a second cluster, even if its service unit has --init.
    unfinished::check_complete_or_new(&settings.data_dir)?;
    let folder = settings.data_dir.display();
    ensure!(
        init,
        "{folder} contains no master data: create a cluster with --init, or run `forestay token create --for master --print-join-command` on an existing master to get a join command"
    );
    Ok(StartMode::NewCluster)
}

/// Prints the commands with which other machines join the new cluster.
async fn print_join_commands(local: LocalMachine, shutdown: Shutdown) {
    // Other users may read the journal: no tokens there.
    if std::env::var_os("JOURNAL_STREAM").is_some() {
        info!("to add machines, run `forestay token create --print-join-command`");
        return;
    }
    let commands = async {
        apiserver_ready(&local).await?;
        join::join_commands(&local).await
    };
    tokio::select! {
        commands = commands => match commands {
            Ok(commands) => print!("{commands}"),
            Err(error) => warn!(error = format!("{error:#}"), "cannot create join tokens: run `forestay token create` later"),
        },
        () = shutdown.triggered() => {}
    }
}

async fn open_store(context: &ProcessContext, start_mode: &StartMode) -> Result<Member> {
    let settings = &context.settings;
    let mut options = settings.store_options();
    options.timing = Timing::with_election_timeout(settings.store_election_timeout);
    options.advertise_peer_urls = vec![settings.local().peer_url()];
    // Clients other than the masters have no access.
    options.advertise_client_urls = Vec::new();
    options.peering = Some(calls::peering(&settings.local())?);
    let joined = settings.directories().joined();
    options.bootstrap = match start_mode {
        // It joined before: its Raft log has the members.
        StartMode::Restart if joined.exists() => Bootstrap::JoinExisting(own_cluster(&options)),
        StartMode::NewCluster | StartMode::Restart => Bootstrap::SingleMember,
        StartMode::Join(stores) => {
            let cluster = join_stores(stores, &options).await?;
            // Written before the store exists: a master that joined must never create a cluster of its own.
            write_private(&joined, &format!("{}\n", stores.join("\n")))?;
            Bootstrap::JoinExisting(cluster)
        }
    };
    // The first line is its own name.
    let known = fs::read_to_string(settings.directories().known_stores()).unwrap_or_default();
    options.other_peer_urls = known.lines().skip(1).map(str::to_owned).collect();
    let store = Member::start(options).await.context("cannot open the store")?;
    if context.is_supervised || !settings.directories().cluster_flags().exists() {
        up::save_cluster_flags(settings, &store).await?;
    }
    Ok(store)
}

fn own_cluster(options: &raft_store::Options) -> Cluster {
    let members = [(options.name.clone(), options.advertise_peer_urls.clone())].into();
    Cluster { token: String::new(), members }
}

/// Asks the stores to add this one as a member, until one does or the error is permanent.
async fn join_stores(stores: &[String], options: &raft_store::Options) -> Result<Cluster> {
    let ask = || async {
        let mut error = Status::unavailable("cannot join the cluster: no store address is known");
        for store in stores {
            match membership_requests::join(store, options).await {
                Ok(cluster) => return Ok(cluster),
                Err(status) => error = status,
            }
        }
        Err(error)
    };
    join::retry_until_accepted(ask).await.with_context(|| format!("cannot join the stores at {}", stores.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_settings::settings;

    #[tokio::test]
    async fn a_master_whose_store_is_gone_founds_no_cluster_of_its_own() {
        let folder = tempfile::tempdir().unwrap();
        let mut settings = settings(&[&format!("--data-dir={}", folder.path().display())]);
        let (directories, joining) = (settings.directories(), JoinFlags { join: None, token: None });
        let mut start = async |init| {
            let start_mode = start_mode(&mut settings, init, &joining, None).await;
            start_mode.map_err(|error| error.to_string())
        };
        assert_eq!(start(true).await, Ok(StartMode::NewCluster));
        assert!(start(false).await.unwrap_err().contains("create a cluster with --init"));
        for left in [directories.joined(), directories.known_stores()] {
            fs::write(&left, "m1\n").unwrap();
            let error = start(true).await.unwrap_err();
            assert!(error.contains("forestay restore"), "{}: {error}", left.display());
            fs::remove_file(left).unwrap();
        }
    }
}
