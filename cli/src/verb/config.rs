//! `stay config`: shows and changes kubeconfig files.

mod edit;

use std::{
    fs,
    io::Write as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail};
use api_client::kubeconfig::Kubeconfig;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use files::{Draft, Durability};
use objects::yaml;
use serde_json::{Value, json};

use crate::{
    flags::Connection,
    kubeconfig,
    output::{self, Format, Streams, columns, sorted},
    session::Session,
};

/// Fields with secrets, and what is shown in their place.
const HIDDEN: [(&str, &str); 5] = [
    ("certificate-authority-data", "DATA+OMITTED"),
    ("client-certificate-data", "DATA+OMITTED"),
    ("client-key-data", "DATA+OMITTED"),
    ("password", "REDACTED"),
    ("token", "REDACTED"),
];
/// Fields that name a file; those with the same name and `-data` have its content.
const FILES: [&str; 3] = ["certificate-authority", "client-certificate", "client-key"];

/// View and modify kubeconfig files. Example: `stay config use-context home`
#[derive(Debug, clap::Args)]
pub struct Config {
    #[command(subcommand)]
    pub action: Action,
    /// The value of --insecure-skip-tls-verify, if it was passed.
    #[arg(skip)]
    pub insecure: Option<bool>,
}

#[derive(Debug, clap::Subcommand)]
pub enum Action {
    View(View),
    /// Print the name of the current context
    CurrentContext,
    GetContexts(GetContexts),
    /// List the clusters
    GetClusters,
    /// List the users
    GetUsers,
    /// Set the current context
    #[command(alias = "use")]
    UseContext {
        /// Name of the context
        name: String,
    },
    SetContext(SetContext),
    SetCluster(edit::SetCluster),
    SetCredentials(edit::SetCredentials),
    Set(edit::SetProperty),
    /// Remove one property or entry
    Unset {
        /// Path of the property, such as contexts.home.namespace
        property: String,
    },
    /// Rename a context
    RenameContext {
        /// Name of the context
        name: String,
        /// New name of the context
        new_name: String,
    },
    /// Delete a cluster from the kubeconfig
    DeleteCluster {
        /// Name of the cluster
        name: String,
    },
    /// Delete a user from the kubeconfig
    DeleteUser {
        /// Name of the user
        name: String,
    },
    /// Delete a context
    DeleteContext {
        /// Name of the context
        name: String,
    },
}

/// Show the merged kubeconfig settings
#[derive(Debug, clap::Args)]
pub struct View {
    /// Show only the entries used by the current context
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub minify: bool,
    /// Include certificates, keys and other secrets
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub raw: bool,
    /// Include the contents of referenced files; implies --raw
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub flatten: bool,
    /// Output format: yaml, json or jsonpath=TEMPLATE
    #[arg(short = 'o', long, default_value = "yaml")]
    pub output: Format,
}

/// List contexts; * marks the current one
#[derive(Debug, clap::Args)]
pub struct GetContexts {
    /// Names of the contexts to list; by default, all are listed
    #[arg(value_name = "NAME")]
    pub names: Vec<String>,
    /// Print only names
    #[arg(short, long, value_name = "FORMAT", value_parser = ["name"])]
    pub output: Option<String>,
    /// Omit column headers
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub no_headers: bool,
}

/// Create or modify a context using --cluster, --user and --namespace
#[derive(Debug, clap::Args)]
pub struct SetContext {
    /// Name of the context
    #[arg(required_unless_present = "current", conflicts_with = "current")]
    pub name: Option<String>,
    /// Modify the current context
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub current: bool,
}

/// The kubeconfig files of a command.
pub(super) struct Files {
    merged: Kubeconfig,
    /// Is made where none exists.
    first: Option<PathBuf>,
}

impl Config {
    pub fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let connection = session.connection();
        let files = Files::read(connection)?;
        match self.action {
            Action::View(view) => return view.run(&files, connection, streams),
            Action::CurrentContext => match files.current_context() {
                "" => bail!("current-context is not set"),
                name => writeln!(streams.out, "{name}")?,
            },
            Action::GetContexts(contexts) => return contexts.run(&files, streams),
            Action::GetClusters => print_names(&files, "clusters", streams)?,
            Action::GetUsers => print_names(&files, "users", streams)?,
            Action::UseContext { name } => {
                files.find("contexts", &name).with_context(|| format!("no context exists with the name: {name:?}"))?;
                files.change(None, |file| file["current-context"] = name.as_str().into())?;
                writeln!(streams.out, "Switched to context {name:?}.")?;
            }
            Action::SetContext(context) => {
                let name =
                    if context.current { files.current_context().to_owned() } else { context.name.unwrap_or_default() };
                if name.is_empty() {
                    bail!("no current context is set");
                }
                let exists = files.find("contexts", &name).is_some();
                files.change(Some(&name), |file| set_context(file, &name, connection))?;
                writeln!(streams.out, "Context {name:?} {}.", if exists { "modified" } else { "created" })?;
            }
            Action::SetCluster(cluster) => {
                writeln!(streams.out, "{}", cluster.run(&files, connection, self.insecure)?)?
            }
            Action::SetCredentials(user) => writeln!(streams.out, "{}", user.run(&files, connection)?)?,
            Action::Set(property) => writeln!(streams.out, "{}", property.run(&files)?)?,
            Action::Unset { property } => writeln!(streams.out, "{}", edit::unset(&files, &property)?)?,
            Action::RenameContext { name, new_name } => {
                writeln!(streams.out, "{}", edit::rename_context(&files, &name, &new_name)?)?
            }
            Action::DeleteCluster { name } => writeln!(streams.out, "{}", edit::delete(&files, "clusters", &name)?)?,
            Action::DeleteUser { name } => writeln!(streams.out, "{}", edit::delete(&files, "users", &name)?)?,
            Action::DeleteContext { name } => {
                files
                    .find("contexts", &name)
                    .with_context(|| format!("cannot delete context {name}, not in the kubeconfig"))?;
                let is_current = files.current_context() == name;
                files.change(Some(&name), |file| {
                    if let Some(contexts) = file["contexts"].as_array_mut() {
                        contexts.retain(|context| context["name"] != name.as_str());
                    }
                })?;
                if is_current {
                    writeln!(
                        streams.err,
                        "warning: this removed your active context, use \"stay config use-context\" to select a different one"
                    )?;
                }
                writeln!(streams.out, "deleted context {name}")?;
            }
        }
        Ok(())
    }
}

impl Files {
    fn read(connection: &Connection) -> anyhow::Result<Self> {
        Self::read_paths(&kubeconfig::paths(connection))
    }

    /// Excludes the file of a master on this machine, which that master overwrites.
    pub(super) fn read_own(connection: &Connection) -> anyhow::Result<Self> {
        let mut paths = kubeconfig::paths(connection);
        paths.retain(|path| !path.starts_with(process_runtime::ports_and_paths::DATA_DIR));
        paths.retain(|path| !path.starts_with(kubeconfig::data_dir()));
        Self::read_paths(&paths)
    }

    fn read_paths(paths: &[PathBuf]) -> anyhow::Result<Self> {
        let present: Vec<&PathBuf> = paths.iter().filter(|path| path.try_exists().unwrap_or(true)).collect();
        Ok(Self { merged: Kubeconfig::read(&present)?, first: paths.first().cloned() })
    }

    /// Empty if none is set.
    fn current_context(&self) -> &str {
        self.merged.current_context().unwrap_or_default()
    }

    /// The entries of `contexts`, `clusters` or `users`, by name.
    pub(super) fn entries(&self, list: &str) -> Vec<Value> {
        self.merged.entries(list).into_values().map(|(_, entry)| entry.clone()).collect()
    }

    /// The file that has an entry.
    fn find(&self, list: &str, name: &str) -> Option<&Path> {
        self.merged.entries(list).get(name).map(|&(path, _)| path)
    }

    /// Changes and saves one file: the one with this context, else the first that exists.
    pub(super) fn change(&self, context: Option<&str>, change: impl FnOnce(&mut Value)) -> anyhow::Result<()> {
        self.change_file(context.and_then(|name| self.find("contexts", name)), change)
    }

    fn change_file(&self, wanted: Option<&Path>, change: impl FnOnce(&mut Value)) -> anyhow::Result<()> {
        let is_meant = |path: &Path, file: &Value| !file.is_null() && wanted.is_none_or(|meant| meant == path);
        let (path, mut file) = match self.merged.documents().find(|(path, file)| is_meant(path, file)) {
            Some((path, file)) => (path, file.clone()),
            None => {
                let first = self.first.as_deref().context("no kubeconfig file found: pass --kubeconfig")?;
                (first, json!({"apiVersion": "v1", "kind": "Config"}))
            }
        };
        anyhow::ensure!(file.is_object(), "{} is not a kubeconfig file", path.display());
        change(&mut file);
        save(path, &file)
    }
}

/// Replaces a file atomically; only its owner can read it. A link to it stays one.
fn save(path: &Path, value: &Value) -> anyhow::Result<()> {
    let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let folder = target.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let written = || -> anyhow::Result<()> {
        fs::create_dir_all(folder)?;
        let mut draft = Draft::create_unique(&target, 0o600)?;
        draft.file().write_all(yaml::to_string(value).as_bytes())?;
        Ok(draft.commit(Durability::Durable)?)
    };
    written().with_context(|| format!("cannot write kubeconfig {}", path.display()))
}

fn set_context(file: &mut Value, name: &str, connection: &Connection) {
    if !file["contexts"].is_array() {
        file["contexts"] = json!([]);
    }
    let Some(contexts) = file["contexts"].as_array_mut() else { return };
    if !contexts.iter().any(|context| context["name"] == name) {
        contexts.push(json!({"name": name, "context": {"cluster": "", "user": ""}}));
    }
    for entry in contexts.iter_mut().filter(|context| context["name"] == name) {
        for (field, value) in
            [("cluster", &connection.cluster), ("user", &connection.user), ("namespace", &connection.namespace)]
        {
            if let Some(value) = value {
                entry["context"][field] = value.as_str().into();
            }
        }
    }
}

fn print_names(files: &Files, list: &str, streams: &mut Streams<'_>) -> anyhow::Result<()> {
    writeln!(streams.out, "NAME")?;
    for entry in files.entries(list) {
        writeln!(streams.out, "{}", entry["name"].as_str().unwrap_or_default())?;
    }
    Ok(())
}

impl GetContexts {
    fn run(&self, files: &Files, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let mut contexts = files.entries("contexts");
        if let Some(missing) =
            self.names.iter().find(|name| !contexts.iter().any(|context| context["name"] == name.as_str()))
        {
            bail!("context {missing} not found");
        }
        contexts
            .retain(|context| self.names.is_empty() || self.names.iter().any(|name| context["name"] == name.as_str()));
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        if self.output.is_some() {
            contexts.iter().try_for_each(|context| writeln!(streams.out, "{}", text(&context["name"])))?;
            return Ok(());
        }
        let mut rows = Vec::new();
        if !self.no_headers {
            rows.push(["CURRENT", "NAME", "CLUSTER", "AUTHINFO", "NAMESPACE"].map(str::to_owned).to_vec());
        }
        for context in &contexts {
            let (name, fields) = (text(&context["name"]), &context["context"]);
            let mark = if name == files.current_context() { "*" } else { "" };
            let fields = ["cluster", "user", "namespace"].map(|field| text(&fields[field]));
            rows.push([vec![mark.to_owned(), name], fields.to_vec()].concat());
        }
        Ok(columns::print(streams.out, &rows)?)
    }
}

impl View {
    fn run(&self, files: &Files, connection: &Connection, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let current = connection.context.clone().unwrap_or_else(|| files.current_context().to_owned());
        let [mut clusters, mut contexts, mut users] = ["clusters", "contexts", "users"].map(|list| files.entries(list));
        if self.minify {
            let used = contexts.iter().find(|context| context["name"] == current.as_str());
            let used = used.with_context(|| format!("cannot locate context {current}"))?["context"].clone();
            contexts.retain(|context| context["name"] == current.as_str());
            clusters.retain(|cluster| cluster["name"] == used["cluster"]);
            users.retain(|user| user["name"] == used["user"]);
        }
        for (list, field, entries) in [("clusters", "cluster", &mut clusters), ("users", "user", &mut users)] {
            for entry in entries {
                if self.flatten {
                    let file = files.find(list, entry["name"].as_str().unwrap_or_default());
                    flatten(&mut entry[field], file.and_then(Path::parent).unwrap_or(Path::new("")))?;
                } else if !self.raw {
                    hide_secrets(&mut entry[field]);
                }
            }
        }
        let config = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": clusters,
            "contexts": contexts,
            "current-context": current,
            "users": users,
        });
        output::print_value(streams.out, &self.output, &sorted(config))
    }
}

fn hide_secrets(entry: &mut Value) {
    for (field, shown) in HIDDEN {
        if entry.get(field).is_some() {
            entry[field] = shown.into();
        }
    }
}

/// Replaces names of files by their content. Relative paths start at `folder`, that of the entry's kubeconfig file.
fn flatten(entry: &mut Value, folder: &Path) -> anyhow::Result<()> {
    let Some(fields) = entry.as_object_mut() else { return Ok(()) };
    for field in FILES {
        let Some(path) = fields.shift_remove(field) else { continue };
        let path = folder.join(path.as_str().unwrap_or_default());
        let content = fs::read(&path).with_context(|| format!("cannot read {field} {}", path.display()))?;
        fields.insert(format!("{field}-data"), STANDARD.encode(content).into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    const CONFIG: &str = "
apiVersion: v1
kind: Config
current-context: home
clusters:
- {name: c, cluster: {server: 'https://10.0.0.1:6443', certificate-authority-data: Q0E=}}
- {name: d, cluster: {server: 'https://10.0.0.2:6443'}}
contexts:
- {name: home, context: {cluster: c, user: u, namespace: web}}
- {name: away, context: {cluster: d, user: u}}
users:
- {name: u, user: {client-key-data: S0VZ, token: secret}}
";

    #[tokio::test]
    async fn contexts_are_listed_switched_and_changed() {
        let fixture = Fixture::new().await;
        let file = fixture.file("config", CONFIG);
        let run = |line: &str| format!("config {line} --kubeconfig={file}");
        fixture.check(&run("use-context away"), expect!["Switched to context \"away\".\n"]).await;
        fixture.check(&run("set-context --current -n shop"), expect!["Context \"away\" modified.\n"]).await;
        fixture.check(&run("set-context new --cluster=c --user=u -n x"), expect!["Context \"new\" created.\n"]).await;
        fixture.check(&run("delete-context home"), expect!["deleted context home\n"]).await;
        fixture
            .check(
                &run("get-contexts"),
                expect![[r#"
                    CURRENT   NAME   CLUSTER   AUTHINFO   NAMESPACE
                    *         away   d         u          shop
                              new    c         u          x
                "#]],
            )
            .await;
        fixture
            .check(
                &run("use-context nowhere"),
                expect![[r#"
                    stderr: error: no context exists with the name: "nowhere"
                    exit code 1
                "#]],
            )
            .await;
    }

    #[tokio::test]
    async fn a_linked_file_is_changed_and_the_link_stays() {
        let fixture = Fixture::new().await;
        let file = fixture.file("config", CONFIG);
        let link = format!("{file}-link");
        std::os::unix::fs::symlink("config", &link).unwrap();
        fixture.run(&format!("config use-context away --kubeconfig={link}")).await;
        assert!(std::fs::symlink_metadata(&link).unwrap().is_symlink());
        assert!(std::fs::read_to_string(&file).unwrap().contains("current-context: away"));
    }

    #[tokio::test]
    async fn secrets_are_hidden_unless_requested() {
        let fixture = Fixture::new().await;
        let file = fixture.file("config", CONFIG);
        fixture
            .check(
                &format!("config view --minify --kubeconfig={file}"),
                expect![[r#"
                    apiVersion: v1
                    clusters:
                    - cluster:
                        certificate-authority-data: DATA+OMITTED
                        server: https://10.0.0.1:6443
                      name: c
                    contexts:
                    - context:
                        cluster: c
                        namespace: web
                        user: u
                      name: home
                    current-context: home
                    kind: Config
                    users:
                    - name: u
                      user:
                        client-key-data: DATA+OMITTED
                        token: REDACTED
                "#]],
            )
            .await;
        let raw =
            fixture.run(&format!("config view --raw --kubeconfig={file} -o jsonpath={{.users[0].user.token}}")).await;
        assert_eq!(raw, "secret");
    }
}
