//! The workloads of kube-scheduler's performance suite, by their names there: nodes, pods that are there before, and pods that
//! are measured.

use proto::{
    Kind,
    codec::{schema, value_to_proto},
    k8s::core::v1::{Node, Pod},
};
use serde_json::{Value, json};

pub const NAMESPACES: [&str; 3] = ["sched-0", "sched-1", "service-ns"];

/// Name and value of the class of pods that may evict others.
pub const PRIORITY_CLASS: (&str, i32) = ("high", 10);

pub struct Workload {
    pub name: &'static str,
    /// Zones that the nodes are spread over.
    pub zones: usize,
    /// Pods that are there before, by the number of nodes.
    pub before: fn(usize) -> Vec<Pods>,
    pub measured: fn(usize) -> Pods,
    /// One of these is tried after this many of the measured ones.
    pub between: Option<(usize, fn() -> Pods)>,
}

/// Pods of one kind: how many, and what is in their spec besides a container.
pub struct Pods {
    pub count: usize,
    namespace: &'static str,
    labels: Value,
    spec: Value,
}

/// The numbers are those of the suite's largest workload at 5,000 nodes, and of its workload at 500.
fn sized(nodes: usize, at_5000: usize, at_500: usize) -> usize {
    if nodes >= 5000 { at_5000 * nodes / 5000 } else { at_500 * nodes / 500 }
}

pub const WORKLOADS: [Workload; 13] = [
    Workload {
        name: "SchedulingBasic",
        zones: 1,
        before: |nodes| vec![plain(sized(nodes, 1000, 500))],
        measured: |nodes| plain(sized(nodes, 10_000, 1000)),
        between: None,
    },
    Workload {
        name: "SchedulingPodAntiAffinity",
        zones: 1,
        before: |nodes| vec![apart(sized(nodes, 1000, 100), "sched-0")],
        measured: |nodes| apart(sized(nodes, 2000, 400), "sched-1"),
        between: None,
    },
    Workload {
        name: "SchedulingPodMatchingAntiAffinity",
        zones: 1,
        before: |nodes| vec![apart(sized(nodes, 1000, 100), "sched-0")],
        measured: |nodes| pods(sized(nodes, 5000, 400), "sched-1", "green", json!({})),
        between: None,
    },
    Workload {
        name: "SchedulingPodAffinity",
        zones: 1,
        before: |nodes| vec![near(sized(nodes, 5000, 500), "sched-0")],
        measured: |nodes| near(sized(nodes, 5000, 1000), "sched-1"),
        between: None,
    },
    Workload {
        name: "SchedulingPreferredPodAffinity",
        zones: 1,
        before: |nodes| vec![prefers(sized(nodes, 5000, 500), "sched-0", "podAffinity")],
        measured: |nodes| prefers(sized(nodes, 5000, 1000), "sched-1", "podAffinity"),
        between: None,
    },
    Workload {
        name: "SchedulingPreferredPodAntiAffinity",
        zones: 1,
        before: |nodes| vec![prefers(sized(nodes, 5000, 500), "sched-0", "podAntiAffinity")],
        measured: |nodes| prefers(sized(nodes, 5000, 1000), "sched-1", "podAntiAffinity"),
        between: None,
    },
    Workload {
        name: "SchedulingNodeAffinity",
        zones: 1,
        before: |nodes| vec![in_zone(sized(nodes, 5000, 500))],
        measured: |nodes| in_zone(sized(nodes, 10_000, 1000)),
        between: None,
    },
    Workload {
        name: "TopologySpreading",
        zones: 3,
        before: |nodes| vec![plain(sized(nodes, 5000, 1000))],
        measured: |nodes| spread(sized(nodes, 5000, 1000), "DoNotSchedule"),
        between: None,
    },
    Workload {
        name: "PreferredTopologySpreading",
        zones: 3,
        before: |nodes| vec![plain(sized(nodes, 5000, 1000))],
        measured: |nodes| spread(sized(nodes, 5000, 1000), "ScheduleAnyway"),
        between: None,
    },
    Workload {
        name: "DefaultTopologySpreading",
        zones: 3,
        before: |nodes| vec![plain(sized(nodes, 5000, 1000))],
        measured: |nodes| pods(sized(nodes, 10_000, 1000), "service-ns", "blue", json!({})),
        between: None,
    },
    Workload {
        name: "MixedSchedulingBasePod",
        zones: 1,
        before: |nodes| {
            let (some, name) = (sized(nodes, 2000, 200), "sched-0");
            let preferring = ["podAffinity", "podAntiAffinity"].map(|kind| prefers(some, name, kind));
            [plain(some), near(some, name), apart(some, name)].into_iter().chain(preferring).collect()
        },
        measured: |nodes| plain(sized(nodes, 5000, 1000)),
        between: None,
    },
    Workload {
        name: "PreemptionBasic",
        zones: 1,
        before: |nodes| vec![requests(4 * nodes, "900m", 0)],
        measured: |nodes| requests(nodes, "3", PRIORITY_CLASS.1),
        between: None,
    },
    Workload {
        name: "Unschedulable",
        zones: 1,
        before: |nodes| vec![plain(sized(nodes, 100, 10))],
        measured: |nodes| plain(sized(nodes, 10_000, 1000)),
        between: Some((10, too_large)),
    },
];

/// A node of one of so many zones.
pub fn node(n: usize, zones: usize) -> Node {
    let labels = json!({
        "kubernetes.io/hostname": format!("node-{n}"), "kubernetes.io/os": "linux",
        "topology.kubernetes.io/zone": format!("zone{}", n % zones + 1), "node.kubernetes.io/instance-type": "x",
    });
    let resources = json!({ "cpu": "4", "memory": "32Gi", "pods": "110" });
    let status = json!({
        "capacity": resources, "allocatable": resources, "conditions": [{ "type": "Ready", "status": "True" }],
    });
    parse("nodes", &json!({ "metadata": { "name": format!("node-{n}"), "labels": labels }, "status": status }))
}

/// The labels by which the Service of `service-ns` selects pods.
pub const SERVICE: (&str, &str) = ("color", "blue");

impl Pods {
    /// The pods, each with a name of its own.
    pub fn all(&self) -> Vec<Pod> {
        static LAST: std::sync::atomic::AtomicUsize = std::sync::atomic::AtomicUsize::new(0);
        let metadata = json!({ "namespace": self.namespace, "labels": self.labels });
        let first: Pod = parse("pods", &json!({ "metadata": metadata, "spec": self.spec }));
        let pod = |_| {
            let mut pod = first.clone();
            let name = format!("pod-{}", LAST.fetch_add(1, std::sync::atomic::Ordering::Relaxed));
            (pod.meta_mut().name, pod.meta_mut().uid) = (name.clone(), name);
            pod
        };
        (0..self.count).map(pod).collect()
    }
}

fn parse<K: prost::Message + Default>(plural: &str, value: &Value) -> K {
    let message = schema().resource("", plural).unwrap().message;
    K::decode(value_to_proto(message, value).unwrap().bytes.as_slice()).unwrap()
}

fn pods(count: usize, namespace: &'static str, color: &str, mut spec: Value) -> Pods {
    if spec.get("containers").is_none() {
        spec["containers"] = containers("100m");
    }
    Pods { count, namespace, labels: json!({ "color": color }), spec }
}

fn containers(cpu: &str) -> Value {
    json!([{ "name": "pause", "image": "pause:1", "resources": { "requests": { "cpu": cpu, "memory": "500Mi" } } }])
}

pub fn plain(count: usize) -> Pods {
    pods(count, "sched-1", "none", json!({}))
}

/// A pod of high priority that fits no node.
pub fn too_large() -> Pods {
    requests(1, "9", PRIORITY_CLASS.1)
}

fn requests(count: usize, cpu: &str, priority: i32) -> Pods {
    let class = if priority == PRIORITY_CLASS.1 { PRIORITY_CLASS.0 } else { "" };
    let spec = json!({
        "priority": priority, "priorityClassName": class, "terminationGracePeriodSeconds": 0, "containers": containers(cpu),
    });
    pods(count, "sched-1", "none", spec)
}

fn term(color: &str, key: &str) -> Value {
    let selector = json!({ "matchLabels": { "color": color } });
    json!({ "labelSelector": selector, "topologyKey": key, "namespaces": ["sched-0", "sched-1"] })
}

fn apart(count: usize, namespace: &'static str) -> Pods {
    let required = json!([term("green", "kubernetes.io/hostname")]);
    let affinity = json!({ "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": required } });
    pods(count, namespace, "green", json!({ "affinity": affinity }))
}

fn near(count: usize, namespace: &'static str) -> Pods {
    let required = json!([term("blue", "topology.kubernetes.io/zone")]);
    let affinity = json!({ "podAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": required } });
    pods(count, namespace, "blue", json!({ "affinity": affinity }))
}

/// `kind`: podAffinity or podAntiAffinity.
fn prefers(count: usize, namespace: &'static str, kind: &str) -> Pods {
    let color = if kind == "podAffinity" { "red" } else { "yellow" };
    let preferred = json!([{ "weight": 1, "podAffinityTerm": term(color, "kubernetes.io/hostname") }]);
    let affinity = json!({ kind: { "preferredDuringSchedulingIgnoredDuringExecution": preferred } });
    pods(count, namespace, color, json!({ "affinity": affinity }))
}

fn spread(count: usize, when: &str) -> Pods {
    let constraint = json!({
        "maxSkew": 5, "topologyKey": "topology.kubernetes.io/zone", "whenUnsatisfiable": when,
        "labelSelector": { "matchLabels": { "color": "blue" } },
    });
    pods(count, "sched-1", "blue", json!({ "topologySpreadConstraints": [constraint] }))
}

fn in_zone(count: usize) -> Pods {
    let zones = json!([{ "key": "topology.kubernetes.io/zone", "operator": "In", "values": ["zone1", "zone2"] }]);
    let required = json!({ "nodeSelectorTerms": [{ "matchExpressions": zones }] });
    let affinity = json!({ "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": required } });
    pods(count, "sched-1", "none", json!({ "affinity": affinity }))
}
