//! kubeconfig files: merged as kubectl merges them, certificates inline or in files.

mod cluster;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use parking_lot::Mutex;
use process_runtime::tls::{Identity, RequestCredentials, Transport};
use serde_json::Value;

use crate::{
    Config, ConfigError,
    credentials::{Credentials, Impersonation, Token},
    exec_plugin::ExecPlugin,
    servers_of,
};

pub use cluster::TransportOverrides;

/// One or several merged kubeconfig files. Earlier files take precedence.
pub struct Kubeconfig {
    files: Vec<File>,
}

/// Values from command-line flags, which take precedence over the files.
#[derive(Clone, Debug, Default)]
pub struct Overrides {
    pub context: Option<String>,
    pub cluster: Option<String>,
    pub user: Option<String>,
    /// Addresses, separated by commas.
    pub server: Option<String>,
    /// Files in PEM.
    pub certificate_authority: Option<String>,
    pub client_certificate: Option<String>,
    pub client_key: Option<String>,
    /// A bearer token, in place of the user's other credentials.
    pub token: Option<String>,
    pub impersonation: Impersonation,
}

struct File {
    path: PathBuf,
    value: Value,
}

/// An entry of a file, and the folder in which its relative paths start.
#[derive(Clone, Copy)]
struct Entry<'a> {
    value: &'a Value,
    folder: &'a Path,
}

impl Kubeconfig {
    /// Reads all of the files.
    ///
    /// # Errors
    /// A file cannot be read, or is no valid YAML.
    pub fn read(paths: &[impl AsRef<Path>]) -> Result<Self, ConfigError> {
        let read = |path: &Path| {
            let text = user_files::text::read(path)
                .map_err(|error| ConfigError::Read { path: path.to_owned(), reason: error.to_string() })?;
            let document = user_files::documents::parse(&text, &path.display().to_string())?.into_iter().next();
            let value = document.map(|document| document.value).unwrap_or_default();
            Ok(File { path: path.to_owned(), value })
        };
        Ok(Self { files: paths.iter().map(|path| read(path.as_ref())).collect::<Result<_, ConfigError>>()? })
    }

    /// Each file, with what it holds; null if it is empty.
    pub fn documents(&self) -> impl Iterator<Item = (&Path, &Value)> {
        self.files.iter().map(|file| (file.path.as_path(), &file.value))
    }

    /// The name in the first file that sets one.
    pub fn current_context(&self) -> Option<&str> {
        self.files.iter().map(|file| text(&file.value, "current-context")).find(|name| !name.is_empty())
    }

    /// The entries of `contexts`, `clusters` or `users` by name, each with the file that has it first.
    pub fn entries(&self, list: &str) -> BTreeMap<&str, (&Path, &Value)> {
        let mut entries = BTreeMap::new();
        for (path, document) in self.documents() {
            for entry in document[list].as_array().into_iter().flatten() {
                entries.entry(text(entry, "name")).or_insert((path, entry));
            }
        }
        entries
    }

    /// The configuration for a context with these overrides.
    ///
    /// # Errors
    /// Names the file and what it lacks.
    pub fn config(&self, overrides: &Overrides) -> Result<Config, ConfigError> {
        self.config_with(overrides, &TransportOverrides::default())
    }

    /// As [`Self::config`], with overrides for the connection too.
    ///
    /// # Errors
    /// Names the file and what it lacks, or the setting that is not supported.
    pub fn config_with(&self, overrides: &Overrides, flags: &TransportOverrides) -> Result<Config, ConfigError> {
        let context = match overrides.context.as_deref().or_else(|| self.current_context()) {
            Some(name) => self.named("contexts", "context", name)?.value,
            None => &Value::Null,
        };
        let chosen = |given: &Option<String>, field: &str| {
            given.clone().or_else(|| Some(text(context, field).to_owned())).filter(|name| !name.is_empty())
        };
        let cluster = chosen(&overrides.cluster, "cluster").map(|name| self.named("clusters", "cluster", &name));
        let cluster = cluster.transpose()?;
        let user = chosen(&overrides.user, "user").map(|name| self.named("users", "user", &name)).transpose()?;
        let servers = match &overrides.server {
            Some(given) => given.split(',').map(|address| with_port(address.trim())).collect(),
            None => servers_of(cluster.map_or(&Value::Null, |cluster| cluster.value))
                .iter()
                .map(|address| with_port(address))
                .collect::<Vec<_>>(),
        };
        if servers.is_empty() {
            return Err(self.problem("no server is configured: choose a context whose cluster specifies one"));
        }
        let settings = cluster.map_or(&Value::Null, |cluster| cluster.value);
        let transport = cluster::transport(settings, overrides, flags).map_err(|problem| self.problem(&problem))?;
        let with_authority = cluster.filter(|_| !flags.insecure_skip_tls_verify);
        let ca_pem = self.pem(overrides.certificate_authority.as_deref(), with_authority, "certificate-authority")?;
        if transport.is_unverified && ca_pem.is_some() {
            return Err(
                self.problem("insecure-skip-tls-verify and certificate-authority are mutually exclusive: remove one")
            );
        }
        let ca_pem = ca_pem.unwrap_or_default();
        let for_plugin = cluster::for_plugin(settings, &servers[0], &ca_pem, &transport);
        let mut identity = self.identity(overrides, user, &for_plugin)?;
        if transport != Transport::default() {
            let client = identity.unwrap_or_else(|| Identity::new(String::new(), String::new()));
            identity = Some(client.with_transport(transport));
        }
        let namespace = text(context, "namespace").to_owned();
        Ok(Config { servers, ca_pem, identity, namespace })
    }

    /// The user's credentials: a certificate, a token, or what a plugin prints.
    fn identity(
        &self,
        overrides: &Overrides,
        user: Option<Entry<'_>>,
        cluster: &Value,
    ) -> Result<Option<Identity>, ConfigError> {
        let problem = |problem: String| self.problem(&problem);
        let impersonation = match user {
            Some(user) if overrides.impersonation.user.is_empty() => &impersonation_of(user.value),
            _ => &overrides.impersonation,
        };
        let mut headers = impersonation.headers().map_err(problem)?;
        if impersonation.user.is_empty() && !headers.is_empty() {
            return Err(self.problem("as-groups, as-uid and as-user-extra require `as`, the user to impersonate"));
        }
        let mut certificate = None;
        let token = match (&overrides.token, user) {
            (Some(token), _) => Some(Token::Text(token.clone())),
            (None, user) => {
                let cert_pem = self.pem(overrides.client_certificate.as_deref(), user, "client-certificate")?;
                let key_pem = self.pem(overrides.client_key.as_deref(), user, "client-key")?;
                certificate = match (cert_pem, key_pem) {
                    (Some(cert_pem), Some(key_pem)) => Some((cert_pem, key_pem)),
                    (None, None) => None,
                    _ => return Err(self.problem("the user has a client certificate or a key, but not both")),
                };
                let token = user.and_then(token_of);
                let entry = user.map_or(&Value::Null, |user| user.value);
                if let Some(name) = entry["auth-provider"]["name"].as_str() {
                    return Err(problem(format!(
                        "the auth-provider {name:?} is not supported: use a credential plugin (exec) such as kubelogin, or a token"
                    )));
                }
                let (username, password) = (text(entry, "username"), text(entry, "password"));
                if !username.is_empty() || !password.is_empty() {
                    if token.is_some() {
                        return Err(self.problem("the user has both a token and a username or password: remove one"));
                    }
                    headers.insert(http::header::AUTHORIZATION, cluster::basic(username, password));
                }
                token
            }
        };
        let exec = user.filter(|user| !user.value["exec"].is_null() && token.is_none() && certificate.is_none());
        let token = match exec {
            Some(user) => {
                let plugin = ExecPlugin::read(&user.value["exec"], cluster, user.folder).map_err(problem)?;
                let printed = plugin.run().map_err(problem)?;
                certificate.clone_from(&printed.certificate);
                let has_token = !printed.token.is_empty();
                has_token.then(|| Token::Plugin { plugin: Box::new(plugin), last: Box::new(Mutex::new(printed)) })
            }
            None => token,
        };
        let identity = certificate.map(|(cert_pem, key_pem)| Identity::new(cert_pem, key_pem));
        if token.is_none() && headers.is_empty() {
            return Ok(identity);
        }
        let credentials = RequestCredentials::new(Credentials { token: token.map(Arc::new), impersonation: headers });
        Ok(Some(match identity {
            Some(identity) => identity.with_credentials(credentials),
            None => Identity::from_credentials(credentials),
        }))
    }

    /// The entry of `clusters`, `users` or `contexts` with this name.
    fn named(&self, list: &str, field: &str, name: &str) -> Result<Entry<'_>, ConfigError> {
        let found = self
            .entries(list)
            .get(name)
            .map(|&(path, entry)| Entry { value: &entry[field], folder: path.parent().unwrap_or(Path::new("")) });
        found.ok_or_else(|| self.problem(&format!("there is no {field} named \"{name}\"")))
    }

    /// A certificate or key: from the file that is given, inline as base64 (`<field>-data`), or from the file that the
    /// entry names.
    fn pem(&self, given: Option<&str>, entry: Option<Entry<'_>>, field: &str) -> Result<Option<String>, ConfigError> {
        let read = |path: &Path| {
            std::fs::read_to_string(path)
                .map_err(|error| self.problem(&format!("cannot read {field} {}: {error}", path.display())))
        };
        if let Some(path) = given {
            return read(Path::new(path)).map(Some);
        }
        let Some(Entry { value, folder }) = entry else { return Ok(None) };
        let packed: String = text(value, &format!("{field}-data")).split_whitespace().collect();
        if !packed.is_empty() {
            let decoded = STANDARD.decode(packed).ok().and_then(|bytes| String::from_utf8(bytes).ok());
            return decoded.map(Some).ok_or_else(|| self.problem(&format!("{field}-data is not base64-encoded PEM")));
        }
        match text(value, field) {
            "" => Ok(None),
            path => read(&folder.join(path)).map(Some),
        }
    }

    fn problem(&self, problem: &str) -> ConfigError {
        let paths: Vec<String> = self.files.iter().map(|file| file.path.display().to_string()).collect();
        ConfigError::Content { path: paths.join(":").into(), problem: problem.to_owned() }
    }
}

/// The token in a user's entry, or in the file that it names.
fn token_of(user: Entry<'_>) -> Option<Token> {
    match (text(user.value, "tokenFile"), text(user.value, "token")) {
        ("", "") => None,
        ("", token) => Some(Token::Text(token.to_owned())),
        (path, _) => Some(Token::of_file(user.folder.join(path))),
    }
}

/// The user as whom the entry of another one acts.
fn impersonation_of(user: &Value) -> Impersonation {
    let texts = |value: &Value| -> Vec<String> {
        value.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
    };
    let extra = user["as-user-extra"].as_object().into_iter().flatten();
    Impersonation {
        user: text(user, "as").to_owned(),
        groups: texts(&user["as-groups"]),
        uid: text(user, "as-uid").to_owned(),
        extra: extra.flat_map(|(key, values)| texts(values).into_iter().map(|value| (key.clone(), value))).collect(),
    }
}

/// Adds the default port to an address without a port.
fn with_port(address: &str) -> String {
    let (scheme, rest) =
        address.trim_end_matches('/').split_once("://").unwrap_or(("https", address.trim_end_matches('/')));
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let has_port =
        host.rsplit_once(':').is_some_and(|(_, port)| !port.is_empty() && port.bytes().all(|b| b.is_ascii_digit()));
    let port = match scheme {
        _ if has_port => "",
        "http" => ":80",
        _ => ":443",
    };
    format!("{scheme}://{host}{port}{path}")
}

fn text<'value>(value: &'value Value, field: &str) -> &'value str {
    value[field].as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "
apiVersion: v1
kind: Config
current-context: home
clusters:
- name: c
  cluster: {server: 'https://10.0.0.1:6443', certificate-authority-data: Q0E=}
- name: d
  cluster: {server: 'https://d.example.com', certificate-authority: ca.pem}
contexts:
- name: home
  context: {cluster: c, user: u, namespace: web}
- name: away
  context: {cluster: d, user: u}
users:
- name: u
  user: {client-certificate-data: Q0VSVA==, client-key-data: S0VZ}
";

    fn kubeconfig() -> Kubeconfig {
        let value = objects::yaml::parse(TEXT, "x").unwrap().remove(0).value;
        let other =
            serde_json::json!({"current-context": "other", "clusters": [{"name": "e", "cluster": {"server": "e:1"}}]});
        let file = |path: &str, value| File { path: path.into(), value };
        Kubeconfig { files: vec![file("/nowhere/config", value), file("/else/config", other)] }
    }

    #[test]
    fn the_current_context_says_where_and_as_whom() {
        let config = kubeconfig().config(&Overrides::default()).unwrap();
        assert_eq!((config.servers, config.ca_pem.as_str()), (vec!["https://10.0.0.1:6443".to_owned()], "CA"));
        assert_eq!((config.identity.unwrap().key_pem.as_str(), config.namespace.as_str()), ("KEY", "web"));
    }

    #[test]
    fn overrides_stand_above_the_files() {
        let server = Some("https://a:1,b".to_owned());
        let config = kubeconfig().config(&Overrides { server, ..Default::default() }).unwrap();
        assert_eq!(config.servers, ["https://a:1", "https://b:443"]);
        let addresses = ["b/", "http://b", "https://[::1]/a/b", "https://b:1/a"].map(with_port);
        assert_eq!(addresses, ["https://b:443", "http://b:80", "https://[::1]:443/a/b", "https://b:1/a"]);
        // Entries of one file suit those of another.
        let cluster = Some("e".to_owned());
        let config = kubeconfig().config(&Overrides { cluster, ..Default::default() }).unwrap();
        assert_eq!((config.servers, config.identity.is_some()), (vec!["https://e:1".to_owned()], true));
    }

    #[test]
    fn a_user_may_have_a_token_a_plugin_or_another_user_to_act_as() {
        let user = |user: Value| {
            let value = serde_json::json!({
                "current-context": "c",
                "clusters": [{ "name": "c", "cluster": { "server": "c:1" } }],
                "contexts": [{ "name": "c", "context": { "cluster": "c", "user": "u" } }],
                "users": [{ "name": "u", "user": user }],
            });
            Kubeconfig { files: vec![File { path: "/nowhere/config".into(), value }] }
        };
        let identity = |kubeconfig: &Kubeconfig, overrides: &Overrides| kubeconfig.config(overrides).unwrap().identity;
        let none = Overrides::default();
        assert_eq!(identity(&user(Value::Null), &none), None);
        for entry in [
            serde_json::json!({ "token": "abc" }),
            serde_json::json!({ "tokenFile": "token" }),
            serde_json::json!({ "username": "ann", "password": "x" }),
            serde_json::json!({ "as": "jane", "as-groups": ["a"] }),
        ] {
            assert!(identity(&user(entry), &none).unwrap().cert_pem.is_empty());
        }
        for (entry, named) in [
            (serde_json::json!({ "auth-provider": { "name": "oidc" } }), "auth-provider \"oidc\""),
            (serde_json::json!({ "as-groups": ["a"] }), "as-groups"),
            (serde_json::json!({ "token": "a", "username": "b" }), "username"),
        ] {
            let problem = user(entry).config(&none).unwrap_err().to_string();
            assert!(problem.contains(named), "{problem}");
        }
        let printed = "{\"apiVersion\":\"client.authentication.k8s.io/v1\",\"status\":{\"clientCertificateData\":\"C\",\"clientKeyData\":\"K\"}}";
        let exec = serde_json::json!({ "exec": {
            "apiVersion": "client.authentication.k8s.io/v1", "command": "echo", "args": [printed], "interactiveMode": "Never",
        } });
        assert_eq!(identity(&user(exec.clone()), &none), Some(Identity::new("C".into(), "K".into())));
        // A token of the command line replaces all of that.
        let given = Overrides { token: Some("abc".into()), ..Overrides::default() };
        assert!(identity(&user(exec), &given).unwrap().cert_pem.is_empty());
        assert!(identity(&kubeconfig(), &given).unwrap().cert_pem.is_empty());
    }

    #[test]
    fn problems_name_the_files_and_what_they_lack() {
        let problem = |context: &str| {
            let context = Some(context.to_owned());
            kubeconfig().config(&Overrides { context, ..Default::default() }).unwrap_err().to_string()
        };
        let files = "kubeconfig /nowhere/config:/else/config";
        assert_eq!(problem("nope"), format!("{files}: there is no context named \"nope\""));
        // A file is looked for beside the kubeconfig that names it.
        let problem = problem("away");
        assert!(
            problem.starts_with(&format!("{files}: cannot read certificate-authority /nowhere/ca.pem: ")),
            "{problem}"
        );
    }
}
