//! Connects the parts of the built-in gateway to the roles that run them.

use std::{convert::Infallible, future::pending, sync::Arc};

use anyhow::Result;
use api_client::{Client, events::Recorder};
use controller_runtime::leader_election::Term;
use forestay_config::roles::Role;
use futures::FutureExt as _;
use gateway_controller::{Outputs, Tables};
use gateway_node::{Supervisor, service};
use gateway_table::managed::Wanted;
use objects::ip_family::Family;
use process_runtime::{
    ports_and_paths,
    shutdown::{Shutdown, Tasks},
};
use proto::forestay::cluster::v1::gateways_server::GatewaysServer;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::{ProcessContext, run_until};

const ACCOUNT: &str = "system:serviceaccount:kube-system:gateway-controller";

/// What the API server and the controllers of one process share.
#[derive(Clone, Default)]
pub(super) struct Channels {
    pub terms: watch::Sender<Option<Arc<Term>>>,
    tables: watch::Sender<Option<Tables>>,
}

/// Streams tables to nodes. If the gateway is disabled, nodes stop their proxies.
pub(super) fn server(context: &ProcessContext, api: &apiserver::Api) -> Result<GatewaysServer<service::Service>> {
    let client =
        (context.settings.gateways.gateway == Some(true)).then(|| context.client(&Role::Controllers)).transpose()?;
    let watch_cache = api.watch_cache.clone();
    let store_lost: service::StoreLost = Box::new(move || {
        let watch_cache = watch_cache.clone();
        async move { watch_cache.store_lost().await }.boxed()
    });
    Ok(service::server(client, context.gateways.tables.subscribe(), store_lost, api.shutdown.clone()))
}

/// Runs `role` beside the gateway's controllers. A master runs them once, with its other controllers. A separate API server
/// runs them too, only to compile tables.
pub(super) async fn beside(
    context: &ProcessContext,
    role: &Role,
    shutdown: Shutdown,
    running: impl Future<Output = Result<()>>,
) -> Result<()> {
    if context.settings.gateways.gateway != Some(true) || *role == Role::Apiserver && context.store.is_some() {
        return running.await;
    }
    let client = context.client(&Role::Controllers)?.acting_as(ACCOUNT)?;
    let (certificates, wanted) = watch::channel(None);
    let routes = gateway_controller::run(
        gateway_controller::Options { gateways_max: context.settings.gateways.max_gateways.into() },
        client.clone(),
        context.gateways.terms.subscribe(),
        Outputs { tables: context.gateways.tables.clone(), certificates },
        shutdown,
    );
    let routes = AbortOnDropHandle::new(tokio::spawn(routes));
    tokio::select! {
        ended = running => ended,
        Err(error) = routes => Err(anyhow::Error::new(error).context("the gateway controller failed")),
        never = Box::pin(issue_certificates(context, client, wanted)) => match never {},
    }
}

async fn issue_certificates(
    context: &ProcessContext,
    client: Client,
    wanted: watch::Receiver<Option<Wanted>>,
) -> Infallible {
    let mut terms = context.gateways.terms.subscribe();
    loop {
        let term = terms.borrow_and_update().clone();
        if let Some(term) = term {
            let reconfigured = context.until_changed(|now| {
                let flags = now.gateways.clone();
                (flags.acme_accept_terms, flags.acme_email, flags.acme_directory, flags.acme_ca_file)
            });
            let (flags, stop) = (context.latest().gateways.clone(), term.over().child());
            let options = gateway_certificates::Options {
                accept_terms: flags.acme_accept_terms,
                email: flags.acme_email.clone(),
                directory: flags.acme_directory.clone(),
                ca_file: flags.acme_ca_file.clone(),
            };
            let issuing = gateway_certificates::run(options, term.fenced(client.clone()), wanted.clone(), stop.clone());
            if run_until(reconfigured, &stop, issuing.map(Ok)).await.is_ok_and(|flow| flow.is_continue()) {
                continue;
            }
        }
        if terms.changed().await.is_err() {
            pending::<!>().await;
        }
    }
}

/// Runs the service proxy with the supervisor of gateway proxies. A machine without a node certificate serves neither Gateways
/// nor load balancers on its addresses.
pub(super) async fn run_proxy(context: &ProcessContext, mut options: proxy::Options, shutdown: Shutdown) -> Result<()> {
    let (settings, client) = (&context.settings, context.client(&Role::Proxy)?);
    if options.mode == proxy::Mode::Recording || context.identity(&Role::Kubelet).is_err() {
        return proxy::run(options, client, shutdown).await;
    }
    let (directory, node) = (settings.node_directories().gateways(), Role::Kubelet.holder(settings));
    let addresses =
        settings.service_cidr.families().map(|family| ports_and_paths::dns(family == Family::IPv6).ip()).collect();
    let tasks = Tasks::new();
    let supervisor = Supervisor::adopt(gateway_node::Options {
        node_name: settings.node_name(),
        directory: directory.clone(),
        addresses,
        memory_bytes_max: settings.gateways.gateway_memory_limit.bytes,
        gateways_max: settings.gateways.max_gateways.into(),
        recorder: Recorder::start(client.clone(), "gateway", &settings.node_name(), &tasks, shutdown.clone()),
    })
    .await;
    let roles = [Role::RaftStore, Role::Apiserver, Role::Controllers, Role::Scheduler, Role::Kubelet, Role::Proxy];
    let (has_gateways, demand) = watch::channel(None);
    options.node_addresses = Some(proxy::node_addresses::Options {
        client: context.client_as(&node)?.with_field_manager(Role::Proxy.field_manager()),
        cluster_ports: roles
            .iter()
            .flat_map(|role| role.ports(settings))
            .map(|(port, number)| (number, port.name))
            .collect(),
        proxies: supervisor.proxies(),
        has_gateways,
    });
    tokio::select! {
        ended = proxy::run(options, client, shutdown) => ended?,
        never = supervisor.run(context.channel_as(&node)?, demand) => match never {},
    }
    if !settings.keep_rules && !proxy::handover::has_begun() {
        gateway_node::clean_up(&directory).await?;
    }
    Ok(())
}
