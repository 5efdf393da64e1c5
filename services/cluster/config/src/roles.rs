//! The roles of the server, with their ports and certificates.

use forestay_pki::certificates::Holder;
use process_runtime::ports_and_paths::{self, Port};

use crate::settings::Settings;

/// A component that can run as a process of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    RaftStore,
    Apiserver,
    Controllers,
    Scheduler,
    Kubelet,
    Proxy,
    /// A kubelet on the fake runtime, for load tests; has the name of its node.
    HollowKubelet(String),
}

impl Role {
    pub fn name(&self) -> &str {
        match self {
            Self::RaftStore => "raft-store",
            Self::Apiserver => "apiserver",
            Self::Controllers => "controllers",
            Self::Scheduler => "scheduler",
            Self::Kubelet => "kubelet",
            Self::Proxy => "proxy",
            Self::HollowKubelet(node) => node,
        }
    }

    /// The name under which its writes stand in managedFields: that of Kubernetes' component.
    pub fn field_manager(&self) -> &'static str {
        match self {
            Self::RaftStore | Self::Apiserver => "kube-apiserver",
            Self::Controllers => "kube-controller-manager",
            Self::Scheduler => "kube-scheduler",
            Self::Kubelet | Self::HollowKubelet(_) => "kubelet",
            Self::Proxy => "kube-proxy",
        }
    }

    /// Every port this role listens on.
    pub fn ports(&self, settings: &Settings) -> Vec<(Port, u16)> {
        let health = (ports_and_paths::PROXY_HEALTH, settings.ports.proxy_health_port);
        self.port(settings).into_iter().chain((*self == Self::Proxy).then_some(health)).collect()
    }

    /// The port of this role's gRPC service.
    pub fn port(&self, settings: &Settings) -> Option<(Port, u16)> {
        let ports = &settings.ports;
        match self {
            Self::RaftStore => Some((ports_and_paths::STORE_CLIENT, ports.store_port)),
            Self::Apiserver => Some((ports_and_paths::API, ports.api_port)),
            Self::Controllers => Some((ports_and_paths::CONTROLLERS, ports.controllers_port)),
            Self::Scheduler => Some((ports_and_paths::SCHEDULER, ports.scheduler_port)),
            Self::Kubelet => Some((ports_and_paths::KUBELET, ports.kubelet_port)),
            Self::Proxy => Some((ports_and_paths::PROXY, ports.proxy_port)),
            Self::HollowKubelet(_) => None,
        }
    }

    /// The holder of the certificate this role uses.
    pub fn holder(&self, settings: &Settings) -> Holder {
        match self {
            Self::RaftStore => Holder::Store,
            Self::Apiserver => Holder::ApiServer,
            Self::Controllers => Holder::Controllers,
            Self::Scheduler => Holder::Scheduler,
            Self::Kubelet => Holder::Node(settings.node_name()),
            Self::Proxy => Holder::Proxy,
            Self::HollowKubelet(node) => Holder::Node(node.clone()),
        }
    }
}
