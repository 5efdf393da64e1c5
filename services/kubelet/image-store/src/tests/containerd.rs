//! Performs the pulls of `tests/conformance/images/compare.py`, which compares the results with containerd's recorded answers.

use std::{
    io::{BufRead, BufReader, Write},
    path::PathBuf,
    process::{Command, Stdio},
};

use serde_json::{Value, json};

use super::is_root;
use crate::{Login, Name, Progress, Sources, Store};

async fn pull(request: &str) -> Value {
    let (directory, name, login): (PathBuf, String, Option<(String, String)>) = serde_json::from_str(request).unwrap();
    let (repository, tag_or_digest) = name.rsplit_once(':').unwrap();
    let login = login.map(|(username, password)| Login { username, password });
    // Skips the attempt with HTTPS, which loads the machine's CAs once more.
    let mirrors = vec![format!("{0}=http://{0}", name.split_once('/').unwrap().0).parse().unwrap()];
    let sources = Sources { mirrors, ..Sources::default() };
    let (store, progress) = (Store::open(&directory).unwrap(), Progress::default());
    if let Err(error) = store.pull(&sources, Name { repository, tag_or_digest }, login.as_ref(), &progress).await {
        return json!({"error": error.to_string()});
    }
    let image = store.image(&name).unwrap();
    json!({"layers": store.layer_folders(&image), "settings": image.settings})
}

#[test]
fn pulls_match_containerd() {
    if !is_root() {
        return;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let mut driver = Command::new("unshare")
        .args(["--mount", "python3", "-B", "../../../tests/conformance/images/compare.py", "pulls"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut replies = driver.stdin.take().unwrap();
    for request in BufReader::new(driver.stdout.take().unwrap()).lines() {
        writeln!(replies, "{}", runtime.block_on(pull(&request.unwrap()))).unwrap();
    }
    assert!(driver.wait().unwrap().success(), "the differences are printed above");
}
