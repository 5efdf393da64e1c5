//! Clusters with several masters, which fail, join and leave while clients write.

use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use api_client::{Client, Config, Selection};
use forestay_pki::certificates::{Certificates, Holder};
use process_runtime::{
    shutdown::Shutdown,
    tls::{ClientTls, channel},
};
use proto::{
    Kind,
    forestay::{
        cluster::v1::{StatusRequest, cluster_client::ClusterClient},
        raft::v1::{MembersRequest, raft_client::RaftClient},
    },
    k8s::{
        coordination::v1::Lease,
        core::v1::{ConfigMap, Container, Node, Pod, PodSpec},
        meta::v1::ObjectMeta,
    },
};
use tests::{
    cluster::{FAKE_NODE, Process, arguments, binary, cargo_binary, previous_release, settings_on, spaced_free_ports},
    cluster_summary, eventually,
    load::{config_map, write, write_maps},
    masters::{LocalCluster, Master, children, is_alive, kill, master_behind_api_proxy, members, signal},
};

fn pod(name: &str) -> Pod {
    let container = Container { name: "web".into(), image: "web:1".into(), ..Container::default() };
    let metadata = ObjectMeta { name: name.into(), namespace: "default".into(), ..ObjectMeta::default() };
    let spec = PodSpec { containers: vec![container], ..PodSpec::default() };
    Pod { metadata: Some(metadata), spec: Some(spec), status: None }
}

async fn write_pods(client: Client, prefix: String, stop: Shutdown) -> Vec<String> {
    write(client, &prefix, pod, Arc::default(), stop).await
}

async fn holder(client: &Client, lease: &str) -> Option<String> {
    let lease = client.get::<Lease>("kube-system", lease).await.ok()?;
    lease.spec?.holder_identity.filter(|holder| !holder.is_empty())
}

async fn runs(client: &Client, name: &str) {
    let ready = tests::poll(tests::TIMEOUT, || async {
        model::pod::is_ready(&client.get::<Pod>("default", name).await.ok()?).then_some(())
    });
    if ready.await.is_err() {
        panic!("{name} does not run:\n{}", cluster_summary(client).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_masters_form_a_cluster_and_stop_cleanly() {
    let mut cluster = LocalCluster::start(&["--masters=3", "--nodes=1", "--hollow-nodes=1"]).await;
    let client = cluster.client().unwrap();
    client.create(&pod("first")).await.unwrap();
    runs(&client, "first").await;

    for tool in ["kubectl", "stay"] {
        let output = cluster.run(tool, &["get", "nodes", "-o", "name"]);
        let told = String::from_utf8(output.stdout).unwrap();
        assert_eq!(told, "node/hollow-0\nnode/n1\n", "{tool}: {}", String::from_utf8_lossy(&output.stderr));
    }
    // Each has what any of them was told.
    let port = cluster.settings.ports.api_port;
    for above in [0, 100, 200] {
        let server = format!("--server=https://127.0.0.1:{}", port + above);
        let output = cluster.run("kubectl", &[&server, "get", "pod", "first", "-o", "name"]);
        assert_eq!(String::from_utf8(output.stdout).unwrap(), "pod/first\n", "{server}");
    }
    let roles: BTreeSet<_> = cluster.members().into_iter().map(|(name, _)| name).collect();
    assert_eq!(roles, ["m1", "m2", "m3"].map(str::to_owned).into());

    let processes: Vec<u32> = children(cluster.up.id()).into_iter().map(|(id, _)| id).collect();
    assert_eq!(processes.len(), 4, "three masters and a node");
    let told = Instant::now();
    assert_eq!(cluster.up.terminate(), Some(0), "it does not stop cleanly");
    eprintln!("left within {:?}", told.elapsed());
    assert!(!processes.iter().any(|id| is_alive(*id)), "a process outlived its keeper");

    // One process for everything is not what three have agreed on.
    let mut refused = Process::forestay(&arguments("up", &cluster.settings, &FAKE_NODE), &cluster.log);
    eventually("it gives up", || std::future::ready((!refused.is_running()).then_some(()))).await;
    assert!(cluster.log_text().contains("has 3 members"), "{}", cluster.log_text());

    // All of it comes back, with what was written.
    cluster.up = Process::forestay(
        &arguments("up", &cluster.settings, &[&FAKE_NODE[..], &["--masters=3", "--nodes=1"]].concat()),
        &cluster.log,
    );
    eventually("the pod is there again", || async { client.get::<Pod>("default", "first").await.ok() }).await;
    // Killed without a word, it leaves nobody behind.
    let processes: Vec<u32> = children(cluster.up.id()).into_iter().map(|(id, _)| id).collect();
    cluster.up.kill();
    eventually("all have left", || async { (!processes.iter().any(|id| is_alive(*id))).then_some(()) }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_store_rejects_certificates_of_the_cluster_ca() {
    let cluster = LocalCluster::start(&["--masters=3", "--nodes=1"]).await;
    let certificates = Certificates::of(&cluster.settings.directories());
    let ca_pem = certificates.store_ca().unwrap();
    let ask = async |holder: Holder, above: u16| {
        let address = format!("https://127.0.0.1:{}", cluster.settings.ports.store_peer_port + above);
        let tls = ClientTls { ca_pem: ca_pem.clone(), identity: Some(certificates.identity(&holder).unwrap()) };
        RaftClient::new(channel(&[address], &tls).unwrap()).members(MembersRequest::default()).await
    };
    for above in [0, 100, 200] {
        ask(Holder::Store, above).await.unwrap();
        for holder in [Holder::Node("n1".to_owned()), Holder::Proxy, Holder::Admin, Holder::ApiServerClient] {
            assert!(ask(holder.clone(), above).await.is_err(), "{holder:?} is let in at {above}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killing_the_leader_loses_no_write_and_pods_are_still_scheduled() {
    let mut cluster = LocalCluster::start(&["--masters=3", "--nodes=1", "--hollow-nodes=1"]).await;
    let client = cluster.client().unwrap();
    let leaders = eventually("both elections are over", || async {
        Some((holder(&client, "kube-scheduler").await?, holder(&client, "kube-controller-manager").await?))
    })
    .await;
    let leading = cluster.members().into_iter().find(|(_, part)| part == "leads").unwrap().0;
    let stop = Shutdown::new();
    // Some go through the master that dies, some do not.
    let writers: Vec<_> = (0..6)
        .map(|writer| tokio::spawn(write_pods(cluster.client_from(writer), format!("w{writer}"), stop.clone())))
        .collect();
    let count = async || client.list::<Pod>("default", Selection::default()).await.map_or(0, |(pods, _)| pods.len());
    eventually("pods are written", || async { (count().await > 60).then_some(()) }).await;

    // The store's leader, and with it whoever else it is.
    let process = cluster.process_of(&leading);
    let before = count().await;
    let killed = Instant::now();
    kill(process);
    eventually("pods are written again", || async { (count().await > before + 60).then_some(()) }).await;
    eprintln!("60 more pods written {:?} after {leading} was killed", killed.elapsed());
    stop.trigger();
    let mut acknowledged = BTreeSet::new();
    for writer in writers {
        acknowledged.extend(writer.await.unwrap());
    }
    let (pods, _) = client.list::<Pod>("default", Selection::default()).await.unwrap();
    let found: BTreeSet<String> = pods.iter().map(|pod| pod.meta().name.clone()).collect();
    let lost: Vec<_> = acknowledged.difference(&found).collect();
    assert!(lost.is_empty(), "{} of {} acknowledged pods are lost: {lost:?}", lost.len(), acknowledged.len());

    // Where it held them, too: each election has a leader that lives.
    for (lease, before) in [("kube-scheduler", leaders.0), ("kube-controller-manager", leaders.1)] {
        eventually("another leads", || async {
            holder(&client, lease).await.filter(|holder| !holder.starts_with(&format!("{leading}_")))
        })
        .await;
        eprintln!("{lease}: {before} before, another {:?} after", killed.elapsed());
    }
    eventually("the keeper says who died", || async {
        cluster.log_text().contains("not be restarted automatically").then_some(())
    })
    .await;
    assert!(cluster.up.is_running(), "two of three are enough");
    signal("HUP", cluster.up.id());
    eventually("it is started again, and has caught up", || async {
        let server = cluster.server_of(&leading);
        let client = cluster.client_at(&server);
        let (pods, _) = client.list::<Pod>("default", Selection::default()).await.ok()?;
        (pods.len() >= found.len()).then_some(())
    })
    .await;
    kill(cluster.process_of(&leading));
    client.create(&pod("after")).await.unwrap();
    runs(&client, "after").await;
    // Another master gone is no majority left: the keeper gives up, and says why.
    let next = cluster.members().into_iter().find(|(name, _)| *name != leading).unwrap().0;
    kill(cluster.process_of(&next));
    eventually("the supervisor gives up", || async {
        cluster.log_text().contains("too few to continue").then_some(())
    })
    .await;
    eventually("and ends", || std::future::ready((!cluster.up.is_running()).then_some(()))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_master_grows_to_three_and_a_stopping_leader_transfers_leadership() {
    let folder = tempfile::tempdir().unwrap();
    let settings = settings_on(folder.path(), spaced_free_ports(), &FAKE_NODE);
    let log = folder.path().join("log");
    let kubeconfig = settings.directories().admin_kubeconfig();
    let mut up = Process::forestay(&arguments("up", &settings, &FAKE_NODE), &log);
    let of_one = async || Some(Client::from_channel(Config::from_kubeconfig(&kubeconfig).ok()?.channel().unwrap()));
    eventually("one process serves", || async { of_one().await?.create(&pod("old")).await.ok() }).await;
    assert_eq!(up.terminate(), Some(0));
    // It names only the first master, from which a client could not fail over.
    fs::remove_file(&kubeconfig).unwrap();

    let cluster = LocalCluster::start_in(folder, settings, log, &["--masters=3", "--nodes=1"]).await;
    let client = cluster.client().unwrap();
    runs(&client, "old").await;
    let before = eventually("a scheduler leads", || holder(&client, "kube-scheduler")).await;
    let leading = before.split('_').next().unwrap().to_owned();
    let process = cluster.process_of(&leading);
    signal("TERM", process);
    let told = Instant::now();
    eventually("another scheduler leads", || async {
        holder(&client, "kube-scheduler").await.filter(|now| *now != before)
    })
    .await;
    eprintln!("another scheduler {:?} after {leading} was told to stop", told.elapsed());
    client.create(&pod("new")).await.unwrap();
    runs(&client, "new").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_fail_over_when_their_master_is_killed() {
    let cluster = LocalCluster::start(&["--masters=3", "--nodes=1"]).await;
    let client = cluster.client().unwrap();
    client.create(&config_map("before")).await.unwrap();

    let (_stay, heard) = cluster.watch("stay", &["get", "configmaps", "-w", "--no-headers", "-o", "name"]);
    let (mut kubectl, kubectl_heard) = cluster.watch("kubectl", &["get", "configmaps", "-w", "-o", "name"]);
    let (mut waiting, _) =
        cluster.watch("kubectl", &["wait", "--for=jsonpath={.data.k}=v", "configmap/before", "--timeout=60s"]);
    for out in [&heard, &kubectl_heard] {
        eventually("the watch has begun", || async {
            fs::read_to_string(out).unwrap().contains("before").then_some(())
        })
        .await;
    }
    let reached = master_behind_api_proxy(&cluster).await;
    kill(cluster.process_of(&reached));
    let killed = Instant::now();

    // At once, and again and again: no command fails but for what was on its way.
    let mut failed = 0;
    for number in 0..20 {
        let name = format!("after-{number}");
        let output = cluster.run("kubectl", &["create", "configmap", &name]);
        if !output.status.success() {
            failed += 1;
            eprintln!("kubectl {:?} after: {}", killed.elapsed(), String::from_utf8_lossy(&output.stderr));
            client.create(&config_map(&name)).await.ok();
        }
    }
    assert!(failed <= 3, "{failed} of 20 commands failed");
    eventually("stay's watch hears everything, once", || async {
        let text = fs::read_to_string(&heard).unwrap();
        (0..20)
            .all(|number| text.lines().filter(|line| line.ends_with(&format!("/after-{number}"))).count() == 1)
            .then_some(())
    })
    .await;
    // kubectl's own watch ends with its connection, as with any other cluster, or goes on; it does not hang.
    eventually("kubectl's watch ends or goes on", || {
        let goes_on = fs::read_to_string(&kubectl_heard).unwrap().contains("/after-19");
        std::future::ready((goes_on || kubectl.has_ended()).then_some(()))
    })
    .await;
    let output = cluster.run("kubectl", &["patch", "configmap", "before", "-p", r#"{"data":{"k":"v"}}"#]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    eventually("kubectl wait ends", || std::future::ready(waiting.has_ended().then_some(()))).await;
    assert!(waiting.0.wait().unwrap().success(), "kubectl wait lost its object");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_fail_over_when_their_master_hangs() {
    let cluster = LocalCluster::start(&["--masters=3", "--nodes=1"]).await;
    let reached = master_behind_api_proxy(&cluster).await;
    let process = cluster.process_of(&reached);
    signal("STOP", process);
    let stopped = Instant::now();
    eventually("kubectl is answered", || async {
        cluster.run("kubectl", &["get", "nodes", "--request-timeout=5s"]).status.success().then_some(())
    })
    .await;
    eprintln!("kubectl is answered {:?} after {reached} was stopped", stopped.elapsed());
    signal("CONT", process);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn masters_join_and_leave_while_clients_write() {
    let folder = tempfile::tempdir().unwrap();
    let mut first = Master::create_cluster(folder.path(), "a", &[]).await;
    let config = Config::from_kubeconfig(first.settings.directories().admin_kubeconfig()).unwrap();
    let second = settings_on(&folder.path().join("b"), spaced_free_ports(), &FAKE_NODE);
    let servers = vec![first.server(), second.local().local_server()];
    let client = Client::from_channel(Config { servers, ..config.clone() }.channel().unwrap());
    let (stop, count) = (Shutdown::new(), Arc::new(AtomicUsize::new(0)));
    let writing = tokio::spawn(write_maps(client.clone(), count.clone(), stop.clone()));
    let [join, with] = first.join_flags("master");
    let mut others = vec![
        Master::start_with(second, folder.path(), "b", &[&join, &with]),
        Master::start(folder.path(), "c", &[&join, &with]),
    ];
    let listed = |flags: &[&str]| {
        let at = format!("--at={}", first.peer());
        members(&first.settings.data_dir, &[&[at.as_str()], flags].concat())
    };
    eventually("all three vote", || async {
        let members = listed(&[]);
        (members.len() == 3 && members.iter().all(|(_, part)| part != "learns")).then_some(())
    })
    .await;
    for master in &others {
        let config = Config { servers: vec![master.server()], ..config.clone() };
        let client = Client::from_channel(config.channel().unwrap());
        eventually("the new master serves what the first one has", || async {
            client.get::<ConfigMap>("default", "map-0").await.ok()
        })
        .await;
    }
    // A name is one master's: another machine does not slip in under it.
    let mut stranger = Master::start(&folder.path().join("other"), "b", &[&join, &with]);
    eventually("the second of a name gives up", || std::future::ready((!stranger.process.is_running()).then_some(())))
        .await;
    let said = stranger.log_text();
    assert!(said.contains("a member named b already exists"), "{said}");

    // The one that follows last, then the one that founded the cluster and leads it.
    let mut second = others.remove(0);
    let mut third = others.remove(0);
    let of_second = |flags: &[&str]| {
        let at = format!("--at={}", second.peer());
        members(&second.settings.data_dir, &[&[at.as_str()], flags].concat())
    };
    for master in [&mut third, &mut first] {
        let name = master.settings.node_name();
        eventually("it is taken out", || async {
            of_second(&["--remove", &name]);
            let left = of_second(&[]);
            (!left.is_empty() && !left.iter().any(|(known, _)| *known == name)).then_some(())
        })
        .await;
        eventually("it ends by itself", || std::future::ready((!master.process.is_running()).then_some(()))).await;
        let said = master.log_text();
        assert!(said.contains("was removed from the cluster"), "{said}");
    }
    eventually("the last one leads", || async {
        (of_second(&[]) == [("b".to_owned(), "leads".to_owned())]).then_some(())
    })
    .await;
    let before = count.load(Ordering::SeqCst);
    eventually("it goes on alone", || async { (count.load(Ordering::SeqCst) > before + 20).then_some(()) }).await;
    stop.trigger();
    let written = writing.await.unwrap();
    let (maps, _) = client.list::<ConfigMap>("default", Selection::default()).await.unwrap();
    let found: BTreeSet<String> = maps.iter().map(|map| map.meta().name.clone()).collect();
    assert!(written.iter().all(|name| found.contains(name)), "an acknowledged write is lost");
    assert_eq!(second.process.terminate(), Some(0));

    // What is left is the store of one process.
    let mut alone = Process::forestay(&arguments("up", &second.settings, &FAKE_NODE), &second.log);
    eventually("the store of one master serves as before", || async {
        client.get::<ConfigMap>("default", written.last()?).await.ok()
    })
    .await;
    assert_eq!(alone.terminate(), Some(0));
}

/// The newest store that a master's build knows, as in "0.1.0+store.2".
fn store_of(master: &Master) -> u32 {
    let (said, _) = master.stay(&["status"]);
    let number = said.split("+store.").nth(1).and_then(|rest| rest.split_whitespace().next());
    number.and_then(|number| number.parse().ok()).unwrap_or_else(|| panic!("no build in {said}"))
}

async fn all_is_well(masters: &[Master]) {
    eventually("the doctor finds nothing that fails", || async {
        let (_, code) = masters[0].stay(&["doctor"]);
        let members = members(&masters[0].settings.data_dir, &[&format!("--at={}", masters[0].peer())]);
        let all_vote = members.len() == 3 && members.iter().all(|(_, part)| part != "learns");
        (code == Some(0) && all_vote).then_some(())
    })
    .await;
}

/// A client of `servers` with the administrator's credentials of `master`.
fn client_via(master: &Master, servers: &[String]) -> Client {
    let kubeconfig = master.settings.directories().admin_kubeconfig();
    let config = Config { servers: servers.to_vec(), ..Config::from_kubeconfig(&kubeconfig).unwrap() };
    Client::from_channel(config.channel().unwrap())
}

async fn start_masters_of(program: &Path, directory: &Path) -> Vec<Master> {
    let start = |name: &str, flags: &[&str]| {
        let settings = settings_on(&directory.join(name), spaced_free_ports(), &FAKE_NODE);
        Master::start_build(program, settings, directory, name, flags)
    };
    let first = start("a", &["--init"]);
    let kubeconfig = first.settings.directories().admin_kubeconfig();
    eventually("the first master serves", || async { Config::from_kubeconfig(&kubeconfig).ok() }).await;
    let [join, with] = first.join_flags("master");
    let mut masters = vec![first];
    for name in ["b", "c"] {
        masters.push(start(name, &[&join, &with]));
    }
    all_is_well(&masters).await;
    masters
}

/// Upgrades one master after another, as described in docs/operate/dedicated-masters.md, and checks that no write is lost.
async fn upgrade_under_load(masters: &mut [Master], newer: &Path, after_each: impl Fn(&[Master], usize)) {
    let servers: Vec<String> = masters.iter().map(Master::server).collect();
    let (stop, count) = (Shutdown::new(), Arc::new(AtomicUsize::new(0)));
    let writing = tokio::spawn(write_maps(client_via(&masters[0], &servers), count.clone(), stop.clone()));
    for at in 0..masters.len() {
        masters[at].upgrade(newer);
        all_is_well(masters).await;
        after_each(masters, at);
        // Whichever build is asked, and whichever leads.
        for (asked, server) in servers.iter().enumerate() {
            let (client, name) =
                (client_via(&masters[0], std::slice::from_ref(server)), format!("upgrade-{at}-{asked}"));
            eventually("each master takes a write", || async { client.create(&config_map(&name)).await.ok() }).await;
        }
        let before = count.load(Ordering::SeqCst);
        eventually("writes go on", || async { (count.load(Ordering::SeqCst) > before + 20).then_some(()) }).await;
    }
    stop.trigger();
    let written = writing.await.unwrap();
    for server in &servers {
        let (maps, _) = client_via(&masters[0], std::slice::from_ref(server))
            .list::<ConfigMap>("default", Selection::default())
            .await
            .unwrap();
        let found: BTreeSet<String> = maps.iter().map(|map| map.meta().name.clone()).collect();
        assert!(written.iter().all(|name| found.contains(name)), "an acknowledged write is lost at {server}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn previous_release_masters_are_upgraded_under_load_and_one_is_rolled_back() {
    let Some(older) = previous_release() else { return };
    let directory = tempfile::tempdir().unwrap();
    let mut masters = start_masters_of(&older, directory.path()).await;
    upgrade_under_load(&mut masters, &binary("forestay"), |_, _| ()).await;
    masters[1].upgrade(&older);
    all_is_well(&masters).await;
    let client = client_via(&masters[0], &[masters[1].server()]);
    eventually("the previous release reads what this build wrote", || async {
        client.get::<ConfigMap>("default", "upgrade-2-1").await.ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn next_machine_masters_can_be_rolled_back_until_finalization() {
    let newer = cargo_binary("forestay-next");
    let (older, directory) = (binary("forestay"), tempfile::tempdir().unwrap());
    let mut masters = start_masters_of(&older, directory.path()).await;
    let known = store_of(&masters[0]);
    upgrade_under_load(&mut masters, &newer, |masters, at| {
        assert_eq!([0, 1, 2].map(|of| store_of(&masters[of]) > known), [0, 1, 2].map(|of| of <= at));
    })
    .await;

    // The store has not gone over to the newer version yet: the older build can be put back.
    eventually("the upgrade is pending", || async {
        masters[0].log_text().contains("state machine upgrade pending").then_some(())
    })
    .await;
    masters[1].upgrade(&older);
    all_is_well(&masters).await;

    for master in &mut masters {
        master.upgrade_with(&newer, &["--finalize-upgrade-after=0s"]);
    }
    // From now on they do what the older build does not know, and it says so.
    eventually("the newer state machine runs", || async {
        let upgraded =
            |line: &str| line.contains("state machine version upgraded") && line.contains(&format!("to={}", known + 1));
        masters.iter().any(|master| master.log_text().lines().any(upgraded)).then_some(())
    })
    .await;
    // Once it answers a write, this master has started, and has applied the upgrade before that write.
    let last = client_via(&masters[0], &[masters[2].server()]);
    eventually("the last master takes a write", || async { last.create(&config_map("upgraded")).await.ok() }).await;
    masters[2].upgrade(&older);
    eventually("the older build gives up", || std::future::ready((!masters[2].process.is_running()).then_some(())))
        .await;
    let said = masters[2].log_text();
    assert!(
        said.contains(&format!("machine version {}", known + 1)) && said.contains("start the build that wrote it"),
        "{said}"
    );
}

/// What an election, a lost lease, a node that is not ready or an eviction of the pod `web` changes for good.
async fn roles_and_readiness(cluster: &LocalCluster, master: &str) -> anyhow::Result<Vec<String>> {
    let config = Config { servers: vec![cluster.server_of(master)], ..Config::from_kubeconfig(cluster.kubeconfig())? };
    let channel = config.channel()?;
    let store = ClusterClient::new(channel.clone()).status(StatusRequest {}).await?.into_inner().store;
    let (client, mut lines) = (Client::from_channel(channel), vec![format!("term {}", store.unwrap().term)]);
    for name in ["kube-scheduler", "kube-controller-manager"] {
        let lease = client.get::<Lease>("kube-system", name).await?.spec.unwrap();
        lines.push(format!("{name}: {:?} since {:?}", lease.holder_identity, lease.acquire_time.unwrap()));
    }
    for name in ["n1", "n1-2"] {
        let conditions = client.get::<Node>("", name).await?.status.unwrap_or_default().conditions;
        let ready = conditions.iter().find(|condition| condition.r#type == "Ready" && condition.status == "True");
        anyhow::ensure!(ready.is_some(), "{name} is not ready");
        lines.push(format!("{name}: ready since {:?}", ready.unwrap().last_transition_time));
    }
    let pod = client.get::<Pod>("default", "web").await?;
    anyhow::ensure!(model::pod::is_ready(&pod) && pod.meta().deletion_timestamp.is_none(), "{pod:?}");
    lines.push(format!("pod {}", pod.meta().uid));
    Ok(lines)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_proof_syncs_of_half_a_second_cause_no_election_no_lost_lease_and_no_eviction() {
    /// Of each master, one after the other. They last over twice as long as grace period and eviction time.
    const WRITES: u32 = 60;
    let folder = tempfile::tempdir().unwrap();
    let [shim, slow, log] = ["shim.so", "slow", "log"].map(|name| folder.path().join(name));
    let source = tests::package().join("../../raft-store/tests/faults/eio.c");
    let compiled = Command::new("cc").args(["-shared", "-fPIC", "-o"]).args([&shim, &source]).arg("-ldl").status();
    assert!(compiled.unwrap().success());
    let settings = settings_on(folder.path(), spaced_free_ports(), &FAKE_NODE);
    let program = [
        format!("LD_PRELOAD={}", shim.display()),
        format!("SLOW_WHILE={}", slow.display()),
        cargo_binary("forestay").display().to_string(),
    ];
    // Two nodes, since nothing is evicted while no node is ready.
    let flags = ["--masters=3", "--nodes=2", "--node-grace-seconds=12", "--eviction-seconds=1"];
    let words = [program.to_vec(), arguments("up", &settings, &[&FAKE_NODE[..], &flags].concat())].concat();
    let cluster = LocalCluster::of_process(Process::start(Path::new("env"), &words, &log), folder, settings, log).await;
    let client = cluster.client().unwrap();
    client.create(&pod("web")).await.unwrap();
    runs(&client, "web").await;
    let (masters, mut before) = (["m1", "m2", "m3"], Vec::new());
    for master in masters {
        before = eventually("all is ready", || async { roles_and_readiness(&cluster, master).await.ok() }).await;
    }

    fs::write(slow, "").unwrap();
    let began = Instant::now();
    let write_through = async |master: &str| {
        let client = cluster.client_at(&cluster.server_of(master));
        for number in 0..WRITES {
            client.create(&config_map(&format!("{master}-{number}"))).await.unwrap();
            if number % 10 == 9 {
                assert_eq!(roles_and_readiness(&cluster, master).await.unwrap(), before, "{master}, write {number}");
            }
        }
    };
    futures::future::join_all(masters.map(write_through)).await;
    assert!(began.elapsed() >= WRITES * Duration::from_millis(500), "the syncs were not slow");
}
