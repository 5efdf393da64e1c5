//! `stay apply`: creates or patches objects by three-way merge; fields set by others are kept.

mod atomic;
pub mod prune;
#[cfg(test)]
mod prune_tests;
mod server_side;
#[cfg(test)]
mod tests;

use std::time::Duration;

use anyhow::{Context as _, bail};
use api_client::Error;
use model::patch;
use proto::{
    Object,
    codec::{ResourceInfo, value_to_proto},
    envelope,
    forestay::api::v1::WriteOptions,
    k8s::meta::v1::{DeleteOptions, Preconditions},
};
use serde_json::{Value, json};

use crate::{
    deletion::DeletionFlags,
    duration,
    failure::Failures,
    flags::{DryRun, Filenames, Validate, WriteFlags},
    last_applied,
    manifest::{self, Manifest, NewDefinitions},
    modification::{merge_message, merge_type},
    output::{self, Format, PrintFlags, ResourceObject, ResultPrinter, Streams},
    selection::ObjectRef,
    session::{Session, is_not_found, write_options},
    watch::wait_until_deleted,
};

use prune::{PruneFlags, Visited};
pub use server_side::{FieldConflict, ServerSideFlags};

/// Retries after a conflicting write.
const CONFLICTS_MAX: usize = 5;

/// Create or update objects from manifests
#[derive(Debug, clap::Args)]
pub struct Apply {
    #[command(flatten)]
    pub files: Filenames,
    #[command(flatten)]
    pub write_flags: WriteFlags,
    #[command(flatten)]
    pub print_flags: PrintFlags,
    #[command(flatten)]
    pub server_side_flags: ServerSideFlags,
    /// Apply to a subresource, such as status or scale; requires --server-side
    #[arg(long)]
    pub subresource: Option<String>,
    /// Overwrite fields that other clients have changed; cannot be set to false (use --server-side to detect conflicts)
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true")]
    pub overwrite: bool,
    #[command(flatten)]
    pub prune_flags: PruneFlags,
    /// Allow --prune to consider all objects when no selector is specified
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub all: bool,
    #[command(flatten)]
    pub deletion_flags: DeletionFlags,
    /// Apply all objects or none. With --wait, restart pods whose configuration changed, and roll back if the workloads
    /// are not ready within --timeout (5m by default), or a Service or route breaks
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub atomic: bool,
    /// With --atomic --wait, how long the workloads must stay ready [default: 10s]
    #[arg(long, value_name = "SPAN", value_parser = duration::limit)]
    pub stable_for: Option<Duration>,
}

/// The result for one object.
struct Applied {
    object: Object,
    /// Printed instead of `object` in a client dry run of a create.
    declared: Option<Value>,
    done: &'static str,
}

impl Apply {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        self.check()?;
        let pruned = self.prune_flags.resources(session).await?;
        let mut manifests = manifest::read(&self.files, session, self.write_flags.validate, streams.err).await?;
        manifest::select(&mut manifests, self.prune_flags.labels())?;
        if manifests.is_empty() {
            bail!("no objects passed to apply");
        }
        let namespaces =
            manifests.iter().map(|manifest| manifest.namespace.as_str()).chain(session.explicit_namespace());
        let mut visited = Visited { namespaces: namespaces.map(str::to_owned).collect(), ..Visited::default() };
        if self.atomic {
            return Box::pin(self.run_atomic(session, &manifests, (&pruned, visited), streams)).await;
        }
        if self.deletion_flags.wait && !self.prune_flags.prune && !self.deletion_flags.force {
            session.warn("--wait has no effect here: add --atomic to wait until the release works".to_owned());
        }
        let (mut failures, mut printed) = (Failures::default(), Vec::new());
        let mut definitions = NewDefinitions::default();
        for manifest in &manifests {
            if self.write_flags.dry_run == DryRun::None
                && let Err(error) = definitions.wait_for(session, manifest).await
            {
                failures.report(streams, &error)?;
                continue;
            }
            let applied = self.apply(session, manifest, streams).await;
            if let Ok(applied) = &applied {
                visited.uids.insert(envelope::metadata(&applied.object.raw)?.uid);
            }
            match applied {
                Ok(applied) if self.print_flags.output.is_some() => printed.push((manifest.info, applied)),
                Ok(applied) => {
                    let suffix = self.write_flags.dry_run.suffix();
                    writeln!(streams.out, "{} {}{suffix}", manifest.line_name(), applied.done)?;
                    streams.out.flush()?;
                }
                Err(error) => failures.report(streams, &error)?,
            }
        }
        if let Some(format) = &self.print_flags.output {
            self.print(format, printed, streams)?;
        }
        // An object that could not be applied is not visited: after a failure nothing is pruned.
        failures.into_result()?;
        self.prune(session, &pruned, &visited, streams).await
    }

    /// Follows `ApplyOptions.Validate`.
    fn check(&self) -> anyhow::Result<()> {
        self.server_side_flags.check(self.write_flags.dry_run)?;
        let (force, prune, server_side) =
            (self.deletion_flags.force, self.prune_flags.prune, self.server_side_flags.server_side);
        let has_selector = !self.prune_flags.labels().is_empty();
        let rules = [
            (
                self.atomic && (force || self.subresource.is_some() || self.write_flags.dry_run == DryRun::Client),
                "--atomic cannot be used with --force, --subresource or --dry-run=client",
            ),
            (
                self.stable_for.is_some() && !(self.atomic && self.deletion_flags.wait),
                "--stable-for requires --atomic and --wait",
            ),
            (force && server_side, "--force cannot be used with --server-side"),
            (force && self.write_flags.dry_run == DryRun::Server, "--dry-run=server cannot be used with --force"),
            (self.all && has_selector, "cannot set --all and --selector at the same time"),
            (force && prune, "--force cannot be used with --prune"),
            (
                prune && !self.all && !has_selector,
                "all resources selected for prune without explicitly passing --all. To prune all resources, pass the --all \
                 flag. If you did not mean to prune all resources, specify a label selector",
            ),
            (
                prune && server_side,
                "--prune is in alpha and doesn't currently work on objects created by server-side apply",
            ),
            (self.subresource.is_some() && !server_side, "--subresource can only be specified for --server-side"),
            (
                !self.overwrite,
                "kubectl's --overwrite=false is not supported: use --server-side, which reports conflicts",
            ),
        ];
        rules.into_iter().find(|(is_broken, _)| *is_broken).map_or(Ok(()), |(_, problem)| bail!(problem))
    }

    async fn prune(
        &self,
        session: &Session,
        resources: &[&'static ResourceInfo],
        visited: &Visited,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<()> {
        let (dry_run, flags) = (self.write_flags.dry_run, &self.deletion_flags);
        let (mut printer, mut leaving) = (ResultPrinter::new(&self.print_flags, dry_run), Vec::new());
        for place in visited.places(resources) {
            for found in self.prune_flags.surplus(session, place, visited).await? {
                let (one, uid) = (ObjectRef::of(&found)?, found.meta()?.uid);
                let options = DeleteOptions {
                    dry_run: Vec::from_iter((dry_run == DryRun::Server).then(|| "All".to_owned())),
                    // Not another object that has taken the name since the list.
                    preconditions: Some(Preconditions { uid: Some(uid.clone()), ..Default::default() }),
                    ..flags.options()
                };
                if dry_run != DryRun::Client {
                    let deleted = session.delete(one.target.clone(), options).await;
                    deleted.with_context(|| format!("error pruning {}", one.line_name()))?;
                }
                if self.print_flags.output == Some(Format::Yaml) && leaving.is_empty() {
                    // The applied objects are printed before.
                    writeln!(streams.out, "---")?;
                }
                printer.print(streams, &found, "pruned")?;
                leaving.push((one.target, uid));
            }
        }
        for (target, uid) in leaving.into_iter().filter(|_| flags.wait && dry_run == DryRun::None) {
            duration::within(flags.timeout, wait_until_deleted(session, target, &uid)).await?;
        }
        Ok(())
    }

    fn print(
        &self,
        format: &Format,
        printed: Vec<(&'static ResourceInfo, Applied)>,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<()> {
        let mut values = Vec::new();
        for (info, applied) in printed {
            let found = ResourceObject::of_answer(info, applied.object);
            match (format, applied.declared) {
                (Format::Name | Format::Wide, _) => output::print_one(streams.out, format, &found, false)?,
                (_, Some(declared)) => values.push(output::sorted(declared)),
                (_, None) => values.push(found.shown_value(self.print_flags.show_managed_fields)?),
            }
        }
        match values.len() {
            0 => Ok(()),
            1 => output::print_value(streams.out, format, &values.remove(0)),
            _ => output::print_value(streams.out, format, &output::list(values)),
        }
    }

    /// The apply of another command that only asks what would happen.
    pub fn dry_run(files: Filenames, field_manager: &str, server_side_flags: ServerSideFlags) -> Self {
        let (dry_run, field_manager) = (DryRun::Server, field_manager.to_owned());
        let write_flags = WriteFlags { dry_run, field_manager, validate: Validate::Strict };
        let (print_flags, prune_flags, deletion_flags) = Default::default();
        let (subresource, overwrite, all) = (None, true, false);
        Self {
            files,
            write_flags,
            print_flags,
            server_side_flags,
            subresource,
            overwrite,
            prune_flags,
            all,
            deletion_flags,
            atomic: false,
            stable_for: None,
        }
    }

    /// Applies one manifest. Returns the resulting object, and "created", "configured" or "unchanged".
    ///
    /// # Errors
    /// If the server refuses it.
    pub async fn result(
        &self,
        session: &Session,
        manifest: &Manifest,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<(ResourceObject, &'static str)> {
        let Applied { object, done, .. } = self.apply(session, manifest, streams).await?;
        Ok((ResourceObject { info: manifest.info, object }, done))
    }

    async fn apply(
        &self,
        session: &Session,
        manifest: &Manifest,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<Applied> {
        if self.server_side_flags.server_side {
            return self.apply_server_side(session, manifest).await;
        }
        let modified = last_applied::annotated(&manifest.value);
        let (source, name) = (&manifest.source, manifest.line_name());
        let mut conflicts = 0;
        loop {
            let current = match session.get(manifest.target()).await {
                Ok(current) => current,
                Err(error) if is_not_found(&error) => {
                    let created = self.create(session, manifest, &modified).await;
                    return created.with_context(|| format!("error when creating {source:?}"));
                }
                Err(error) => {
                    return Err(
                        error.context(format!("error when retrieving current configuration of {name} from {source:?}"))
                    );
                }
            };
            match self.change(session, manifest, &modified, current.clone(), streams).await {
                Err(error) if is_conflict(&error) && conflicts < CONFLICTS_MAX => conflicts += 1,
                Err(error) if self.deletion_flags.force && is_refused_change(&error) => {
                    let current = ResourceObject { info: manifest.info, object: current };
                    let replaced = self.create_anew(session, manifest, &modified, &current).await;
                    return replaced.with_context(|| format!("error when replacing {name} from {source:?}"));
                }
                changed => {
                    return changed.with_context(|| format!("error when applying patch to {name} from {source:?}"));
                }
            }
        }
    }

    async fn create(&self, session: &Session, manifest: &Manifest, modified: &Value) -> anyhow::Result<Applied> {
        let mut modified = modified.clone();
        remove_nulls(&mut modified);
        let object = manifest.new_object(&modified)?;
        let (object, declared) = match self.write_flags.dry_run {
            DryRun::Client => (object, Some(modified)),
            _ => (session.create(manifest.target(), object, self.options()).await?, None),
        };
        Ok(Applied { object, declared, done: "created" })
    }

    /// Deletes an object and creates the declared one; if the server refuses that, the former one again.
    async fn create_anew(
        &self,
        session: &Session,
        manifest: &Manifest,
        modified: &Value,
        current: &ResourceObject,
    ) -> anyhow::Result<Applied> {
        let former = manifest.new_object(&current.value()?)?;
        self.deletion_flags.remove(session, manifest.target()).await?;
        match self.create(session, manifest, modified).await {
            Ok(created) => Ok(Applied { done: "configured", ..created }),
            Err(error) => Err(match session.create(manifest.target(), former, self.options()).await {
                Ok(_) => error.context("cannot create the replacement, so the previous object was recreated"),
                Err(lost) => {
                    error.context(format!("the previous object was deleted and could not be restored ({lost:#})"))
                }
            }),
        }
    }

    async fn change(
        &self,
        session: &Session,
        manifest: &Manifest,
        modified: &Value,
        current: Object,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<Applied> {
        let value = ResourceObject { info: manifest.info, object: current.clone() }.value()?;
        let original = last_applied::of(&value);
        if original.is_none() && self.write_flags.dry_run == DryRun::None {
            writeln!(
                streams.err,
                "Warning: resource {}/{} is missing the {} annotation which is required by stay apply. stay apply should only be \
                 used on resources created declaratively by either stay create --save-config or stay apply. The missing \
                 annotation will be patched automatically.",
                manifest.info.resource.plural,
                manifest.name,
                objects::annotation::LAST_APPLIED
            )?;
        }
        let merge_message = merge_message(manifest.info);
        let patch = patch::three_way(merge_message, original.as_ref(), modified, &value)?;
        // The patch may differ only in notation (0.5 and 500m): skip it then.
        let patched = match merge_message {
            Some(message) => patch::strategic(message, &value, patch.to_string().as_bytes())?,
            None => patch::merge(&value, patch.to_string().as_bytes())?,
        };
        if patch == json!({}) || value_to_proto(manifest.info.message, &patched)?.bytes == current.raw {
            return Ok(Applied { object: current, declared: None, done: "unchanged" });
        }
        if self.write_flags.dry_run == DryRun::Client {
            return Ok(Applied { object: manifest.object(&patched)?, declared: None, done: "configured" });
        }
        let body = patch.to_string().into_bytes();
        let object = session.patch(manifest.target(), merge_type(manifest.info), body, self.options()).await?;
        let revision = |object: &Object| envelope::metadata(&object.raw).map(|meta| meta.resource_version);
        let is_same = self.write_flags.dry_run == DryRun::None && revision(&object)? == revision(&current)?;
        Ok(Applied { object, declared: None, done: if is_same { "unchanged" } else { "configured" } })
    }

    fn options(&self) -> WriteOptions {
        write_options(self.write_flags.dry_run, &self.write_flags.field_manager)
    }
}

/// A null in a manifest leaves its key out, as it does in a patch. Follows `pruneNulls`.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, value| !value.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(list) => list.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}

/// Whether `--force` creates the object anew after this answer to its patch.
fn is_refused_change(error: &anyhow::Error) -> bool {
    error.downcast_ref::<Error>().is_some_and(|error| error.is_conflict() || error.reason() == "Invalid")
}

fn is_conflict(error: &anyhow::Error) -> bool {
    error.downcast_ref::<Error>().is_some_and(Error::is_conflict)
}
