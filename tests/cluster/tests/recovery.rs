//! A cluster that has lost its majority: backup, `forestay recover`, and old masters that come back.

mod in_place;

use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use api_client::Client;
use forestay_config::settings::Settings;
use jiff::Timestamp;
use process_runtime::shutdown::Shutdown;
use proto::{
    Kind,
    k8s::{coordination::v1::Lease, core::v1::ConfigMap},
};
use tests::{
    cluster::{FAKE_NODE, Process, admin_client, arguments, binary, settings_on, spaced_free_ports},
    eventually,
    load::{config_map, write},
    masters::{Master, members},
};

/// Retried: the first master may just be changing the members.
async fn join_flags(first: &Master, kind: &str) -> [String; 2] {
    let token = eventually("a token is created", || async {
        let output = first.command(&["token", "create", "--for", kind]).output().unwrap();
        output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
    })
    .await;
    [format!("--join={}", first.server()), format!("--token={}", token.trim())]
}

/// The ConfigMaps of a master, and its revision.
async fn list_maps(settings: &Settings) -> (Vec<ConfigMap>, u64) {
    let client = admin_client(settings).await;
    eventually("the master lists", || async { client.list("default", Default::default()).await.ok() }).await
}

async fn join(folder: &Path, name: &str, first: &Master, voters: usize) -> Master {
    let flags = join_flags(first, "master").await;
    let master = Master::start(folder, name, &flags.each_ref().map(String::as_str));
    until_voting(&master, voters).await;
    master
}

/// Waits until a master knows of this many voters, and has saved their addresses.
async fn until_voting(master: &Master, voters: usize) {
    let at = format!("--at={}", master.peer());
    eventually(&format!("{voters} masters vote"), || async {
        let voting = members(&master.settings.data_dir, &[&at]).iter().filter(|(_, part)| part != "learns").count();
        let saved = fs::read_to_string(master.settings.directories().known_stores()).ok()?;
        (voting == voters && saved.lines().count() == voters).then_some(())
    })
    .await;
}

async fn three_masters(folder: &Path) -> [Master; 3] {
    let a = Master::create_cluster(folder, "a", &["--node-grace-seconds=12"]).await;
    let b = join(folder, "b", &a, 2).await;
    let c = join(folder, "c", &a, 3).await;
    until_voting(&a, 3).await;
    until_voting(&b, 3).await;
    [a, b, c]
}

/// Kills `c`, then `b`, while clients write through `b`. Returns the writes that were acknowledged. Those after the
/// first death needed the survivor's log, so it has them all, whether or not it knows them as committed.
async fn destroy_under_writes(b: &mut Master, c: &mut Master) -> Vec<String> {
    let (client, stop) = (admin_client(&b.settings).await, Shutdown::new());
    let counts: [Arc<AtomicUsize>; 4] = Default::default();
    let writers = counts
        .iter()
        .zip(["p", "q", "r", "s"])
        .map(|(count, prefix)| tokio::spawn(write(client.clone(), prefix, config_map, count.clone(), stop.clone())));
    let writers: Vec<_> = writers.collect();
    for victim in [c, b] {
        let written = || counts.iter().map(|count| count.load(Ordering::SeqCst)).sum::<usize>();
        let before = written();
        eventually("writes are acknowledged", || async { (written() > before + 40).then_some(()) }).await;
        victim.process.kill();
    }
    stop.trigger();
    futures::future::try_join_all(writers).await.unwrap().concat()
}

/// Returns the cluster's revision.
async fn assert_has_all(settings: &Settings, written: &[String]) -> u64 {
    let (maps, revision) = list_maps(settings).await;
    let found: BTreeSet<&String> = maps.iter().map(|map| &map.meta().name).collect();
    let missing: Vec<_> = written.iter().filter(|name| !found.contains(name)).collect();
    assert!(missing.is_empty(), "of {} writes these are missing: {missing:?}", written.len());
    revision
}

/// Runs a command that must fail. Returns what it says.
fn refused(master: &Master, words: &[&str]) -> String {
    let output = master.command(words).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{words:?}");
    String::from_utf8(output.stderr).unwrap()
}

fn restart(folder: &Path, master: &mut Master) {
    *master = Master::start_with(master.settings.clone(), folder, &master.settings.node_name(), &[]);
}

async fn until_doctor_says(master: &Master, verb: &str, texts: &[&str]) {
    eventually(&format!("stay {verb} exits with 1 and says {texts:?}"), || async {
        let (said, code) = master.stay(&[verb]);
        (code == Some(1) && texts.iter().all(|text| said.contains(text))).then_some(())
    })
    .await;
}

/// When the node has last renewed its lease, in seconds.
async fn renewal(client: &Client) -> Option<i64> {
    Some(client.get::<Lease>("kube-node-lease", "n1").await.ok()?.spec?.renew_time?.seconds)
}

async fn until_node_follows(master: &Master) {
    let (client, now) = (admin_client(&master.settings).await, Timestamp::now().as_second());
    eventually("the node renews its lease", || async { renewal(&client).await.filter(|second| *second > now) }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_survivor_continues_with_every_write_and_old_masters_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let [mut a, mut b, mut c] = three_masters(folder).await;
    assert!(refused(&a, &["recover"]).contains("forestay recover --force"));
    let settings = settings_on(&folder.join("n1"), spaced_free_ports(), &FAKE_NODE);
    // The old masters first: it would prefer them.
    let servers = [&b, &c, &a].map(|master| format!("--server={}", master.server()));
    let joining = join_flags(&a, "node").await;
    let flags: Vec<&str> = FAKE_NODE.into_iter().chain(servers.iter().chain(&joining).map(String::as_str)).collect();
    let start_node = |log: &str| Process::forestay(&arguments("node", &settings, &flags), &folder.join(log));
    let mut node = start_node("n1.log");
    until_node_follows(&a).await;

    let written = destroy_under_writes(&mut b, &mut c).await;
    until_doctor_says(&a, "doctor", &["forestay recover"]).await;
    for words in [&["recover"][..], &["recover", "--powered-off=b"]] {
        assert!(refused(&a, words).contains("--powered-off b,c"));
    }
    assert!(a.run(&["recover", "--powered-off=b,c"]).contains("It is serving again"));
    let recovered = assert_has_all(&a.settings, &written).await;
    until_node_follows(&a).await;
    eventually("the node has noted the recovery", || async {
        settings.data_dir.join("trusted-masters").exists().then_some(())
    })
    .await;

    // While the recovered master is down, the old ones have a quorum, and nobody tells them.
    assert_eq!(a.process.terminate(), Some(0));
    node.kill();
    restart(folder, &mut b);
    restart(folder, &mut c);
    let old = admin_client(&b.settings).await;
    assert!(list_maps(&b.settings).await.1 < recovered);
    let started = Timestamp::now().as_second();
    let _node = start_node("n1-again.log");
    eventually("the node refuses both", || async {
        (fs::read_to_string(folder.join("n1-again.log")).ok()?.matches("rejecting a master").count() == 2).then_some(())
    })
    .await;
    assert!(eventually("the old masters answer", || renewal(&old)).await <= started);
    let only_old = ["only-on-old-masters".to_owned()];
    old.create(&config_map(&only_old[0])).await.unwrap();

    restart(folder, &mut a);
    until_node_follows(&a).await;
    let named =
        ["old master b belongs to a different cluster from a", "old master c belongs to a different cluster from a"];
    for verb in ["doctor", "status"] {
        until_doctor_says(&a, verb, &named).await;
        until_doctor_says(&b, verb, &[named[0], "stopped serving"]).await;
    }
    until_doctor_says(&c, "doctor", &[named[1], "stopped serving"]).await;
    assert!(refused(&b, &["recover"]).contains("continues on a"));

    let mut saved = String::new();
    for (old, command) in [(&mut b, &["reset", "--master-only"][..]), (&mut c, &["reset"])] {
        assert_eq!(old.process.terminate(), Some(0));
        let output = old.run(command);
        assert!(output.contains("only copy of writes"), "{output}");
        saved = in_place::saved_backup(&output);
    }
    let b = join(folder, "b", &a, 2).await;
    assert_has_all(&b.settings, &written).await;
    eventually("the doctor finds no error", || async { (a.stay(&["doctor"]).1 == Some(0)).then_some(()) }).await;

    c.run(&["restore", &saved]);
    restart(folder, &mut c);
    assert_has_all(&c.settings, &only_old).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_copy_is_not_reset_and_is_backed_up_and_recovered_without_a_quorum() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let [mut a, mut b, mut c] = three_masters(folder).await;
    let written = destroy_under_writes(&mut b, &mut c).await;
    let back_up = |a: &Master, name: &str, warning: &str| {
        let output = a.command(&["backup", &format!("--to={}", folder.join(name).display())]).output().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.success() && said.contains(warning), "{name}: {said}");
    };
    back_up(&a, "running", "no quorum");
    a.process.kill();
    back_up(&a, "stopped", "this master is stopped");
    let said = refused(&a, &["reset"]);
    assert!(
        ["last copy", "forestay recover", "forestay backup", "--force"].iter().all(|it| said.contains(it)),
        "{said}"
    );
    restart(folder, &mut a);
    until_voting(&a, 3).await;
    back_up(&a, "restarted", "no quorum");
    assert_eq!(a.process.terminate(), Some(0));

    // As a run that crashed has left it.
    fs::create_dir_all(a.settings.data_dir.join("recovering/store/log")).unwrap();
    let known_stores = fs::read(a.settings.directories().known_stores()).unwrap();
    a.run(&["recover", "--powered-off=b,c"]);
    // The state after a crash that follows the exchange of the stores.
    fs::write(a.settings.directories().known_stores(), known_stores).unwrap();
    fs::write(a.settings.directories().joined(), b.settings.local().peer_url()).unwrap();
    restart(folder, &mut a);
    let first = assert_has_all(&a.settings, &written).await;
    // The old and the new store then have directories of the same names.
    a.process.kill();
    a.run(&["recover"]);
    restart(folder, &mut a);
    assert!(assert_has_all(&a.settings, &written).await > first);

    for name in ["running", "stopped", "restarted"] {
        let settings = settings_on(&folder.join(format!("from-{name}")), spaced_free_ports(), &FAKE_NODE);
        let from = format!("--from={}", folder.join(name).display());
        let restored =
            Command::new(binary("forestay")).args(arguments("restore", &settings, &[&from])).output().unwrap();
        assert!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));
        let master = Master::start_with(settings, folder, name, &[]);
        assert_has_all(&master.settings, &written).await;
    }
}
