//! containerd on a machine of a testbed, with CNI's bridge and the image `web:1`, which is busybox.

use std::{future::ready, path::Path};

use super::Testbed;
use crate::eventually;

const SETUP: &str = include_str!("containerd.sh");

/// Pods of other machines are not reached.
pub async fn start(testbed: &mut Testbed, name: &str) {
    let folder = testbed.folder().join(format!("{name}-containerd")).display().to_string();
    let machine = testbed.machine_mut(name);
    let subnet = format!("10.244.{}.0/24", machine.address.octets()[3]);
    machine.run("sh", &["-c", SETUP, "sh", &folder, &subnet]);
    machine.start("containerd", &["--config", &format!("{folder}/containerd.toml")]);
    let archive = format!("{folder}/image.tar");
    eventually("containerd takes the image", || {
        let imported = machine.command(Path::new("ctr"), &["-n", "k8s.io", "image", "import", &archive]).output();
        ready(imported.unwrap().status.success().then_some(()))
    })
    .await;
}
