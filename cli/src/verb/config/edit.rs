//! The `stay config` commands that modify clusters, users and single properties.

use std::{fs, path::Path};

use anyhow::{Context as _, Result, bail, ensure};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Map, Value, json};

use super::Files;
use crate::{flags::Connection, kubeconfig::SETTINGS};

const INSECURE: &str = "insecure-skip-tls-verify";
const BOOLEANS: [&str; 3] = [INSECURE, "disable-compression", "exec.provideClusterInfo"];
const STRUCTURED: [&str; 7] =
    ["extensions", "as-groups", "as-user-extra", "auth-provider", "exec", "exec.args", "exec.env"];
const EXEC_SETTINGS: &str =
    "exec.command exec.args exec.env exec.apiVersion exec.installHint exec.interactiveMode exec.provideClusterInfo";

/// Paths of settings with their new values. Null or an empty string removes a setting.
type Changes = Vec<(String, Value)>;

/// Create or modify a cluster using --server, --certificate-authority, --tls-server-name and --insecure-skip-tls-verify
#[derive(Debug, clap::Args)]
pub struct SetCluster {
    /// Name of the cluster
    name: String,
    /// Store the contents of the CA file instead of its path
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    embed_certs: bool,
    /// Proxy for requests to this cluster
    #[arg(long, value_name = "URL")]
    proxy_url: Option<String>,
}

/// Create or modify a user using --token, --client-certificate, --client-key or a credential plugin
#[derive(Debug, clap::Args)]
pub struct SetCredentials {
    /// Name of the user
    name: String,
    /// Store the contents of the certificate and key files instead of their paths
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    embed_certs: bool,
    /// Command of the credential plugin; resets its arguments
    #[arg(long, value_name = "COMMAND")]
    exec_command: Option<String>,
    /// API version of the plugin, such as client.authentication.k8s.io/v1
    #[arg(long, value_name = "VERSION")]
    exec_api_version: Option<String>,
    /// Argument for the plugin; can be repeated
    #[arg(long, value_name = "ARGUMENT", value_delimiter = ',', allow_hyphen_values = true)]
    exec_arg: Vec<String>,
    /// Environment variable for the plugin, or NAME- to remove one; can be repeated
    #[arg(long, value_name = "NAME=VALUE")]
    exec_env: Vec<String>,
    /// Whether the plugin uses standard input
    #[arg(long, value_name = "MODE", value_parser = ["Never", "IfAvailable", "Always"])]
    exec_interactive_mode: Option<String>,
    /// Pass the cluster's address and CA to the plugin
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    exec_provide_cluster_info: Option<bool>,
}

/// Set one property
#[derive(Debug, clap::Args)]
pub struct SetProperty {
    /// Path of the property, such as clusters.home.server
    property: String,
    /// New value; base64 for properties that end in -data
    value: String,
    /// Encode the value of a -data property as base64
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    set_raw_bytes: bool,
}

impl SetCluster {
    pub(super) fn run(self, files: &Files, connection: &Connection, insecure: Option<bool>) -> Result<String> {
        let ca = connection.certificate_authority.as_deref();
        let has_ca = ca.is_some_and(|path| !path.is_empty());
        ensure!(has_ca || !self.embed_certs, "--embed-certs requires --certificate-authority");
        ensure!(!has_ca || insecure != Some(true), "pass either --certificate-authority or --{INSECURE}, not both");
        let mut changes = Changes::new();
        if connection.server.is_some() {
            // The name and the other masters belong to the previous server.
            let mut extensions = items(files, "clusters", &self.name, "/cluster/extensions");
            extensions.retain(|extension| extension["name"] != api_client::MASTERS_EXTENSION);
            changes.extend([("tls-server-name".into(), Value::Null), ("extensions".into(), non_empty(extensions))]);
        }
        changes.extend(given(&[
            ("server", &connection.server),
            ("tls-server-name", &connection.tls_server_name),
            ("proxy-url", &self.proxy_url),
        ]));
        if has_ca || insecure.is_some() || connection.server.is_some() {
            changes.push((INSECURE.into(), json!(insecure.filter(|is_set| *is_set))));
        }
        if let Some(path) = if insecure == Some(true) { Some("") } else { ca } {
            changes.extend(file("certificate-authority", path, self.embed_certs)?);
        }
        update(files, "clusters", &self.name, changes)?;
        Ok(format!("Cluster {:?} set.", self.name))
    }
}

impl SetCredentials {
    pub(super) fn run(self, files: &Files, connection: &Connection) -> Result<String> {
        let mut changes = Changes::new();
        for (field, path) in
            [("client-certificate", &connection.client_certificate), ("client-key", &connection.client_key)]
        {
            if let Some(path) = path {
                changes.extend(file(field, path, self.embed_certs)?);
            }
        }
        ensure!(
            !changes.is_empty() || !self.embed_certs,
            "--embed-certs requires --client-certificate or --client-key"
        );
        if connection.token.as_ref().is_some_and(|token| !token.is_empty()) {
            changes.extend(["username", "password"].map(|field| (field.to_owned(), Value::Null)));
        }
        changes.extend(given(&[
            ("token", &connection.token),
            ("exec.command", &self.exec_command),
            ("exec.apiVersion", &self.exec_api_version),
            ("exec.interactiveMode", &self.exec_interactive_mode),
        ]));
        if let Some(provides) = self.exec_provide_cluster_info {
            changes.push(("exec.provideClusterInfo".into(), provides.into()));
        }
        if self.exec_command.is_some() || !self.exec_arg.is_empty() {
            changes.push(("exec.args".into(), non_empty(self.exec_arg.iter().map(|word| json!(word)).collect())));
        }
        let mut env = items(files, "users", &self.name, "/user/exec/env");
        for text in &self.exec_env {
            let pair = text.split_once('=');
            let name = pair.map(|(name, _)| name).or(text.strip_suffix('-'));
            let name = name.with_context(|| format!("--exec-env expects NAME=VALUE or NAME-, not {text:?}"))?;
            env.retain(|variable| variable["name"] != name);
            env.extend(pair.map(|(name, value)| json!({"name": name, "value": value})));
        }
        changes.push(("exec.env".into(), non_empty(env)));
        let has_plugin = self.exec_command.is_some() || setting(files, "users", &self.name, "/user/exec").is_some();
        ensure!(
            has_plugin || changes.iter().all(|(path, value)| !path.starts_with("exec.") || value.is_null()),
            "user {:?} has no credential plugin: pass --exec-command",
            self.name
        );
        update(files, "users", &self.name, changes)?;
        Ok(format!("User {:?} set.", self.name))
    }
}

impl SetProperty {
    pub(super) fn run(self, files: &Files) -> Result<String> {
        let Self { property, value, set_raw_bytes } = self;
        ensure!(
            !set_raw_bytes || property.ends_with("-data"),
            "--set-raw-bytes requires a property that ends in -data"
        );
        if property == "current-context" {
            files.change(None, |file| file["current-context"] = value.into())?;
        } else {
            let (list, name, field) = locate(&property)?;
            let Some(field) = field.filter(|field| !STRUCTURED.contains(field)) else {
                bail!("{property} is not a property with a single value: use a path such as clusters.NAME.server");
            };
            let value = if BOOLEANS.contains(&field) {
                Value::Bool(value.parse::<bool>().with_context(|| format!("invalid value for {property}"))?)
            } else if set_raw_bytes {
                Value::String(STANDARD.encode(value))
            } else {
                let is_valid = !field.ends_with("-data") || STANDARD.decode(&value).is_ok();
                ensure!(is_valid, "{property} must be base64: encode the value, or pass --set-raw-bytes");
                Value::String(value)
            };
            update(files, list, name, vec![(field.to_owned(), value)])?;
        }
        Ok(format!("Property {property:?} set."))
    }
}

pub(super) fn unset(files: &Files, property: &str) -> Result<String> {
    if ["current-context", "preferences", "clusters", "contexts", "users"].contains(&property) {
        for (path, _) in files.merged.documents().filter(|(_, file)| file.get(property).is_some()) {
            files.change_file(Some(path), |file| assign(file, property, Value::Null))?;
        }
    } else {
        let (list, name, field) = locate(property)?;
        if let Some(field) = field {
            existing(files, list, name)?;
            update(files, list, name, vec![(field.to_owned(), Value::Null)])?;
        } else if files.find(list, name).is_some() {
            delete(files, list, name)?;
        } else if let Some((entry, field)) = name.rsplit_once('.') {
            // As in kubectl, a missing entry is not an error, but a misspelled setting is.
            ensure!(files.find(list, entry).is_none(), "unknown setting {field:?} in {property}");
        }
    }
    Ok(format!("Property {property:?} unset."))
}

pub(super) fn delete(files: &Files, list: &str, name: &str) -> Result<String> {
    let path = existing(files, list, name)?;
    files.change_file(Some(path), |file| {
        if let Some(entries) = file[list].as_array_mut() {
            entries.retain(|entry| entry["name"] != name);
        }
    })?;
    Ok(format!("deleted {} {name} from {}", singular(list), path.display()))
}

pub(super) fn rename_context(files: &Files, old: &str, new: &str) -> Result<String> {
    let owner = existing(files, "contexts", old)?;
    ensure!(!new.is_empty(), "the new name must not be empty");
    ensure!(files.find("contexts", new).is_none(), "the context {new:?} already exists: choose another name");
    for (path, _) in files.merged.documents().filter(|(path, file)| *path == owner || file["current-context"] == old) {
        files.change_file(Some(path), |file| {
            let contexts = file.get_mut("contexts").and_then(Value::as_array_mut).into_iter().flatten();
            for context in contexts.filter(|context| context["name"] == old) {
                context["name"] = new.into();
            }
            if file["current-context"] == old {
                file["current-context"] = new.into();
            }
        })?;
    }
    Ok(format!("Context {old:?} renamed to {new:?}."))
}

/// Splits a property into its list, entry and setting. Names of entries may contain dots.
fn locate(property: &str) -> Result<(&str, &str, Option<&'static str>)> {
    let (list, rest) = property.split_once('.').unwrap_or_default();
    let Some((_, _, known)) = SETTINGS.into_iter().find(|(name, ..)| *name == list) else {
        bail!("unknown property {property:?}: use current-context, or a path in clusters, contexts or users");
    };
    let mut fields = known.split(' ').chain(EXEC_SETTINGS.split(' ').filter(|_| list == "users"));
    let found = fields.find_map(|field| Some((list, rest.strip_suffix(field)?.strip_suffix('.')?, Some(field))));
    Ok(found.unwrap_or((list, rest, None)))
}

fn singular(list: &str) -> &str {
    list.trim_end_matches('s')
}

fn existing<'a>(files: &'a Files, list: &str, name: &str) -> Result<&'a Path> {
    let missing = || format!("the kubeconfig has no {} {name:?}; see `stay config get-{list}`", singular(list));
    files.find(list, name).with_context(missing)
}

fn setting(files: &Files, list: &str, name: &str, pointer: &str) -> Option<Value> {
    files.entries(list).iter().find(|entry| entry["name"] == name)?.pointer(pointer).cloned()
}

fn items(files: &Files, list: &str, name: &str, pointer: &str) -> Vec<Value> {
    setting(files, list, name, pointer).and_then(|value| value.as_array().cloned()).unwrap_or_default()
}

fn non_empty(items: Vec<Value>) -> Value {
    if items.is_empty() { Value::Null } else { items.into() }
}

fn given(flags: &[(&str, &Option<String>)]) -> Changes {
    flags.iter().filter_map(|&(field, value)| Some((field.to_owned(), Value::from(value.as_deref()?)))).collect()
}

/// A file's path and its embedded contents replace each other.
fn file(field: &str, path: &str, is_embedded: bool) -> Result<Changes> {
    let (mut reference, mut data) = (String::new(), String::new());
    if is_embedded {
        data = STANDARD.encode(fs::read(path).with_context(|| format!("cannot read --{field} {path}"))?);
    } else if !path.is_empty() {
        reference = std::path::absolute(path)?.display().to_string();
    }
    Ok(vec![(field.to_owned(), reference.into()), (format!("{field}-data"), data.into())])
}

/// Modifies an entry in the file that has it, or adds it to the first file.
fn update(files: &Files, list: &str, name: &str, changes: Changes) -> Result<()> {
    let key = singular(list);
    ensure!(!name.is_empty(), "the name of the {key} must not be empty");
    files.change_file(files.find(list, name), |file| {
        let mut entries = file[list].as_array().cloned().unwrap_or_default();
        let at = entries.iter().position(|entry| entry["name"] == name).unwrap_or(entries.len());
        if at == entries.len() {
            entries.push(json!({"name": name}));
        }
        let settings = &mut entries[at][key];
        if !settings.is_object() {
            *settings = Map::new().into();
        }
        for (path, value) in changes {
            assign(settings, &path, value);
        }
        file[list] = entries.into();
    })
}

fn assign(target: &mut Value, path: &str, value: Value) {
    let is_removal = value.is_null() || value.as_str() == Some("");
    if !is_removal && !target.is_object() {
        *target = Map::new().into();
    }
    let Some(fields) = target.as_object_mut() else { return };
    match path.split_once('.') {
        Some((first, _)) if is_removal && !fields.contains_key(first) => {}
        Some((first, rest)) => assign(fields.entry(first).or_insert(Value::Null), rest, value),
        None if is_removal => drop(fields.shift_remove(path)),
        None => drop(fields.insert(path.to_owned(), value)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn a_kubeconfig_is_built_and_emptied() {
        let fixture = Fixture::new().await;
        let (file, ca) = (fixture.file("config", ""), fixture.file("ca", "CA"));
        let embed = format!("set-cluster a.b --certificate-authority={ca} --embed-certs");
        let (cluster, user) = ("/clusters/0/cluster", "/users/0/user");
        let plugin = json!({"exec": {"command": "c", "args": ["-a"], "env": [{"name": "A", "value": "b"}]}});
        for (line, pointer, expected) in [
            (embed.as_str(), cluster, json!({"certificate-authority-data": "Q0E="})),
            ("set-cluster a.b --insecure-skip-tls-verify", cluster, json!({"insecure-skip-tls-verify": true})),
            ("set-cluster a.b", cluster, json!({"insecure-skip-tls-verify": true})),
            ("set-cluster a.b --server=s", cluster, json!({"server": "s"})),
            ("set clusters.a.b.server t", cluster, json!({"server": "t"})),
            ("set-credentials u --exec-command=c --exec-arg=-a --exec-env=A=b", user, plugin),
            ("set-credentials u --exec-command=d --exec-env=A-", user, json!({"exec": {"command": "d"}})),
            ("unset users.u.exec", user, json!({})),
            ("set-credentials u --token=t", user, json!({"token": "t"})),
            ("set contexts.c.user u", "/contexts/0/context/user", json!("u")),
            ("set current-context c", "/current-context", json!("c")),
            ("rename-context c d", "/current-context", json!("d")),
            ("unset contexts.d", "/contexts", json!([])),
            ("delete-cluster a.b", "/clusters", json!([])),
            ("delete-user u", "/users", json!([])),
        ] {
            let output = fixture.run(&format!("config {line} --kubeconfig={file}")).await;
            let stored = objects::yaml::parse(&fs::read_to_string(&file).unwrap(), "config").unwrap();
            assert_eq!(stored[0].value.pointer(pointer), Some(&expected), "{line}: {output}");
        }
        let output = fixture.run(&format!("config unset users.u --kubeconfig={file}")).await;
        assert_eq!(output, "Property \"users.u\" unset.\n");
        for line in
            ["delete-user u", "set users.u.typo x", "set users.u.client-key-data !", "set-cluster a --embed-certs"]
        {
            assert!(
                fixture.run(&format!("config {line} --kubeconfig={file}")).await.ends_with("exit code 1\n"),
                "{line}"
            );
        }
    }
}
