//! Upgrades, settings changes and key rotations exclude each other, and `stay status` shows the one that runs.

use std::{
    fs,
    process::{Command, Stdio},
};

use forestay_pki::certificates::Holder;
use proto::forestay::cluster::v1::{GetUpgradeRequest, upgrades_client::UpgradesClient};
use tests::{
    builds::Build,
    cluster::{admin_client, binary},
    eventually,
    masters::{ChildProcess, Master},
};

const SET: [&str; 3] = ["settings", "set", "tls-san=api.example"];
const ROTATE: [&str; 3] = ["keys", "rotate-encryption", "--timeout=10m"];

async fn until_status(master: &Master, what: &str, condition: impl Fn(&str, Option<i32>) -> bool) {
    eventually(what, async || {
        let (status, code) = master.stay(&["status"]);
        if condition(&status, code) { Ok(()) } else { Err(status) }
    })
    .await;
}

async fn until_shown(master: &Master, parts: [&str; 2]) {
    until_status(master, parts[0], |status, _| parts.iter().all(|part| status.contains(part))).await;
}

async fn until_idle(master: &Master) {
    until_status(master, "the cluster is healthy and idle", |status, code| {
        code == Some(0) && !status.contains("Operation:")
    })
    .await;
}

/// Retries, because the master may be restarting.
async fn until_output(master: &Master, words: &[&str], expected: &str) {
    eventually(expected, async || {
        let output = master.command(words).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if text.contains(expected) { Ok(()) } else { Err(text) }
    })
    .await;
}

fn in_background(command: &mut Command) -> ChildProcess {
    ChildProcess(command.stdout(Stdio::null()).spawn().unwrap())
}

fn start_upgrade(master: &Master, arguments: &[&str]) -> ChildProcess {
    let kubeconfig = master.settings.directories().admin_kubeconfig();
    in_background(Command::new(binary("stay")).arg("--kubeconfig").arg(kubeconfig).arg("upgrade").args(arguments))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operations_exclude_each_other_and_survive_their_commands() {
    let directory = tempfile::tempdir().unwrap();
    let (root, build) = (directory.path(), Build::sound("next"));
    let m1 = Master::create_cluster(root, "m1", &[]).await;
    let join = async |name| {
        let [address, token] = m1.join_flags("master");
        let master = Master::start(root, name, &[&address, &token]);
        admin_client(&master.settings).await;
        until_idle(&m1).await;
        master
    };
    let (_m2, mut m3) = (join("m2").await, join("m3").await);

    m3.process.terminate();
    until_output(&m1, &SET, "tls-san is api.example").await;
    until_shown(&m1, ["Operation: settings change", "Waiting: master m3: the master has not reported"]).await;
    let mut check = start_upgrade(&m1, &[&build.archive, "--dry-run"]);
    let mut upgrades = UpgradesClient::new(m1.settings.local().channel_as(&Holder::Admin).unwrap());
    eventually("the upgrade is stored", async || upgrades.get(GetUpgradeRequest {}).await.ok()).await;
    until_shown(&m1, ["Operation: settings change", "Waiting: master m3"]).await;
    m3 = Master::start_with(m3.settings.clone(), root, "m3", &[]);
    assert!(eventually("the upgrade has waited", async || check.0.try_wait().unwrap()).await.success());

    m3.process.terminate();
    until_output(&m1, &SET, "tls-san is api.example").await;
    until_shown(&m1, ["Operation: settings change", "Waiting: master m3"]).await;
    let log = root.join("rotation.log");
    let mut waiting = in_background(m1.command(&ROTATE).stderr(fs::File::create(&log).unwrap()));
    eventually("the rotation waits", async || fs::read_to_string(&log).unwrap().find("waiting for a settings")).await;
    m3 = Master::start_with(m3.settings.clone(), root, "m3", &[]);
    assert!(eventually("the rotation has waited", async || waiting.0.try_wait().unwrap()).await.success());
    until_idle(&m1).await;

    m3.process.terminate();
    let keys = m1.run(&["keys", "status"]);
    let rotation = in_background(&mut m1.command(&ROTATE));
    until_shown(&m1, ["Operation: encryption key rotation", "Waiting: master m3 is not responding"]).await;
    // SIGKILL, so the command cannot pause the rotation.
    drop(rotation);
    until_output(&m1, &SET, "nothing was changed: the encryption key rotation is in progress").await;
    let _m3 = Master::start_with(m3.settings.clone(), root, "m3", &[]);
    until_idle(&m1).await;
    assert_ne!(m1.run(&["keys", "status"]), keys);

    let upgrade = start_upgrade(&m1, &[&build.archive, "--min-ready=50m", "--timeout=1h"]);
    until_shown(&m1, ["Operation: upgrade\nStep: restarting master/", "has not been healthy for long enough"]).await;
    drop(upgrade);
    until_output(&m1, &SET, "is in progress: follow it with `stay upgrade --resume`").await;
    let (output, code) = m1.stay(&["upgrade", "--abort"]);
    assert_eq!(code, Some(0), "{output}");
    until_output(&m1, &SET, "tls-san is api.example").await;
    until_idle(&m1).await;
}
