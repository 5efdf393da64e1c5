//! [`Config`]: the API servers' addresses, their certificate authority and the client's certificate.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use http::HeaderMap;
use process_runtime::tls::{Identity, RequestCredentials};
use serde_json::Value;
use tonic::transport::Channel;

use crate::{
    Error,
    credentials::{Credentials, Token},
    error::failure,
    kubeconfig::{Kubeconfig, Overrides},
};

/// Addresses and credentials for the API.
#[derive(Clone, Debug, Default)]
pub struct Config {
    /// API servers of one cluster, such as "https://127.0.0.1:6443". Any of them is used.
    pub servers: Vec<String>,
    /// The CA certificate that the servers' certificates are verified with.
    pub ca_pem: String,
    /// The client certificate; without one, requests are anonymous.
    pub identity: Option<process_runtime::tls::Identity>,
    /// The namespace of the kubeconfig's context; empty if it has none.
    pub namespace: String,
}

/// Where pods have the token of their service account, the cluster's CA and their namespace.
const ACCOUNT_FILES: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// The extension of a kubeconfig's cluster that lists all its servers. The format itself allows only one.
pub const MASTERS_EXTENSION: &str = "forestay.dev/masters";

/// All servers of a kubeconfig's cluster: the one in the standard field, then those of the extension.
pub fn servers_of(cluster: &Value) -> Vec<String> {
    let mut servers: Vec<String> = cluster["server"].as_str().map(str::to_owned).into_iter().collect();
    let extensions = cluster["extensions"].as_array().map(Vec::as_slice).unwrap_or_default();
    let listed = extensions
        .iter()
        .filter(|entry| entry["name"] == MASTERS_EXTENSION)
        .filter_map(|entry| entry["extension"]["servers"].as_array())
        .flatten()
        .filter_map(Value::as_str);
    for server in listed {
        if !servers.iter().any(|known| known == server) {
            servers.push(server.to_owned());
        }
    }
    servers
}

/// A kubeconfig cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read kubeconfig {path}: {reason}")]
    Read { path: PathBuf, reason: String },
    #[error("{0}")]
    Syntax(#[from] objects::yaml::Error),
    #[error("kubeconfig {path}: {problem}")]
    Content { path: PathBuf, problem: String },
}

/// The files of a pod's service account cannot be used.
fn of_pod(problem: String) -> ConfigError {
    ConfigError::Content { path: ACCOUNT_FILES.into(), problem }
}

impl Config {
    /// A channel to the API servers, also for their other gRPC services. It connects when it is first used.
    ///
    /// # Errors
    /// An address or a certificate is invalid.
    pub fn channel(&self) -> Result<Channel, Error> {
        let has_path = |server: &&String| server.parse::<http::Uri>().is_ok_and(|uri| uri.path().len() > 1);
        if let Some(server) = self.servers.iter().find(has_path) {
            let message = format!(
                "the server URL {server} includes a path, which gRPC does not support: use the API server's own URL"
            );
            return Err(Error::from_status(failure(400, "BadRequest", message)));
        }
        let tls = process_runtime::tls::ClientTls { ca_pem: self.ca_pem.clone(), identity: self.identity.clone() };
        process_runtime::tls::channel(&self.servers, &tls).map_err(|error| {
            Error::from_status(failure(400, "BadRequest", format!("cannot configure the client: {error}")))
        })
    }

    /// Reads the current context of a kubeconfig.
    ///
    /// # Errors
    /// Names the file and what it lacks.
    pub fn from_kubeconfig(path: impl AsRef<Path>) -> Result<Self, ConfigError> {
        Self::from_kubeconfig_context(path, None)
    }

    /// The API of the cluster in which this program runs as a pod, with the token of its service account.
    ///
    /// # Errors
    /// The program runs in no pod, or its service account mounts no token.
    pub fn in_cluster() -> Result<Self, ConfigError> {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let (Some(host), Some(port)) = (variable("KUBERNETES_SERVICE_HOST"), variable("KUBERNETES_SERVICE_PORT"))
        else {
            let problem =
                "KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set: this process is not running in a pod";
            return Err(of_pod(problem.to_owned()));
        };
        let port = port.parse().map_err(|_| of_pod(format!("KUBERNETES_SERVICE_PORT {port:?} is not a valid port")))?;
        Self::of_account(Path::new(ACCOUNT_FILES), &host, port)
    }

    fn of_account(folder: &Path, host: &str, port: u16) -> Result<Self, ConfigError> {
        let read = |name: &str| {
            let path = folder.join(name);
            let text = std::fs::read_to_string(&path);
            text.map_err(|error| of_pod(format!("cannot read {}: {error}", path.display())))
        };
        read("token")?;
        let token = Some(Arc::new(Token::of_file(folder.join("token"))));
        let credentials = RequestCredentials::new(Credentials { token, impersonation: HeaderMap::new() });
        Ok(Self {
            servers: vec![format!("https://{}", process_runtime::tls::authority(host, port))],
            ca_pem: read("ca.crt")?,
            identity: Some(Identity::from_credentials(credentials)),
            namespace: read("namespace").unwrap_or_default().trim().to_owned(),
        })
    }

    /// Reads a context of a kubeconfig, by default the current one.
    ///
    /// # Errors
    /// Names the file and what it lacks.
    pub fn from_kubeconfig_context(path: impl AsRef<Path>, context: Option<&str>) -> Result<Self, ConfigError> {
        let context = context.map(str::to_owned);
        Kubeconfig::read(&[path])?.config(&Overrides { context, ..Overrides::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KUBECONFIG: &str = "
apiVersion: v1
kind: Config
current-context: here
clusters:
- name: forestay
  cluster: {server: 'https://127.0.0.1:6443', certificate-authority: ca.crt}
contexts:
- name: here
  context: {cluster: forestay, user: admin, namespace: web}
- name: lost
  context: {cluster: nowhere}
users:
- name: admin
  user: {client-certificate-data: Y2VydA==, client-key-data: a2V5}
";

    fn written() -> (tempfile::TempDir, PathBuf) {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("ca.crt"), "authority").unwrap();
        let path = folder.path().join("config");
        std::fs::write(&path, KUBECONFIG).unwrap();
        (folder, path)
    }

    #[test]
    fn a_kubeconfig_says_where_whom_and_who() {
        let (_folder, path) = written();
        let config = Config::from_kubeconfig(&path).unwrap();
        assert_eq!(config.servers, ["https://127.0.0.1:6443"]);
        assert_eq!((config.ca_pem.as_str(), config.namespace.as_str()), ("authority", "web"));
        let identity = config.identity.unwrap();
        assert_eq!((identity.cert_pem.as_str(), identity.key_pem.as_str()), ("cert", "key"));
    }

    #[test]
    fn a_kubeconfig_may_list_more_servers_than_others_read() {
        let cluster = serde_json::json!({
            "server": "https://127.0.0.1:6444",
            "extensions": [
                {"name": "other", "extension": {"servers": ["https://x:1"]}},
                {"name": MASTERS_EXTENSION, "extension": {"servers": ["https://m1:6443", "https://127.0.0.1:6444"]}},
            ],
        });
        assert_eq!(servers_of(&cluster), ["https://127.0.0.1:6444", "https://m1:6443"]);
        assert!(servers_of(&Value::Null).is_empty());
    }

    #[test]
    fn the_path_of_a_server_is_not_dropped() {
        let config = Config { servers: vec!["https://m1:443/clusters/a".into()], ..Config::default() };
        assert!(config.channel().unwrap_err().to_string().contains("includes a path"));
    }

    #[test]
    fn a_pod_finds_the_api_with_its_account() {
        let folder = tempfile::tempdir().unwrap();
        let missing = Config::of_account(folder.path(), "10.96.0.1", 443).unwrap_err().to_string();
        assert!(missing.contains("token"), "{missing}");
        for (name, text) in [("token", "abc"), ("ca.crt", "CA"), ("namespace", "shop\n")] {
            std::fs::write(folder.path().join(name), text).unwrap();
        }
        let config = Config::of_account(folder.path(), "fd00::1", 443).unwrap();
        assert_eq!(config.servers, ["https://[fd00::1]:443"]);
        assert_eq!((config.ca_pem.as_str(), config.namespace.as_str()), ("CA", "shop"));
        assert!(config.identity.is_some());
    }

    #[test]
    fn a_broken_kubeconfig_is_refused_by_what_it_lacks() {
        let (_folder, path) = written();
        let error = Config::from_kubeconfig_context(&path, Some("lost")).unwrap_err().to_string();
        assert!(error.ends_with("there is no cluster named \"nowhere\""), "{error}");
        let error = Config::from_kubeconfig_context(&path, Some("none")).unwrap_err().to_string();
        assert!(error.ends_with("there is no context named \"none\""), "{error}");
    }
}
