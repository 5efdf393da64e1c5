//! Time to write many NetworkPolicies into the kernel, as a starting node does, and to change one; and what policies cost
//! the connections of pods.

use std::{collections::BTreeMap, sync::Arc, time::Instant};

use eventually::blocking::eventually;
use proto::{
    Kind,
    k8s::{
        core::v1::{Pod, PodIp, PodSpec, PodStatus},
        intstr::IntOrString,
        meta::v1::LabelSelector,
        networking::v1::{
            NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec,
        },
    },
};
use proxy::{
    Mode,
    policy::{
        Change, Hook, Index, Table,
        objects::{PodSummary, Policy, object_key},
    },
};

use crate::{
    Scale, percentile_ms,
    testbed::{has_policies, in_namespace},
    traffic::path,
};

/// Number of changes for the medians.
const CHANGES: usize = 9;
const PEERS: usize = 3;
/// Policies of a namespace.
const PER_NAMESPACE: usize = 100;

/// For both ends of a connection.
const BOTH_ENDS: &str = "
metadata: {name: server, namespace: shop}
spec:
  podSelector: {matchLabels: {app: server}}
  ingress: [{from: [{podSelector: {matchLabels: {app: client}}}, {ipBlock: {cidr: 192.0.2.0/24}}], ports: [{port: 8080}]}]
---
metadata: {name: client, namespace: shop}
spec:
  podSelector: {matchLabels: {app: client}}
  policyTypes: [Ingress, Egress]
  egress: [{to: [{podSelector: {matchLabels: {app: server}}}], ports: [{port: 8000, endPort: 8100}]}]";

pub fn run(scale: Scale) {
    changes(scale);
    connections(scale);
}

fn connections(scale: Scale) {
    in_namespace(async move |testbed| {
        testbed.run_pod("shop", "server", "{app: server}");
        testbed.run_pod("shop", "client", "{app: client}");
        testbed.start_as(Mode::Nftables).await;
        path(testbed.pod("client"), "without policies", "10.244.0.1:8080", scale);
        testbed.apply::<NetworkPolicy>(BOTH_ENDS);
        eventually("policies are in force", has_policies);
        path(testbed.pod("client"), "with policies for both ends", "10.244.0.1:8080", scale);
    });
}

/// Each policy restricts a pod of this node, and allows three others.
fn changes(scale: Scale) {
    in_namespace(async move |_| {
        let count = scale.count(10_000);
        let policies: Vec<_> = (0..count).map(|nth| policy(nth, PEERS)).collect();
        let peers = (0..count * PEERS).map(|nth| pod(&format!("peer-{nth}"), nth / PEERS, 0x0a80_0000 + nth, "n2"));
        let pods: Vec<Pod> =
            (0..count).map(|nth| pod(&format!("pod-{nth}"), nth, 0x0ac0_0000 + nth, "n1")).chain(peers).collect();
        let table = Table::probe(Hook::Forward).await.unwrap();

        let (began, mut index) = (Instant::now(), Index::new("n1"));
        index.update(policies.iter().map(read_policy).chain(pods.iter().map(read_pod)));
        let computed = began.elapsed();
        table.rebuild(&mut index).await.unwrap();
        let all = began.elapsed();

        let (mut of_policy, mut of_pod) = (Vec::new(), Vec::new());
        for nth in 0..CHANGES {
            // The policy allows one more of the pods that exist.
            let (one_more, late) = (policy(nth, PEERS + 1), pod(&format!("late-{nth}"), nth, 0x0af0_0000 + nth, "n1"));
            for (times, change) in [(&mut of_policy, read_policy(&one_more)), (&mut of_pod, read_pod(&late))] {
                let began = Instant::now();
                index.update([change]);
                table.apply(&mut index).await.unwrap();
                times.push(began.elapsed());
            }
        }
        println!(
            "{count} network policies of {PEERS} peers: {:.0} ms for all, of which {:.0} ms to work them out; {:.1} ms for \
             a changed policy, {:.1} ms for a new pod",
            all.as_secs_f64() * 1e3,
            computed.as_secs_f64() * 1e3,
            percentile_ms(&mut of_policy, 500),
            percentile_ms(&mut of_pod, 500)
        );
    });
}

fn read_policy(policy: &NetworkPolicy) -> Change {
    Change::Policy(object_key(&policy.meta().namespace, &policy.meta().name), Some(Policy::of(policy)))
}

fn read_pod(pod: &Pod) -> Change {
    Change::Pod(object_key(&pod.meta().namespace, &pod.meta().name), Some(Arc::new(PodSummary::of(pod))))
}

fn namespace(nth: usize) -> String {
    format!("namespace-{}", nth / PER_NAMESPACE)
}

fn app(name: &str) -> BTreeMap<String, String> {
    [("app".to_owned(), name.to_owned())].into()
}

fn pod(name: &str, nth: usize, address: usize, node: &str) -> Pod {
    let ip = std::net::Ipv4Addr::from_bits(u32::try_from(address).unwrap()).to_string();
    let mut pod = Pod {
        spec: Some(PodSpec { node_name: node.to_owned(), ..PodSpec::default() }),
        status: Some(PodStatus { pod_ip: ip.clone(), pod_ips: vec![PodIp { ip }], ..PodStatus::default() }),
        ..Pod::default()
    };
    let meta = pod.meta_mut();
    (meta.namespace, meta.name, meta.uid) = (namespace(nth), name.to_owned(), name.to_owned());
    meta.labels = app(name);
    pod
}

fn policy(nth: usize, peers: usize) -> NetworkPolicy {
    let selector = |name: &str| Some(LabelSelector { match_labels: app(name), ..LabelSelector::default() });
    let peer = |of: usize| NetworkPolicyPeer {
        pod_selector: selector(&format!("peer-{}", nth * PEERS + of)),
        ..NetworkPolicyPeer::default()
    };
    let port = NetworkPolicyPort {
        port: Some(IntOrString { int_val: 8080, ..IntOrString::default() }),
        ..NetworkPolicyPort::default()
    };
    let rule = NetworkPolicyIngressRule { ports: vec![port], from: (0..peers).map(peer).collect() };
    let spec = NetworkPolicySpec {
        pod_selector: selector(&format!("pod-{nth}")),
        ingress: vec![rule],
        policy_types: vec!["Ingress".to_owned()],
        ..NetworkPolicySpec::default()
    };
    let mut policy = NetworkPolicy { spec: Some(spec), ..NetworkPolicy::default() };
    (policy.meta_mut().namespace, policy.meta_mut().name) = (namespace(nth), format!("policy-{nth}"));
    policy
}
