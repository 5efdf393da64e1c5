//! Forestay's kubelet and Kubernetes' on the same containerd: the same pods get the same status, events and output.
//!
//! With `RECORD_KUBELET=1` the kubelet in PATH runs the pods, and its answers replace the recorded ones.

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    process::Command,
    time::{Duration, Instant},
};

use regex::Regex;
use serde_json::{Value, json};
use tests::machines::{Testbed, in_testbed};

use tests::machines::stock_kubelet::{shell, start_cluster, start_with_stock_kubelet, until_says};

const PODS: &str = include_str!("../data/kubelet/pods.yaml");
const ANSWERS: &str = "tests/data/kubelet/answers.txt";
const TIMEOUT: Duration = Duration::from_secs(500);
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// Answers are final once they have not changed for so long. Kubernetes' kubelet waits two minutes for a volume before it sees
/// a deadline.
const SETTLED: Duration = Duration::from_secs(140);
/// What differs from run to run.
const VARYING: [(&str, &str); 7] = [
    (r"\d{4}-\d\d-\d\dT[\d:.]+Z", "TIME"),
    ("[0-9a-f]{64}", "ID"),
    ("[0-9a-f]{8}-[0-9a-f-]{27}", "UID"),
    (r"10\.244\.\d+\.\d+", "POD-IP"),
    (r"kube-api-access-\w{5}", "kube-api-access"),
    (r"used: \d+, capacity: \d+", "used: SOME, capacity: ALL"),
    (r"(?m)[ \t]+$", ""),
];
/// What differs on purpose: see docs/reference/differences.md.
const INTENDED: [(&str, &str); 5] = [
    (r"\(combined from similar events\): ", ""),
    ("(resulted in unknown state).*", "$1"),
    (r"\. Add it to the node's --allowed-unsafe-sysctls", ""),
    (r#"\{"limits":\{"memory":"9007199254740988Ki"\}\}"#, "{}"),
    ("(not-live event: .*)Container a failed liveness probe", "${1}Stopping container a"),
];

fn pods() -> Value {
    let specs: BTreeMap<String, Value> =
        serde_json::from_value(objects::yaml::parse(PODS, "pods.yaml").unwrap().remove(0).value).unwrap();
    let pod = |(name, mut spec): (String, Value)| {
        (spec["nodeName"], spec["terminationGracePeriodSeconds"]) = (json!("w1"), json!(1));
        for list in ["initContainers", "containers"] {
            for container in spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
                let container = container.as_object_mut().unwrap();
                container.entry("image").or_insert(json!("web:1"));
                container.insert("imagePullPolicy".to_owned(), json!("Never"));
                if let Some(line) = container.remove("run") {
                    container.insert("command".to_owned(), json!(["sh", "-c", line]));
                }
            }
        }
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})
    };
    json!({"apiVersion": "v1", "kind": "List", "items": specs.into_iter().map(pod).collect::<Vec<_>>()})
}

/// A line for each field of the status, each condition, container and event, and each line of the logs.
fn describe(testbed: &Testbed, pod: &Value, events: &[Value]) -> String {
    let (name, mut lines) = (pod["metadata"]["name"].as_str().unwrap(), Vec::new());
    let sorted = |value: &Value| {
        let mut value = value.clone();
        value.sort_all_objects();
        value
    };
    for (field, value) in sorted(&pod["status"]).as_object().unwrap() {
        // Kubernetes reads them from the pod's cgroup, which may be gone by then.
        if field == "resources" && pod["status"]["phase"] != "Running" {
            continue;
        }
        let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        lines.extend(items.iter().map(|item| format!("{field}: {item}")));
    }
    let event = |event: &Value| {
        let part = event["involvedObject"]["fieldPath"].as_str().unwrap_or_default();
        format!("event: {} {} {part} {}", event["type"], event["reason"], event["message"])
    };
    lines.extend(events.iter().filter(|it| it["involvedObject"]["name"] == name).map(event).collect::<BTreeSet<_>>());
    let log = format!("/var/log/pods/default_{name}_{}/a/0.log", pod["metadata"]["uid"].as_str().unwrap());
    let log = fs::read_to_string(testbed.machine("w1").path(&log)).unwrap_or_default();
    lines.extend(log.lines().filter_map(|line| Some(format!("log: {}", line.split_once(' ')?.1))));
    lines.iter().map(|line| format!("{name} {line}\n")).collect()
}

fn answers(testbed: &Testbed, replacements: &[(Regex, &str)]) -> String {
    let list = |resource: &str| {
        let listed: Value = serde_json::from_str(&shell(testbed, &format!("stay get {resource} -o json"), "")).unwrap();
        listed["items"].as_array().unwrap().clone()
    };
    let events = list("events");
    let text: String = list("pods").iter().map(|pod| describe(testbed, pod, &events)).collect();
    let text = replacements.iter().fold(text, |text, (pattern, word)| pattern.replace_all(&text, *word).into_owned());
    let mut lines: Vec<&str> = text.split_inclusive('\n').collect();
    lines.dedup_by(|one, other| one == other && one.contains(" event: "));
    lines.concat()
}

fn difference(expected: &str, found: &str) -> String {
    let only = |sign: &str, these: &str, those: &str| -> Vec<String> {
        let those: BTreeSet<&str> = those.lines().collect();
        these.lines().filter(|line| !those.contains(line)).map(|line| format!("{line} [{sign}]\n")).collect()
    };
    let mut lines = [only("Kubernetes", expected, found), only("Forestay", found, expected)].concat();
    lines.sort();
    lines.concat()
}

#[test]
fn the_same_pods_get_the_answers_of_kubernetes_kubelet() {
    let version = Command::new("containerd").arg("--version").output().map(|output| output.stdout).unwrap_or_default();
    if !String::from_utf8_lossy(&version).contains("1.6.") {
        return skips::skip("containerd", "the answers were recorded on containerd 1.6, which this machine lacks");
    }
    in_testbed(async |testbed| {
        let (path, is_recording) = (tests::package().join(ANSWERS), env::var_os("RECORD_KUBELET").is_some());
        if is_recording {
            start_with_stock_kubelet(testbed).await;
        } else {
            start_cluster(testbed, "--runtime cri --pod-network cni --allowed-unsafe-sysctls=").await;
            until_says(testbed, "stay get node w1", " Ready").await;
        }
        let created = shell(testbed, "stay create -f -", &pods().to_string());
        assert!(created.lines().all(|line| line.ends_with(" created")), "{created}");
        let replacements: Vec<_> =
            VARYING.into_iter().chain(INTENDED).map(|(pattern, word)| (Regex::new(pattern).unwrap(), word)).collect();
        let (expected, mut found, mut since) = (fs::read_to_string(&path).unwrap(), String::new(), Instant::now());
        let (started, mut looks) = (Instant::now(), tokio::time::interval(LOOK_INTERVAL));
        looks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
        while since.elapsed() < SETTLED && (is_recording || found.is_empty() || found != expected) {
            looks.tick().await;
            let now = answers(testbed, &replacements);
            assert!(started.elapsed() < TIMEOUT, "the answers keep changing:\n{}", difference(&expected, &now));
            if now != found {
                (found, since) = (now, Instant::now());
            }
        }
        if is_recording {
            return fs::write(path, found).unwrap();
        }
        assert!(found == expected, "{}", difference(&expected, &found));
    });
}
