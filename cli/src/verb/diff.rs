//! `stay diff`: what `stay apply` would change, as a unified diff.

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use anyhow::{Context as _, bail};
use proto::codec::ResourceInfo;
use serde_json::Value;

use super::apply::{
    Apply, ServerSideFlags,
    prune::{PruneFlags, Visited},
};
use crate::{
    flags::{DryRun, Filenames, Validate},
    manifest,
    output::{ResourceObject, Streams, sorted, without_managed_fields},
    past,
    session::{Session, is_not_found},
};

/// Whether `KUBECTL_EXTERNAL_DIFF` may pass an argument: letters, digits, `-` and `=` only.
fn is_safe(argument: &&str) -> bool {
    argument.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '=')
}

/// Show what apply would change or, with --at, what has changed since a given time. Exits with code 1 if there are
/// differences
#[derive(Debug, clap::Args)]
pub struct Diff {
    /// Objects to compare when using --at: TYPE or TYPE/NAME...; defaults to the whole namespace
    #[arg(requires = "at")]
    pub words: Vec<String>,
    /// Compare the current objects with their state at this time, such as 09:30 or 1h (one hour ago)
    #[arg(long, value_name = "TIME", value_parser = past::time, allow_hyphen_values = true, conflicts_with_all = ["filenames", "kustomize", "prune", "selector", "server_side"])]
    pub at: Option<i64>,
    #[command(flatten)]
    pub files: Filenames,
    /// Name of the field manager
    #[arg(long, default_value = "stay")]
    pub field_manager: String,
    /// Include managedFields in the diff
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub show_managed_fields: bool,
    /// Show the values of Secrets
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub show_secrets: bool,
    #[command(flatten)]
    pub server_side_flags: ServerSideFlags,
    #[command(flatten)]
    pub prune_flags: PruneFlags,
}

impl Diff {
    /// Returns 1 if there are differences.
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
        if let Some(time) = self.at {
            return Box::pin(self.since(time, session, streams)).await;
        }
        self.server_side_flags.check(DryRun::Server)?;
        let pruned = self.prune_flags.resources(session).await?;
        let mut manifests = manifest::read(&self.files, session, Validate::Strict, streams.err).await?;
        manifest::select(&mut manifests, self.prune_flags.labels())?;
        let mut visited = Visited::default();
        let apply = Apply::dry_run(self.files.clone(), &self.field_manager, self.server_side_flags.clone());
        let folder = tempfile::tempdir().context("cannot create a temporary directory")?;
        let (live, merged) = (folder.path().join("LIVE"), folder.path().join("MERGED"));
        fs::create_dir(&live)?;
        fs::create_dir(&merged)?;
        for manifest in &manifests {
            let before = match session.get(manifest.target()).await {
                Ok(object) => Some(ResourceObject { info: manifest.info, object }.value()?),
                Err(error) if is_not_found(&error) => None,
                Err(error) => return Err(error),
            };
            visited.namespaces.insert(manifest.namespace.clone());
            visited.uids.extend(before.as_ref().and_then(|value| value["metadata"]["uid"].as_str()).map(str::to_owned));
            let (mut before, mut after) = (before, Some(apply.result(session, manifest, streams).await?.0.value()?));
            if manifest.info.resource.kind == "Secret" && !self.show_secrets {
                mask(before.as_mut(), after.as_mut());
                // Deployment tools copy the values of a Secret into its annotations.
                mask_at("/metadata/annotations", before.as_mut(), after.as_mut());
            }
            for (folder, value) in [(&live, before), (&merged, after)] {
                if let Some(value) = value {
                    self.write(folder, manifest.info, value)?;
                }
            }
        }
        for place in visited.places(&pruned) {
            for found in self.prune_flags.surplus(session, place, &visited).await? {
                let mut value = found.value()?;
                if found.info.resource.kind == "Secret" && !self.show_secrets {
                    mask(Some(&mut value), None);
                }
                self.write(&live, found.info, value)?;
            }
        }
        compare(&live, &merged, streams)
    }

    async fn since(&self, time: i64, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
        let mut changed = BTreeMap::new();
        for scope in past::scopes(session, &self.words, false).await? {
            let (changes, _, start) = past::changes(session, &scope, time.saturating_add(1), usize::MAX).await?;
            if time < start {
                bail!("the history begins at {}: specify a later time", diagnosis::history::local_time(start));
            }
            let targets = changes.into_iter().filter_map(|change| change.target);
            changed.extend(
                targets.map(|one| ([&one.group, &one.resource, &one.namespace, &one.name].map(String::clone), one)),
            );
        }
        let (folder, resources) =
            (tempfile::tempdir().context("cannot create a temporary directory")?, session.resources().await?);
        let folders = ["THEN", "NOW"].map(|name| folder.path().join(name));
        folders.iter().try_for_each(fs::create_dir)?;
        for target in changed.into_values() {
            let Some(info) = resources
                .all()
                .find(|info| info.resource.group == target.group && info.resource.plural == target.resource)
            else {
                session.warn(format!(
                    "{}.{} is no longer served: run `stay history` to see its changes",
                    target.resource, target.group
                ));
                continue;
            };
            let mut values = [None, None];
            for (value, time) in values.iter_mut().zip([time, i64::MAX]) {
                *value =
                    match past::objects(session, crate::session::target(info, &target.namespace, &target.name), time)
                        .await
                    {
                        Err(error) if is_not_found(&error) => None,
                        found => found?.pop().map(|object| ResourceObject { info, object }.value()).transpose()?,
                    };
            }
            if let (true, [before, after]) = (info.resource.kind == "Secret" && !self.show_secrets, &mut values) {
                mask(before.as_mut(), after.as_mut());
            }
            for (folder, value) in folders.iter().zip(values) {
                value.map_or(Ok(()), |value| self.write(folder, info, value))?;
            }
        }
        compare(&folders[0], &folders[1], streams)
    }

    fn write(&self, folder: &Path, info: &ResourceInfo, mut value: Value) -> anyhow::Result<()> {
        if !self.show_managed_fields {
            without_managed_fields(&mut value);
        }
        without_last_applied(&mut value);
        let (resource, meta) = (&info.resource, |field: &str| value["metadata"][field].as_str().unwrap_or_default());
        let group = if resource.group.is_empty() { String::new() } else { format!("{}.", resource.group) };
        let name = format!("{group}{}.{}.{}.{}", resource.version, resource.kind, meta("namespace"), meta("name"));
        // RBAC names have colons. Windows would write a hidden data stream, which diff does not compare.
        let name = if cfg!(windows) { name.replace(':', "%3A") } else { name };
        fs::write(folder.join(name), objects::yaml::to_string(&sorted(value))).context("cannot write a temporary file")
    }
}

/// Removes the annotation of `apply`: it repeats the object, and the data of Secrets.
fn without_last_applied(value: &mut Value) {
    let Some(meta) = value["metadata"].as_object_mut() else { return };
    let Some(annotations) = meta.get_mut("annotations").and_then(Value::as_object_mut) else { return };
    annotations.shift_remove(objects::annotation::LAST_APPLIED);
    if annotations.is_empty() {
        meta.shift_remove("annotations");
    }
}

/// Hides the values of a Secret, and shows which of them differ.
fn mask(before: Option<&mut Value>, after: Option<&mut Value>) {
    mask_at("/data", before, after);
}

fn mask_at(pointer: &str, before: Option<&mut Value>, after: Option<&mut Value>) {
    let data =
        |value: &Option<&mut Value>| value.as_ref().and_then(|value| value.pointer(pointer)?.as_object().cloned());
    let (old, new) = (data(&before), data(&after));
    let mask_one = |value: Option<&mut Value>, others: &Option<serde_json::Map<String, Value>>, suffix: &str| {
        let data = value.and_then(|value| value.pointer_mut(pointer)?.as_object_mut());
        for (key, value) in data.into_iter().flatten() {
            let other = others.as_ref().and_then(|others| others.get(key));
            let is_changed = other.is_some_and(|other| other != value);
            *value = if is_changed { format!("*** ({suffix})") } else { "***".to_owned() }.into();
        }
    };
    mask_one(before, &new, "before");
    mask_one(after, &old, "after");
}

/// Runs `diff -u -N`, or the program that `KUBECTL_EXTERNAL_DIFF` names.
fn compare(live: &Path, merged: &Path, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
    let external = std::env::var("KUBECTL_EXTERNAL_DIFF").unwrap_or_default();
    let mut words = external.split_whitespace();
    let (program, arguments) = match words.next() {
        Some(program) => (program, words.filter(is_safe).collect()),
        None => ("diff", vec!["-u", "-N"]),
    };
    let output = Command::new(program)
        .args(arguments)
        .arg(live)
        .arg(merged)
        .output()
        .with_context(|| format!("failed to run {program:?} (install it, or set KUBECTL_EXTERNAL_DIFF)"))?;
    // The program may use colours. The files have their control characters escaped.
    streams.out.raw().write_all(&output.stdout)?;
    streams.err.write_all(&output.stderr)?;
    match output.status.code() {
        Some(code @ 0..=1) => Ok(u8::from(code == 1)),
        _ => bail!("failed to run {program:?}: {}", output.status),
    }
}

#[cfg(test)]
mod tests {
    use crate::verb::fixture::Fixture;

    /// The changed lines of a diff.
    fn changes(diff: &str) -> Vec<&str> {
        let is_change =
            |line: &&str| line.starts_with(['+', '-']) && !line.starts_with("+++") && !line.starts_with("---");
        diff.lines().filter(is_change).collect()
    }

    #[tokio::test]
    async fn differences_are_shown_and_end_with_code_one() {
        let fixture = Fixture::new().await;
        let secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\ndata: {x: MQ==, y: Mg==}\n";
        let file = fixture.file("a.yaml", secret);
        fixture.run(&format!("apply -f {file}")).await;
        assert_eq!(fixture.run(&format!("diff -f {file}")).await, "");
        let file = fixture.file("a.yaml", &secret.replace("MQ==", "Mw=="));
        let diff = fixture.run(&format!("diff -f {file}")).await;
        assert!(diff.ends_with("exit code 1\n"), "{diff}");
        let changes = changes(&diff);
        assert!(changes.contains(&"-  x: '*** (before)'") && changes.contains(&"+  x: '*** (after)'"), "{diff}");
    }
}
