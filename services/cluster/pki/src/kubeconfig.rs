//! Writes the administrator's kubeconfig, for `kubectl` and `stay`.

use api_client::MASTERS_EXTENSION;
use base64::{Engine, engine::general_purpose::STANDARD};
use process_runtime::tls::Identity;

/// Renders a kubeconfig for one cluster and one user.
///
/// `kubectl` knows a single server. `masters` is the complete list, for clients with failover of their own. It is in
/// an extension, which other clients ignore.
pub fn render(server: &str, masters: &[String], ca_pem: &str, user: &Identity) -> String {
    let encode = |pem: &str| STANDARD.encode(pem);
    let mut extension = String::new();
    if !masters.is_empty() {
        let servers: String = masters.iter().map(|master| format!("        - {master}\n")).collect();
        extension =
            format!("    extensions:\n    - name: {MASTERS_EXTENSION}\n      extension:\n        servers:\n{servers}");
    }
    format!(
        "apiVersion: v1
kind: Config
clusters:
- name: forestay
  cluster:
    server: {server}
{extension}    certificate-authority-data: {}
users:
- name: kubernetes-admin
  user:
    client-certificate-data: {}
    client-key-data: {}
contexts:
- name: kubernetes-admin@forestay
  context:
    cluster: forestay
    user: kubernetes-admin
current-context: kubernetes-admin@forestay
",
        encode(ca_pem),
        encode(&user.cert_pem),
        encode(&user.key_pem),
    )
}
