//! ConfigMaps and Secrets, from files and literal values.

use std::{fs, path::Path};

use anyhow::{Context as _, bail};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use objects::{secret_type, validate};
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use crate::output::{compact, sorted};

/// Create a ConfigMap. Example: `stay create configmap settings --from-literal=level=info --from-file=app.conf`
#[derive(Debug, clap::Args)]
pub struct ConfigMap {
    /// Name of the ConfigMap
    pub name: String,
    #[command(flatten)]
    pub sources: Sources,
    /// Append a hash of the content to the name
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub append_hash: bool,
}

/// Create a generic, tls or docker-registry Secret
#[derive(Debug, clap::Args)]
pub struct Secret {
    #[command(subcommand)]
    pub kind: SecretKind,
    /// Append a hash of the content to the name
    #[arg(long, global = true, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub append_hash: bool,
}

#[derive(Debug, clap::Subcommand)]
pub enum SecretKind {
    /// Create a Secret from files and literal values
    Generic {
        /// Name of the Secret
        name: String,
        /// Type of the Secret
        #[arg(long = "type", value_name = "TYPE")]
        kind: Option<String>,
        #[command(flatten)]
        sources: Sources,
    },
    /// Create a Secret from a certificate and its private key
    Tls {
        /// Name of the Secret
        name: String,
        /// Path to the certificate, in PEM format
        #[arg(long, value_name = "FILE")]
        cert: String,
        /// Path to the private key, in PEM format
        #[arg(long, value_name = "FILE")]
        key: String,
    },
    /// Create a Secret with credentials for an image registry
    DockerRegistry {
        /// Name of the Secret
        name: String,
        /// Username for the registry
        #[arg(long, required_unless_present = "from_file")]
        docker_username: Option<String>,
        /// Password for the registry
        #[arg(long, required_unless_present = "from_file")]
        docker_password: Option<String>,
        /// Email address for the registry
        #[arg(long)]
        docker_email: Option<String>,
        /// Address of the registry
        #[arg(long, default_value = "https://index.docker.io/v1/")]
        docker_server: String,
        /// Path to a file in .docker/config.json format
        #[arg(long, value_name = "[KEY=]FILE", value_delimiter = ',')]
        from_file: Vec<String>,
    },
}

/// Where keys and values come from.
#[derive(Debug, Default, clap::Args)]
pub struct Sources {
    /// Add a file, or all files in a directory; the key defaults to the file name
    #[arg(long, value_name = "[KEY=]FILE", value_delimiter = ',')]
    pub from_file: Vec<String>,
    /// Add a key with a literal value
    #[arg(long, value_name = "KEY=VALUE")]
    pub from_literal: Vec<String>,
    /// Read KEY=VALUE lines from a file
    #[arg(long, value_name = "FILE", value_delimiter = ',', conflicts_with_all = ["from_file", "from_literal"])]
    pub from_env_file: Vec<String>,
}

type Pair = (String, Vec<u8>);

impl Sources {
    /// All keys with their values.
    ///
    /// # Errors
    /// If a file cannot be read, or a key is invalid or not unique.
    fn read(&self) -> anyhow::Result<Vec<Pair>> {
        let mut pairs: Vec<Pair> = Vec::new();
        for literal in &self.from_literal {
            let pair = literal.split_once('=').filter(|(key, _)| !key.is_empty());
            let (key, value) = pair.with_context(|| format!("invalid literal source {literal}, expected key=value"))?;
            pairs.push((key.to_owned(), value.as_bytes().to_vec()));
        }
        for source in &self.from_file {
            read_files(source, &mut pairs)?;
        }
        for path in &self.from_env_file {
            let text = user_files::text::read(path).with_context(|| format!("error reading {path}"))?;
            read_variables(&text, &mut pairs)?;
        }
        for (at, (key, _)) in pairs.iter().enumerate() {
            if let Some(problem) = validate::config_key(key).first() {
                bail!("{key:?} is not a valid key name: {problem}");
            }
            if pairs[..at].iter().any(|(other, _)| other == key) {
                bail!("cannot add key {key:?}, another key by that name already exists");
            }
        }
        Ok(pairs)
    }
}

/// Reads `[KEY=]FILE`, or the files of a directory.
fn read_files(source: &str, pairs: &mut Vec<Pair>) -> anyhow::Result<()> {
    let (key, path) = match source.split_once('=') {
        Some((key, path)) if !key.is_empty() && !path.is_empty() => (Some(key), Path::new(path)),
        Some(_) => bail!("invalid source {source}: expected KEY=FILE or FILE"),
        None => (None, Path::new(source)),
    };
    let read = |path: &Path| fs::read(path).with_context(|| format!("error reading {}", path.display()));
    let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    if !path.is_dir() {
        pairs.push((key.map_or_else(|| name(path), str::to_owned), read(path)?));
        return Ok(());
    }
    if key.is_some() {
        bail!("cannot give a key name for a directory path");
    }
    let entries = fs::read_dir(path).with_context(|| format!("error listing files in {}", path.display()))?;
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>()?;
    paths.sort();
    for path in paths.iter().filter(|path| path.is_file()) {
        pairs.push((name(path), read(path)?));
    }
    Ok(())
}

/// Reads lines `KEY=VALUE`; a key alone takes the value of the environment.
fn read_variables(text: &str, pairs: &mut Vec<Pair>) -> anyhow::Result<()> {
    for line in text.trim_start_matches('\u{feff}').lines().map(str::trim_start) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (key, value) = match line.split_once('=') {
            Some((key, value)) => (key, value.to_owned()),
            None => (line, std::env::var(line).unwrap_or_default()),
        };
        if let Some(problem) = validate::env_name(key).first() {
            bail!("{key:?} is not a valid key name: {problem}");
        }
        pairs.push((key.to_owned(), value.into_bytes()));
    }
    Ok(())
}

impl ConfigMap {
    pub fn object(&self) -> anyhow::Result<Value> {
        let (mut data, mut binary) = (Map::new(), Map::new());
        for (key, value) in self.sources.read()? {
            match String::from_utf8(value) {
                Ok(text) => data.insert(key, text.into()),
                Err(bytes) => binary.insert(key, STANDARD.encode(bytes.as_bytes()).into()),
            };
        }
        let mut object = super::only_name("ConfigMap", &self.name);
        for (field, values) in [("data", data), ("binaryData", binary)] {
            if !values.is_empty() {
                object[field] = values.into();
            }
        }
        Ok(if self.append_hash { with_hash(object) } else { object })
    }
}

impl Secret {
    pub fn object(&self) -> anyhow::Result<Value> {
        let (name, kind, pairs) = match &self.kind {
            SecretKind::Generic { name, kind, sources } => (name, kind.clone(), sources.read()?),
            SecretKind::Tls { name, cert, key } => (name, Some(secret_type::TLS.to_owned()), tls(cert, key)?),
            SecretKind::DockerRegistry { name, from_file, .. } if !from_file.is_empty() => {
                let sources = Sources { from_file: from_file.clone(), ..Default::default() };
                (name, Some(secret_type::DOCKER_CONFIG_JSON.to_owned()), sources.read()?)
            }
            SecretKind::DockerRegistry {
                name, docker_username, docker_password, docker_email, docker_server, ..
            } => {
                let text = |value: &Option<String>| value.clone().unwrap_or_default();
                let (user, password) = (text(docker_username), text(docker_password));
                let mut credentials = json!({"username": user, "password": password});
                if let Some(email) = docker_email {
                    credentials["email"] = email.as_str().into();
                }
                credentials["auth"] = STANDARD.encode(format!("{user}:{password}")).into();
                let config = json!({"auths": {docker_server: credentials}}).to_string();
                let pairs = vec![(".dockerconfigjson".to_owned(), config.into_bytes())];
                (name, Some(secret_type::DOCKER_CONFIG_JSON.to_owned()), pairs)
            }
        };
        let mut object = super::only_name("Secret", name);
        if let Some(kind) = kind {
            object["type"] = kind.into();
        }
        if !pairs.is_empty() {
            let encoded = pairs.into_iter().map(|(key, value)| (key, STANDARD.encode(value).into()));
            object["data"] = Value::Object(encoded.collect());
        }
        Ok(if self.append_hash { with_hash(object) } else { object })
    }
}

/// Appends kubectl's hash to the name. Follows `ConfigMapHash` and `SecretHash`.
fn with_hash(mut object: Value) -> Value {
    let name = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
    let data = object.get("data").cloned().unwrap_or_else(|| json!({}));
    let mut hashed = json!({"kind": object["kind"], "name": name, "data": data});
    if object["kind"] == "Secret" {
        hashed["type"] = object["type"].as_str().unwrap_or_default().into();
    }
    if let Some(binary) = object.get("binaryData") {
        hashed["binaryData"] = binary.clone();
    }
    // Hexadecimal digits, but none that could spell a word.
    let digits = Sha256::digest(compact(&sorted(hashed))).into_iter().take(5).flat_map(|byte| [byte >> 4, byte & 15]);
    let hash: String = digits.map(|digit| char::from(b"gh2k456789mbcdtf"[usize::from(digit)])).collect();
    object["metadata"]["name"] = format!("{name}-{hash}").into();
    object
}

fn tls(certificate: &str, key: &str) -> anyhow::Result<Vec<Pair>> {
    let read = |path: &str, name: &str, label: &str| {
        let text = fs::read_to_string(path).with_context(|| format!("Cannot read file {path}"))?;
        if !text.contains("-----BEGIN ") || !text.contains(label) {
            bail!("{path} does not contain a {} in PEM format", label.to_lowercase());
        }
        Ok((name.to_owned(), text.into_bytes()))
    };
    Ok(vec![read(certificate, "tls.crt", "CERTIFICATE")?, read(key, "tls.key", "PRIVATE KEY")?])
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn a_config_map_has_files_and_literals() {
        let fixture = Fixture::new().await;
        let file = fixture.file("app.conf", "a\nb\n");
        fixture
            .check(
                &format!("create cm settings --from-literal=level=x=y --from-file={file} --from-file=other={file} --dry-run=client -o yaml"),
                expect![[r#"
                    apiVersion: v1
                    data:
                      app.conf: |
                        a
                        b
                      level: x=y
                      other: |
                        a
                        b
                    kind: ConfigMap
                    metadata:
                      name: settings
                      namespace: default
                "#]],
            )
            .await;
        fixture
            .check(
                &format!("create cm settings --from-literal=app.conf=1 --from-file={file}"),
                expect![[r#"
                    stderr: error: cannot add key "app.conf", another key by that name already exists
                    exit code 1
                "#]],
            )
            .await;
    }

    #[tokio::test]
    async fn secrets_are_encoded_and_typed() {
        let fixture = Fixture::new().await;
        let file = fixture.file("vars", "# comment\nUSER=me\n\nPASS=a=b\n");
        let line = format!("create secret generic login --from-env-file={file} -o jsonpath={{.data}}");
        assert_eq!(fixture.run(&line).await, r#"{"PASS":"YT1i","USER":"bWU="}"#);
        let line = "create secret docker-registry pull --docker-username=u --docker-password=p --docker-server=r -o jsonpath={.type}";
        assert_eq!(fixture.run(line).await, "kubernetes.io/dockerconfigjson");
        fixture
            .check(
                &format!("create secret tls web --cert={file} --key={file}"),
                expect![[r#"
                    stderr: error: vars does not contain a certificate in PEM format
                    exit code 1
                "#]],
            )
            .await;
    }
}
