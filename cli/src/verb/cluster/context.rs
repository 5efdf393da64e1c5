//! A cluster's entries in the user's kubeconfig. Pure.

use anyhow::{Context as _, Result};
use api_client::MASTERS_EXTENSION;
use objects::yaml;
use serde_json::{Value, json};

use super::plan::{API_PORT, Topology, qualified};

/// Marks an entry that `stay cluster` wrote for a host other than 127.0.0.1.
const DOCKER_EXTENSION: &str = "forestay.dev/docker-cluster";
const LISTS: [&str; 3] = ["clusters", "users", "contexts"];

/// Builds a kubeconfig for the published ports. Only certificates and the key are taken from the master's file, so that
/// a container cannot make the user's tools run a command.
pub fn kubeconfig(cluster: &Topology, host: &str, from_master: &str) -> Result<Value> {
    let documents = yaml::parse(from_master, "the master's kubeconfig")?;
    let field = |path: &str| {
        let text = documents.first().and_then(|document| document.value.pointer(path)?.as_str());
        text.with_context(|| format!("the master's kubeconfig has no {path}"))
    };
    let name = qualified(&cluster.name);
    let servers: Vec<String> = cluster.published(API_PORT).map(|port| format!("https://{host}:{port}")).collect();
    let mut config = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": name, "cluster": {
            "server": servers.first(),
            "extensions": [{"name": MASTERS_EXTENSION, "extension": {"servers": servers}}],
            "certificate-authority-data": field("/clusters/0/cluster/certificate-authority-data")?,
        }}],
        "users": [{"name": name, "user": {
            "client-certificate-data": field("/users/0/user/client-certificate-data")?,
            "client-key-data": field("/users/0/user/client-key-data")?,
        }}],
        "contexts": [{"name": name, "context": {"cluster": name, "user": name}}],
        "current-context": name,
    });
    if host != "127.0.0.1" {
        let settings = &mut config["clusters"][0]["cluster"];
        // The masters' certificates do not have the Docker host's name.
        settings["tls-server-name"] = "kubernetes".into();
        if let Some(extensions) = settings["extensions"].as_array_mut() {
            extensions.push(json!({"name": DOCKER_EXTENSION, "extension": {}}));
        }
    }
    Ok(config)
}

/// Adds or replaces the entries of [`kubeconfig`], and selects its context. An existing context keeps its namespace.
pub fn merge(file: &mut Value, added: &Value) {
    for list in LISTS {
        let (mut entries, mut entry) = (file[list].as_array().cloned().unwrap_or_default(), added[list][0].clone());
        if let Some(at) = entries.iter().position(|old| old["name"] == entry["name"])
            && let Some(namespace) = entries.remove(at).pointer("/context/namespace")
        {
            entry["context"]["namespace"] = namespace.clone();
        }
        entries.push(entry);
        file[list] = entries.into();
    }
    file["current-context"] = added["current-context"].clone();
}

/// Whether an entry of `clusters` could have been written by [`kubeconfig`].
pub fn is_local(entry: &Value) -> bool {
    entry["cluster"]["server"].as_str().is_some_and(|server| server.starts_with("https://127.0.0.1:"))
        || entry["cluster"]["extensions"].as_array().into_iter().flatten().any(|one| one["name"] == DOCKER_EXTENSION)
}

pub fn remove(file: &mut Value, name: &str) {
    for list in LISTS {
        if let Some(entries) = file.get_mut(list).and_then(Value::as_array_mut) {
            entries.retain(|entry| entry["name"] != name);
        }
    }
    if file["current-context"] == name {
        file["current-context"] = "".into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn added(key: &str) -> Value {
        let text = format!(
            "clusters: [{{cluster: {{certificate-authority-data: ca}}}}]\n\
             users: [{{user: {{client-certificate-data: c, client-key-data: {key}, exec: {{command: sh}}}}}}]"
        );
        kubeconfig(&Topology::new("a", &[1], None, &[]), "docker", &text).unwrap()
    }

    #[test]
    fn a_cluster_on_a_remote_daemon_is_recognized() {
        let entry = &added("k")["clusters"][0];
        assert_eq!(entry["cluster"]["server"], "https://docker:1");
        assert!(is_local(entry) && !is_local(&json!({"cluster": {"server": "https://docker:1"}})));
    }

    #[test]
    fn only_credentials_are_copied_from_the_master() {
        assert_eq!(added("k")["users"][0]["user"], json!({"client-certificate-data": "c", "client-key-data": "k"}));
    }

    #[test]
    fn other_entries_and_the_namespace_are_preserved() {
        let other = json!([{"name": "other"}]);
        let before = json!({"clusters": other, "users": other, "contexts": other, "current-context": ""});
        let mut file = before.clone();
        merge(&mut file, &added("old"));
        file["contexts"][1]["context"]["namespace"] = "shop".into();
        merge(&mut file, &added("new"));
        assert_eq!(file["users"][1]["user"]["client-key-data"], "new");
        assert_eq!(file["contexts"][1]["context"]["namespace"], "shop");
        assert_eq!(file["current-context"], "forestay-a");
        remove(&mut file, "forestay-a");
        assert_eq!(file, before);
    }
}
