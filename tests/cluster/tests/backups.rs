//! Scheduled backups: to a folder and to S3, with claims, when they fail, and the way back.

mod lost_volumes;
mod machine;
mod sandbox;
mod seaweed;
mod shared_directory;
mod volume_copies;

use std::{
    fs,
    io::Read,
    path::{Path, PathBuf},
    process::Command,
};

use api_client::{Client, Selection};
use kubelet::volume::local_folder;
use proto::k8s::{
    coordination::v1::Lease,
    core::v1::{ConfigMap, Event, Node, NodeCondition, NodeStatus, PersistentVolume, PersistentVolumeClaim, Pod},
    meta::v1::ObjectMeta,
};
use serde_json::json;
use tests::{eventually, load::config_map};

use self::{
    machine::{Machine, OFTEN},
    seaweed::{ID, S3Server, SECRET},
};

const KEY: &str = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";

async fn has_map(client: &Client, name: &str) -> bool {
    client.get::<ConfigMap>("default", name).await.is_ok()
}

fn damaged(mut bytes: Vec<u8>) -> Vec<u8> {
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    bytes
}

/// A second call undoes it.
fn damage(backup: &str, file: &str) {
    let path = Path::new(backup).join(file);
    fs::write(&path, damaged(fs::read(&path).unwrap())).unwrap();
}

/// Replaces a file, and its checksum in the manifest.
fn replace(backup: &str, file: &str, bytes: &[u8]) {
    let (path, manifest) = (Path::new(backup).join(file), Path::new(backup).join("backup.json"));
    let checksum = || String::from_utf8(Command::new("sha256sum").arg(&path).output().unwrap().stdout).unwrap();
    let before = checksum();
    fs::write(&path, bytes).unwrap();
    fs::write(&manifest, fs::read_to_string(&manifest).unwrap().replace(&before[..64], &checksum()[..64])).unwrap();
}

/// Makes a claim with a pod on `node`, and returns its folder.
async fn claim(master: &Machine, client: &Client, node: &Machine) -> PathBuf {
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "db"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db"}, "spec": {
        "containers": [{"name": "db", "image": "db:1", "volumeMounts": [{"name": "db", "mountPath": "/db"}]}],
        "volumes": [{"name": "db", "persistentVolumeClaim": {"claimName": "db"}}]}});
    let file = master.file("db.json", &json!({"apiVersion": "v1", "kind": "List", "items": [claim, pod]}).to_string());
    eventually("the pod runs", || async {
        let pod = client.get::<Pod>("default", "db").await;
        if pod.is_err() {
            eprint!("{}", master.stay(&format!("apply -f {file}")));
        }
        (pod.ok()?.status?.phase == "Running").then_some(())
    })
    .await;
    // The fake runtime mounts nothing: this is what the kubelet does for a real pod.
    let bound = client.get::<PersistentVolumeClaim>("default", "db").await.unwrap().spec.unwrap().volume_name;
    let volume = client.get::<PersistentVolume>("", &bound).await.unwrap();
    local_folder::ensure(client, volume, &node.settings.directories().kubelet().join("volumes")).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_are_backed_up_and_a_reset_machine_goes_back_to_a_time() {
    let mut machine = Machine::new("m1");
    machine.start(&format!("up {OFTEN} --backup-keep=99")).await;
    let (time, early) = machine.change("early").await;
    let (_, late) = machine.change("late").await;
    machine.stop();
    machine.refuses("restore --to-time=now", "already holds master data");

    let empty = Machine::new("m1");
    for file in ["store.snapshot", "authorities", "cluster-flags"] {
        damage(&late, file);
        empty.refuses(&format!("restore --from={late}"), &format!("{file} is damaged"));
        damage(&late, file);
    }

    let before = machine.backups("");
    let series = machine.settings.data_dir.join("backup-series");
    let id = fs::read(&series).unwrap();
    machine.run("reset").unwrap();
    assert_eq!(fs::read_dir(&machine.settings.data_dir).unwrap().count(), 2, "only `backups` and `isolated` remain");
    // As if only the store had been lost.
    fs::write(&series, id).unwrap();
    machine.refuses("restore --to-time=2020-01-01T00:00Z", "no backup was taken");
    assert!(machine.run(&format!("restore --to-time={time}")).unwrap().contains(&early));
    let client = machine.start("up").await;
    eventually("the cluster knows the backup that it came from", || async {
        let record = client.get::<ConfigMap>("kube-system", "last-backup").await.ok()?;
        (record.data.get("folder")? == &early && record.data.get("finished")? == &time).then_some(())
    })
    .await;
    assert!(!machine.stay("doctor").contains("there is no backup"));
    machine.stop();
    let client = machine.start(&format!("up {OFTEN} --backup-keep=1")).await;
    assert!(has_map(&client, "early").await && !has_map(&client, "late").await);

    // One that rots on the disk is replaced, and retention deletes none from before the reset.
    let (_, rotten) = machine.change("restored").await;
    damage(&rotten, "store.snapshot");
    machine.until_run("unchanged").await;
    assert!(!Path::new(&rotten).exists() && machine.backups("").starts_with(&before));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failure_is_an_event_a_metric_and_a_line_of_doctor_and_deletes_nothing() {
    let mut machine = Machine::new("m1");
    let client = machine
        .start(&format!("master --init --no-secrets-encryption {OFTEN} --backup-keep=1 --compaction-seconds=1"))
        .await;
    machine.change("first").await;
    // Tried again: controllers may still be making their first objects.
    eventually("leases and events cause no backup", || async {
        let made = machine.runs("made").await;
        let metadata = config_map(&format!("noise-{made}")).metadata;
        client.create(&Lease { metadata: metadata.clone(), ..Lease::default() }).await.unwrap();
        let involved_object = Some(api_client::events::reference(&config_map("first")));
        client.create(&Event { metadata, involved_object, ..Event::default() }).await.unwrap();
        machine.until_run("unchanged").await;
        (machine.runs("made").await == made).then_some(())
    })
    .await;
    machine.stop();
    let good = machine.backups("").pop();

    let client = machine.start("master --backup-interval=1s --backup-keep=1 --backup-free-percent=100").await;
    client.create(&config_map("second")).await.unwrap();
    machine.until_run("failed").await;
    assert_eq!(machine.metric("forestay_backup_failing").await, 1);
    let said = machine.stay("doctor");
    assert!(
        said.contains("the last backup of m1 failed: not enough space in") && !said.contains("No problems"),
        "{said}"
    );
    eventually("an event names the cause", || async {
        let (events, _) = client.list::<Event>("kube-system", Selection::default()).await.ok()?;
        events
            .iter()
            .any(|event| event.reason == "BackupFailed" && event.message.contains("--backup-free-percent"))
            .then_some(())
    })
    .await;
    assert_eq!(machine.backups("").pop(), good);
    machine.stop();

    // Every checksum of such a backup would match: only a restore finds it out.
    machine.start(&format!("master {OFTEN} --backup-keep=1")).await;
    machine.until_state("m1", |state| state == "ok").await;
    let key = machine.settings.directories().pki().join("ca.key");
    let whole = fs::read_to_string(&key).unwrap();
    fs::write(&key, whole.replacen("-----\nM", "-----\nA", 1)).unwrap();
    machine.until_state("m1", |state| state.contains("the trial restore failed")).await;
    machine.run("restore --to-time=now --dry-run").unwrap();
    fs::write(&key, whole).unwrap();
    machine.until_run("unchanged").await;
    assert_eq!(machine.metric("forestay_backup_failing").await, 0);
    assert!(!machine.stay("doctor").contains("last backup"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_heartbeat_of_a_node_is_no_change_and_its_label_is_one() {
    let mut machine = Machine::new("m1");
    let client = machine.start(&format!("master --init {OFTEN} --backup-keep=1")).await;
    let ready = NodeCondition { r#type: "Ready".into(), status: "True".into(), ..NodeCondition::default() };
    let status = Some(NodeStatus { conditions: vec![ready], ..NodeStatus::default() });
    let metadata = Some(ObjectMeta { name: "w1".into(), ..ObjectMeta::default() });
    client.create(&Node { metadata, status, ..Node::default() }).await.unwrap();
    machine.change("first").await;
    // Tried again: controllers may still be making their first objects.
    eventually("a heartbeat causes no backup", || async {
        let made = machine.runs("made").await;
        let mut node = client.get::<Node>("", "w1").await.unwrap();
        node.status.as_mut().unwrap().conditions[0].last_heartbeat_time.get_or_insert_default().seconds += 1;
        client.update_status(&node).await.ok()?;
        machine.until_run("unchanged").await;
        (machine.runs("made").await == made).then_some(())
    })
    .await;
    let made = machine.runs("made").await;
    machine.stay("label node w1 rack=1");
    machine.until_run("unchanged").await;
    assert!(machine.runs("made").await > made);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_of_three_masters_keeps_its_own_backups_and_all_come_to_rest() {
    let mut machine = Machine::new("n1");
    machine.start(&format!("up --masters=3 --nodes=0 {OFTEN} --backup-keep=1")).await;
    let masters = ["m1", "m2", "m3"];
    for master in masters {
        machine.until_state(master, |state| state == "ok").await;
    }
    machine.change("seen-by-all").await;
    eventually("each has one backup in the folder that they share", || async {
        let backups = machine.backups("");
        let count = |master: &str| backups.iter().filter(|(_, path)| path.contains(&format!("Z_{master}_"))).count();
        (masters.map(count) == [1; 3]).then_some(())
    })
    .await;
    machine.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_claim_of_another_node_is_backed_up_and_comes_back() {
    let (mut master, mut node) = (Machine::new("m1"), Machine::new("w1"));
    let client = master.start(&format!("master --init {OFTEN} --backup-keep=1 --backup-claims")).await;
    let token = eventually("a token is created", || async { master.run("token create").ok() }).await;
    node.spawn(&format!("node --join={} --token={token}", master.settings.local().local_server()));
    let folder = claim(&master, &client, &node).await;
    let rows = || fs::read_to_string(folder.join("rows")).unwrap();
    fs::write(folder.join("rows"), "saved").unwrap();
    fs::File::create(folder.join("sparse")).unwrap().set_len(1 << 40).unwrap();
    master.until_run("made").await;

    fs::rename(&folder, node.path("lost")).unwrap();
    master.until_state("m1", |state| state.contains("missing 1 of 1 claims; default/db")).await;
    master.until_run("failed").await;
    let (_, complete) = master.backups("").remove(0);
    let kept = master.path("kept").display().to_string();
    fs::rename(complete, &kept).unwrap();
    let restore = format!("restore --from={kept} --claims");
    master.refuses(&format!("{restore}=default/other"), "no claim default/other");
    damage(&kept, "claim-1.tar");
    master.refuses(&format!("{restore}=all"), "claim-1.tar is damaged");
    damage(&kept, "claim-1.tar");

    // With the right checksum, but without the header of its folder.
    let whole = fs::read(Path::new(&kept).join("claim-1.tar")).unwrap();
    let trial = format!("restore --from={kept} --dry-run --backup-free-percent=0");
    replace(&kept, "claim-1.tar", &whole[512..]);
    master.refuses(&trial, "the claim default/db cannot be restored from claim-1.tar");
    master.refuses(&format!("{restore}=all"), "must come after its parent");
    replace(&kept, "claim-1.tar", &whole);
    assert!(master.run(&trial).unwrap().contains("the data of 1 claims"));
    assert!(!folder.exists());
    assert!(master.run(&format!("{restore}=all")).unwrap().contains("default/db: restored on node w1"));
    assert_eq!(rows(), "saved");

    fs::write(folder.join("rows"), "newer").unwrap();
    master.refuses(&format!("{restore}=default/db"), "--overwrite");
    let overwrite = format!("{restore}=default/db --overwrite");
    master.refuses(&overwrite, "pod default/db is using the volume");
    assert_eq!(rows(), "newer");
    master.stay("delete pod db");
    eventually("the node sees no pod", || async { master.run(&overwrite).ok() }).await;
    assert_eq!(rows(), "saved");
    assert_eq!(fs::read_dir(folder.parent().unwrap()).unwrap().count(), 1, "the old files are deleted");
    assert_eq!(fs::metadata(folder.join("sparse")).unwrap().len(), 1 << 40);

    // As after a crash in a restore, on a disk that is at its eviction threshold.
    node.stop();
    let staging = folder.with_file_name(".importing");
    fs::create_dir_all(staging.join("data")).unwrap();
    fs::write(folder.join("rows"), "newer").unwrap();
    node.spawn("node --eviction-hard=nodefs.available<1Pi");
    eventually("the unfinished restore is removed", || async { (!staging.exists()).then_some(()) }).await;
    eventually("the node has no room", || async {
        master.run(&overwrite).unwrap_err().contains("--eviction-hard").then_some(())
    })
    .await;
    assert!(rows() == "newer" && !staging.exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_machine_is_restored_from_s3_with_the_right_key_only() {
    let Some(mut s3) = S3Server::start().await else { return skips::skip("s3", "SeaweedFS (weed) is not installed") };
    let (mut old, mut new) = (Machine::new("m1"), Machine::new("m1"));
    let profile = format!("[default]\naws_access_key_id = {ID}\naws_secret_access_key = {SECRET}\n");
    let server =
        format!("--s3-retry-timeout=3s --s3-endpoint={} --s3-ca-file={}", s3.endpoint(), s3.ca_file().display());
    let (credentials, key) = (old.file("credentials", &profile), old.file("key", KEY));
    let access = format!("{server} --s3-credentials-file={credentials} --backup-key-file={key}");
    let client = old.start(&format!("up {OFTEN} --backup-keep=1 --backup-s3=s3://backups/prod {access}")).await;

    // More than one part.
    let mut rows = vec![0; 9 << 20];
    fs::File::open("/dev/urandom").unwrap().read_exact(&mut rows).unwrap();
    let folder = claim(&old, &client, &old).await;
    fs::write(folder.join("rows"), &rows).unwrap();
    old.change("early").await;
    let made =
        old.run(&format!("backup --backup-claims --backup-free-percent=0 --to=s3://backups/prod {access}")).unwrap();
    let manual = made.split(": ").next().unwrap();
    // The next backup may be of the same second.
    old.change("next").await;
    old.change("late").await;
    old.stop();

    let variables = [("AWS_ACCESS_KEY_ID", ID), ("AWS_SECRET_ACCESS_KEY", SECRET), ("FORESTAY_BACKUP_KEY", KEY)];
    new.variables = variables.map(|(name, value)| (name, value.to_owned())).into();
    let backups = new.backups(&format!("--from=s3://backups/prod {server}"));
    assert_eq!(backups[0].1, manual, "retention deletes older scheduled ones, and nothing else");
    assert!(s3.get("/prod/not-a-backup").is_some());
    let object = s3.get(backups[1].1.strip_prefix("s3://backups").unwrap()).unwrap();
    assert!(!String::from_utf8_lossy(&object).contains("PRIVATE KEY"));

    let restore = format!("restore --from=s3://backups/prod --to-time=now {server}");
    new.refuses(&format!("{restore} --backup-key-file={}", new.file("key", &KEY.replace('M', "N"))), "wrong key");
    let wrong = new.file("credentials", &profile.replace(SECRET, "wrong"));
    new.refuses(&format!("{restore} --s3-credentials-file={wrong}"), "403 SignatureDoesNotMatch");
    new.refuses(&format!("backups --from=s3://backups --s3-endpoint={}", s3.endpoint()), "--s3-ca-file");
    s3.put("/renamed/2020-01-01T000000Z_m1_c_s", &object).unwrap();
    new.refuses(&restore.replace("/prod", "/renamed"), "name does not match its backup");
    s3.put("/prod/2090-01-01T000000Z_m1_forged_s", &object).unwrap();
    s3.put("/rotten", &damaged(object)).unwrap();
    new.refuses(&format!("restore --from=s3://backups/rotten {server}"), "damaged");

    new.run(&restore).unwrap();
    let client = new.start(&format!("up {OFTEN} --backup-s3=s3://backups/prod {access}")).await;
    assert!(has_map(&client, "late").await);
    let claims = format!("restore --claims=all --from={manual} {server}");
    eventually("the node takes the claim", || async { new.run(&claims).inspect_err(|it| eprint!("{it}")).ok() }).await;
    let folder = new.settings.directories().kubelet().join("volumes").join(folder.file_name().unwrap());
    assert!(fs::read(folder.join("rows")).unwrap() == rows);

    let away = format!("cannot reach S3 at {}", s3.endpoint());
    s3.stop();
    let mut empty = Machine::new("m1");
    empty.variables = new.variables.clone();
    empty.refuses(&restore, &away);
    new.until_state("m1", |state| state.contains(&away)).await;
    assert!(!new.backups("").is_empty(), "the folder gets its backups all the same");
    let record = client.get::<ConfigMap>("kube-system", "last-backup").await.unwrap();
    let said = format!("{:?} {}", record.data, fs::read_to_string(new.path("log")).unwrap());
    assert!(![SECRET, KEY, "X-Amz"].iter().any(|secret| said.contains(secret)), "{said}");
}
