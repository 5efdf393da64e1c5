//! `forestay node`: kubelet and service proxy, and an API proxy with failover between the masters.

use std::{
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use api_client::Client;
use forestay_config::{command_flags::NodeFlags, roles::Role, settings::Settings};
use forestay_machine::node_name;
use forestay_membership::{
    addresses::{follow::ProcessKind, reconnect},
    join::{
        self,
        options::{JoinFlags, NodeOptions},
    },
    known_masters::KnownMasters,
    tunnels::client::TunnelClient,
};
use forestay_pki::certificates::Holder;
use forestay_rollouts::shared_settings::{Machine, Saved};
use futures::future::LocalBoxFuture;
use objects::condition;
use process_runtime::{
    api_proxy,
    ports_and_paths::{self, Port},
    sd_notify,
    shutdown::{Shutdown, Tasks},
    tls::ClientTls,
};
use proto::k8s::core::v1::Node;
use tokio::net::TcpListener;
use tracing::info;

use crate::{
    node_roles::{bind_pod_api_proxy, roles},
    reset,
    role::ProcessContext,
    supervised::stop_when_parent_exits,
    up,
};

/// How often to ask the API whether this node is ready.
const READINESS_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the background tasks may take to stop.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// Every port a node listens on.
pub fn ports(settings: &Settings) -> Vec<(Port, u16)> {
    let api_proxy = (ports_and_paths::API_PROXY, settings.ports.failover_port);
    roles(settings).iter().flat_map(|role| role.ports(settings)).chain([api_proxy]).collect()
}

/// Runs a node until `shutdown`.
///
/// # Errors
/// Where it cannot start, or a role exits by itself.
pub fn node(flags: NodeFlags, shutdown: Shutdown) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let NodeFlags { mut settings, joining, supervision } = flags;
        ensure!(
            !settings.remote.behind_nat || settings.ports.kubelet_port != 0,
            "--behind-nat cannot be used with --kubelet-port 0: choose a fixed port"
        );
        if supervision.supervised {
            stop_when_parent_exits(&shutdown);
        } else {
            settings.settle_name_of_node()?;
        }
        let _lock = if supervision.supervised { None } else { Some(reset::lock_to_run(&settings)?) };
        let node = settings.node_options();
        join::inherit_identity(&node.local, &settings.node_directories(), &joining)?;
        tokio::select! {
            joined = join::as_node(&node, &joining, || settings.load_cluster_flags()) => joined?,
            () = shutdown.triggered() => return Ok(()),
        }
        let machine = if supervision.supervised { Machine::SupervisedNode } else { Machine::Node };
        let saved = Saved::start(&mut settings, machine)?;
        let own_address = settings.settle_address();
        reconnect::follow_master_beside(&settings.local());
        settings.check(&ports(&settings))?;
        if !supervision.supervised {
            settings.local().report_address();
        }
        let given =
            if settings.servers.is_empty() { Vec::new() } else { process_runtime::tls::endpoints(&settings.servers)? };
        let (roles, port) = (roles(&settings), settings.ports.failover_port);
        let holder = roles.first().map(|role| role.holder(&settings));
        let holder = holder.context("this node has nothing to do: --runtime and --proxy-mode are both none")?;
        let mut context = ProcessContext::new(settings);
        context.saved_settings = Some(saved.into());
        let (probing, prober) = (context.clone(), holder.clone());
        let connect = move |servers| {
            let mut context = probing.clone();
            context.servers = Some(servers);
            context.client_as(&prober)
        };
        let mut masters = KnownMasters::load(context.settings.directories(), given, Box::new(connect));
        let servers = masters.servers();
        ensure!(
            !servers.all().is_empty(),
            "this machine has not joined a cluster: run `forestay token create --print-join-command` on a master, then run the printed command here"
        );
        context.servers = Some(servers.clone());

        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let listener = TcpListener::bind(address).await.with_context(|| {
            let api_proxy = ports_and_paths::API_PROXY;
            format!(
                "cannot listen on {address} for the {}: free the port, or choose another with {}",
                api_proxy.name, api_proxy.flag
            )
        })?;
        let mut listeners = vec![listener];
        if let Some((listener, address)) = bind_pod_api_proxy(&context.settings, &roles) {
            listeners.push(listener);
            context.pod_api_proxy = Some(address);
        }
        let certificates = context.certificates();
        let tls = ClientTls { ca_pem: certificates.cluster_ca()?, identity: Some(certificates.identity(&holder)?) };
        if !supervision.supervised {
            node_name::remember(&context.settings.directories(), &context.settings.node_name())?;
        }
        let kubelet = roles.contains(&Role::Kubelet).then(|| context.client(&Role::Kubelet)).transpose()?;
        let _following = (!supervision.supervised)
            .then(|| context.follow_address(own_address, ProcessKind::Node(kubelet.map(Box::new))));
        masters.check().await;
        let stop = shutdown.child();
        let tasks = Tasks::of(&stop);
        tasks.spawn("masters", masters.follow(context.client_as(&holder)?, stop.clone()));
        if context.settings.remote.behind_nat && roles.contains(&Role::Kubelet) {
            tasks.spawn("tunnels", tunnel_client(context.clone()).run(servers.clone(), stop.clone()));
        }
        let own = Holder::Node(context.settings.node_name());
        // The parent process renews them, if there is one.
        if !supervision.supervised && certificates.identity(&own).is_ok() {
            tasks.spawn("certificates", renew_certificates(context.node_options(), joining, stop.clone()));
        }
        if !supervision.supervised {
            tasks.spawn("readiness", notify_when_ready(context.client_as(&holder)?, holder.clone(), stop.clone()));
        }
        // When one of the two ends, the other is stopped.
        let proxying = async {
            let ended = api_proxy::run(listeners, servers, Some(&tls), stop.clone()).await;
            stop.trigger();
            ended.context("cannot run the API proxy")
        };
        let running = async {
            let ended = up::run_until_first_exit(&context, roles, &stop).await;
            stop.trigger();
            ended
        };
        let (proxied, ran) = tokio::join!(proxying, running);
        tasks.join(SHUTDOWN_TIMEOUT).await;
        info!("stopped");
        ran.and(proxied)
    })
}

fn tunnel_client(context: ProcessContext) -> TunnelClient {
    let (node, kubelet) =
        (context.settings.node_name(), context.settings.local().listen(context.settings.ports.kubelet_port));
    let holder = Holder::Node(node.clone());
    let connect = move |master| {
        let mut context = context.clone();
        context.servers = Some(master);
        context.channel_as(&holder)
    };
    TunnelClient { node, kubelet, connect: Box::new(connect) }
}

/// Notifies the service manager (sd_notify) once the API reports this node as ready, or as lacking only its network
/// add-on, which is installed after the node has started.
async fn notify_when_ready(client: Client, holder: Holder, shutdown: Shutdown) {
    if let Holder::Node(name) = &holder {
        while !is_ready(&client, name).await {
            tokio::select! {
                () = shutdown.triggered() => return,
                () = tokio::time::sleep(READINESS_POLL_INTERVAL) => {}
            }
        }
    }
    sd_notify::ready();
}

async fn is_ready(client: &Client, name: &str) -> bool {
    let node = client.get::<Node>("", name).await.unwrap_or_default();
    let mut conditions = node.status.into_iter().flat_map(|status| status.conditions);
    conditions.any(|found| {
        found.r#type == condition::READY
            && (found.status == condition::TRUE || found.message.contains(condition::NETWORK_NOT_READY))
    })
}

/// Certificate rotation: requests new certificates from the masters before the old ones expire.
async fn renew_certificates(node: NodeOptions, joining: JoinFlags, shutdown: Shutdown) {
    tokio::select! {
        () = shutdown.triggered() => {}
        never = join::keep_certificates(&node, &joining, kubelet::count_renewal_error) => match never {},
    }
}
