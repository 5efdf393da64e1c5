//! Two masters and a witness.

use std::{
    fs,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use process_runtime::{
    shutdown::Shutdown,
    tls::{self, ClientTls, Identity},
};
use proto::{
    Kind,
    forestay::cluster::v1::{AnnounceWitnessRequest, cluster_client::ClusterClient},
    k8s::core::v1::ConfigMap,
};
use raft_store::{PeerTls, Peering, membership_requests};
use tests::{
    builds::Build,
    cluster::{FAKE_NODE, Process, admin_client, arguments, settings_on, spaced_free_ports},
    eventually,
    load::{config_map, write},
    masters::{Master, members},
};

/// In the name of every object that is written.
const MARKER: &str = "only-for-masters";

fn start_witness(folder: &Path, flags: &[String; 2]) -> Master {
    let mut settings = settings_on(&folder.join("w"), spaced_free_ports(), &FAKE_NODE);
    settings.node_name = Some("w".to_owned());
    let log = folder.join("w.log");
    let process = Process::forestay(&arguments("witness", &settings, &flags.each_ref().map(String::as_str)), &log);
    Master { settings, process, log }
}

fn restart(command: &str, machine: &mut Master) {
    machine.process = Process::forestay(&arguments(command, &machine.settings, &FAKE_NODE), &machine.log);
}

/// Waits for three voters. Returns the name of the leader.
async fn leader_of_three(master: &Master) -> String {
    eventually("three members vote, and one leads", || async {
        let all = members(&master.settings.data_dir, &[&format!("--at={}", master.peer())]);
        let voters = all.iter().filter(|(_, part)| part != "learns").count();
        all.into_iter().find(|(_, part)| part == "leads" && voters == 3).map(|(name, _)| name)
    })
    .await
}

async fn two_masters_and_a_witness(folder: &Path, flags: &[&str]) -> [Master; 3] {
    let a = Master::create_cluster(folder, "a", flags).await;
    let ([join, token], for_witness) = (a.join_flags("master"), a.join_flags("witness"));
    let b = Master::start(folder, "b", &[&[join.as_str(), token.as_str()], flags].concat());
    // It waits for the second master by itself.
    let witness = start_witness(folder, &for_witness);
    leader_of_three(&b).await;
    [a, b, witness]
}

/// Kills `victim` while a client writes through `survivor`. Returns the writes that were acknowledged.
async fn kill_under_writes(victim: &mut Master, survivor: &Master) -> Vec<String> {
    let (client, count, stop) =
        (admin_client(&survivor.settings).await, Arc::<AtomicUsize>::default(), Shutdown::new());
    let prefix = format!("{MARKER}-{}", victim.settings.node_name());
    let more_writes = async || {
        let before = count.load(Ordering::SeqCst);
        eventually("writes are acknowledged", || async { (count.load(Ordering::SeqCst) > before + 10).then_some(()) })
            .await;
    };
    let killing = async {
        more_writes().await;
        victim.process.kill();
        more_writes().await;
        stop.trigger();
    };
    tokio::join!(write(client, &prefix, config_map, count.clone(), stop.clone()), killing).0
}

async fn until_stay_says(master: &Master, verb: &str, code: i32, text: &str) {
    eventually(&format!("stay {verb} exits with {code} and says {text:?}"), || async {
        let (said, exit) = master.stay(&[verb]);
        eprintln!("{said}");
        (exit == Some(code) && said.contains(text)).then_some(())
    })
    .await;
}

fn refusal(machine: &Master, words: &[&str]) -> String {
    let output = machine.command(words).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{words:?}");
    String::from_utf8(output.stderr).unwrap()
}

/// Whether a master's store answers a client with this certificate.
async fn is_answered(master: &Master, certificate: &Path) -> bool {
    let authority_pem = fs::read_to_string(certificate.with_file_name("store-ca.crt")).unwrap();
    let tls = Some(PeerTls { identity: Identity::read(certificate, certificate).unwrap(), authority_pem });
    membership_requests::list(&master.settings.local().peer_url(), &Peering { listen_urls: Vec::new(), tls })
        .await
        .is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_masters_and_a_witness_without_data_survive_the_loss_of_any_one() {
    let folder = tempfile::tempdir().unwrap();
    let [a, b, mut witness] = two_masters_and_a_witness(folder.path(), &["--audit-log-path=-"]).await;
    until_stay_says(&a, "status", 0, "witness").await;
    let join = eventually("the audit log has the join", || async {
        let log = a.log_text();
        let mut events = log.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
        events.find(|event| {
            event["requestURI"] == "/forestay.cluster.v1.Cluster/JoinWitness" && event["responseStatus"]["code"] == 200
        })
    })
    .await;
    assert_eq!(join["sourceIPs"][0], "127.0.0.1", "{join}");

    let mut written = kill_under_writes(&mut witness, &a).await;
    until_stay_says(&a, "doctor", 1, "witness w is not responding").await;
    assert!(refusal(&witness, &["master", "--init"]).contains("forestay reset --witness"));
    restart("witness", &mut witness);
    let (mut first, mut second) = if leader_of_three(&a).await == "a" { (a, b) } else { (b, a) };
    written.extend(kill_under_writes(&mut first, &second).await);
    restart("master", &mut first);
    written.extend(kill_under_writes(&mut second, &first).await);

    let client = admin_client(&first.settings).await;
    let listed = || async { client.list::<ConfigMap>("default", Default::default()).await.ok() };
    let (maps, _) = eventually("the survivor lists", listed).await;
    written.retain(|name| !maps.iter().any(|map| map.meta().name == *name));
    assert!(written.is_empty(), "these writes are lost: {written:?}");

    assert_eq!(witness.process.terminate(), Some(0));
    let own = witness.settings.data_dir.join("witness");
    let files = fs::read_dir(&own).unwrap().flat_map(|file| fs::read(file.unwrap().path()).unwrap());
    let stored = String::from_utf8_lossy(&files.collect::<Vec<u8>>()).into_owned();
    assert_eq!(fs::read_dir(&witness.settings.data_dir).unwrap().count(), 1);
    assert!(!stored.contains(MARKER) && stored.len() < 8_192, "{stored}");
    assert_eq!(stored.matches("BEGIN PRIVATE KEY").count(), 1, "it has no key but its own");
    assert!(is_answered(&first, &first.settings.directories().pki().join("store.crt")).await);
    assert!(!is_answered(&first, &own.join("witness.crt")).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_witness_takes_part_in_upgrades_and_follows_settings() {
    let folder = tempfile::tempdir().unwrap();
    let [a, mut b, mut witness] = two_masters_and_a_witness(folder.path(), &[]).await;
    let own = witness.settings.data_dir.join("witness");
    let upgrade = |build: &Build, flags: &[&str], code: i32, text: &str| {
        let (said, exit) = a.stay(&[&["upgrade", &build.archive, "--min-ready=0s"], flags].concat());
        assert!(exit == Some(code) && said.contains(text), "{said}");
    };
    let (faulty, sound) = (Build::faulty("witness", "return 7"), Build::sound("sound"));
    upgrade(&faulty, &[], 1, "witness/w: the new build exited");
    until_stay_says(&a, "doctor", 0, "").await;
    upgrade(&sound, &[], 0, "witness/w is healthy");

    witness.process.kill();
    eventually("the build ends with its guard", || async {
        std::net::TcpListener::bind(witness.peer()).ok().map(drop)
    })
    .await;
    let flags = [FAKE_NODE.as_slice(), &["--allow-upgrades=false"]].concat();
    witness.process = Process::forestay(&arguments("witness", &witness.settings, &flags), &witness.log);
    until_stay_says(&a, "doctor", 0, "").await;
    let variables = fs::read_to_string(format!("/proc/{}/environ", witness.process.id())).unwrap();
    assert!(variables.contains(&format!("FORESTAY_BUILD={}", sound.program_sha256)), "it has lost the build");
    upgrade(&faulty, &["--dry-run"], 1, "witness/w: upgrades are disabled by --allow-upgrades=false");
    upgrade(&faulty, &["--dry-run", "--skip-witness"], 0, "can start");

    let (state, starts) = (own.join("settings.json"), witness.log_text().matches("witness serving").count());
    a.run(&["settings", "set", "store-election-timeout=900ms"]);
    eventually("the witness has the setting", || async {
        fs::read_to_string(&state).unwrap().contains("--store-election-timeout=900ms").then_some(())
    })
    .await;
    assert_eq!(witness.log_text().matches("witness serving").count(), starts);
    kill_under_writes(&mut b, &a).await;

    let authority = fs::read_to_string(a.settings.directories().pki().join("ca.crt")).unwrap();
    let channel = tls::channel(&[a.server()], &ClientTls { ca_pem: authority, identity: None }).unwrap();
    let guess = AnnounceWitnessRequest { address: "127.0.0.1:9".to_owned(), ..AnnounceWitnessRequest::default() };
    assert_eq!(ClusterClient::new(channel).announce_witness(guess).await.unwrap_err().code(), tonic::Code::NotFound);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_proof_a_witness_is_replaced_renewed_and_follows_a_rotation() {
    let folder = tempfile::tempdir().unwrap();
    let [mut a, mut b, mut old] = two_masters_and_a_witness(folder.path(), &["--certificate-seconds=90"]).await;
    assert!(refusal(&old, &["reset"]).contains("in use"));
    assert_eq!(old.process.terminate(), Some(0));
    old.run(&["reset"]);
    let (for_node, for_witness) = (a.join_flags("node"), a.join_flags("witness"));
    assert!(refusal(&old, &["witness", &for_node[0], &for_node[1]]).contains("is for a node"));
    assert!(refusal(&old, &["witness", &for_witness[0], &for_witness[1]]).contains("remove that member first"));
    a.run(&["members", "--remove=w"]);
    until_stay_says(&a, "doctor", 0, "--for witness").await;
    let mut witness = start_witness(folder.path(), &for_witness);
    leader_of_three(&a).await;

    let own = witness.settings.data_dir.join("witness");
    let read = |name: &str| fs::read_to_string(own.join(name)).unwrap();
    let (issued, trusted) = (read("witness.crt"), read("store-ca.crt"));
    let renewed = || async { (read("witness.crt") != issued).then_some(()) };
    tests::eventually_within(std::time::Duration::from_secs(300), "the certificate is renewed", renewed).await;

    witness.process.kill();
    eventually("the rotation waits for the witness", || async {
        refusal(&a, &["keys", "rotate-authorities", "--timeout=2s"])
            .contains("witness w has not caught up")
            .then_some(())
    })
    .await;
    restart("witness", &mut witness);
    a.run(&["keys", "rotate-authorities"]);
    assert!(!read("store-ca.crt").contains(&trusted));
    // Connections from before the rotation prove nothing.
    witness.process.kill();
    restart("witness", &mut witness);
    kill_under_writes(&mut b, &a).await;
    until_stay_says(&a, "doctor", 1, "new writes are stored only on a").await;
    assert!(refusal(&a, &["recover"]).contains("still has a quorum"));
    a.process.kill();
    eventually("the master that missed writes is not recovered", || async {
        refusal(&b, &["recover", "--powered-off=127.0.0.1"]).contains("is missing writes").then_some(())
    })
    .await;
    restart("master", &mut a);
    until_stay_says(&a, "doctor", 1, "new writes are stored only on a").await;
    a.run(&["members", "--remove=b"]);
    assert!(refusal(&a, &["members", "--remove=a"]).contains("not enough started members"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recover_needs_force_if_the_witness_does_not_answer() {
    let directory = tempfile::tempdir().unwrap();
    let [mut a, mut b, mut witness] = two_masters_and_a_witness(directory.path(), &[]).await;
    let kubeconfig = b.settings.directories().admin_kubeconfig();
    eventually("b has finished joining", || async { kubeconfig.exists().then_some(()) }).await;
    kill_under_writes(&mut b, &a).await;
    a.process.kill();
    witness.process.kill();
    assert!(
        refusal(&b, &["recover", "--powered-off=127.0.0.1"]).contains("cannot determine whether writes are missing")
    );
    b.run(&["recover", "--force"]);
    // The recovered cluster has no witness to ask.
    b.run(&["recover"]);
}
