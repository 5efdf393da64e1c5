//! Runs the scheduler: watches, leader election and the gRPC listener.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use anyhow::Context as _;
use api_client::{Client, Reflector, Selection};
use controller_runtime::leader_election::{self, Elector, Term};
use objects::annotation::SCHEDULER_PROFILES;
use parking_lot::{Mutex, RwLock};
use process_runtime::{
    clock,
    shutdown::{Shutdown, Tasks},
};
use proto::{
    forestay::scheduler::v1::scheduler_server::SchedulerServer,
    k8s::{
        coordination::v1::Lease,
        core::v1::{Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod, Service},
        policy::v1::PodDisruptionBudget,
        resource::v1::{DeviceClass, DeviceTaintRule, ResourceClaim, ResourceSlice},
        storage::v1::{CsiDriver, CsiNode, CsiStorageCapacity, StorageClass, VolumeAttachment},
    },
};
use tokio::sync::Notify;
use tracing::info;

use crate::{
    bind_claims::ClaimBinder,
    bind_devices::DeviceReserver,
    cache::ClusterCache,
    config::Configuration,
    grpc::SchedulerService,
    measured_usage,
    pod_status::{PendingUpdates, StatusWriter},
    preemption::Evictor,
    recorders::Recorders,
    scheduling_loop::SchedulingLoop,
};

/// Namespace and name of the leader's Lease.
pub const LEASE: (&str, &str) = ("kube-system", "kube-scheduler");
/// How long calls in flight may take to finish at shutdown.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(3);

#[derive(Clone, Default)]
pub struct Options {
    pub configuration: Configuration,
    /// This process in the leader election. `None`: no election, this is the only scheduler.
    pub identity: Option<String>,
    /// Address to serve `forestay.scheduler.v1` on. `None`: it is not served.
    pub listen: Option<SocketAddr>,
    /// Certificate to serve with; required with `listen`.
    pub tls: Option<Arc<rustls::ServerConfig>>,
}

/// Schedules pods until `shutdown`.
///
/// # Errors
/// If it cannot listen on [`Options::listen`], or one of its tasks fails. An unreachable API server is no error.
pub async fn run(options: Options, client: Client, shutdown: Shutdown) -> anyhow::Result<()> {
    let client = controller_runtime::metrics::measured(client);
    let shutdown = shutdown.child();
    let tasks = Tasks::of(&shutdown);
    let reflector = Reflector::builder(client.clone())
        .isolate_failures()
        .watch::<Pod>(Selection::default())
        .watch::<Node>(Selection::default())
        .watch::<Namespace>(Selection::default())
        .watch::<Service>(Selection::default())
        .watch::<PodDisruptionBudget>(Selection::default())
        .watch::<PersistentVolumeClaim>(Selection::default())
        .watch::<PersistentVolume>(Selection::default())
        .watch::<StorageClass>(Selection::default())
        .watch::<CsiNode>(Selection::default())
        .watch::<CsiDriver>(Selection::default())
        .watch::<CsiStorageCapacity>(Selection::default())
        .watch::<VolumeAttachment>(Selection::default())
        .watch::<ResourceClaim>(Selection::default())
        .watch::<DeviceClass>(Selection::default())
        .watch::<DeviceTaintRule>(Selection::default())
        .watch::<ResourceSlice>(Selection::default())
        .watch_in::<Lease>(measured_usage::NAMESPACE, Selection::default())
        .start(&tasks, shutdown.clone());
    let cache = Arc::new(RwLock::new(None));
    serve(&options, &reflector, &cache, &tasks, &shutdown).await?;

    let needed = crate::scheduling_loop::needs::of_all_pods();
    tokio::select! {
        () = shutdown.triggered() => {}
        () = reflector.readable(&needed) => schedule_while_leading(options, client, reflector, cache, &tasks, &shutdown).await?,
    }
    tasks.join(SHUTDOWN_GRACE).await;
    Ok(tasks.check()?)
}

async fn schedule_while_leading(
    options: Options,
    client: Client,
    reflector: Reflector,
    cache: Arc<RwLock<Option<ClusterCache>>>,
    tasks: &Tasks,
    shutdown: &Shutdown,
) -> anyhow::Result<()> {
    let recorders = Recorders::start(&options.configuration, &client, tasks, shutdown);
    let status_updates = PendingUpdates::default();
    let status_writer = StatusWriter {
        updates: status_updates.clone(),
        client: client.clone(),
        pods: reflector.cache(),
        recorders: recorders.clone(),
        clock: clock::system(),
    };
    tasks.spawn("scheduler pod status", status_writer.run(shutdown.clone()));
    while !shutdown.is_triggered() {
        let term = match &options.identity {
            Some(identity) => {
                let election = leader_election::Options::new(LEASE.0, LEASE.1, identity);
                let elector = Elector::new(client.clone(), election);
                let elector = elector.with_annotation(SCHEDULER_PROFILES, options.configuration.published.clone());
                elector.lead(tasks, shutdown.clone()).await
            }
            None => Some(Term::endless(shutdown)),
        };
        let Some(term) = term else { break };
        // Caches that lack the last leader's bindings show room that is taken.
        tokio::select! {
            () = reflector.reached(term.handover_revision()) => {}
            () = term.over().triggered() => continue,
        }
        let client = term.fenced(client.clone());
        let evictor = Evictor {
            client: client.clone(),
            pods: reflector.cache(),
            recorders: recorders.clone(),
            clock: clock::system(),
        };
        let claim_binder = Arc::new(ClaimBinder {
            client: client.clone(),
            pods: reflector.cache(),
            nodes: reflector.cache(),
            claims: reflector.cache(),
            volumes: reflector.cache(),
            changed: Notify::new(),
            waiting: Default::default(),
            devices: DeviceReserver {
                client: client.clone(),
                pods: reflector.cache(),
                claims: reflector.cache(),
                clock: clock::system(),
            },
        });
        let bindings = Tasks::of(shutdown);
        let scheduling = SchedulingLoop {
            reflector: reflector.clone(),
            configuration: options.configuration.clone(),
            pods: reflector.cache(),
            nodes: reflector.cache(),
            leases: reflector.cache(),
            namespaces: reflector.cache(),
            services: reflector.cache(),
            budgets: reflector.cache(),
            parsed_budgets: Mutex::default(),
            classes: reflector.cache(),
            csi_nodes: reflector.cache(),
            csi_drivers: reflector.cache(),
            capacities: reflector.cache(),
            attachments: reflector.cache(),
            device_classes: reflector.cache(),
            device_taint_rules: reflector.cache(),
            slices: reflector.cache(),
            claim_binder,
            cache: cache.clone(),
            evictor,
            recorders: recorders.clone(),
            status_updates: status_updates.clone(),
            tasks: bindings.clone(),
        };
        // Subscribe before the loop reads the caches: a change in between is seen twice, not missed.
        scheduling.run(reflector.changes(), term.over().clone()).await;
        *cache.write() = None;
        // The next leader must not schedule while bindings of this one are in flight.
        bindings.join(SHUTDOWN_GRACE).await;
        bindings.check()?;
    }
    Ok(())
}

async fn serve(
    options: &Options,
    reflector: &Reflector,
    cache: &Arc<RwLock<Option<ClusterCache>>>,
    tasks: &Tasks,
    shutdown: &Shutdown,
) -> anyhow::Result<()> {
    let Some(address) = options.listen else { return Ok(()) };
    let tls = options.tls.clone().context("the scheduler's --listen flag requires a serving certificate")?;
    let listener = tokio::net::TcpListener::bind(address)
        .await
        .with_context(|| format!("cannot listen on {address} for forestay.scheduler.v1"))?;
    let (health, health_service) = tonic_health::server::health_reporter();
    let reflection = process_runtime::reflection::Reflection::new(proto::DESCRIPTORS);
    let service = SchedulerService {
        pods: reflector.cache(),
        budgets: reflector.cache(),
        configuration: options.configuration.clone(),
        cache: cache.clone(),
    };
    let service = SchedulerServer::with_interceptor(service, process_runtime::grpc::require_system_masters);
    health.set_serving::<SchedulerServer<SchedulerService>>().await;
    let mut routes = tonic::service::RoutesBuilder::default();
    routes.add_service(health_service).add_service(reflection).add_service(service);
    info!(%address, "serving forestay.scheduler.v1");
    let shutdown = shutdown.clone();
    tasks.spawn("scheduler gRPC server", async move {
        if let Err(error) = process_runtime::grpc::serve(listener, tls, routes, shutdown).await {
            tracing::error!(%error, "the scheduler's gRPC server failed");
        }
    });
    Ok(())
}
