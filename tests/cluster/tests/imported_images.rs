//! Imported images reach nodes that join later.

use std::{fs, path::Path, process::Command};

use tests::{
    cluster::{FAKE_NODE, Process, role_arguments, settings_on, spaced_free_ports},
    eventually,
    masters::Master,
};

fn join(master: &Master, directory: &Path, name: &str) -> Process {
    let mut settings = settings_on(&directory.join(name), spaced_free_ports(), &FAKE_NODE);
    settings.node_name = Some(name.to_owned());
    let [address, token] = master.join_flags("node");
    let arguments = role_arguments("node", &settings, &[&address, &token]);
    Process::forestay(&arguments, &directory.join(format!("{name}.log")))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imported_image_reaches_a_node_that_joins_later() {
    let directory = tempfile::tempdir().unwrap();
    let (path, archive) = (directory.path(), directory.path().join("image.tar"));
    // The fake runtime loads any archive as "loaded:1".
    fs::write(path.join("manifest.json"), r#"[{"RepoTags": ["loaded:1"]}]"#).unwrap();
    assert!(
        Command::new("tar").args(["cf", "image.tar", "manifest.json"]).current_dir(path).status().unwrap().success()
    );
    let master = Master::create_cluster(path, "a", &[]).await;
    let _first = join(&master, path, "w1");
    eventually("the image is imported", || async {
        (master.stay(&["image", "import", archive.to_str().unwrap()]).1 == Some(0)).then_some(())
    })
    .await;

    let _later = join(&master, path, "w2");
    eventually("the later node has the image", || async {
        master.stay(&["image", "list", "--node=w2"]).0.contains("loaded:1").then_some(())
    })
    .await;
}
