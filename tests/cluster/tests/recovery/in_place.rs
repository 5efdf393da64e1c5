//! Restore, reset and join in a data directory that has data, and what an interruption leaves there.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Stdio,
};

use proto::k8s::core::v1::{ConfigMap, Secret};
use tests::{
    cluster::{FAKE_NODE, Process, admin_client, arguments, settings_on, spaced_free_ports},
    eventually,
    load::config_map,
    masters::Master,
};

use super::{assert_has_all, join_flags, refused, until_node_follows};

/// The `--from` flag for the backup that a command has reported.
pub fn saved_backup(output: &str) -> String {
    let (_, rest) = output.split_once("as a backup: ").unwrap_or_else(|| panic!("no backup in: {output}"));
    format!("--from={}", rest.lines().next().unwrap())
}

/// Returns a stopped master, and the `--from` flag of a backup that has the ConfigMap `early` but not `late`.
async fn backed_up_master(directory: &Path, flags: &[&str]) -> (Master, String) {
    let mut master = Master::create_cluster(directory, "a", flags).await;
    let (client, backup) = (admin_client(&master.settings).await, directory.join("backup"));
    client.create(&config_map("early")).await.unwrap();
    master.run(&["backup", &format!("--to={}", backup.display())]);
    client.create(&config_map("late")).await.unwrap();
    master.process.kill();
    (master, format!("--from={}", backup.display()))
}

fn start(master: &mut Master, words: &[&str]) {
    let flags = [&FAKE_NODE, &words[1..]].concat();
    master.process = Process::forestay(&arguments(words[0], &master.settings, &flags), &master.log);
}

async fn assert_start_fails(master: &mut Master, words: &[&str], reason: &str) {
    fs::write(&master.log, "").unwrap();
    start(master, words);
    let id = master.process.id();
    eventually(&format!("{words:?} exits"), || async { (!tests::masters::is_alive(id)).then_some(()) }).await;
    assert!(master.log_text().contains(reason), "{words:?}: {}", master.log_text());
}

/// Returns the path of a file in a new volume.
fn create_volume(data_dir: &Path) -> PathBuf {
    let file = data_dir.join("kubelet/volumes/pvc-1/rows");
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(&file, "rows").unwrap();
    file
}

/// Kills a command once the data directory has gone through `changes`: `+NAME` exists, `-NAME` does not. On a busy machine
/// the command may get further, or finish.
fn kill_after(master: &Master, words: &[&str], changes: &[&str]) {
    let mut child = master.command(words).stdout(Stdio::null()).spawn().unwrap();
    for change in changes {
        let path = master.settings.data_dir.join(&change[1..]);
        while path.exists() != change.starts_with('+') && child.try_wait().unwrap().is_none() {
            std::thread::yield_now();
        }
    }
    child.kill().unwrap();
    assert!(matches!(child.wait().unwrap().code(), None | Some(0)), "{words:?} failed before {changes:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_in_place_keeps_volumes_ranges_and_the_replaced_state() {
    let directory = tempfile::tempdir().unwrap();
    let fixed = ["--service-cidr=10.50.0.0/16", "--pod-cidr=10.60.0.0/16", "--cluster-domain=corp.test"];
    let (mut master, from) = backed_up_master(directory.path(), &fixed).await;
    let (volume, directories) = (create_volume(&master.settings.data_dir), master.settings.directories());
    assert!(refused(&master, &["restore", &from]).contains("--replace"));
    let replaced = saved_backup(&master.run(&["restore", &from, "--replace"]));
    assert!(!master.run(&["backups"]).contains("replaced"));

    assert_start_fails(&mut master, &["up", "--cluster-domain=other.test"], "conflicts with the restored").await;
    start(&mut master, &["up"]);
    assert_has_all(&master.settings, &["early".to_owned()]).await;
    assert!(admin_client(&master.settings).await.get::<ConfigMap>("default", "late").await.is_err());
    assert!(fs::read_to_string(directories.cluster_flags()).unwrap().starts_with(&fixed.join("\n")));
    assert!(refused(&master, &["restore", &replaced, "--replace"]).contains("in use"));
    master.process.kill();

    fs::write(directories.store().join("IDENTITY"), "damaged").unwrap();
    let output = master.run(&["restore", &replaced, "--replace"]);
    let moved = Path::new(output.split_once("keys unchanged: ").unwrap().1.lines().next().unwrap());
    assert!(moved.join("store/IDENTITY").exists() && moved.join("pki/ca.key").exists());
    start(&mut master, &["up"]);
    assert_has_all(&master.settings, &["late".to_owned()]).await;
    assert!(volume.exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_restore_or_reset_never_starts_an_empty_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let (mut master, from) = backed_up_master(directory.path(), &[]).await;
    let (restore, data_dir) = (["restore", &from, "--replace"], master.settings.data_dir.clone());
    let steps = ["+swap-replace", "-store", "-cluster-flags", "+cluster-flags", "+pki/ca.crt", "+store"];
    for count in 1..=steps.len() {
        kill_after(&master, &restore, &steps[..count]);
        if !data_dir.join("store").exists() {
            master.run(&["restore", &from]);
        }
    }
    kill_after(&master, &restore, &["-store"]);
    master.run(&["recover"]);
    kill_after(&master, &restore, &["-store"]);
    saved_backup(&master.run(&["reset", "--master-only"]));
    master.run(&["restore", &from]);
    for words in [&["up"][..], &["master", "--init"]] {
        kill_after(&master, &restore, &["-store"]);
        start(&mut master, words);
        // Until then, the replaced master's certificates may still exist.
        eventually("the start completes the swap", || async { data_dir.join("store").exists().then_some(()) }).await;
        assert_has_all(&master.settings, &["early".to_owned()]).await;
        // Fails in the second round if the old store is back.
        admin_client(&master.settings).await.create(&config_map("late")).await.unwrap();
        master.process.kill();
    }

    // The marker of earlier builds.
    fs::write(data_dir.join("unfinished-restore"), "").unwrap();
    for words in [&["up"][..], &["up", "--masters=3"], &["master", "--init"], &["raft-store"], &["recover"]] {
        assert_start_fails(&mut master, words, "`forestay restore` did not finish").await;
    }
    master.run(&["restore", &from]);

    // What an interrupted restore of version 0.3 leaves.
    fs::remove_dir_all(data_dir.join("store")).unwrap();
    fs::remove_file(data_dir.join("known-stores")).unwrap();
    assert_start_fails(&mut master, &["up"], "forestay restore").await;

    for reset in [&["reset", "--master-only"][..], &["reset"]] {
        master.run(&["restore", &from]);
        kill_after(&master, reset, &["-store"]);
        if data_dir.join("pki").exists() {
            assert_start_fails(&mut master, &["up"], &format!("`forestay {}` did not finish", reset.join(" "))).await;
        }
        master.run(reset);
    }
    start(&mut master, &["up"]);
    assert_has_all(&master.settings, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_join_can_only_be_continued() {
    let directory = tempfile::tempdir().unwrap();
    let first = Master::create_cluster(directory.path(), "a", &[]).await;
    let [join, token] = join_flags(&first, "master").await;
    // The name is taken, so the join fails after it has received the CAs.
    let mut second = Master::start(&directory.path().join("second"), "a", &[&join, &token]);
    let directories = second.settings.directories();
    eventually("the CAs arrive", || async { directories.known_masters().exists().then_some(()) }).await;
    second.process.kill();
    second.settings.node_name = Some("b".to_owned());
    for words in [&["up"][..], &["master", "--init"]] {
        assert_start_fails(&mut second, words, "`forestay master --join` did not finish").await;
    }
    start(&mut second, &["master", &join, &token]);
    eventually("the master serves", || async { directories.admin_kubeconfig().exists().then_some(()) }).await;
    assert!(!directories.root.join("unfinished-join").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reset_deletes_volumes_only_with_its_own_flag() {
    let directory = tempfile::tempdir().unwrap();
    let mut master = Master::create_cluster(directory.path(), "a", &["--node-grace-seconds=12"]).await;
    let (directories, [join, token]) = (master.settings.directories(), join_flags(&master, "node").await);
    let mut settings = settings_on(directory.path(), spaced_free_ports(), &FAKE_NODE);
    settings.data_dir = directories.node_beside_master().root;
    let flags = [&FAKE_NODE[..], &[&join, &token]].concat();
    let mut node = Process::forestay(&arguments("node", &settings, &flags), &directory.path().join("node.log"));
    until_node_follows(&master).await;
    let volumes = [&directories.root, &settings.data_dir, &directories.node("a-2").root].map(|it| create_volume(it));

    master.process.kill();
    assert!(refused(&master, &["reset"]).contains("--master-only"));
    saved_backup(&master.run(&["reset", "--master-only"]));
    assert!(!directories.store().exists() && !directories.pki().exists());
    assert!(node.is_running() && settings.directories().pki().exists());
    node.kill();

    let output = master.run(&["reset", "--force"]);
    for file in &volumes {
        assert!(file.exists() && output.contains(file.parent().unwrap().to_str().unwrap()), "{output}");
    }
    assert!(!settings.directories().pki().exists());
    fs::remove_dir_all(directories.root.join("backups")).unwrap();
    master.run(&["reset", "--delete-volumes"]);
    assert!(!directories.root.exists());

    fs::create_dir(&directories.root).unwrap();
    let other = tempfile::tempdir().unwrap();
    fs::write(other.path().join("file"), "").unwrap();
    std::os::unix::fs::symlink(other.path(), &settings.data_dir).unwrap();
    master.run(&["reset"]);
    assert!(other.path().join("file").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_names_missing_files_of_shared_settings() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("tokens");
    fs::write(&file, "a-long-enough-token,ann,1\n").unwrap();
    let flag = format!("--token-auth-file={}", file.display());
    let (master, from) = backed_up_master(directory.path(), &[&flag]).await;
    let restore = |mode| master.run(&["restore", &from, "--backup-free-percent=0", mode]);
    assert!(!restore("--dry-run").contains("Warning"));
    fs::remove_file(file).unwrap();
    assert!(restore("--dry-run").contains(&flag) && restore("--replace").contains(&flag));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_import_of_an_encrypted_export_can_be_repeated() {
    let directory = tempfile::tempdir().unwrap();
    let mut master = Master::create_cluster(directory.path(), "a", &[]).await;
    assert_eq!(master.stay(&["create", "secret", "generic", "db", "--from-literal=password=abc"]).1, Some(0));
    let export = directory.path().join("export");
    master.run(&["export", &format!("--to={}", export.display())]);
    master.process.kill();
    fs::copy(master.settings.directories().pki().join("apiserver.crt"), export.join("pki/apiserver.crt")).unwrap();
    for name in ["kube-apiserver.yaml", "kube-controller-manager.yaml"] {
        fs::write(export.join(name), "kind: Pod").unwrap();
    }
    let [from, pki, manifests, providers] =
        [("from", "etcd.db"), ("pki", "pki"), ("manifests", ""), ("encryption-provider-config", "encryption.yaml")]
            .map(|(flag, name)| format!("--{flag}={}", export.join(name).display()));
    let import = ["import", &from, &pki, &manifests, &providers];
    for step in ["+.importing", "+cluster-flags"] {
        master.run(&["reset"]);
        kill_after(&master, &import, &[step]);
        let directories = master.settings.directories();
        if !directories.store().exists() {
            if !directories.root.join("swap-import").exists() {
                assert_start_fails(&mut master, &["master", "--init"], "`forestay import` did not finish").await;
            }
            master.run(&import);
        }
    }
    start(&mut master, &["master", &providers]);
    let secret = admin_client(&master.settings).await.get::<Secret>("default", "db").await.unwrap();
    assert_eq!(&secret.data["password"][..], b"abc");
}
