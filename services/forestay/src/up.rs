//! `forestay up`: all roles in one process. The store starts first, then the API server, then the others; they stop
//! in reverse order. With other masters, the code of `forestay master` runs the same roles.

use std::{convert::Infallible, time::Duration};

use anyhow::{Context, Result, bail};
use files::Durability;
use forestay_config::{
    own_keys::{self, make_certificates, node_names, write_kubeconfig},
    roles::Role,
    settings::Settings,
};
use forestay_data_dir::{
    store::store_failed,
    swap,
    unfinished::{self, Operation},
    witness_files::Files,
};
use forestay_machine::{calls::apiserver_ready, node_name};
use forestay_membership::{
    addresses::{follow::ProcessKind, virtual_address},
    peer_port,
};
use forestay_operations::restart;
use forestay_pki::certificates::Holder;
use forestay_rollouts::{
    keys,
    shared_settings::{self, Machine, Saved},
    upgrade,
};
use futures::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use process_runtime::{
    api_proxy,
    ports_and_paths::Port,
    sd_notify,
    shutdown::{Shutdown, Tasks},
    tls::{ClientTls, Servers},
};
use tokio::task::JoinSet;
use tracing::{error, info, warn};

use crate::{async_runtime, hollow::HollowThreads, node_roles, reset, role::ProcessContext};

/// How long a single master's API server may take to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the roles may take to stop.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// Creates the data directory and certificates of a machine, for roles that run as separate processes.
///
/// # Errors
/// Where the directory cannot be written.
pub fn init(settings: &Settings) -> Result<()> {
    swap::check_none_pending(&settings.data_dir)?;
    let certificates = settings.local().certificates();
    // No key by default: separate API servers cannot distribute or rotate one.
    settings.create_keyring_with(settings.keys.secrets_encryption, Durability::Durable)?;
    certificates.issue_all(&settings.server_names(), &node_names(settings), settings.certificate_lifetime())?;
    write_kubeconfig(settings)
}

/// Certificate rotation: issues new certificates before the old ones expire. New connections use them at once.
async fn renew_certificates(context: &ProcessContext) -> Infallible {
    if context.is_supervised {
        // The parent process renews them.
        std::future::pending::<!>().await;
    }
    let renew = || make_certificates(&context.latest()).and_then(|()| write_kubeconfig(&context.settings));
    own_keys::keep_issued(context.current.subscribe(), &[context.settings.node_name()], renew).await
}

/// Runs the only master of a cluster and its node until `shutdown`, without a peer port.
///
/// # Errors
/// Where a role cannot start, or exits by itself.
pub fn up(mut settings: Settings, shutdown: Shutdown) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        // Builds the API server's schema tables while this thread waits for the disk.
        tokio::task::spawn_blocking(proto::codec::schema);
        let maintenance = tokio::select! {
            lock = swap::lock_if_present(&settings.data_dir) => lock?,
            () = shutdown.triggered() => return Ok(()),
        };
        settings.settle_name_of_node()?;
        let _lock = reset::lock_to_run(&settings)?;
        prepare_data_dir(&mut settings)?;
        let saved = Saved::start(&mut settings, Machine::Up)?;
        let own_address = settings.settle_address();
        let roles = roles(&settings);
        settings.check(&ports(&settings))?;
        settings.local().report_address();

        settings.create_keyring()?;
        make_certificates(&settings)?;
        // Saving the cluster flags syncs the directory, before the API serves.
        node_name::remember_with(&settings.directories(), &settings.node_name(), Durability::Intact)?;
        let mut context = ProcessContext::new(settings);
        let _following =
            context.follow_address(own_address, ProcessKind::ControlPlane(context.live(make_certificates)));
        context.saved_settings = Some(saved.into());
        let store = context.open_store().await?;
        drop(maintenance);
        if store.members()?.len() > 1 || store.witness().is_some() {
            store.shutdown().await.context("cannot close the store")?;
            peer_port::record(&context.settings.directories())?;
            restart::request("the store has other members");
            return Ok(());
        }
        save_cluster_flags(&context.settings, &store).await?;
        context.store = Some(store.clone());
        let api_proxy_shutdown = Shutdown::new();
        let tasks = Tasks::of(&api_proxy_shutdown);
        if context.settings.local().advertise_address().is_loopback() {
            start_pod_api_proxy(&mut context, &roles, &tasks, &api_proxy_shutdown)?;
        }

        let ended = tokio::select! {
            ended = run_roles(&context, roles, READY_TIMEOUT, &shutdown) => ended,
            failure = store.stopped() => Err(store_failed(failure)),
        };
        api_proxy_shutdown.trigger();
        tasks.join(SHUTDOWN_TIMEOUT).await;
        let closed = store.shutdown().await.context("cannot close the store");
        info!("stopped");
        ended.and(closed)
    })
}

/// Checks that `up` may run in the data directory, and applies the fixed settings of the cluster in it.
pub(crate) fn prepare_data_dir(settings: &mut Settings) -> Result<()> {
    Files::in_data_dir(&settings.data_dir).check_not_joined()?;
    unfinished::check_complete_or_new(&settings.data_dir)?;
    forestay_migration::check_not_imported(&settings.local())?;
    settings.set_defaults_if_new();
    settings.load_fixed_flags().map(drop)
}

/// Saves the cluster-wide flags, or closes `store` if that fails. The store must exist first, because a data directory with
/// flags and no store is taken to have lost its store.
pub(crate) async fn save_cluster_flags(settings: &Settings, store: &raft_store::Member) -> Result<()> {
    let saved = settings.save_cluster_flags();
    if saved.is_err() {
        store.shutdown().await.context("cannot close the store")?;
    }
    saved
}

/// Starts an API proxy for pods. They need it to reach an API server on loopback, and to fail over to other masters.
pub(crate) fn start_pod_api_proxy(
    context: &mut ProcessContext,
    roles: &[Role],
    tasks: &Tasks,
    shutdown: &Shutdown,
) -> Result<()> {
    let Some((listener, address)) = node_roles::bind_pod_api_proxy(&context.settings, roles) else { return Ok(()) };
    context.pod_api_proxy = Some(address);
    let (servers, probes) = match context.node_servers.clone() {
        Some(servers) => {
            let certificates = context.certificates();
            let identity = Some(certificates.identity(&Holder::Proxy)?);
            (servers, Some(ClientTls { ca_pem: certificates.cluster_ca()?, identity }))
        }
        None => (Servers::new(&[context.settings.local().local_server()])?, None),
    };
    let shutdown = shutdown.clone();
    tasks.spawn("API proxy for pods", async move {
        if let Err(error) = api_proxy::run(vec![listener], servers, probes.as_ref(), shutdown).await {
            warn!(error = format!("{error:#}"), "API proxy for pods failed: pods cannot reach the API");
        }
    });
    Ok(())
}

/// The roles of this machine, except the store, which is open already.
pub(crate) fn roles(settings: &Settings) -> Vec<Role> {
    [vec![Role::Apiserver, Role::Controllers, Role::Scheduler], node_roles::roles(settings)].concat()
}

/// Every port that a one-node cluster listens on.
pub(crate) fn ports(settings: &Settings) -> Vec<(Port, u16)> {
    roles(settings).iter().flat_map(|role| role.ports(settings)).collect()
}

/// Runs the API server, and the other roles once it is ready.
///
/// The API server stops last: the others still write to it during their shutdown.
///
/// # Errors
/// Where a role cannot start, or exits by itself.
pub(crate) async fn run_roles(
    context: &ProcessContext,
    mut roles: Vec<Role>,
    ready_within: Duration,
    shutdown: &Shutdown,
) -> Result<()> {
    let api_shutdown = Shutdown::new();
    let apiserver = roles.remove(0);
    let mut api = tokio::spawn({
        let (context, shutdown) = (context.clone(), api_shutdown.clone());
        async move { context.run(&apiserver, shutdown).await }
    });
    let ended = tokio::select! {
        ended = &mut api => match ended? {
            Ok(()) => bail!("the API server exited unexpectedly"),
            Err(error) => return Err(error),
        },
        ended = run_others(context, roles, ready_within, shutdown) => ended,
        never = renew_certificates(context) => match never {},
    };
    api_shutdown.trigger();
    match tokio::time::timeout(SHUTDOWN_TIMEOUT, api).await {
        Ok(left) => ended.and(left?),
        Err(_) => ended.context("the API server did not stop in time"),
    }
}

async fn run_others(
    context: &ProcessContext,
    roles: Vec<Role>,
    ready_within: Duration,
    shutdown: &Shutdown,
) -> Result<()> {
    let (started, local) = (jiff::Timestamp::now(), context.local());
    let deadline = tokio::time::Instant::now() + ready_within;
    let ready = async {
        drop(context.is_bootstrapped.subscribe().wait_for(|is_done| *is_done).await);
        if let Some(store) = &context.store {
            wait_for_promotion(store.until_voter(), deadline).await?;
        }
        apiserver_ready(&local).await
    };
    tokio::select! {
        ready = tokio::time::timeout_at(deadline, ready) => {
            ready.context("the API server did not become ready")??;
        }
        () = shutdown.triggered() => return Ok(()),
    }
    unfinished::finish(&context.settings.data_dir, Operation::Join)?;
    if context.is_supervised {
        info!(server = local.local_server(), "the API answers");
    } else {
        write_kubeconfig(&context.settings)?;
        let kubeconfig = context.settings.directories().admin_kubeconfig();
        info!(server = local.local_server(), kubeconfig = %kubeconfig.display(), "the API answers");
        sd_notify::ready();
    }

    // Aborted when it is dropped.
    let mut chores = JoinSet::new();
    chores.spawn(forestay_backup::schedule::run(context.backup_options(), shutdown.clone()));
    if !context.is_supervised {
        chores.spawn(crate::role_label::add(local.clone(), roles.contains(&Role::Kubelet), started));
    }
    let stop = shutdown.child();
    let running = async {
        let ended = run_until_first_exit(context, roles, shutdown).await;
        stop.trigger();
        ended
    };
    let holding = virtual_address::hold(
        &local,
        context.current.subscribe(),
        |now| (now.addresses.virtual_addresses(), now.ports.proxy_health_port),
        context.settings.keep_rules,
        &stop,
    );
    tokio::join!(running, holding).0
}

/// A learner serves requests, but does not yet help the cluster survive a failure.
async fn wait_for_promotion(promoted: impl Future<Output = ()>, deadline: tokio::time::Instant) -> Result<()> {
    let waiting = async {
        info!("waiting for the leader to give this master a vote; its other roles start afterward");
        tokio::time::sleep_until(deadline).await;
    };
    tokio::select! {
        biased;
        () = promoted => Ok(()),
        () = waiting => bail!(
            "this master has no vote, because its store has not caught up with the leader: run `stay status` on another \
             master, check the connection between the two, and start this one again"
        ),
    }
}

/// Runs roles until `shutdown`. When one exits, all others are stopped too.
///
/// # Errors
/// The first failure.
pub(crate) async fn run_until_first_exit(
    context: &ProcessContext,
    roles: Vec<Role>,
    shutdown: &Shutdown,
) -> Result<()> {
    let stop = shutdown.child();
    // Aborted when it is dropped.
    let mut upgrades = tokio::task::JoinSet::new();
    upgrades.spawn(upgrade::follow(&context.local(), context.agent_options(&roles)));
    let is_node = roles.iter().any(|role| matches!(role, Role::Kubelet | Role::Proxy));
    let is_hollow = |role: &Role| matches!(role, Role::HollowKubelet(_));
    let hollow = roles.iter().any(is_hollow).then(HollowThreads::start).transpose();
    let hollow = hollow.context("cannot start threads for hollow nodes")?;
    let controllers = roles.contains(&Role::Controllers).then(async_runtime::for_controllers).transpose();
    let controllers = controllers.context("cannot start threads for the controllers")?;
    let mut running: FuturesUnordered<_> = roles
        .into_iter()
        .map(|role| {
            let run = {
                let (role, mut context, stop) = (role.clone(), context.clone(), stop.clone());
                if matches!(role, Role::Kubelet | Role::Proxy) && context.node_servers.is_some() {
                    context.servers = context.node_servers.take();
                }
                async move { context.run(&role, stop).await }
            };
            let run = match (&hollow, controllers) {
                (Some(threads), _) if is_hollow(&role) => threads.spawn(run),
                (_, Some(threads)) if matches!(role, Role::Controllers | Role::Scheduler) => threads.spawn(run),
                _ => tokio::spawn(run),
            };
            async move { (role, run.await) }
        })
        .collect();
    // They end with the first role that fails: new settings must not count as working then.
    let mut following = JoinSet::new();
    following.spawn(follow_configuration(context.clone(), stop.clone()));
    if is_node {
        let (node, stop) = (context.node_options(), stop.clone());
        following.spawn(async move { keys::node::follow(&node, &stop).await });
    }
    let mut failure = None;
    while let Some((role, ended)) = running.next().await {
        let ended = ended.context("a role panicked").and_then(|ended| ended);
        match ended {
            Err(error) => {
                error!(role = role.name(), error = format!("{error:#}"), "role failed; stopping the others");
                failure.get_or_insert(error);
                stop.trigger();
            }
            Ok(()) if !stop.is_triggered() => {
                failure.get_or_insert_with(|| anyhow::anyhow!("{} exited unexpectedly", role.name()));
                stop.trigger();
            }
            Ok(()) => {}
        }
    }
    failure.map_or(Ok(()), Err)
}

async fn follow_configuration(context: ProcessContext, shutdown: Shutdown) {
    let (local, saved) = (context.local(), context.saved_settings.as_deref());
    tokio::select! {
        biased;
        () = shutdown.triggered() => {}
        never = shared_settings::follow(&local, saved, context.current.clone()) => match never {},
        never = forestay_notifications::run(local.clone()) => match never {},
        never = forestay_manifests::keep_applied(&local, context.settings.manifests_dir.as_deref(), &shutdown) => match never {},
    }
}

#[cfg(test)]
mod tests {
    use forestay_pki::keyring::Keyring;

    use super::*;
    use crate::test_settings::settings;

    #[tokio::test]
    async fn a_master_without_a_vote_reports_that_at_the_deadline() {
        let deadline = tokio::time::Instant::now();
        wait_for_promotion(async {}, deadline).await.unwrap();
        let waiting = wait_for_promotion(std::future::pending(), deadline);
        let error = tokio::time::timeout_at(deadline, waiting).await.unwrap().unwrap_err();
        assert!(error.to_string().starts_with("this master has no vote"), "{error}");
    }

    #[test]
    fn separate_roles_get_no_key_by_default() {
        let directory = tempfile::tempdir().unwrap();
        let settings = Settings { data_dir: directory.path().to_owned(), ..settings(&[]) };
        init(&settings).unwrap();
        settings.create_keyring().unwrap();
        make_certificates(&settings).unwrap();
        assert!(Keyring::load(&settings.directories().pki()).unwrap().active_key().is_none());
        assert!(!settings.history().unwrap().keeps_secret_values);
    }
}
