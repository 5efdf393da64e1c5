//! The start of pods and their cost in memory, on each runtime in turn. The image is present.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use api_client::Client;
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
        Machine,
        cluster::{Cluster, web_on},
        containerd, in_testbed,
    },
    until,
    usage::cpu_seconds,
};

use crate::{Scale, in_own_thread, percentile_ms};

const DATA_DIR: &str = process_runtime::ports_and_paths::DATA_DIR;
/// The program of the measured containers.
const PROGRAM: &str = "httpd";

pub fn run(runs: u8, scale: Scale) {
    for runtime in ["builtin", "cri", "docker"] {
        in_own_thread(move || in_testbed(async |testbed| measure(testbed, runtime, runs, scale).await));
    }
}

async fn measure(testbed: &mut tests::machines::Testbed, runtime: &str, runs: u8, scale: Scale) {
    testbed.start(&[("m1", 0), ("w1", 0)]);
    // Overlays cannot be nested.
    testbed.machine("w1").run("sh", &["-c", &format!("mkdir -p {DATA_DIR} && mount -t tmpfs node {DATA_DIR}")]);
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
    let mut cluster = Cluster::start(testbed, &["m1"], &[], &[]).await;
    cluster.add_node_flag(&format!("--runtime={runtime}"));
    if runtime == "builtin" {
        cluster.add_node_flag("--oci-runtime=/usr/bin/crun");
    }
    cluster.start_node("w1");
    cluster.until_node("w1", true).await;
    let (kubeconfig, archive) = (format!("--kubeconfig={DATA_DIR}/admin.kubeconfig"), format!("{folder}/image.tar"));
    cluster.testbed.machine("m1").run(binary("stay"), &[&kubeconfig, "image", "import", &archive]);
    let (client, node) = (&cluster.client, cluster.testbed.machine("w1"));

    let mut medians = Vec::new();
    for containers in [1, 2] {
        let mut times = Vec::new();
        for _ in 0..=runs {
            times.push(start(client, "one", containers).await);
            client.delete::<Pod>("default", "one", DeleteOptions::default()).await.unwrap();
            until::<Pod>(client, "default", "one", |pod| pod.is_none()).await;
        }
        // The first fills caches.
        medians.push(percentile_ms(&mut times[1..], 500));
    }
    println!("{runtime}: a pod from request to Ready: {:.0} ms; with two containers {:.0} ms", medians[0], medians[1]);

    let (idle, many) = (memory_beside_containers_mib(node), scale.count(100));
    let names: Vec<String> = (0..many).map(|number| format!("many-{number}")).collect();
    let (began, cpu) = (Instant::now(), cpu_seconds(node.process("forestay")));
    futures::future::join_all(names.iter().map(|name| start(client, name, 1))).await;
    let (took, cpu) = (began.elapsed(), cpu_seconds(node.process("forestay")) - cpu);
    println!(
        "{runtime}: {many} pods at once: the last is ready after {took:.1?}; the node's process has used {cpu:.1} s"
    );
    tokio::time::sleep(scale.duration(Duration::from_secs(10))).await;
    let each = (memory_beside_containers_mib(node) - idle) / many as f64;
    println!(
        "{runtime}: PSS of the node's processes without pods: {idle:.0} MiB; for each pod, without its container: {each:.2} MiB"
    );
}

async fn start(client: &Client, name: &str, containers: u16) -> Duration {
    let container = |number: u16| Container {
        name: format!("web-{number}"),
        image: "web:1".into(),
        image_pull_policy: "Never".into(),
        command: [PROGRAM, "-f", "-p", &(8000 + number).to_string()].map(str::to_owned).into(),
        ..Container::default()
    };
    let mut pod = web_on("", name, "web");
    pod.spec.as_mut().unwrap().containers = (0..containers).map(container).collect();
    let began = Instant::now();
    let created = client.create(&pod).await.unwrap();
    until::<Pod>(client, "default", &created.meta().name, |pod| pod.is_some_and(objects::pod::is_ready)).await;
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
