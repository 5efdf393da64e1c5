//! Roles as separate processes, and crashes of them.

use std::{collections::BTreeSet, fs, path::Path, process::Command};

use api_client::{Client, Selection};
use forestay::up;
use forestay_config::settings::Settings;
use proto::{
    Kind,
    k8s::{
        core::v1::{ConfigMap, Container, Node, Pod, PodSpec},
        meta::v1::{DeleteOptions, ObjectMeta},
    },
};
use tests::{
    TIMEOUT,
    cluster::{Process, admin_client, binary, fake_node_settings, role_arguments, up_arguments},
    cluster_summary, eventually,
    masters::Master,
    poll,
};

fn pod(name: &str) -> Pod {
    let container = Container { name: "web".into(), image: "web:1".into(), ..Container::default() };
    let metadata = ObjectMeta { name: name.into(), namespace: "default".into(), ..ObjectMeta::default() };
    Pod {
        metadata: Some(metadata),
        spec: Some(PodSpec { containers: vec![container], ..PodSpec::default() }),
        status: None,
    }
}

async fn runs(client: &Client, name: &str) -> Pod {
    let found = poll(TIMEOUT, || async {
        let pod = client.get::<Pod>("default", name).await.ok()?;
        model::pod::is_ready(&pod).then_some(pod)
    })
    .await;
    match found {
        Ok(pod) => pod,
        Err(_) => panic!("the pod does not run:\n{}", cluster_summary(client).await),
    }
}

/// Files a process holds open below a folder.
fn open_files(process: u32, folder: &Path) -> Vec<String> {
    let links = fs::read_dir(format!("/proc/{process}/fd")).unwrap();
    let open = links.filter_map(|link| fs::read_link(link.ok()?.path()).ok());
    open.filter(|path| path.starts_with(folder)).map(|path| path.display().to_string()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn separate_roles_pass_the_contract_tests_and_only_the_store_opens_its_files() {
    let folder = tempfile::tempdir().unwrap();
    let settings = fake_node_settings(folder.path(), &[]);
    up::init(&settings).unwrap();
    let store = format!("--store=https://127.0.0.1:{}", settings.ports.store_port);
    let roles = ["raft-store", "apiserver", "controllers", "scheduler", "kubelet", "proxy"];
    let mut processes: Vec<(&str, Process)> = roles
        .iter()
        .map(|&role| {
            let more: &[&str] = if role == "apiserver" { &[&store] } else { &[] };
            let log = folder.path().join(format!("{role}.log"));
            (role, Process::forestay(&role_arguments(role, &settings, more), &log))
        })
        .collect();

    let client = admin_client(&settings).await;
    client_testing::contract::all(&client).await;
    client.create(&pod("lonely")).await.unwrap();
    let placed = runs(&client, "lonely").await;
    assert_eq!(placed.spec.unwrap().node_name, "n1");

    let data = settings.directories().store();
    for (role, process) in &mut processes {
        assert!(
            process.is_running(),
            "{role} ended: {}",
            fs::read_to_string(folder.path().join(format!("{role}.log"))).unwrap()
        );
        let open = open_files(process.id(), &data);
        assert_eq!(*role == "raft-store", !open.is_empty(), "{role} has open: {open:?}");
    }
    client.delete::<Pod>("default", "lonely", DeleteOptions::default()).await.unwrap();
    eventually("the pod is gone", || async { client.get::<Pod>("default", "lonely").await.is_err().then_some(()) })
        .await;
    for (role, process) in processes.iter_mut().rev() {
        assert_eq!(process.terminate(), Some(0), "{role} did not stop cleanly");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killing_the_server_during_writes_loses_no_acknowledged_write() {
    let folder = tempfile::tempdir().unwrap();
    let settings = fake_node_settings(folder.path(), &[]);
    let log = folder.path().join("log");
    let mut acknowledged = BTreeSet::new();
    for round in 0..3 {
        let mut process = Process::forestay(&up_arguments(&settings, &[]), &log);
        let client = admin_client(&settings).await;
        let writers: Vec<_> = (0..8)
            .map(|writer| tokio::spawn(write_until_failure(client.clone(), format!("r{round}-w{writer}"))))
            .collect();
        eventually("enough is written", || async {
            let (maps, _) = client.list::<ConfigMap>("default", Selection::default()).await.ok()?;
            (maps.len() > acknowledged.len() + 100).then_some(())
        })
        .await;
        process.kill();
        for writer in writers {
            acknowledged.extend(writer.await.unwrap());
        }
    }
    let mut process = Process::forestay(&up_arguments(&settings, &[]), &log);
    let client = admin_client(&settings).await;
    let (maps, _) = client.list::<ConfigMap>("default", Selection::default()).await.unwrap();
    let found: BTreeSet<String> = maps.iter().map(|map| map.meta().name.clone()).collect();
    let lost: Vec<_> = acknowledged.difference(&found).collect();
    assert!(lost.is_empty(), "{} of {} acknowledged writes are lost: {lost:?}", lost.len(), acknowledged.len());
    assert_eq!(process.terminate(), Some(0));
}

/// Creates objects until the server is gone. Returns the names of acknowledged ones.
async fn write_until_failure(client: Client, prefix: String) -> Vec<String> {
    let mut written = Vec::new();
    loop {
        let name = format!("{prefix}-{}", written.len());
        let metadata = ObjectMeta { name: name.clone(), namespace: "default".into(), ..ObjectMeta::default() };
        let map = ConfigMap { metadata: Some(metadata), ..ConfigMap::default() };
        match client.create(&map).await {
            Ok(_) => written.push(name),
            Err(_) => return written,
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_about_a_port_in_use_names_its_flag() {
    let folder = tempfile::tempdir().unwrap();
    let settings = fake_node_settings(folder.path(), &[]);
    up::init(&settings).unwrap();
    let ports = &settings.ports;
    for (role, port) in [("scheduler", ports.scheduler_port), ("kubelet", ports.kubelet_port)] {
        let _holder = std::net::TcpListener::bind(("127.0.0.1", port)).unwrap();
        let log = folder.path().join(role);
        let mut process = Process::forestay(&role_arguments(role, &settings, &[]), &log);
        eventually("it gives up", || std::future::ready((!process.is_running()).then_some(()))).await;
        let said = fs::read_to_string(&log).unwrap();
        assert!(said.contains(&format!("--{role}-port")), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_server_in_the_same_data_dir_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let settings = fake_node_settings(folder.path(), &[]);
    let mut first = Process::forestay(&up_arguments(&settings, &[]), &folder.path().join("first"));
    admin_client(&settings).await;
    let log = folder.path().join("second");
    let mut second = Process::forestay(&up_arguments(&settings, &[]), &log);
    eventually("the second gives up", || std::future::ready((!second.is_running()).then_some(()))).await;
    let said = fs::read_to_string(&log).unwrap();
    assert!(said.contains("in use by another forestay"), "{said}");
    assert_eq!(first.terminate(), Some(0));
}

/// Starts `forestay COMMAND` under this host name, and without `--node-name`.
fn start_on_host(host: &str, command: &str, settings: &Settings, flags: &[String]) -> Master {
    let program = binary("forestay").display().to_string();
    let mut words = ["-u", "sh", "-ec", r#"hostname "$0"; exec "$@""#, host, &program].map(str::to_owned).to_vec();
    words.extend(role_arguments(command, settings, &[]).into_iter().filter(|word| !word.starts_with("--node-name")));
    words.extend_from_slice(flags);
    let log = settings.data_dir.with_extension("log");
    fs::create_dir_all(log.parent().unwrap()).unwrap();
    Master { process: Process::start(Path::new("unshare"), &words, &log), settings: settings.clone(), log }
}

/// The fake runtime has no volumes: `a_restarted_node_changes_nothing` of `machines.rs` looks at those.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn machines_keep_their_names_and_nodes_under_other_host_names() {
    if !Command::new("unshare").args(["-u", "true"]).status().is_ok_and(|status| status.success()) {
        skips::skip("namespaces", "unshare -u fails");
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let [a, b, w] = ["a", "b", "w"].map(|name| Settings {
        node_name: Some(name.to_owned()),
        ..fake_node_settings(&folder.path().join(name), &[])
    });
    // Runs a new pod on a node. Returns the names and uids of all Nodes.
    let nodes_after_pod = async |name: &str, node: &str| {
        let (client, mut pod) = (admin_client(&a).await, pod(name));
        pod.spec.as_mut().unwrap().node_name = node.to_owned();
        eventually("the node is there", || async { client.get::<Node>("", node).await.ok() }).await;
        client.create(&pod).await.unwrap();
        runs(&client, name).await;
        let (nodes, _) = client.list::<Node>("", Selection::default()).await.unwrap();
        nodes.iter().map(|node| format!("{} {}", node.meta().name, node.meta().uid)).collect::<Vec<_>>()
    };
    let stop = |mut machine: Master| assert_eq!(machine.process.terminate(), Some(0), "{}", machine.log_text());

    let up = start_on_host("a", "up", &a, &[]);
    let before = nodes_after_pod("first", "a").await;
    stop(up);
    let up = start_on_host("laptop", "up", &a, &[]);
    assert_eq!(nodes_after_pod("second", "a").await, before);
    stop(up);

    let first = start_on_host("a2", "master", &a, &[]);
    admin_client(&a).await;
    let master = start_on_host("b", "master", &b, &first.join_flags("master"));
    let node = start_on_host("w", "node", &w, &first.join_flags("node"));
    admin_client(&b).await;
    let before = nodes_after_pod("third", "w").await;
    stop(node);
    stop(master);
    let restarted = [start_on_host("b2", "master", &b, &[]), start_on_host("w2", "node", &w, &[])];
    admin_client(&b).await;
    assert_eq!(nodes_after_pod("fourth", "w").await, before);
    let members = restarted[0].run(&["members"]);
    let names: BTreeSet<_> = members.lines().filter_map(|line| line.split('\t').next()).collect();
    assert_eq!(names, ["a", "b"].into());
}
