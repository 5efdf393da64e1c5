//! Operating a cluster: creating it, joining machines, certificate rotation, backup and restore, reset, installation.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::{Command, Stdio},
};

use api_client::{Client, Config};
use forestay::role::ProcessContext;
use forestay_pki::certificates::Holder;
use jiff::{SignedDuration, Timestamp};
use process_runtime::tls::Identity;
use proto::k8s::{
    coordination::v1::Lease,
    core::v1::{ConfigMap, Node},
    meta::v1::ObjectMeta,
};
use tests::{
    TIMEOUT,
    cluster::{FAKE_NODE, Process, arguments, binary, settings_on, spaced_free_ports},
    eventually,
    masters::{ChildProcess, Master, members, signal},
};
use tokio::net::UnixDatagram;

/// The arguments of the join command that the first master has printed for this kind of machine.
fn printed(master: &Master, part: &str) -> Option<Vec<String>> {
    let said = master.log_text();
    let line = said.lines().find(|line| line.trim().starts_with(&format!("forestay {part} --join")))?;
    Some(line.split_whitespace().skip(2).map(str::to_owned).collect())
}

/// Starts a node on free ports.
fn node(folder: &Path, name: &str, flags: &[String]) -> Process {
    node_at([127, 0, 0, 1], folder, name, flags)
}

fn node_at(address: [u8; 4], folder: &Path, name: &str, flags: &[String]) -> Process {
    let mut settings = settings_on(&folder.join(name), spaced_free_ports(), &FAKE_NODE);
    (settings.node_name, settings.advertise_address) =
        (Some(name.to_owned()), Some(std::net::IpAddr::from(address).into()));
    let flags: Vec<&str> = FAKE_NODE.into_iter().chain(flags.iter().map(String::as_str)).collect();
    Process::forestay(&arguments("node", &settings, &flags), &folder.join(format!("{name}.log")))
}

async fn until_ready(client: &Client, name: &str) {
    eventually(&format!("node {name} is ready"), || async {
        let node = client.get::<Node>("", name).await.ok()?;
        let conditions = node.status.into_iter().flat_map(|status| status.conditions);
        conditions.into_iter().find(|condition| condition.r#type == "Ready" && condition.status == "True")
    })
    .await;
}

/// Waits until a node renews its lease.
async fn until_alive(client: &Client, name: &str) {
    let now = Timestamp::now().as_second();
    eventually(&format!("node {name} renews its lease"), || async {
        let lease = client.get::<Lease>("kube-node-lease", name).await.ok()?;
        lease.spec?.renew_time.filter(|time| time.seconds > now)
    })
    .await;
}

fn administrator(master: &Master) -> Client {
    let config = Config::from_kubeconfig(master.settings.directories().admin_kubeconfig()).unwrap();
    Client::from_channel(config.channel().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn machines_join_with_the_commands_that_the_first_master_prints() {
    let folder = tempfile::tempdir().unwrap();
    let first = Master::create_cluster(folder.path(), "a", &["--pod-cidr=10.99.0.0/16"]).await;
    let of_master = eventually("it prints the line for masters", || async { printed(&first, "master") }).await;
    let of_node = eventually("it prints the line for nodes", || async { printed(&first, "node") }).await;
    let words: Vec<&str> = of_master.iter().map(String::as_str).collect();
    let mut second = Master::start(folder.path(), "b", &words);
    eventually("both vote", || async {
        let at = format!("--at={}", first.peer());
        let members = members(&first.settings.data_dir, &[&at]);
        (members.len() == 2 && members.iter().all(|(_, part)| part != "learns")).then_some(())
    })
    .await;
    let client = administrator(&first);
    let mut running = node(folder.path(), "w1", &of_node);
    until_ready(&client, "w1").await;
    let key = folder.path().join("w1/data/pki/ca.key");
    assert!(!key.exists(), "a node gets no key of an authority");

    // Joined is joined: neither needs its token again, and both know what the cluster agreed on.
    assert_eq!(running.terminate(), Some(0));
    // The machine has got another address meanwhile, and answers under that too.
    let _running = node_at([127, 0, 0, 2], folder.path(), "w1", &[]);
    until_ready(&client, "w1").await;
    let own = folder.path().join("w1/data/pki");
    eventually("its certificate is for the new address", || async {
        let identity = Identity::read(&own.join("node-w1.crt"), &own.join("node-w1.key")).ok()?;
        identity.is_valid_for("127.0.0.2").then_some(())
    })
    .await;
    assert_eq!(second.process.terminate(), Some(0));
    let mut second = Master::start_with(second.settings.clone(), folder.path(), "b", &[]);
    let client = eventually("the second master serves", || async {
        let client = ProcessContext::new(second.settings.clone()).client_as(&Holder::Admin).ok()?;
        client.get::<Node>("", "w1").await.ok().map(|_| client)
    })
    .await;
    let cidr = eventually("the node has pods' addresses", || async {
        let node = client.get::<Node>("", "w1").await.ok()?;
        node.spec.map(|spec| spec.pod_cidr).filter(|cidr| !cidr.is_empty())
    })
    .await;
    assert!(cidr.starts_with("10.99."), "{cidr}");

    // One of two cannot just go: the other one could write nothing any more.
    assert_eq!(second.process.terminate(), Some(0));
    let refused = second.command(&["reset"]).output().unwrap();
    let said = String::from_utf8(refused.stderr).unwrap();
    assert!(said.contains("members --remove b") && second.settings.data_dir.exists(), "{said}");
    second.run(&["reset", "--force"]);
    assert!(!second.settings.data_dir.exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_join_names_the_reason_and_the_remedy() {
    let folder = tempfile::tempdir().unwrap();
    let first = Master::create_cluster(folder.path(), "a", &[]).await;
    let refused = |part: &str, token: &str| {
        let place = folder.path().join(format!("refused-{part}"));
        let settings = settings_on(&place, spaced_free_ports(), &FAKE_NODE);
        let join = [format!("--join={}", first.server()), format!("--token={token}")];
        let flags: Vec<&str> = FAKE_NODE.into_iter().chain(join.iter().map(String::as_str)).collect();
        let output = Command::new(binary("forestay")).args(arguments(part, &settings, &flags)).output().unwrap();
        assert!(!output.status.success());
        assert!(!place.join("data/pki").exists(), "nothing is left of a join that was refused");
        String::from_utf8(output.stderr).unwrap()
    };
    let create = |flags: &[&str]| first.run(&[&["token", "create"], flags].concat());
    let for_nodes = create(&[]);

    let said = refused("master", &for_nodes);
    assert!(said.contains("is for a node") && said.contains("token create --for master"), "{said}");
    let last = for_nodes.chars().last().unwrap();
    let of_others = format!("{}{}", &for_nodes[..for_nodes.len() - 1], if last == '0' { '1' } else { '0' });
    let said = refused("node", &of_others);
    assert!(said.contains("is not a master of the token's cluster"), "{said}");
    let short = create(&["--ttl=1s"]);
    eventually("the token expires", || async { first.run(&["token", "list"]).contains("expired").then_some(()) }).await;
    let said = refused("node", &short);
    assert!(said.contains("expired at") && said.contains("token create"), "{said}");
    first.run(&["token", "delete", &for_nodes]);
    let said = refused("node", &for_nodes);
    assert!(said.contains("no such token"), "{said}");
    let said = refused("node", "abcdef");
    assert!(said.contains("id.secret.fingerprint"), "{said}");
}

/// The expiry of the certificate that a master's API server uses now.
fn shown_until(master: &Master) -> Option<Timestamp> {
    let place = format!("127.0.0.1:{}", master.settings.ports.api_port);
    let line = format!(
        "openssl s_client -connect {place} </dev/null 2>/dev/null | openssl x509 -noout -enddate -dateopt iso_8601"
    );
    let said = String::from_utf8(Command::new("sh").args(["-c", &line]).output().unwrap().stdout).unwrap();
    said.trim().strip_prefix("notAfter=")?.parse().ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_are_rotated_without_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let first =
        Master::create_cluster(folder.path(), "a", &["--certificate-seconds=20", "--node-grace-seconds=8"]).await;
    let began = shown_until(&first).unwrap();
    let _node = node(folder.path(), "w1", &first.join_flags("node"));
    let own = folder.path().join("w1/data/pki");
    let of_node = || {
        let identity = Identity::read(&own.join("node-w1.crt"), &own.join("node-w1.key")).ok()?;
        Some(identity.validity().ok()?.ends)
    };
    let client = administrator(&first);
    until_ready(&client, "w1").await;
    let joined = of_node().unwrap();
    // Who gets a third certificate has used the second one for it.
    eventually("masters and nodes have been renewed twice", || async {
        let (shown, kept) = (shown_until(&first)?, of_node()?);
        let life = SignedDuration::from_secs(20);
        (shown.duration_since(began) > life && kept.duration_since(joined) > life).then_some(())
    })
    .await;
    administrator(&first).list::<ConfigMap>("default", Default::default()).await.unwrap();
    until_alive(&client, "w1").await;
    assert!(!first.log_text().contains("certificate renewal failed"), "{}", first.log_text());
}

fn map(name: &str) -> ConfigMap {
    let metadata = ObjectMeta { name: name.into(), namespace: "default".into(), ..ObjectMeta::default() };
    ConfigMap { metadata: Some(metadata), ..ConfigMap::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_without_masters_is_restored_from_its_backup() {
    let folder = tempfile::tempdir().unwrap();
    let mut first = Master::create_cluster(folder.path(), "a", &["--node-grace-seconds=8"]).await;
    let of_master = first.join_flags("master");
    let of_master: Vec<&str> = of_master.iter().map(String::as_str).collect();
    let mut others = ["b", "c"].map(|name| Master::start(folder.path(), name, &of_master));
    let _node = node(folder.path(), "w1", &first.join_flags("node"));
    let client = administrator(&first);
    until_ready(&client, "w1").await;
    client.create(&map("before")).await.unwrap();

    eventually("three masters are seen, and only a backup is missing", || async {
        let ((said, code), (seen, _)) = (first.stay(&["doctor"]), first.stay(&["status"]));
        (code == Some(0) && said.contains("there is no backup") && seen.matches("votes").count() == 2).then_some(())
    })
    .await;
    let kept = folder.path().join("kept");
    let to = format!("--to={}", kept.display());
    first.run(&["backup", &to]);
    eventually("all is well once there is a backup", || async {
        let (said, code) = first.stay(&["doctor"]);
        (code == Some(0) && !said.contains("backup")).then_some(())
    })
    .await;
    let again = first.command(&["backup", &to]).output().unwrap();
    assert!(String::from_utf8(again.stderr).unwrap().contains("already exists"));
    for (path, mode) in [(kept.clone(), 0o700), (kept.join("authorities"), 0o600), (kept.join("store.snapshot"), 0o600)]
    {
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, mode, "{}", path.display());
    }
    client.create(&map("after")).await.unwrap();

    others[1].process.kill();
    eventually("the doctor names the master that died", || async {
        let (said, code) = first.stay(&["doctor"]);
        let is_named = said.contains("master c is not responding") && said.contains("members --remove c");
        (code == Some(1) && is_named).then_some(())
    })
    .await;
    eventually("why names it too", || async {
        first.stay(&["why", "-A"]).0.contains("master c is not responding").then_some(())
    })
    .await;
    // Reset, it leaves the others.
    others[1].run(&["reset"]);
    let at = format!("--at={}", first.peer());
    // Whoever leads knew it first.
    eventually("the others are two", || async { (members(&first.settings.data_dir, &[&at]).len() == 2).then_some(()) })
        .await;
    others[0].process.kill();
    first.process.kill();
    for master in [&others[0], &first] {
        fs::remove_dir_all(&master.settings.data_dir).unwrap();
    }

    let from = format!("--from={}", kept.display());
    first.run(&["restore", &from]);
    let refused = first.command(&["restore", &from]).output().unwrap();
    assert!(String::from_utf8(refused.stderr).unwrap().contains("--replace"));
    let first = Master::start_with(first.settings.clone(), folder.path(), "a", &[]);
    eventually("what was there at the backup is there again", || async {
        client.get::<ConfigMap>("default", "before").await.ok()
    })
    .await;
    assert!(client.get::<ConfigMap>("default", "after").await.is_err_and(|error| error.is_not_found()));
    until_alive(&client, "w1").await;
    let of_master = first.join_flags("master");
    let of_master: Vec<&str> = of_master.iter().map(String::as_str).collect();
    let _second = Master::start(folder.path(), "b", &of_master);
    eventually("another master joins", || async {
        let members = members(&first.settings.data_dir, &[&at]);
        (members.len() == 2 && members.iter().all(|(_, part)| part != "learns")).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_notifies_the_service_manager_when_its_api_is_ready() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("notify");
    let manager = UnixDatagram::bind(&socket).unwrap();
    let settings = settings_on(folder.path(), spaced_free_ports(), &FAKE_NODE);
    let mut master = Command::new(binary("forestay"));
    master.args(arguments("master", &settings, &[&FAKE_NODE[..], &["--init"]].concat()));
    master.env("NOTIFY_SOCKET", &socket).env("WATCHDOG_USEC", "200000").stdout(Stdio::null()).stderr(Stdio::null());
    let master = ChildProcess(master.spawn().unwrap());
    let until = async |word: &str| {
        let mut heard = [0; 64];
        let hearing =
            async { while manager.recv(&mut heard).await.is_ok_and(|length| heard[..length] != *word.as_bytes()) {} };
        tokio::time::timeout(TIMEOUT, hearing).await.unwrap_or_else(|_| panic!("nobody says {word}"));
    };
    until("WATCHDOG=1").await;
    until("READY=1").await;
    let client = ProcessContext::new(settings).client_as(&Holder::Admin).unwrap();
    client.list::<Node>("", Default::default()).await.unwrap();
    until("WATCHDOG=1").await;
    signal("TERM", master.0.id());
    until("STOPPING=1").await;
}

/// Checks the units in the paths of `deploy/install`, in a separate mount namespace.
#[test]
fn systemd_accepts_the_installed_units() {
    const CHECK: &str = "deploy/install --root \"$1\"
        for place in usr/local etc/systemd/system; do mkdir -p /$place; mount --bind \"$1/$place\" /$place; done
        systemd-analyze verify --man=no forestay-up.service forestay-master.service forestay-node.service \
            forestay-witness.service raft-store.service
        deploy/install --root \"$1\" --remove
        find \"$1\" -not -type d";
    let has_it = Command::new("systemd-analyze").arg("--version").stdout(Stdio::null()).status().is_ok();
    if !has_it || !nix::unistd::geteuid().is_root() {
        skips::skip("systemd", "the units are not checked: no systemd-analyze, or not root");
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let (said, is_well) = run_isolated(CHECK, folder.path());
    assert!(is_well && said.is_empty(), "{said:#?}");
}

/// It deleted the keys of encrypted objects, without which no backup can be read.
#[test]
fn removal_leaves_the_files_of_the_administrator() {
    const CHECK: &str = "deploy/install --root \"$1\"
        touch \"$1/etc/forestay/encryption.yaml\" \"$1/etc/forestay/master\"
        deploy/install --root \"$1\" --remove
        ls \"$1/etc/forestay\"";
    let folder = tempfile::tempdir().unwrap();
    let output =
        Command::new("sh").args(["-ec", CHECK, "sh"]).arg(folder.path()).current_dir("../..").output().unwrap();
    let said = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success() && said.ends_with("\nencryption.yaml\n"), "{said}");
}

#[test]
fn removal_is_rejected_if_the_package_is_installed() {
    let root = tempfile::tempdir().unwrap();
    let files = ["usr/bin/forestay", "etc/forestay/up", "etc/forestay/data-dir", "etc/forestay/release.pub"]
        .map(|name| root.path().join(name));
    for file in &files {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "").unwrap();
    }
    let output = Command::new("../../deploy/install").arg("--root").arg(root.path()).arg("--remove").output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && error.contains("forestay-uninstall"), "{error}");
    assert!(files.iter().all(|file| file.exists()));
}

/// Runs in a separate mount namespace with an empty `/etc` and without systemd, so nothing is started.
#[test]
fn saved_data_directory_survives_other_flags_and_reaches_all_commands() {
    const CHECK: &str = "for place in /run /etc; do mount -t tmpfs none $place; done
        unset KUBECONFIG KUBERNETES_SERVICE_HOST FORESTAY_CONFIG FORESTAY_DATA_DIR
        deploy/forestay-start up --data-dir /run/big
        if deploy/forestay-start up --backup-intervall 2h 2>/dev/null; then exit 1; fi
        deploy/forestay-start up --backup-interval 2h
        cat /etc/forestay/up
        bin/forestay config up | grep -c ' /etc/forestay/up '
        HOME=/run bin/stay get nodes 2>&1 | grep -o /run/big/admin.kubeconfig";
    if !nix::unistd::geteuid().is_root() {
        return skips::skip("root", "saved flags are not checked: not root");
    }
    let folder = tempfile::tempdir().unwrap();
    let (said, is_well) = run_isolated(CHECK, folder.path());
    assert_eq!(said, ["FLAGS=--data-dir=/run/big --backup-interval=2h", "2", "/run/big/admin.kubeconfig"]);
    assert!(is_well);
}

/// Runs a script in a separate mount namespace, in the folder of the repository. Returns its output without headings,
/// and whether it succeeded.
fn run_isolated(script: &str, folder: &Path) -> (Vec<String>, bool) {
    let output = Command::new("unshare")
        .args(["--mount", "sh", "-ec", script, "sh"])
        .arg(folder)
        .current_dir("../..")
        .output()
        .unwrap();
    let said = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap()).concat();
    (said.lines().filter(|line| !line.contains("==>")).map(str::to_owned).collect(), output.status.success())
}
