//! The start of pods and their cost, on each runtime in turn and on Kubernetes' kubelet. The image is present.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use api_client::{Client, Config};
use proto::{
    Kind,
    k8s::{
        core::v1::{Container, Pod},
        meta::v1::DeleteOptions,
    },
};
use tests::{
    cluster::binary,
    eventually,
    machines::{
        Machine, Testbed,
        cluster::{Cluster, web_on},
        containerd, in_testbed, stock_kubelet,
    },
    until,
    usage::cpu_seconds,
};

use crate::{Scale, in_own_thread, percentile_ms};

const DATA_DIR: &str = process_runtime::ports_and_paths::DATA_DIR;
/// The program of the measured containers.
pub const PROGRAM: &str = "httpd";
/// In the place of a runtime: Kubernetes' kubelet, on containerd.
const STOCK: &str = "stock";
const BUILTIN: [&str; 2] = ["--runtime=builtin", "--oci-runtime=/usr/bin/crun"];

pub fn run(runtimes: &[String], runs: u8, scale: Scale) {
    for runtime in runtimes.iter().cloned() {
        if runtime == STOCK && stock_kubelet::program().is_none() {
            eprintln!("{STOCK}: SKIPPED: Kubernetes' kubelet is not in PATH");
            continue;
        }
        in_own_thread(move || in_testbed(async |testbed| measure(testbed, &runtime, runs, scale).await));
    }
}

/// The master m1 and the node w1, which has the image. Returns an administrator's client.
pub async fn start_node(testbed: &mut Testbed, runtime: &str, master_flags: &[&str]) -> Client {
    if runtime == STOCK {
        stock_kubelet::start_with_stock_kubelet(testbed).await;
        return client_of(testbed.machine("m1"));
    }
    testbed.start(&[("m1", 0), ("w1", 0)]);
    mount_data_dir(testbed.machine("w1"));
    let folder = match runtime {
        "cri" => containerd::start(testbed, "w1").await,
        _ => containerd::prepare(testbed, "w1"),
    };
    if runtime == "docker" {
        testbed.machine_mut("w1").start("dockerd", &[]);
        let answers =
            || testbed.machine("w1").command(Path::new("docker"), &["info"]).output().unwrap().status.success();
        eventually("dockerd answers", || std::future::ready(answers().then_some(()))).await;
    }
    let mut cluster = Cluster::start(testbed, &["m1"], &[], master_flags).await;
    cluster.add_node_flag("--max-pods=500");
    match runtime {
        "builtin" => BUILTIN.iter().for_each(|flag| cluster.add_node_flag(flag)),
        _ => cluster.add_node_flag(&format!("--runtime={runtime}")),
    }
    cluster.start_node("w1");
    cluster.until_node("w1", true).await;
    stay(cluster.testbed, &["image", "import", &format!("{folder}/image.tar")]);
    cluster.client.clone()
}

/// Overlays cannot be nested.
fn mount_data_dir(machine: &Machine) {
    machine.run("sh", &["-c", &format!("mkdir -p {DATA_DIR} && mount -t tmpfs node {DATA_DIR}")]);
}

fn client_of(master: &Machine) -> Client {
    let config = Config::from_kubeconfig(master.path(DATA_DIR).join("admin.kubeconfig")).unwrap();
    let servers = vec![format!("https://{}:{}", master.address, process_runtime::ports_and_paths::API.default)];
    Client::from_channel(Config { servers, ..config }.channel().unwrap())
}

pub fn stay(testbed: &Testbed, words: &[&str]) -> String {
    let kubeconfig = format!("--kubeconfig={DATA_DIR}/admin.kubeconfig");
    testbed.machine("m1").run(binary("stay"), &[&[kubeconfig.as_str()], words].concat())
}

async fn measure(testbed: &mut Testbed, runtime: &str, runs: u8, scale: Scale) {
    let client = &start_node(testbed, runtime, &[]).await;
    let node = testbed.machine("w1");
    let mut medians = Vec::new();
    for containers in [1, 2] {
        let mut times = Vec::new();
        for _ in 0..=runs {
            times.push(start(client, &pod("one", containers)).await);
            client.delete::<Pod>("default", "one", DeleteOptions::default()).await.unwrap();
            until::<Pod>(client, "default", "one", |pod| pod.is_none()).await;
        }
        // The first fills caches.
        medians.push(percentile_ms(&mut times[1..], 500));
    }
    println!("{runtime}: a pod from request to Ready: {:.0} ms; with two containers {:.0} ms", medians[0], medians[1]);

    let (idle, many) = (memory_beside_containers_mib(node), scale.count(100));
    let took = start_all(client, 0..many).await;
    println!("{runtime}: {many} pods at once: the last is ready after {took:.1?}");
    tokio::time::sleep(scale.duration(Duration::from_secs(10))).await;
    let each = (memory_beside_containers_mib(node) - idle) / many as f64;
    println!(
        "{runtime}: PSS of the node's processes without pods: {idle:.0} MiB; for each pod, without its container: {each:.2} MiB"
    );
}

/// A node with 500 pods, on the built-in runtime.
pub fn full_node(scale: Scale) {
    in_testbed(async |testbed| {
        let client = &start_node(testbed, "builtin", &["--node-cidr-mask-size=23"]).await;
        let (many, idle) = (scale.count(500), scale.duration(Duration::from_secs(60)));
        let mut took = Duration::ZERO;
        for first in (0..many).step_by(100) {
            took += start_all(client, first..many.min(first + 100)).await;
        }
        tokio::time::sleep(idle / 6).await;
        let process = testbed.machine("w1").process("forestay");
        let before = cpu_seconds(process);
        tokio::time::sleep(idle).await;
        let share = (cpu_seconds(process) - before) / idle.as_secs_f64() * 100.0;
        println!(
            "builtin: {many} pods, 100 at a time, are ready after {took:.1?}; idle, the node uses {share:.1} % of a core"
        );
    });
}

/// `forestay up` on the built-in runtime: its memory, and its start with a Service whose pod does not run.
pub fn whole_cluster(runs: u8, scale: Scale) {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0)]);
        mount_data_dir(testbed.machine("m1"));
        let (folder, up) = (containerd::prepare(testbed, "m1"), [&["up"], &BUILTIN[..]].concat());
        testbed.machine_mut("m1").start(binary("forestay"), &up);
        stock_kubelet::until_says(testbed, "stay get node m1", " Ready").await;
        stay(testbed, &["image", "import", &format!("{folder}/image.tar")]);
        tokio::time::sleep(scale.duration(Duration::from_secs(60))).await;
        let memory = memory_beside_containers_mib(testbed.machine("m1"));
        println!("builtin: PSS of all processes of an idle one-node cluster: {memory:.0} MiB");

        let mut web = pod("web", 1);
        web.spec.as_mut().unwrap().containers[0].command.extend(["-h".into(), "/www".into()]);
        start(&client_of(testbed.machine("m1")), &web).await;
        stay(testbed, &["expose", "pod", "web", "--port=8000"]);
        let address = stay(testbed, &["get", "service", "web", "-o", "jsonpath={.spec.clusterIP}"]);
        let ask = format!("until curl -sf -m 0.05 http://{address}:8000/; do sleep 0.02; done");
        let mut times = Vec::new();
        for _ in 0..runs {
            testbed.machine_mut("m1").stop("forestay");
            testbed.machine("m1").run(binary("forestay"), &["reset", "--keep-data"]);
            let began = Instant::now();
            testbed.machine_mut("m1").start(binary("forestay"), &up);
            testbed.machine("m1").run("timeout", &["60", "sh", "-c", &ask]);
            times.push(began.elapsed());
        }
        println!("builtin: from the program's start until a Service answers: {:.0} ms", percentile_ms(&mut times, 500));
    });
}

pub fn pod(name: &str, containers: u16) -> Pod {
    let container = |number: u16| Container {
        name: format!("web-{number}"),
        image: "web:1".into(),
        image_pull_policy: "Never".into(),
        command: [PROGRAM, "-f", "-p", &(8000 + number).to_string()].map(str::to_owned).into(),
        ..Container::default()
    };
    let mut pod = web_on("", name, "web");
    pod.spec.as_mut().unwrap().containers = (0..containers).map(container).collect();
    pod
}

pub async fn start(client: &Client, pod: &Pod) -> Duration {
    let began = Instant::now();
    let created = client.create(pod).await.unwrap();
    until::<Pod>(client, "default", &created.meta().name, |pod| pod.is_some_and(objects::pod::is_ready)).await;
    began.elapsed()
}

async fn start_all(client: &Client, numbers: std::ops::Range<usize>) -> Duration {
    let pods: Vec<Pod> = numbers.map(|number| pod(&format!("many-{number}"), 1)).collect();
    let began = Instant::now();
    futures::future::join_all(pods.iter().map(|pod| start(client, pod))).await;
    began.elapsed()
}

/// The proportional set size of all processes of a machine but the containers' own.
fn memory_beside_containers_mib(machine: &Machine) -> f64 {
    let kib = |process: fs::DirEntry| {
        let read = |file| fs::read_to_string(process.path().join(file)).ok();
        process.file_name().to_str()?.parse::<u32>().ok()?;
        let memory = read("smaps_rollup").filter(|_| read("comm").is_some_and(|name| name.trim() != PROGRAM))?;
        memory.lines().find_map(|line| line.strip_prefix("Pss:")?.split_whitespace().next()?.parse::<f64>().ok())
    };
    fs::read_dir(machine.path("/proc")).unwrap().flatten().filter_map(kib).sum::<f64>() / 1024.0
}
