//! An image registry on every node, under the names that the specs use.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use tests::machines::Testbed;

/// Registries that the specs' images come from.
const HOSTS: [&str; 4] = ["registry.k8s.io", "gcr.io", "k8s.gcr.io", "quay.io"];

/// Starts them. All nodes share one folder of images. Docker accepts any certificate from a registry at a loopback
/// address. Port 80 stays free for the specs' pods with `hostNetwork`.
pub fn start(testbed: &mut Testbed, nodes: &[&str], folder: &Path) {
    fs::create_dir_all(folder).unwrap();
    let (certificate, key) = (testbed.folder().join("registry.crt"), testbed.folder().join("registry.key"));
    let signed = rcgen::generate_simple_self_signed(HOSTS.map(String::from)).unwrap();
    fs::write(&certificate, signed.cert.pem()).unwrap();
    fs::write(&key, signed.signing_key.serialize_pem()).unwrap();
    let config = testbed.folder().join("registry.yml");
    let text = format!(
        "version: 0.1\nlog: {{level: warn, accesslog: {{disabled: true}}}}\nstorage:\n  filesystem: {{rootdirectory: {}}}\n\
         http:\n  addr: \"127.0.0.1:443\"\n  tls: {{certificate: {}, key: {}}}\n",
        folder.display(),
        certificate.display(),
        key.display()
    );
    fs::write(&config, text).unwrap();
    let hosts = format!("127.0.0.1 localhost {}\n", HOSTS.join(" "));
    for node in nodes {
        let machine = testbed.machine_mut(node);
        fs::write(machine.path("/run/hosts"), &hosts).unwrap();
        machine.run("mount", &["--bind", "/run/hosts", "/etc/hosts"]);
        machine.start("docker-registry", &["serve", &config.display().to_string()]);
    }
}

/// Loads the archives on one node and pushes their images into the registry. The node has them then; the others pull
/// them.
pub fn fill(testbed: &Testbed, node: &str, archives: &[PathBuf]) {
    let machine = testbed.machine(node);
    let mut images = BTreeSet::new();
    for archive in archives {
        let output = machine.run("docker", &["load", "--quiet", "--input", &archive.display().to_string()]);
        images.extend(output.lines().filter_map(|line| line.strip_prefix("Loaded image: ")).map(str::to_owned));
    }
    for image in images.iter().filter(|image| HOSTS.iter().any(|host| image.starts_with(&format!("{host}/")))) {
        machine.run("docker", &["push", "--quiet", image]);
    }
    println!("{} images", images.len());
}
