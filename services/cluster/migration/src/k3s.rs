//! Where a server of k3s keeps what kubeadm has in its pki folder and its static pods.

use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use apiserver_storage::EncryptedStore;
use forestay_data_dir::{
    store::InProcessStore,
    temporary_store::{Pages, TemporaryStore},
};
use objects::{
    k3s::{NODE_ARGS, Server},
    label,
};
use proto::{Kind, envelope, k8s::core::v1::Node};
use tracing::warn;

use crate::installation::{Flags, KeyFiles};

pub const KEY_FILES: KeyFiles = KeyFiles {
    authority: "server-ca",
    client_authority: Some("client-ca"),
    front_proxy: "request-header-ca",
    signing_key: "service.key",
    verifying_keys: "service.key",
    api_certificate: "serving-kube-apiserver.crt",
};

/// Beginnings of the keys that k3s and kine keep for themselves. `/bootstrap/` has a copy of the authorities.
pub const RECORDS: [&str; 4] = ["/bootstrap/", "/registry/health", "compact_rev_key_apiserver", "k3s/"];

/// The embedded etcd's data directory, or else the SQLite database.
pub fn datastore(server: &Path) -> PathBuf {
    let etcd = server.join("db/etcd");
    if etcd.join("member").exists() { etcd } else { server.join("db/state.db") }
}

/// The flags that k3s gave to Kubernetes. It publishes its own, with those of its configuration files, at each Node.
pub async fn flags(
    server: &Path,
    source: &TemporaryStore,
    cipher: &EncryptedStore,
    node_name: &str,
    domain: &str,
) -> Result<Flags> {
    let (store, mut found) = (InProcessStore(source.member.clone()), None);
    let mut pages = Pages::below(&store, "/registry/minions/");
    while let Some(page) = pages.next().await? {
        for stored in page {
            let plain = cipher.decrypt_foreign("", "nodes", &stored).await.map_err(|why| anyhow!(why))?;
            // The conversion names a Node that is damaged.
            let Some(node) = envelope::unwrap(&plain).ok().and_then(|(_, raw)| Node::decode_bytes(raw).ok()) else {
                continue;
            };
            let is_own = node.meta().name == node_name;
            // A kubelet may write the annotation, but not this label.
            let is_server = node.meta().labels.contains_key(label::CONTROL_PLANE_ROLE);
            if let Some(server) =
                node.meta().annotations.get(NODE_ARGS).filter(|_| is_server).and_then(|text| Server::parse(text))
            {
                found = found.filter(|_| !is_own).or(Some((server, is_own)));
            }
        }
    }
    let mut flags = if let Some((server, is_own)) = found {
        let mut flags = server.kubernetes_flags(domain);
        flags.retain(|flag| is_own || !flag.starts_with("--advertise-address="));
        flags
    } else {
        warn!(
            "no Node records the k3s server flags (as happens with --disable-agent); falling back to this command's --pod-cidr and --service-cidr"
        );
        let mut flags = Server::default().kubernetes_flags(domain);
        flags.retain(|flag| !flag.starts_with("--cluster-cidr=") && !flag.starts_with("--service-cluster-ip-range="));
        flags
    };
    let encryption = server.join("cred/encryption-config.json");
    flags.extend(encryption.exists().then(|| format!("--encryption-provider-config={}", encryption.display())));
    Ok(Flags(flags))
}
