//! Tries the network from this node or one of its pods: `forestay.node.v1.Network`.

use std::{fmt::Debug, net::IpAddr};

use futures::future::try_join_all;
use hickory_proto::rr::Name;
use proto::forestay::node::v1::{
    Container as Target, Echo, Endpoint, Observation, Probe as Wanted, ProbeRequest, ProbeResponse, ProbeResult,
    network_server::Network, probe::Target as What,
};
use tonic::{Request, Response, Status};

use super::{NodeService, observation, to_status};
use crate::{
    network::connectivity::{Probe, probe},
    runtime::namespace::NetworkNamespace,
};

/// Probes in one request.
const PROBES_MAX: usize = 64;

#[tonic::async_trait]
impl Network for NodeService {
    async fn probe(&self, request: Request<ProbeRequest>) -> Result<Response<ProbeResponse>, Status> {
        self.authorize(request.extensions())?;
        let ProbeRequest { pod, probes, .. } = request.into_inner();
        if probes.len() > PROBES_MAX {
            return Err(Status::invalid_argument(format!(
                "the number of probes ({}) exceeds the limit of {PROBES_MAX}",
                probes.len()
            )));
        }
        if let (Some(pod), [Wanted { target: Some(What::Observe(_)) }]) = (&pod, &probes[..]) {
            let result = ProbeResult { observation: Some(self.observe(pod).await?), ..ProbeResult::default() };
            return Ok(Response::new(ProbeResponse { results: vec![result] }));
        }
        let probes = probes.into_iter().map(|wanted| self.read(wanted)).collect::<Result<Vec<_>, _>>()?;
        let namespace = match pod {
            Some(pod) => self.namespace_of(&pod).await?,
            None => NetworkNamespace::Own,
        };
        let results = try_join_all(probes.into_iter().map(|wanted| probe(&namespace, wanted))).await;
        let results = results.map_err(|error| Status::internal(format!("cannot probe the network: {error}")))?;
        Ok(Response::new(ProbeResponse { results }))
    }
}

impl NodeService {
    async fn observe(&self, target: &Target) -> Result<Observation, Status> {
        let (pod, namespace) = (self.pod(target)?, self.namespace_of(target).await?);
        let state = self.runtime.pod(&proto::Kind::meta(&*pod).uid).await.map_err(|error| to_status(&error))?;
        let (cgroup, spec) = (self.stats.cgroup_of(&pod), objects::pod::spec(&pod));
        // A sandboxing runtime has a network stack of its own, whose sockets this kernel does not see.
        let has_sockets = !spec.host_network && spec.runtime_class_name.is_none();
        let read = namespace.run(move || {
            let sockets = if has_sockets { observation::sockets()? } else { Observation::default() };
            let running = state.containers.iter().filter(|container| container.is_running());
            let containers = running.map(|container| observation::counters(&cgroup, container)).collect();
            Ok(Observation { containers, ..sockets })
        });
        read.await.map_err(|error| Status::internal(format!("cannot read the pod's sockets: {error}")))
    }

    async fn namespace_of(&self, target: &Target) -> Result<NetworkNamespace, Status> {
        let pod = self.pod(target)?;
        let state = self.runtime.pod(&proto::Kind::meta(&*pod).uid).await.map_err(|error| to_status(&error))?;
        match state.live_sandbox().map(|sandbox| sandbox.network_namespace.clone()) {
            Some(NetworkNamespace::Own) => {
                Err(Status::failed_precondition("pods on this node do not have their own network"))
            }
            Some(namespace) => Ok(namespace),
            None => Err(Status::failed_precondition("the pod is not running")),
        }
    }

    fn read(&self, wanted: Wanted) -> Result<Probe, Status> {
        let refused = |field: &str, value: &dyn Debug, expected: &str| {
            Status::invalid_argument(format!("{field}: invalid value {value:?}: expected {expected}"))
        };
        match wanted.target {
            Some(What::Name(name)) => {
                let server = self.dns.servers.first().copied();
                let server =
                    server.ok_or_else(|| Status::failed_precondition("pods on this node do not use cluster DNS"))?;
                let whole = format!("{}.{}.", name.trim_end_matches('.'), self.dns.domain);
                let name = Name::from_ascii(whole).map_err(|_| refused("name", &name, "a DNS name"))?;
                Ok(Probe::Name { name, server })
            }
            Some(What::Tcp(Endpoint { address, port })) => {
                let ip: IpAddr = address.parse().map_err(|_| refused("tcp.address", &address, "an IP address"))?;
                let valid = u16::try_from(port).ok().filter(|port| *port > 0);
                Ok(Probe::Tcp((ip, valid.ok_or_else(|| refused("tcp.port", &port, "a port from 1 to 65535"))?).into()))
            }
            Some(What::Echo(Echo { address, packet_bytes })) => {
                let ip = address.parse().map_err(|_| refused("echo.address", &address, "an IP address"))?;
                let packet_bytes = u16::try_from(packet_bytes)
                    .map_err(|_| refused("echo.packet_bytes", &packet_bytes, "a size from 0 to 65535"))?;
                Ok(Probe::Echo { address: ip, packet_bytes })
            }
            Some(What::Observe(_)) => Err(Status::invalid_argument(
                "an observe probe requires a pod and cannot be combined with other probes",
            )),
            None => Err(Status::invalid_argument("target: one of name, tcp or echo is required")),
        }
    }
}
