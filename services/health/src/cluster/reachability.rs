//! Whether pods on each node get to pods on the others, and with packets of which size.

use std::{collections::BTreeMap, time::Duration};

use futures::{StreamExt as _, stream};
use objects::{
    node::has_stock_kubelet,
    pod::{is_live, is_ready, spec, status},
    selector::Labels,
};
use process_runtime::ports_and_paths::WIREGUARD;
use proto::{
    Kind as _,
    forestay::node::v1::{
        Container, Echo, Endpoint, Probe, ProbeRequest, ProbeResult, network_client::NetworkClient, probe::Target,
    },
    k8s::{
        core::v1::{Node, Pod},
        networking::v1::NetworkPolicy,
    },
};
use tokio::time::timeout;
use tonic::transport::Channel;

use super::{
    Problem, error, is_ready as is_node_ready,
    remote_nodes::{has_wireguard, is_behind_nat},
};

/// Nodes that each node tries: in large clusters not all of them.
const PEERS_MAX: usize = 16;
pub const REQUESTS_MAX: usize = 16;
const ANSWER_WITHIN: Duration = Duration::from_secs(6);
/// The size of `ping`'s packets.
const SMALL_BYTES: u32 = 84;
/// What networks are known to pass, for the packets that are lost.
const SIZES: [u32; 12] = [8_900, 4_000, 1_500, 1_480, 1_450, 1_430, 1_400, 1_380, 1_350, 1_300, 1_280, 576];

/// A node that can be tried: the address of its kubelet and, if it runs one, of a pod.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Peer {
    pub name: String,
    address: String,
    port: u32,
    is_behind_nat: bool,
    has_wireguard: bool,
    pod: String,
    /// That pod, to probe from.
    pub source: Option<Container>,
}

impl Peer {
    /// Whether their settings allow a path between their pods. [`super::remote_nodes`] reports those that do not.
    fn has_path_to(&self, other: &Self) -> bool {
        self.has_wireguard == other.has_wireguard
            && (self.has_wireguard || !(self.is_behind_nat || other.is_behind_nat))
    }
}

/// What came of the path from one node to another.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodePath {
    from: String,
    to: Peer,
    /// A connection to the kubelet.
    node: ProbeResult,
    /// A short packet to a pod, and the longest that the route allows.
    small: ProbeResult,
    large: ProbeResult,
    /// The longest packet that got there, if the longest did not.
    passes_bytes: u32,
}

/// Tries the paths between the nodes. By node: those from it, or why they were not tried.
pub(super) async fn observe(
    network: &NetworkClient<Channel>,
    peers: &[Peer],
) -> Vec<(String, Result<Vec<NodePath>, String>)> {
    let peers: Vec<&Peer> = peers.iter().filter(|peer| !peer.address.starts_with("127.")).collect();
    let tried = (0..peers.len()).map(|at| {
        // Those that follow, so that each is tried by as many.
        let others = peers.iter().copied().cycle().skip(at + 1).take((peers.len() - 1).min(PEERS_MAX));
        let others = others.filter(|other| peers[at].has_path_to(other)).cloned().collect();
        let name = peers[at].name.clone();
        async move { (name.clone(), try_from(network.clone(), name, others).await) }
    });
    stream::iter(tried).buffer_unordered(REQUESTS_MAX).collect().await
}

/// Nodes with a network of their own, each with a pod that everybody may reach.
pub fn peers(nodes: &[Node], pods: &[Pod], policies: &[NetworkPolicy]) -> Vec<Peer> {
    let is_restricted = |pod: &Pod| {
        let is_meant = |policy: &&NetworkPolicy| policy.meta().namespace == pod.meta().namespace;
        let selectors = policies.iter().filter(is_meant).filter_map(|policy| policy.spec.as_ref());
        selectors
            .map(|spec| match &spec.pod_selector {
                None => Labels::everything(),
                selector => Labels::of(selector.as_ref()).unwrap_or_else(|_| Labels::everything()),
            })
            .any(|labels| labels.matches(&pod.meta().labels))
    };
    let peer = |node: &Node| {
        let (name, status) = (node.meta().name.clone(), node.status.as_ref()?);
        let info = status.node_info.as_ref()?;
        let port = status.daemon_endpoints.as_ref()?.kubelet_endpoint.as_ref()?.port;
        let address = status.addresses.iter().find(|address| address.r#type == "InternalIP")?.address.clone();
        let is_own_network = !info.container_runtime_version.starts_with("fake:") && !has_stock_kubelet(node);
        let is_reachable =
            |pod: &&Pod| spec(pod).node_name == name && is_ready(pod) && is_live(pod) && !spec(pod).host_network;
        let pod = pods.iter().filter(is_reachable).find(|pod| !is_restricted(pod));
        let source = pod.map(Pod::meta).map(|meta| Container {
            namespace: meta.namespace.clone(),
            pod: meta.name.clone(),
            ..Container::default()
        });
        let pod = pod.map(|pod| self::status(pod).pod_ip.clone()).unwrap_or_default();
        let peer = Peer {
            name: name.clone(),
            address,
            port: u32::try_from(port).ok()?,
            is_behind_nat: is_behind_nat(node),
            has_wireguard: has_wireguard(node),
            pod,
            source,
        };
        (is_own_network && is_node_ready(node)).then_some(peer)
    };
    nodes.iter().filter_map(peer).collect()
}

async fn try_from(network: NetworkClient<Channel>, from: String, others: Vec<Peer>) -> Result<Vec<NodePath>, String> {
    let ask = async |probes: Vec<Target>| {
        let probes = probes.into_iter().map(|target| Probe { target: Some(target) }).collect();
        let request = ProbeRequest { node: from.clone(), probes, ..ProbeRequest::default() };
        let answer = timeout(ANSWER_WITHIN, network.clone().probe(request)).await;
        let answer = answer.map_err(|_| format!("no response within {} s", ANSWER_WITHIN.as_secs()))?;
        answer.map(|answer| answer.into_inner().results).map_err(|status| status.message().to_owned())
    };
    let echo = |to: &Peer, packet_bytes| Target::Echo(Echo { address: to.pod.clone(), packet_bytes });
    let with_pods: Vec<Peer> = others.into_iter().filter(|to| !to.pod.is_empty()).collect();
    if with_pods.is_empty() {
        return Ok(Vec::new());
    }
    let probes = with_pods.iter().flat_map(|to| {
        // From elsewhere, the address of a node behind NAT leads to another machine.
        let kubelet = Target::Tcp(Endpoint { address: to.address.clone(), port: to.port });
        [if to.is_behind_nat { echo(to, SMALL_BYTES) } else { kubelet }, echo(to, SMALL_BYTES), echo(to, 0)]
    });
    let results = ask(probes.collect()).await?;
    let mut paths = Vec::new();
    for (to, results) in with_pods.into_iter().zip(results.chunks_exact(3)) {
        let [node, small, large] = [0, 1, 2].map(|at| results[at].clone());
        let mut path = NodePath { from: from.clone(), to, node, small, large, passes_bytes: 0 };
        if path.loses_long_packets() {
            let sizes: Vec<u32> = SIZES.into_iter().filter(|size| *size < path.large.packet_bytes).collect();
            let found = ask(sizes.iter().map(|size| echo(&path.to, *size)).collect()).await.unwrap_or_default();
            let passed = found.iter().filter(|result| result.is_answered).map(|result| result.packet_bytes);
            path.passes_bytes = passed.max().unwrap_or(SMALL_BYTES);
        }
        paths.push(path);
    }
    Ok(paths)
}

impl NodePath {
    /// Whether nothing passes, and this node is one of its ends.
    pub fn is_lost_at(&self, node: &str) -> bool {
        !self.small.is_answered && (self.from == node || self.to.name == node)
    }

    /// Routers tell of packets that are too long. Some firewalls keep that to themselves.
    fn loses_long_packets(&self) -> bool {
        self.small.is_answered && !self.large.is_answered && self.large.packet_bytes > SMALL_BYTES
    }
}

/// What blocks the paths. Pure.
pub fn problems(paths: &[NodePath]) -> Vec<Problem> {
    // By what it is, and the node that is not reached: those that do not reach it.
    let mut found: BTreeMap<(String, String), Vec<&str>> = BTreeMap::new();
    for path in paths {
        let NodePath { from, to: Peer { name, address, .. }, node, small, large, passes_bytes } = path;
        let (what, remedy) = if path.loses_long_packets() {
            let (sent, less) = (large.packet_bytes, large.packet_bytes - passes_bytes);
            (
                format!(
                    "packets of {sent} bytes to pods on {name} are being dropped, but packets of {passes_bytes} bytes get through"
                ),
                format!(
                    "allow larger packets between the nodes, or lower the MTU of the nodes' interfaces by \
                     {less} with `ip link set dev INTERFACE mtu SIZE`"
                ),
            )
        } else if small.is_answered {
            continue;
        } else if path.to.has_wireguard {
            (
                format!("pods on {name} are unreachable through WireGuard: {}", small.error),
                format!(
                    "open UDP port {WIREGUARD} on all nodes that are not behind NAT, and start the others with --behind-nat"
                ),
            )
        } else if node.is_answered {
            (
                format!("pods on {name} are unreachable, although the node is reachable: {}", small.error),
                "open UDP port 8472 between all nodes, in both directions; if a router or cloud network drops packets with \
                 pod addresses, start all nodes with --always-tunnel"
                    .to_owned(),
            )
        } else {
            (
                format!("{name} is unreachable at {address}: {}", node.error),
                "check connectivity between the nodes: a firewall may be dropping packets, or a route may be \
                 missing; run `ip route get ADDRESS` on a node to check the route"
                    .to_owned(),
            )
        };
        found.entry((what, remedy)).or_default().push(from);
    }
    let problem = |((what, remedy), mut from): ((String, String), Vec<&str>)| {
        from.sort_unstable();
        error(format!("from {}: {what}", from.join(", ")), remedy)
    };
    found.into_iter().map(problem).collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn result(error: &str, packet_bytes: u32) -> ProbeResult {
        ProbeResult { error: error.into(), is_answered: error.is_empty(), packet_bytes, ..ProbeResult::default() }
    }

    fn path(from: &str, to: &str, node: &str, small: &str, large: &str) -> NodePath {
        let peer = Peer {
            name: to.into(),
            address: "10.0.0.9".into(),
            port: 10250,
            pod: "10.244.1.7".into(),
            ..Peer::default()
        };
        let (node, small, large) = (result(node, 0), result(small, SMALL_BYTES), result(large, 1450));
        NodePath { from: from.into(), to: peer, node, small, large, passes_bytes: 1380 }
    }

    #[test]
    fn what_is_in_the_way_is_told_once_for_all_nodes_that_it_concerns() {
        let paths = [
            path("n1", "n2", "", "", ""),
            path("n3", "n2", "", "", "no answer"),
            path("n2", "n1", "", "no answer", "no answer"),
            path("n1", "n3", "no answer", "no answer", "no answer"),
            path("n2", "n3", "no answer", "no answer", "no answer"),
        ];
        let told = problems(&paths).into_iter().map(|problem| format!("{}\n", problem.what)).collect::<String>();
        expect![[r#"
            from n1, n2: n3 is unreachable at 10.0.0.9: no answer
            from n3: packets of 1450 bytes to pods on n2 are being dropped, but packets of 1380 bytes get through
            from n2: pods on n1 are unreachable, although the node is reachable: no answer
        "#]]
        .assert_eq(&told);
    }

    fn decode<K: proto::Kind>(value: &serde_json::Value) -> K {
        let message = proto::codec::schema().message(K::MESSAGE).unwrap();
        K::decode_bytes(proto::codec::value_to_proto(message, value).unwrap().bytes.into()).unwrap()
    }

    #[test]
    fn nodes_are_tried_by_a_pod_that_everybody_may_reach() {
        let node = |name: &str, runtime: &str| {
            let text = format!(
                "{{\"metadata\": {{\"name\": {name:?}}}, \"status\": {{\"conditions\": [{{\"type\": \"Ready\", \"status\": \
                 \"True\"}}], \"addresses\": [{{\"type\": \"InternalIP\", \"address\": \"10.0.0.1\"}}], \"nodeInfo\": \
                 {{\"containerRuntimeVersion\": {runtime:?}}}, \"daemonEndpoints\": {{\"kubeletEndpoint\": {{\"Port\": \
                 10250}}}}}}}}"
            );
            decode::<Node>(&serde_json::from_str(&text).unwrap())
        };
        let pod = |name: &str, ip: &str| {
            let text = format!(
                "{{\"metadata\": {{\"name\": {name:?}, \"namespace\": \"shop\", \"labels\": {{\"app\": {name:?}}}}}, \
                 \"spec\": {{\"nodeName\": \"n1\"}}, \"status\": {{\"phase\": \"Running\", \"podIP\": {ip:?}, \"conditions\": \
                 [{{\"type\": \"Ready\", \"status\": \"True\"}}]}}}}"
            );
            decode::<Pod>(&serde_json::from_str(&text).unwrap())
        };
        let policy = serde_json::json!({
            "metadata": { "name": "p", "namespace": "shop" }, "spec": { "podSelector": { "matchLabels": { "app": "db" } } },
        });
        let policy = decode::<NetworkPolicy>(&policy);
        let nodes = [node("n1", "docker://20.10"), node("hollow", "fake://1.0")];
        let found = peers(&nodes, &[pod("db", "10.244.0.2"), pod("web", "10.244.0.3")], &[policy]);
        let source = Some(Container { namespace: "shop".into(), pod: "web".into(), ..Container::default() });
        let expected = Peer {
            name: "n1".into(),
            address: "10.0.0.1".into(),
            port: 10250,
            pod: "10.244.0.3".into(),
            source,
            ..Peer::default()
        };
        assert_eq!(found, [expected]);
    }
}
