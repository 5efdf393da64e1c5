//! The last copy of a lost volume, and the choice among backups with and without claims.

use std::fs;

use proto::k8s::core::v1::PersistentVolumeClaim;
use tests::eventually;

use super::{
    claim,
    machine::{Machine, OFTEN},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_copy_outlives_retention_and_a_new_claim_of_the_same_name() {
    let mut machine = Machine::new("m1");
    let client = machine.start(&format!("up {OFTEN} --backup-keep=2 --backup-claims")).await;
    let mut directory = claim(&machine, &client, &machine).await;
    let mut uids = Vec::new();
    for rows in ["wanted", "unwanted"] {
        fs::write(directory.join("rows"), rows).unwrap();
        let volume = directory.to_str().unwrap().rsplit('_').next().unwrap();
        uids.push(machine.stay(&format!("get pv {volume} -o jsonpath={{.metadata.uid}}")).trim().to_owned());
        machine.until_run("made").await;
        fs::rename(&directory, machine.path(rows)).unwrap();
        machine.until_state("m1", |state| state.contains("default/db")).await;
        machine.stay("delete pod/db pvc/db");
        eventually("the claim is gone", || async { client.get::<PersistentVolumeClaim>("default", "db").await.err() })
            .await;
        directory = claim(&machine, &client, &machine).await;
    }
    machine.stay("delete pod db");
    machine.until_run("made").await;
    let doctor = machine.stay("doctor");
    assert!(uids.iter().all(|uid| doctor.contains(&format!("--give-up-volume {uid}"))), "{doctor}");

    let restore = "restore --to-time=now --claims=default/db --overwrite";
    machine.refuses(restore, "copies of 3 volumes");
    machine.run(&format!("{restore} --volume={}", uids[0])).unwrap();
    assert_eq!(fs::read_to_string(directory.join("rows")).unwrap(), "wanted");
    machine.refuses("backups --give-up-volume=other", "retains the last copy");
    machine.run(&format!("backups --give-up-volume={}", uids[1])).unwrap();
    eventually("a backup has only the current volume", || async {
        let manifest = fs::read_to_string(format!("{}/backup.json", machine.backups("").pop()?.1)).ok()?;
        (manifest.contains("claim-1.tar") && !manifest.contains("last-copy")).then_some(())
    })
    .await;
    assert!(!machine.stay("doctor").contains("lost volume"));
    machine.run(restore).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claim_of_a_lost_node_is_restored_elsewhere_from_the_newest_backup_that_has_it() {
    let (mut master, mut lost, mut other) = (Machine::new("m1"), Machine::new("w1"), Machine::new("w2"));
    let client = master.start(&format!("master --init {OFTEN}")).await;
    let token = eventually("a token is created", || async { master.run("token create").ok() }).await;
    let join = format!("node --join={} --token={token}", master.settings.local().local_server());
    lost.spawn(&join);
    let directory = claim(&master, &client, &lost).await;
    other.spawn(&join);
    fs::write(directory.join("rows"), "saved").unwrap();
    assert!(master.stay("doctor").contains("the files of default/db are not in any backup"));
    master.until_state("m1", |state| state == "ok").await;
    let backups = master.settings.data_dir.join("backups");
    let backup =
        |name: &str| format!("backup --backup-claims --backup-free-percent=0 --to={}/{name}", backups.display());
    master.run(&backup("complete")).unwrap();
    assert!(!master.stay("doctor").contains("not in any backup") && master.run("backups").unwrap().contains("CLAIMS"));

    lost.stop();
    master.stay("delete node w1");
    master.refuses(&backup("incomplete"), "missing 1 of 1 claims");
    master.change("later").await;
    master.refuses("restore --to-time=now --claims=all", "add --to-node");
    eventually("the other node accepts the claim", || async {
        master.run("restore --to-time=now --claims=default/db --to-node=w2").inspect_err(|it| eprint!("{it}")).ok()
    })
    .await;
    let moved = other.settings.directories().kubelet().join("volumes").join(directory.file_name().unwrap());
    assert_eq!(fs::read_to_string(moved.join("rows")).unwrap(), "saved");

    master.stop();
    master.refuses(&backup("stopped"), "no claim data");
    assert!(backups.join("stopped/store.snapshot").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hanging_node_does_not_stall_backups() {
    let (mut master, mut node) = (Machine::new("m1"), Machine::new("w1"));
    let client = master.start(&format!("master --init {OFTEN} --backup-claims --backup-claims-timeout=2s")).await;
    let token = eventually("a token is created", || async { master.run("token create").ok() }).await;
    node.spawn(&format!("node --join={} --token={token}", master.settings.local().local_server()));
    claim(&master, &client, &node).await;
    node.freeze();
    eventually("the snapshot is published before the claims", || async {
        let manifest = fs::read_to_string(format!("{}/backup.json", master.backups("").pop()?.1)).ok()?;
        manifest.contains(r#""claimsPending": true"#).then_some(())
    })
    .await;
    master.until_state("m1", |state| state.contains("--backup-claims-timeout")).await;
}
