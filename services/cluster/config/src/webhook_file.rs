//! Files that name a webhook of the API server, in kubeconfig format: its cluster is the webhook, its user the API server.

use std::path::Path;

use anyhow::{Context, Result};
use api_client::Config;
use apiserver::WebhookServer;

/// Reads the file that a flag names. Every master needs it.
///
/// # Errors
/// Names the flag, the file and what it lacks.
pub fn read(flag: &str, path: &Path) -> Result<WebhookServer> {
    let failed = || format!("cannot read {flag} {}, which every master needs", path.display());
    let Config { servers, ca_pem, identity, .. } = Config::from_kubeconfig(path).with_context(failed)?;
    let url = servers.into_iter().next().context("the file does not specify a server").with_context(failed)?;
    if identity.as_ref().is_some_and(|identity| identity.transport().is_some()) {
        tracing::warn!(flag, "proxy-url, tls-server-name and insecure-skip-tls-verify have no effect on webhooks");
    }
    Ok(WebhookServer { url, ca_pem, identity })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_webhook_has_the_path_of_its_url() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("webhook.yaml");
        let read = || read("--audit-webhook-config-file", &path).map_err(|error| format!("{error:#}"));
        assert!(read().unwrap_err().starts_with("cannot read --audit-webhook-config-file /"));
        let text = "
clusters: [{name: hook, cluster: {server: 'https://hook.example.com/a/b'}}]
users: [{name: apiserver, user: {token: abc}}]
contexts: [{name: hook, context: {cluster: hook, user: apiserver}}]
current-context: hook
";
        std::fs::write(&path, text).unwrap();
        let server = read().unwrap();
        assert_eq!((server.url.as_str(), server.identity.is_some()), ("https://hook.example.com:443/a/b", true));
    }
}
