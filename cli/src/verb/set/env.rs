//! `stay set env`: sets, imports, removes and lists environment variables.

use std::io::Read as _;

use anyhow::{Context as _, bail};
use objects::validate;
use proto::k8s::core::v1::{ConfigMap, Secret};
use serde_json::{Value, json};

use super::{SetFlags, containers_mut, pod_spec_mut};
use crate::{
    failure::Failures,
    output::{ResourceObject, Streams},
    pairs, resource,
    session::Session,
};

/// Change container environment variables. Example: `stay set env deployment/web MODE=fast DEBUG-`
#[derive(Debug, clap::Args)]
pub struct Env {
    /// Objects to update, as TYPE NAME... or TYPE/NAME..., followed by NAME=VALUE to set a variable or NAME- to remove
    /// one
    #[arg(value_name = "TYPE NAME | TYPE/NAME | NAME=VALUE | NAME-")]
    pub words: Vec<String>,
    /// Variable to set, as NAME=VALUE; use - to read one variable per line from standard input
    #[arg(short, long, value_name = "NAME=VALUE")]
    pub env: Vec<String>,
    /// Import variables from a ConfigMap or a Secret, such as configmap/settings
    #[arg(long, value_name = "TYPE/NAME")]
    pub from: Option<String>,
    /// Import only these keys
    #[arg(long, value_delimiter = ',', requires = "from")]
    pub keys: Vec<String>,
    /// Prefix to add to variable names
    #[arg(long, default_value = "")]
    pub prefix: String,
    /// Containers to change; * is a wildcard
    #[arg(short, long, default_value = "*")]
    pub containers: String,
    /// Allow overwriting variables that already have a value
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true")]
    pub overwrite: bool,
    /// Print the variables without changing them
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub list: bool,
    /// With --list, print the values of referenced ConfigMaps and Secrets
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub resolve: bool,
    #[command(flatten)]
    pub flags: SetFlags,
}

impl Env {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let (resources, changes) = pairs::split(&self.words, "environment")?;
        if self.list && self.flags.print_flags.output.is_some() {
            bail!("--list and --output may not be specified together");
        }
        let (mut variables, remove) = parse(&[self.env.as_slice(), &changes].concat())?;
        if let Some(source) = &self.from {
            variables.extend(import(session, source, &self.keys, streams).await?);
        }
        for variable in &mut variables {
            let name = format!("{}{}", self.prefix, variable["name"].as_str().unwrap_or_default());
            variable["name"] = name.into();
        }
        if self.list {
            return self.print(&resources, &variables, &remove, session, streams).await;
        }
        if variables.is_empty() && remove.is_empty() {
            bail!("at least one environment variable must be provided");
        }
        let change = |spec: &mut Value| {
            let mut containers = containers_mut(spec, &self.containers).peekable();
            if containers.peek().is_none() {
                bail!("no container matches {:?}", self.containers);
            }
            for container in containers {
                if !self.overwrite {
                    refuse_overwrite(container, &variables)?;
                }
                update(container, &variables, &remove);
            }
            Ok(())
        };
        self.flags.change(&resources, session, streams, "env updated", change).await
    }

    async fn print(
        &self,
        resources: &[String],
        variables: &[Value],
        remove: &[String],
        session: &Session,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<()> {
        let mut failures = Failures::default();
        for object in self.flags.objects(resources, session, streams, &mut failures).await? {
            let (mut value, name) = (object.value()?, object.meta()?.name);
            let kind = &object.info.resource.kind;
            for container in containers_mut(pod_spec_mut(&mut value)?, &self.containers) {
                update(container, variables, remove);
                writeln!(streams.out, "# {kind} {name}, container {}", container["name"].as_str().unwrap_or_default())?;
                for variable in container["env"].as_array().into_iter().flatten() {
                    let name = variable["name"].as_str().unwrap_or_default();
                    let Some(source) = variable.get("valueFrom") else {
                        writeln!(streams.out, "{name}={}", variable["value"].as_str().unwrap_or_default())?;
                        continue;
                    };
                    let resolved = if self.resolve { resolve(session, source).await } else { Ok(None) };
                    match resolved {
                        Ok(Some(value)) => writeln!(streams.out, "{name}={value}")?,
                        Ok(None) => writeln!(streams.out, "# {name} from {}", describe(source))?,
                        Err(error) => {
                            writeln!(streams.out, "# {name} from {}", describe(source))?;
                            failures
                                .report(streams, &error.context(format!("error retrieving reference for {name}")))?;
                        }
                    }
                }
            }
        }
        failures.into_result()
    }
}

/// Parses `NAME=VALUE` and `NAME-`; `-` reads variables from standard input. Returns variables to set and
/// names to remove.
fn parse(changes: &[String]) -> anyhow::Result<(Vec<Value>, Vec<String>)> {
    let (mut variables, mut remove) = (Vec::new(), Vec::new());
    for change in changes {
        if change == "-" {
            let mut lines = String::new();
            std::io::stdin().read_to_string(&mut lines).context("cannot read standard input")?;
            let lines = lines.lines().map(|line| line.split('#').next().unwrap_or_default());
            let pairs = lines.filter_map(|line| line.split_once('='));
            variables.extend(pairs.map(|(name, value)| json!({"name": name, "value": value})));
        } else if let Some((name, value)) = change.split_once('=') {
            if let Some(problem) = validate::env_name(name).first() {
                bail!("{name:?} is not a valid key name: {problem}");
            }
            variables.push(json!({"name": name, "value": value}));
        } else if let Some(name) = change.strip_suffix('-') {
            remove.push(name.to_owned());
        } else {
            bail!("unknown environment variable: {change}: expected NAME=VALUE or NAME-");
        }
    }
    if remove.iter().any(|name| variables.iter().any(|variable| variable["name"] == name.as_str())) {
        bail!("can not both modify and remove the same environment variable in the same command");
    }
    Ok((variables, remove))
}

/// References to the keys of a ConfigMap or a Secret.
async fn import(
    session: &Session,
    source: &str,
    keys: &[String],
    streams: &mut Streams<'_>,
) -> anyhow::Result<Vec<Value>> {
    let (kind, name) =
        source.split_once('/').with_context(|| format!("invalid --from value {source}: expected TYPE/NAME"))?;
    let info = resource::lookup(kind)?;
    let object = session.get(session.target(info, name)).await?;
    let (field, found) = match info.resource.kind.as_str() {
        "ConfigMap" => ("configMapKeyRef", object.decode_as::<ConfigMap>()?.data.into_keys().collect::<Vec<_>>()),
        "Secret" => ("secretKeyRef", object.decode_as::<Secret>()?.data.into_keys().collect()),
        _ => bail!("unsupported resource specified in --from: use a ConfigMap or a Secret"),
    };
    let mut variables = Vec::new();
    for key in found.into_iter().filter(|key| keys.is_empty() || keys.contains(key)) {
        let letter = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' };
        let variable: String = key.chars().map(letter).collect();
        if variable != key {
            writeln!(streams.err, "Warning: key {key} transferred to {variable}")?;
        }
        variables.push(json!({"name": variable, "valueFrom": {field: {"name": name, "key": key}}}));
    }
    Ok(variables)
}

fn refuse_overwrite(container: &Value, variables: &[Value]) -> anyhow::Result<()> {
    for present in container["env"].as_array().into_iter().flatten() {
        let new = variables.iter().find(|variable| variable["name"] == present["name"]);
        if new.is_some_and(|new| new["value"] != present["value"]) {
            let text = |field: &str| present[field].as_str().unwrap_or_default();
            bail!("'{}' already has a value ({}), and --overwrite is false", text("name"), text("value"));
        }
    }
    Ok(())
}

/// Replaces variables in place, appends new ones, and removes others.
fn update(container: &mut Value, variables: &[Value], remove: &[String]) {
    let mut env = container["env"].as_array().cloned().unwrap_or_default();
    env.retain(|present| !remove.iter().any(|name| present["name"] == name.as_str()));
    for variable in variables {
        match env.iter_mut().find(|present| present["name"] == variable["name"]) {
            Some(present) => present.clone_from(variable),
            None => env.push(variable.clone()),
        }
    }
    match container.as_object_mut() {
        Some(fields) if env.is_empty() => drop(fields.shift_remove("env")),
        _ => container["env"] = env.into(),
    }
}

/// `configmap settings, key mode`
fn describe(source: &Value) -> String {
    let text = |field: &str, name: &str| source[field][name].as_str().unwrap_or_default().to_owned();
    if source["configMapKeyRef"].is_object() {
        return format!("configmap {}, key {}", text("configMapKeyRef", "name"), text("configMapKeyRef", "key"));
    }
    if source["secretKeyRef"].is_object() {
        return format!("secret {}, key {}", text("secretKeyRef", "name"), text("secretKeyRef", "key"));
    }
    if source["fieldRef"].is_object() {
        return format!("field path {}", text("fieldRef", "fieldPath"));
    }
    let container = text("resourceFieldRef", "containerName");
    let container = if container.is_empty() { container } else { format!("{container}/") };
    format!("resource field {container}{}", text("resourceFieldRef", "resource"))
}

/// The value of a referenced key; none for references to fields of the pod, which has them only once it runs.
async fn resolve(session: &Session, source: &Value) -> anyhow::Result<Option<String>> {
    let (kind, reference) = match (source.get("configMapKeyRef"), source.get("secretKeyRef")) {
        (Some(map), _) => ("configmaps", map),
        (_, Some(secret)) => ("secrets", secret),
        _ => return Ok(None),
    };
    let text = |field: &str| reference[field].as_str().unwrap_or_default();
    let (name, key) = (text("name"), text("key"));
    let info = resource::lookup(kind)?;
    let found = ResourceObject { info, object: session.get(session.target(info, name)).await? };
    let value = match kind {
        "secrets" => found.object.decode_as::<Secret>()?.data.remove(key),
        _ => found.object.decode_as::<ConfigMap>()?.data.remove(key).map(String::into_bytes),
    };
    let value = value.with_context(|| format!("key {key} not found in {kind} {name}"))?;
    Ok(Some(String::from_utf8_lossy(&value).into_owned()))
}
