//! `forestay up`: all roles in one process. The store starts first, then the API server, then the others; they stop
//! in reverse order.

use std::{
    convert::Infallible,
    fs::{self, File},
    io,
    path::Path,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use futures::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use nix::fcntl::{Flock, FlockArg};
use process_runtime::{
    api_proxy, permissions,
    ports_and_paths::Port,
    sd_notify,
    shutdown::{Shutdown, Tasks},
    tls::{ClientTls, Servers, write_private},
};
use proto::k8s::core::v1::Namespace;
use tokio::task::JoinSet;
use tracing::{error, info, warn};

use crate::{
    addresses::{
        follow::{OwnAddress, ProcessKind},
        virtual_address,
    },
    certificate_rotation,
    certificates::{Certificates, Holder},
    hollow::HollowThreads,
    keyring, keys, kubeconfig, manifests, node, node_name,
    recovery::unfinished::{self, Operation},
    reset,
    role::{ProcessContext, Role, store_failed},
    settings::Settings,
    shared_settings::{self, Machine, Saved},
};

/// How long a single master's API server may take to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the roles may take to stop.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// Creates the data directory and certificates of a machine, for roles that run as separate processes.
///
/// # Errors
/// Where the directory cannot be written.
pub fn init(settings: &Settings) -> Result<()> {
    let context = ProcessContext::new(settings.clone());
    let certificates = context.certificates();
    // No key by default: separate API servers cannot distribute or rotate one.
    settings.create_keyring_with(settings.keys.secrets_encryption)?;
    certificates.issue_all(&settings.server_names(), &node_names(settings), settings.certificate_lifetime())?;
    write_kubeconfig(&context)
}

/// Creates missing certificate authorities, and issues the certificates of this machine unless those that it has still fit.
///
/// # Errors
/// Where the directory cannot be written.
pub(crate) fn make_certificates(settings: &Settings) -> Result<()> {
    let certificates = Certificates::of(&settings.directories());
    certificates.keep_or_issue_all(&settings.server_names(), &node_names(settings), settings.certificate_lifetime())
}

/// Replaces the certificates of this master that do not fit its keyring any more.
pub(crate) fn follow_keyring(context: &ProcessContext) -> Result<()> {
    let settings = context.latest();
    if context.is_supervised {
        // The parent process follows with the nodes and the kubeconfig.
        return context.certificates().keep_or_issue_all(
            &settings.server_names(),
            &[],
            settings.certificate_lifetime(),
        );
    }
    make_certificates(&settings)?;
    // The first one says that the API is ready.
    if settings.directories().admin_kubeconfig().exists() { write_kubeconfig(context) } else { Ok(()) }
}

fn node_names(settings: &Settings) -> Vec<String> {
    [settings.hollow_names(), vec![settings.node_name()]].concat()
}

/// Certificate rotation: issues new certificates before the old ones expire. New connections use them at once.
async fn renew_certificates(context: &ProcessContext) -> Infallible {
    if context.is_supervised {
        // The parent process renews them.
        return std::future::pending().await;
    }
    let renew = || make_certificates(&context.latest()).and_then(|()| write_kubeconfig(context));
    certificate_rotation::keep_issued(|| context.latest(), &[context.settings.node_name()], renew).await
}

/// Runs a one-node cluster until `shutdown`.
///
/// # Errors
/// Where a role cannot start, or exits by itself.
pub fn up(mut settings: Settings, shutdown: Shutdown) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        node_name::settle(&mut settings)?;
        node_name::check_for_kubelet(&settings)?;
        let _lock = reset::lock_to_run(&settings)?;
        prepare_data_dir(&mut settings)?;
        let saved = Saved::start(&mut settings, Machine::Up)?;
        let own_address = OwnAddress::settle(&mut settings);
        let roles = roles(&settings);
        settings.check(&ports(&settings))?;
        settings.report_address();

        settings.create_keyring()?;
        make_certificates(&settings)?;
        node_name::remember(&settings)?;
        let mut context = ProcessContext::new(settings);
        let _following = own_address.follow(context.current.subscribe(), ProcessKind::ControlPlane);
        context.saved_settings = Some(saved.into());
        let store = context.open_store().await?;
        let masters = store.members()?.into_iter().map(|member| member.name);
        let names: Vec<String> = masters.chain(store.witness().map(|witness| witness.name)).collect();
        if names.len() > 1 {
            store.shutdown().await.context("cannot close the store")?;
            bail!(
                "the store of this master has {} members ({}): start it with `up --masters` or `forestay master` as before, or remove the other members with `forestay members --remove`; if they are lost, run `forestay recover`",
                names.len(),
                names.join(", ")
            );
        }
        save_cluster_flags(&context.settings, &store).await?;
        context.store = Some(store.clone());
        let api_proxy_shutdown = Shutdown::new();
        let tasks = Tasks::of(&api_proxy_shutdown);
        if context.settings.advertise_address().is_loopback() {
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
    crate::witness::Files::of(settings).check_not_joined()?;
    unfinished::check_complete_or_new(&settings.data_dir)?;
    crate::migration::check_not_imported(settings)?;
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

/// Starts an API proxy for pods if the API server listens on loopback only, which pods cannot reach.
fn start_pod_api_proxy(context: &mut ProcessContext, roles: &[Role], tasks: &Tasks, shutdown: &Shutdown) -> Result<()> {
    let Some((listener, address)) = node::bind_pod_api_proxy(&context.settings, roles) else { return Ok(()) };
    context.pod_api_proxy = Some(address);
    let (certificates, servers) = (context.certificates(), Servers::new(&[context.settings.local_server()])?);
    let tls = ClientTls { ca_pem: certificates.cluster_ca()?, identity: Some(certificates.identity(&Holder::Admin)?) };
    let shutdown = shutdown.clone();
    tasks.spawn("API proxy for pods", async move {
        if let Err(error) = api_proxy::run(vec![listener], servers, &tls, shutdown).await {
            warn!(error = format!("{error:#}"), "API proxy for pods failed: pods cannot reach the API");
        }
    });
    Ok(())
}

/// The roles of this machine, except the store, which is open already.
fn roles(settings: &Settings) -> Vec<Role> {
    [vec![Role::Apiserver, Role::Controllers, Role::Scheduler], node::roles(settings)].concat()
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
    let started = jiff::Timestamp::now();
    tokio::select! {
        ready = tokio::time::timeout(ready_within, apiserver_ready(context)) => {
            ready.context("the API server did not become ready")??;
        }
        () = shutdown.triggered() => return Ok(()),
    }
    unfinished::finish(&context.settings.data_dir, Operation::Join)?;
    if context.is_supervised {
        info!(server = context.settings.local_server(), "the API answers");
    } else {
        write_kubeconfig(context)?;
        let kubeconfig = context.settings.directories().admin_kubeconfig();
        info!(server = context.settings.local_server(), kubeconfig = %kubeconfig.display(), "the API answers");
        sd_notify::ready();
    }

    // Aborted when it is dropped.
    let mut chores = JoinSet::new();
    chores.spawn(crate::backup::schedule::run(context.clone(), shutdown.clone()));
    if !context.is_supervised {
        chores.spawn(crate::role_label::add(context.clone(), roles.contains(&Role::Kubelet), started));
    }
    let stop = shutdown.child();
    let running = async {
        let ended = run_until_first_exit(context, roles, shutdown).await;
        stop.trigger();
        ended
    };
    tokio::join!(running, virtual_address::hold(context, &stop)).0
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
    upgrades.spawn(crate::upgrade::follow(context, &roles));
    let is_node = roles.iter().any(|role| matches!(role, Role::Kubelet | Role::Proxy));
    let is_hollow = |role: &Role| matches!(role, Role::HollowKubelet(_));
    let hollow = roles.iter().any(is_hollow).then(HollowThreads::start).transpose();
    let hollow = hollow.context("cannot start threads for hollow nodes")?;
    let mut running: FuturesUnordered<_> = roles
        .into_iter()
        .map(|role| {
            let run = {
                let (role, context, stop) = (role.clone(), context.clone(), stop.clone());
                async move { context.run(&role, stop).await }
            };
            let run = match &hollow {
                Some(threads) if is_hollow(&role) => threads.spawn(run),
                _ => tokio::spawn(run),
            };
            async move { (role, run.await) }
        })
        .collect();
    // They end with the first role that fails: new settings must not count as working then.
    let mut following = JoinSet::new();
    following.spawn(follow_configuration(context.clone(), stop.clone()));
    if is_node {
        let (context, stop) = (context.clone(), stop.clone());
        following.spawn(async move { keys::node::follow(&context, &stop).await });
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
    tokio::select! {
        biased;
        () = shutdown.triggered() => {}
        never = shared_settings::follow(&context) => match never {},
        never = manifests::keep_applied(&context, &shutdown) => match never {},
    }
}

/// Waits until the API server is ready and has created the initial namespaces, of which this is the last.
pub(crate) async fn apiserver_ready(context: &ProcessContext) -> Result<()> {
    let client = context.client_as(&Holder::Admin)?;
    while client.get::<Namespace>("", "kube-node-lease").await.is_err() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

fn write_kubeconfig(context: &ProcessContext) -> Result<()> {
    let _lock = keyring::lock(&context.settings.directories().pki())?;
    let certificates = context.certificates();
    let admin = certificates.identity(&Holder::Admin)?;
    let text = kubeconfig::render(&context.settings.local_server(), &[], &certificates.cluster_ca()?, &admin);
    Ok(write_private(&context.settings.directories().admin_kubeconfig(), &text)?)
}

/// Creates the data directory with access for its owner only. A directory of an earlier build is restricted too. One
/// that held other files before, such as /srv, keeps its mode: the secrets in it have directories of their own.
fn make_private(data_dir: &Path, lock: &Path) -> io::Result<()> {
    permissions::create_private_dir(data_dir)?;
    let is_own = lock.exists() || fs::read_dir(data_dir)?.next().is_none();
    if is_own { permissions::make_private(data_dir) } else { Ok(()) }
}

/// Locks the data directory against a second process for as long as the returned file is open.
///
/// # Errors
/// Where another process holds the lock, or the directory cannot be created.
pub fn lock_data_dir(settings: &Settings) -> Result<Flock<File>> {
    let path = settings.directories().lock();
    make_private(&settings.data_dir, &path)
        .with_context(|| format!("cannot restrict {} to this user", settings.data_dir.display()))?;
    let file = File::options()
        .create(true)
        .append(true)
        .open(&path)
        .with_context(|| format!("cannot open {}", path.display()))?;
    Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|_| {
        anyhow::anyhow!(
            "{} is in use by another forestay process: stop it, or choose another --data-dir",
            settings.data_dir.display()
        )
    })
}
