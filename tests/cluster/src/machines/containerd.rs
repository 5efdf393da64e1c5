//! containerd on a machine of a testbed, with CNI's bridge and the image `web:1`, which is busybox.

use std::{future::ready, path::Path};

use super::Testbed;
use crate::eventually;

const SETUP: &str = include_str!("containerd.sh");

/// Returns the folder with containerd's configuration and `image.tar`.
pub fn prepare(testbed: &Testbed, name: &str) -> String {
    let folder = testbed.folder().join(format!("{name}-containerd")).display().to_string();
    let machine = testbed.machine(name);
    let subnet = format!("10.244.{}.0/24", machine.address.octets()[3]);
    machine.run("sh", &["-c", SETUP, "sh", &folder, &subnet]);
    folder
}

/// Pods of other machines are not reached. Returns the folder of [`prepare`].
pub async fn start(testbed: &mut Testbed, name: &str) -> String {
    let folder = prepare(testbed, name);
    let machine = testbed.machine_mut(name);
    machine.start("containerd", &["--config", &format!("{folder}/containerd.toml")]);
    let archive = format!("{folder}/image.tar");
    eventually("containerd takes the image", || {
        let imported = machine.command(Path::new("ctr"), &["-n", "k8s.io", "image", "import", &archive]).output();
        ready(imported.unwrap().status.success().then_some(()))
    })
    .await;
    folder
}
