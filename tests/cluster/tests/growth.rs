//! `forestay up --join`, and switches between `up` and `master` with `node`.

use std::{fs, future::ready, net::TcpStream, path::Path};

use api_client::Client;
use jiff::Timestamp;
use proto::k8s::coordination::v1::Lease;
use tests::{
    builds::Build,
    cluster::{Process, admin_client, fake_node_settings, role_arguments, up_arguments},
    eventually,
    load::config_map,
    masters::{Master, members},
};

fn start(directory: &Path, name: &str, flags: &[&str]) -> Master {
    let mut settings = fake_node_settings(&directory.join(name), &[]);
    settings.node_name = Some(name.to_owned());
    let log = directory.join(format!("{name}.log"));
    Master { process: Process::forestay(&up_arguments(&settings, flags), &log), settings, log }
}

async fn create_cluster(directory: &Path) -> Master {
    let first = start(directory, "a", &["--node-grace-seconds=12"]);
    until_renewed(&admin_client(&first.settings).await, "a", 0).await;
    first
}

async fn until_renewed(client: &Client, node: &str, after_second: i64) {
    eventually(&format!("{node} renews its Lease"), || async {
        let renewed = client.get::<Lease>("kube-node-lease", node).await.ok()?.spec?.renew_time?;
        (renewed.seconds > after_second).then_some(())
    })
    .await;
}

async fn until_voters(machine: &Master, count: usize) {
    eventually(&format!("{count} masters vote"), || async {
        let all = members(&machine.settings.data_dir, &[&format!("--at={}", machine.peer())]);
        (all.len() == count && all.iter().all(|(_, part)| part != "learns")).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_up_survives_a_failed_join_and_grows_to_three() {
    let directory = tempfile::tempdir().unwrap();
    let mut a = create_cluster(directory.path()).await;
    let line = a.run(&["token", "create", "--for=machine", "--print-join-command"]);
    let flags: Vec<&str> = line.strip_prefix("forestay up ").unwrap().split(' ').collect();
    assert!(TcpStream::connect(a.peer()).is_err());

    // The scheduler reads this file only after the store has joined.
    let missing = format!("--scheduler-config={}", directory.path().join("missing").display());
    let mut b = start(directory.path(), "b", &[&flags[..], &[missing.as_str()]].concat());
    eventually("the join fails", || ready((!b.process.is_running()).then_some(()))).await;
    assert!(b.log_text().contains("left the cluster"), "{}", b.log_text());
    until_voters(&a, 1).await;

    b.process = Process::forestay(&up_arguments(&b.settings, &flags), &b.log);
    until_voters(&a, 2).await;
    let c = start(directory.path(), "c", &flags);
    until_voters(&c, 3).await;
    let client = admin_client(&c.settings).await;
    for node in ["b", "c"] {
        until_renewed(&client, node, 0).await;
    }

    assert_eq!(a.process.terminate(), Some(0));
    assert_eq!(b.process.terminate(), Some(0));
    b.process = Process::forestay(&up_arguments(&b.settings, &[]), &b.log);
    eventually("b and c accept writes", || async {
        client.create(&config_map(&format!("at-{}", Timestamp::now().as_millisecond()))).await.ok()
    })
    .await;
    assert!(fs::read_to_string(b.settings.directories().cluster_flags()).unwrap().contains("--node-grace-seconds=12"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_beside_a_master_continues_the_node_of_up() {
    let directory = tempfile::tempdir().unwrap();
    let mut a = create_cluster(directory.path()).await;
    let [join, token] = a.join_flags("node");
    assert_eq!(a.process.terminate(), Some(0));
    let stopped = Timestamp::now().as_second();
    // A real runtime creates it.
    fs::create_dir_all(a.settings.directories().kubelet().join("pods")).unwrap();

    a.process = Process::forestay(&role_arguments("master", &a.settings, &[]), &a.log);
    let (client, mut beside) = (admin_client(&a.settings).await, a.settings.clone());
    beside.data_dir = a.settings.directories().node_beside_master().root;
    let _node =
        Process::forestay(&role_arguments("node", &beside, &[&join, &token]), &directory.path().join("node.log"));
    until_renewed(&client, "a", stopped).await;
    assert!(!beside.directories().kubelet().exists());
}

/// Starts the stopped `machine` again, joins it through `through`, and waits for its node.
async fn rejoin(machine: &mut Master, through: &Master) {
    let [join, token] = through.join_flags("machine");
    machine.process = Process::forestay(&up_arguments(&machine.settings, &[&join, &token]), &machine.log);
    until_running(machine).await;
}

async fn until_running(machine: &Master) {
    let client = admin_client(&machine.settings).await;
    until_renewed(&client, &machine.settings.node_name(), Timestamp::now().as_second()).await;
}

async fn add_machine(directory: &Path, name: &str, through: &Master, voters: usize) -> Master {
    let [join, token] = through.join_flags("machine");
    let machine = start(directory, name, &[&join, &token]);
    until_voters(&machine, voters).await;
    until_running(&machine).await;
    machine
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_proof_joined_machines_change_settings_keys_and_builds_with_a_witness() {
    let directory = tempfile::tempdir().unwrap();
    let a = create_cluster(directory.path()).await;
    let b = add_machine(directory.path(), "b", &a, 2).await;
    let ([join, token], settings) = (a.join_flags("witness"), fake_node_settings(&directory.path().join("w"), &[]));
    let _witness =
        Process::forestay(&role_arguments("witness", &settings, &[&join, &token]), &directory.path().join("w.log"));
    until_voters(&a, 3).await;

    a.run(&["keys", "rotate-authorities"]);
    let build = Build::sound("sound");
    let (output, code) = b.stay(&["upgrade", &build.archive, "--min-ready=0s"]);
    assert!(code == Some(0) && output.contains("master/a") && !output.contains("node/"), "{output}");

    eventually("the change is accepted", || async {
        b.command(&["settings", "set", "node-grace-seconds=16"]).status().unwrap().success().then_some(())
    })
    .await;
    for machine in [&a, &b] {
        eventually("the machine restarts with the setting", || async {
            let flags = fs::read_to_string(machine.settings.directories().cluster_flags()).unwrap();
            flags.contains("--node-grace-seconds=16").then_some(())
        })
        .await;
        until_running(machine).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_proof_joined_machines_are_replaced_recovered_and_restored() {
    let directory = tempfile::tempdir().unwrap();
    let mut a = create_cluster(directory.path()).await;
    let mut b = add_machine(directory.path(), "b", &a, 2).await;
    let mut c = add_machine(directory.path(), "c", &a, 3).await;

    a.process.kill();
    fs::remove_dir_all(&a.settings.data_dir).unwrap();
    eventually("the first machine is removed", || async {
        b.command(&["members", "--remove=a"]).status().unwrap().success().then_some(())
    })
    .await;
    assert_eq!(b.stay(&["delete", "node", "a"]).1, Some(0));
    rejoin(&mut a, &b).await;
    until_voters(&b, 3).await;

    a.process.kill();
    c.process.kill();
    eventually("the survivor recovers", || async {
        b.command(&["recover", "--powered-off=a,c"]).status().unwrap().success().then_some(())
    })
    .await;
    until_running(&b).await;

    let backup = directory.path().join("backup");
    b.run(&["backup", &format!("--to={}", backup.display())]);
    assert_eq!(b.process.terminate(), Some(0));
    b.run(&["restore", &format!("--from={}", backup.display()), "--replace"]);
    b.process = Process::forestay(&up_arguments(&b.settings, &[]), &b.log);
    until_running(&b).await;

    c.run(&["reset", "--master-only", "--force"]);
    c.process = Process::forestay(&up_arguments(&c.settings, &[]), &c.log);
    eventually("a start without --join fails", || ready((!c.process.is_running()).then_some(()))).await;
    assert!(c.log_text().contains("master was reset"), "{}", c.log_text());
    rejoin(&mut c, &b).await;
    until_voters(&b, 2).await;
}
