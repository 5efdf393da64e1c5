//! The record of each volume's last copy, and the copies that masters keep of other machines' volumes.

use std::{fs, path::PathBuf};

use tests::eventually;

use super::{
    claim,
    machine::{Machine, OFTEN},
};

/// The master m1, the node w1 with a claim, the node w2, and the path that the claim's file has after a restore on w2.
async fn cluster(flags: &str) -> (Machine, Machine, Machine, PathBuf) {
    let (mut master, mut home, mut spare) = (Machine::new("m1"), Machine::new("w1"), Machine::new("w2"));
    let client = master.start(&format!("master --init {flags}")).await;
    let token = eventually("a token is created", || async { master.run("token create").ok() }).await;
    let join = format!("node --join={} --token={token}", master.settings.local().local_server());
    home.spawn(&join);
    let directory = claim(&master, &client, &home).await;
    spare.spawn(&join);
    fs::write(directory.join("rows"), "saved rows").unwrap();
    let restored = spare.settings.directories().kubelet().join("volumes").join(directory.file_name().unwrap());
    (master, home, spare, restored.join("rows"))
}

async fn until_copied(master: &Machine) {
    eventually("the recorded copy has the file", || async {
        let list = master.stay("volume list");
        let path = list.split_once(" on m1 in ")?.1.lines().next()?;
        let archive = fs::read(format!("{path}/claim-1.tar")).ok()?;
        String::from_utf8_lossy(&archive).contains("saved rows").then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn volume_is_copied_to_the_master_and_restored_with_the_command_of_doctor() {
    let (master, mut home, _spare, restored) = cluster(&format!("{OFTEN} --volume-copies=true")).await;
    until_copied(&master).await;
    let directory = restored.parent().unwrap().file_name().unwrap();
    fs::remove_file(home.settings.directories().kubelet().join("volumes").join(directory).join("rows")).unwrap();
    eventually("the empty volume is not copied", || async {
        master.stay("doctor").contains("is now empty").then_some(())
    })
    .await;
    home.stop();
    master.stay("delete node w1");
    eventually("the printed command succeeds", || async {
        let doctor = master.stay("doctor");
        let (command, _) = doctor.split_once("lost, run `forestay ")?.1.split_once("` on m1, which loses")?;
        master.run(command).inspect_err(|error| eprint!("{error}")).ok()
    })
    .await;
    assert_eq!(fs::read_to_string(restored).unwrap(), "saved rows");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn manual_backup_outside_the_backup_directory_is_found() {
    let (master, mut home, _spare, restored) = cluster("").await;
    let path = master.path("manual").display().to_string();
    master.run(&format!("backup --backup-claims --backup-free-percent=0 --to={path}")).unwrap();
    assert!(master.run("backups").unwrap().contains(&path));
    home.stop();
    master.stay("delete node w1");

    let restore = "restore --to-time=now --claims=default/db --to-node=w2";
    fs::rename(&path, master.path("away")).unwrap();
    master.refuses(restore, &format!("on m1 in {path}"));
    fs::rename(master.path("away"), &path).unwrap();
    master.run(&format!("{restore} --dry-run")).unwrap();
    assert!(!restored.exists());
    eventually("w2 accepts the claim", || async { master.run(restore).inspect_err(|it| eprint!("{it}")).ok() }).await;
    assert_eq!(fs::read_to_string(restored).unwrap(), "saved rows");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_proof_copies_are_deleted_when_the_disk_fills() {
    let (mut master, _home, _spare, _) = cluster(&format!("{OFTEN} --volume-copies=true")).await;
    until_copied(&master).await;
    master.stop();
    master.start("master --backup-interval=1s --backup-free-percent=99").await;
    eventually("doctor reports the missing copy", || async {
        master.stay("doctor").contains("it has no copy").then_some(())
    })
    .await;
}
