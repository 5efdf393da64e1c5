//! `stay set`: changes images, environment variables, resources and service accounts in pods and pod templates.

use anyhow::Context as _;
use serde_json::Value;

use crate::{
    failure::Failures,
    flags::{Filenames, PatchFlags, SelectorFlags},
    modification::Modifier,
    output::{PrintFlags, ResourceObject, ResultPrinter, Streams},
    selection::Selection,
    session::Session,
};

mod env;
mod image;
mod resources;
mod service_account;

pub use resources::quantities;

/// Update fields in pod templates. Example: `stay set image deployment/web web=nginx:1.29`
#[derive(Debug, clap::Args)]
pub struct Set {
    #[command(subcommand)]
    pub field: Field,
}

#[derive(Debug, clap::Subcommand)]
pub enum Field {
    Image(image::Image),
    Env(env::Env),
    Resources(resources::Resources),
    #[command(visible_alias = "sa")]
    Serviceaccount(service_account::ServiceAccount),
}

/// Flags of all `set` commands.
#[derive(Debug, clap::Args)]
pub struct SetFlags {
    #[command(flatten)]
    pub files: Filenames,
    /// Label selector, such as key1=value1,key2!=value2,key3 in (a,b)
    #[arg(short = 'l', long, value_name = "LABELS")]
    pub selector: Option<String>,
    /// Select all objects of this type in the namespace
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub all: bool,
    /// Modify the manifests passed with -f and print them without contacting the server
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub local: bool,
    #[command(flatten)]
    pub patch_flags: PatchFlags,
    #[command(flatten)]
    pub print_flags: PrintFlags,
}

impl Set {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        match self.field {
            Field::Image(image) => image.run(session, streams).await,
            Field::Env(env) => env.run(session, streams).await,
            Field::Resources(resources) => resources.run(session, streams).await,
            Field::Serviceaccount(account) => account.run(session, streams).await,
        }
    }
}

impl SetFlags {
    async fn objects(
        &self,
        words: &[String],
        session: &Session,
        streams: &mut Streams<'_>,
        failures: &mut Failures,
    ) -> anyhow::Result<Vec<ResourceObject>> {
        let selectors = SelectorFlags { selector: self.selector.clone(), ..Default::default() };
        let selection = Selection::new(words, &self.files, &selectors, self.all);
        selection.to_modify(self.local, self.patch_flags.dry_run, session, streams, failures).await
    }

    /// Changes the pod spec of each selected object, and prints those that changed.
    async fn change(
        &self,
        words: &[String],
        session: &Session,
        streams: &mut Streams<'_>,
        operation: &str,
        change: impl Fn(&mut Value) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut failures = Failures::default();
        let mut printer = ResultPrinter::new(&self.print_flags, self.patch_flags.dry_run);
        let modifier = Modifier { session, flags: &self.patch_flags, is_local: self.local };
        for object in self.objects(words, session, streams, &mut failures).await? {
            let mut value = object.value()?;
            let spec = pod_spec_mut(&mut value).with_context(|| shown(&object));
            let changed = match spec.and_then(&change) {
                Ok(()) => modifier.modify(&object, &value).await,
                Err(error) => Err(error),
            };
            match changed {
                Ok(Some(changed)) => printer.print(streams, &changed, operation)?,
                Ok(None) => {}
                Err(error) => failures.report(streams, &error)?,
            }
        }
        failures.into_result()
    }
}

/// `deployments/web`: the object in error messages.
fn shown(object: &ResourceObject) -> String {
    format!("{}/{}", object.info.resource.plural, object.meta().map(|meta| meta.name).unwrap_or_default())
}

/// The spec of a pod, or of the pod template of a workload.
fn pod_spec_mut(object: &mut Value) -> anyhow::Result<&mut Value> {
    let kind = object["kind"].as_str().unwrap_or_default().to_owned();
    let path = match kind.as_str() {
        "Pod" => "/spec",
        "CronJob" => "/spec/jobTemplate/spec/template/spec",
        _ => "/spec/template/spec",
    };
    let spec = object.pointer_mut(path).filter(|spec| spec["containers"].is_array());
    spec.with_context(|| format!("the object is not a pod or does not have a pod template: {kind}"))
}

/// The containers whose names match a pattern, init containers last.
fn containers_mut<'a>(spec: &'a mut Value, pattern: &'a str) -> impl Iterator<Item = &'a mut Value> {
    let (mut containers, mut init_containers) = (None, None);
    for (name, field) in spec.as_object_mut().into_iter().flatten() {
        match name.as_str() {
            "containers" => containers = field.as_array_mut(),
            "initContainers" => init_containers = field.as_array_mut(),
            _ => {}
        }
    }
    let all = containers.into_iter().flatten().chain(init_containers.into_iter().flatten());
    all.filter(move |container| matches(pattern, container["name"].as_str().unwrap_or_default()))
}

/// Whether a name matches a pattern in which `*` stands for any text.
fn matches(pattern: &str, name: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == name };
    let Some(name) = name.strip_prefix(start) else { return false };
    (0..=name.len()).any(|at| name.is_char_boundary(at) && matches(rest, &name[at..]))
}

#[cfg(test)]
mod tests;
