//! Starts the controllers, on one leader at a time.

use std::{
    net::{IpAddr, SocketAddr},
    ops::RangeInclusive,
    sync::Arc,
    time::Duration,
};

use anyhow::Context;
use api_client::{Backoff, Client};
use controller_runtime::{
    Manager,
    leader_election::{self, Elector, Term},
};
use ipnet::Ipv4Net;
use objects::ip_family::Cidrs;
use process_runtime::{
    clock::Clock,
    shutdown::{Shutdown, Tasks},
    tls::Ca,
};
use proto::k8s::{apps::v1::ReplicaSet, core::v1::ReplicationController};
use tokio::{net::TcpListener, sync::watch};
use tracing::{Instrument, error_span};

use crate::{
    AddressRange, AggregatedClusterRoles, Attachments, AttributesClasses, Autoscalers, BootstrapSigner,
    CertificateRequests, Claims, CronJobs, CustomResources, DaemonSets, Deployments, DisruptionBudgets,
    EndpointsOfServices, EphemeralClaims, Garbage, GatewayEndpoints, Jobs, LoadBalancers, Namespaces, Nodes,
    OrphanedJobPods, PodCertificateCleaner, PodCidrs, PodGarbage, PodResourceClaims, Replicas, Replication,
    ResourceClaims, ResourceQuotas, ServiceAccounts, ServiceCidrs, ServingBundle, StatefulSets, StorageMigrations,
    TokenSecrets, Volumes,
    catalog::Catalog,
    discovery::{self, ResourceChanges},
    explain_service,
    node::{
        DeferredRenewals,
        failover::{Failover, MachineProbe},
    },
    podgc,
    resourceclaim::{taint_rules::DeviceTaintRuleStatuses, taints::DeviceTaintEviction},
};

/// The name events and leases carry, as Kubernetes' users know it.
const COMPONENT: &str = "kube-controller-manager";
/// What is running may take this long to stop.
const STOP_MAX: Duration = Duration::from_secs(5);

/// What the controllers need to know.
#[derive(Clone)]
pub struct Options {
    /// Nodes get their pods' addresses from this network.
    pub pod_cidr: Cidrs,
    /// Length of a node's part of the IPv4 network.
    pub node_prefix: u8,
    /// Services of type LoadBalancer get their addresses from these; empty: from another load balancer.
    pub load_balancer_addresses: Vec<AddressRange>,
    /// Services keep their addresses from these ranges in addition to those from the pool.
    pub previous_load_balancer_addresses: Vec<AddressRange>,
    /// The addresses at which the masters serve the default Gateway, beginning with the current one.
    pub virtual_addresses: Vec<IpAddr>,
    /// Without a pool, whether these Services get the nodes' own addresses. With one, whether they keep them.
    pub node_load_balancer: bool,
    pub node_ports: RangeInclusive<i32>,
    /// Receives each term of leadership, for controllers in other crates. They must drop a term when it is over.
    pub terms: watch::Sender<Option<Arc<Term>>>,
    /// The addresses of masters and of the witness in that pool. No Service gets one.
    pub control_plane_addresses: Vec<IpAddr>,
    /// A node that does not renew its lease for this long is not ready.
    pub node_monitor_grace: Duration,
    /// Renewals that no watch shows.
    pub deferred_renewals: DeferredRenewals,
    /// A pod on a node that is not ready is moved after this long, where it does not say itself how long it tolerates it.
    pub eviction_after: Duration,
    /// Enables fast failover.
    pub failover: Option<MachineProbe>,
    /// The content of a deleted namespace is left alone for this long, so that a client which deletes it one by one finds it.
    pub namespace_deletion_grace: Duration,
    /// The authority of the API's certificate, given to every namespace as a ConfigMap.
    pub root_ca_pem: String,
    /// The cluster's authority with its key, to sign certificate requests; only masters have it.
    pub authority: Option<Arc<Ca>>,
    /// Requested certificates are valid for this long, unless they ask for less.
    pub certificate_lifetime: Duration,
    /// Where `forestay.controllers.v1` is served.
    pub listen: Option<SocketAddr>,
    pub tls: Option<Arc<rustls::ServerConfig>>,
    /// This process among its equals; without it there is no election.
    pub identity: Option<String>,
    pub clock: Arc<dyn Clock>,
    /// Runs only the controller of CustomResourceDefinitions, which Kubernetes has in its API server.
    pub definitions_only: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            pod_cidr: Ipv4Net::new_assert([10, 244, 0, 0].into(), 16).into(),
            node_prefix: 24,
            load_balancer_addresses: Vec::new(),
            previous_load_balancer_addresses: Vec::new(),
            virtual_addresses: Vec::new(),
            node_load_balancer: false,
            node_ports: 30000..=32767,
            terms: watch::Sender::new(None),
            control_plane_addresses: Vec::new(),
            node_monitor_grace: Duration::from_secs(40),
            deferred_renewals: Arc::new(|_| None),
            eviction_after: Duration::from_secs(300),
            failover: None,
            namespace_deletion_grace: Duration::from_secs(5),
            root_ca_pem: String::new(),
            authority: None,
            certificate_lifetime: Duration::from_secs(365 * 24 * 3600),
            listen: None,
            tls: None,
            identity: None,
            clock: process_runtime::clock::system(),
            definitions_only: false,
        }
    }
}

/// Runs until `shutdown`; while another process leads, this one waits.
///
/// # Errors
/// Where the listener cannot be had, or a controller fails.
pub async fn run(options: Options, client: Client, shutdown: Shutdown) -> anyhow::Result<()> {
    let client = client.with_field_manager(COMPONENT);
    let shutdown = shutdown.child();
    let tasks = Tasks::of(&shutdown);
    let explain_service = explain_service::ExplainService::default();
    if let (Some(address), Some(tls)) = (options.listen, options.tls.clone()) {
        let listener = TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address}"))?;
        let routes = explain_service::routes(explain_service.clone()).await;
        let stop = shutdown.clone();
        tasks.spawn("controllers' server", async move {
            if let Err(error) = process_runtime::grpc::serve(listener, tls, routes, stop).await {
                tracing::error!(%error, "the controller manager's server stopped");
            }
        });
    }
    while !shutdown.is_triggered() {
        let term = match &options.identity {
            None => Some(Term::endless(&shutdown)),
            Some(identity) => {
                let lease = leader_election::Options::new("kube-system", COMPONENT, identity);
                let failover = options.failover.as_ref().map(|_| true.to_string());
                Elector::new(client.clone(), lease)
                    .with_annotation(objects::failover::ANNOTATION, failover)
                    .lead(&tasks, shutdown.clone())
                    .await
            }
        };
        let Some(term) = term.map(Arc::new) else { break };
        let controllers = Tasks::of(&shutdown);
        if let Some(catalog) = catalog(&client, term.over()).await {
            let changes = ResourceChanges::default();
            let manager = manager(&options, &catalog, &changes, &client, &term)?;
            let running = Arc::new(manager.start(COMPONENT, &controllers, term.over().clone()));
            explain_service.show(running.clone());
            let following = discovery::follow(client.clone(), catalog, running, changes, term.over().clone());
            controllers.spawn("discovery", following.instrument(error_span!("discovery")));
            if !options.definitions_only {
                crate::volume_moves::start(term.fenced(client.clone()), &controllers, term.over().clone())?;
            }
            options.terms.send_replace(Some(term.clone()));
            term.over().triggered().await;
            options.terms.send_replace(None);
        }
        explain_service.hide();
        controllers.join(STOP_MAX).await;
        controllers.check()?;
    }
    tasks.join(STOP_MAX).await;
    Ok(tasks.check()?)
}

/// The list of controllers.
///
/// They share one watch: whole objects of the kinds that some controller needs, and the metadata of all other resources.
///
/// The process's own identity fills the caches. Each controller writes as a service account in `kube-system`, which the API server's
/// default roles must let it impersonate, and give its rights.
pub(crate) fn manager(
    options: &Options,
    catalog: &Arc<Catalog>,
    changes: &ResourceChanges,
    client: &Client,
    term: &Term,
) -> Result<Manager, api_client::Error> {
    let client = &term.fenced(client.clone());
    let account = |name: &str| client.clone().acting_as(&format!("system:serviceaccount:kube-system:{name}"));
    // These also read with theirs.
    let (autoscaler, certificates) = (account("horizontal-pod-autoscaler")?, account("certificate-controller")?);
    let (disruption, namespaces) = (account("disruption-controller")?, account("namespace-controller")?);
    let (tokens, signer) = (account("tokens-controller")?, account("bootstrap-signer")?);
    let migrator = account("storage-version-migrator-controller")?;
    let publisher = account("kube-apiserver-serving-clustertrustbundle-publisher")?;
    let resources = catalog.all();
    let manager =
        Manager::new(client.clone(), options.clock.clone()).not_older_than(term.revision()).with_resources(&resources);
    let definitions =
        manager.with_client(account("customresourcedefinition-controller")?, CustomResources::new(changes.clone()));
    if options.definitions_only {
        return Ok(definitions);
    }
    let all = definitions
        .with_client(account("replication-controller")?, Replicas::<ReplicationController>::default())
        .with_client(account("replicaset-controller")?, Replicas::<ReplicaSet>::default())
        .with_client(account("deployment-controller")?, Deployments::default())
        .with_client(account("statefulset-controller")?, StatefulSets)
        .with_client(account("daemon-set-controller")?, DaemonSets::default())
        .with_client(account("job-controller")?, Jobs::default())
        .with_client(account("job-controller")?, OrphanedJobPods)
        .with_client(account("cronjob-controller")?, CronJobs::default())
        .with_client(autoscaler.clone(), Autoscalers::new(autoscaler, catalog.clone()))
        .with_client(
            certificates.clone(),
            CertificateRequests::new(certificates, options.authority.clone(), options.certificate_lifetime),
        )
        .with_client(
            account("node-controller")?,
            Nodes::new(
                client.clone(),
                options.node_monitor_grace,
                options.eviction_after,
                options.deferred_renewals.clone(),
            ),
        )
        .with_client(
            account("node-controller")?,
            PodCidrs::new(options.pod_cidr, options.node_prefix, options.identity.is_some()),
        )
        .with_client(account("endpointslice-controller")?, EndpointsOfServices::new())
        .with_client(account("service-cidrs-controller")?, ServiceCidrs)
        .with_client(
            account("service-controller")?,
            LoadBalancers {
                pool: options.load_balancer_addresses.as_slice().into(),
                retained: crate::loadbalancer::Retained {
                    ranges: options.previous_load_balancer_addresses.as_slice().into(),
                    node_addresses: options.node_load_balancer,
                },
                control_plane: options.control_plane_addresses.clone(),
                uses_nodes: options.node_load_balancer && options.load_balancer_addresses.is_empty(),
                node_ports: options.node_ports.clone(),
                changed: Arc::default(),
            },
        )
        .with_client(
            account("gateway-controller")?,
            GatewayEndpoints { virtual_addresses: options.virtual_addresses.clone() },
        )
        .with_client(account("persistent-volume-binder")?, Claims)
        .with_client(account("persistent-volume-binder")?, Volumes)
        .with_client(account("persistent-volume-binder")?, Replication::default())
        .with_client(account("ephemeral-volume-controller")?, EphemeralClaims)
        .with_client(account("resource-claim-controller")?, PodResourceClaims)
        .with_client(account("resource-claim-controller")?, ResourceClaims)
        .with_client(account("device-taint-eviction-controller")?, DeviceTaintEviction::default())
        .with_client(account("device-taint-eviction-controller")?, DeviceTaintRuleStatuses)
        .with_client(account("attachdetach-controller")?, Attachments::default())
        .with_client(account("volumeattributesclass-protection-controller")?, AttributesClasses)
        .with_client(account("resourcequota-controller")?, ResourceQuotas::new(catalog.clone()))
        .with_client(disruption.clone(), DisruptionBudgets::new(disruption, catalog.clone()))
        .with_client(account("clusterrole-aggregation-controller")?, AggregatedClusterRoles)
        .with_client(account("pod-garbage-collector")?, PodGarbage { ended_pods_max: podgc::ENDED_PODS_MAX })
        .with_client(tokens.clone(), TokenSecrets::new(tokens))
        .with_client(signer.clone(), BootstrapSigner::new(signer))
        .with_client(
            account("service-account-controller")?,
            ServiceAccounts { root_ca_pem: options.root_ca_pem.as_str().into() },
        )
        .with_client(
            namespaces.clone(),
            Namespaces::new(namespaces, catalog.clone(), changes.clone(), options.namespace_deletion_grace),
        )
        .with_client(migrator.clone(), StorageMigrations::new(migrator))
        .with_client(publisher.clone(), ServingBundle::new(publisher, options.root_ca_pem.clone()))
        .with_client(account("podcertificaterequestcleaner")?, PodCertificateCleaner)
        .with_client(account("generic-garbage-collector")?, Garbage::new(catalog.clone()));
    let Some(failover) = options.failover.clone() else { return Ok(all) };
    let failover = Failover::new(client.clone(), failover, options.deferred_renewals.clone());
    Ok(all.with_client(account("node-controller")?, failover))
}

/// Asks the server for its resources until it answers; none once shut down.
async fn catalog(client: &Client, shutdown: &Shutdown) -> Option<Arc<Catalog>> {
    let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5));
    loop {
        match client.resources().await {
            Ok(resources) => return Some(Arc::new(Catalog::new(resources))),
            Err(error) => tracing::debug!(%error, "API discovery is not available yet"),
        }
        tokio::select! {
            () = shutdown.triggered() => return None,
            () = tokio::time::sleep(backoff.wait()) => {}
        }
    }
}
