//! Selects the objects of a command: by type and name, by label or field, or by manifest.

use anyhow::bail;
use api_client::Target;
use proto::{Object, codec::ResourceInfo};

use crate::{
    failure::Failures,
    flags::{DryRun, Filenames, SelectorFlags, Validate},
    manifest,
    output::{ResourceObject, Streams},
    resource::line_name,
    session::{Session, target},
};

/// Names an existing object.
#[derive(Clone)]
pub struct ObjectRef {
    pub info: &'static ResourceInfo,
    pub target: Target,
}

impl ObjectRef {
    pub fn of(object: &ResourceObject) -> anyhow::Result<Self> {
        let meta = object.meta()?;
        Ok(Self { info: object.info, target: target(object.info, &meta.namespace, &meta.name) })
    }

    /// `deployment.apps/web`
    pub fn line_name(&self) -> String {
        format!("{}/{}", line_name(self.info), self.target.name)
    }
}

/// Which objects a command works on.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// TYPE NAME..., TYPE/NAME..., or TYPE with a selector.
    pub words: Vec<String>,
    pub files: Filenames,
    pub selectors: SelectorFlags,
    /// `--all`: all objects of the types.
    pub all: bool,
    /// A type without names selects all of its objects.
    pub type_selects_all: bool,
}

enum Selected {
    Named(ObjectRef),
    Listed(Box<ResourceObject>),
}

impl Selection {
    pub fn new(words: &[String], files: &Filenames, selectors: &SelectorFlags, all: bool) -> Self {
        Self { words: words.to_vec(), files: files.clone(), selectors: selectors.clone(), all, type_selects_all: false }
    }

    pub fn is_empty(&self) -> bool {
        self.words.is_empty() && self.files.is_empty()
    }

    /// The selected objects, without reading those that are named.
    ///
    /// # Errors
    /// If the arguments are contradictory or a list fails.
    pub async fn references(&self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<Vec<ObjectRef>> {
        let reference = |selected| match selected {
            Selected::Named(reference) => Ok(reference),
            Selected::Listed(object) => ObjectRef::of(&object),
        };
        self.selected(session, streams).await?.into_iter().map(reference).collect()
    }

    /// Reads the selected objects. Those that cannot be read are reported, and left out.
    ///
    /// # Errors
    /// If the arguments are contradictory or a list fails.
    pub async fn objects(
        &self,
        session: &Session,
        streams: &mut Streams<'_>,
        failures: &mut Failures,
    ) -> anyhow::Result<Vec<ResourceObject>> {
        let mut objects = Vec::new();
        for selected in self.selected(session, streams).await? {
            match selected {
                Selected::Listed(object) => objects.push(*object),
                Selected::Named(ObjectRef { info, target }) => match session.get(target).await {
                    Ok(object) => objects.push(ResourceObject { info, object }),
                    Err(error) => failures.report(streams, &error)?,
                },
            }
        }
        Ok(objects)
    }

    /// The objects to modify: with `--local` those of the manifests, otherwise those of the server.
    ///
    /// # Errors
    /// If nothing is selected, the arguments are contradictory, or a list fails.
    pub async fn to_modify(
        &self,
        is_local: bool,
        dry_run: DryRun,
        session: &Session,
        streams: &mut Streams<'_>,
        failures: &mut Failures,
    ) -> anyhow::Result<Vec<ResourceObject>> {
        if is_local {
            if dry_run == DryRun::Server {
                bail!("cannot specify --local and --dry-run=server - did you mean --dry-run=client?");
            }
            return self.local(session, streams).await;
        }
        if self.is_empty() {
            bail!("one or more resources must be specified as <resource> <name> or <resource>/<name>");
        }
        self.objects(session, streams, failures).await
    }

    /// The objects as the manifests declare them (`--local`).
    ///
    /// # Errors
    /// If objects of the server are selected too, or a manifest is invalid.
    pub async fn local(&self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<Vec<ResourceObject>> {
        if !self.words.is_empty() {
            bail!("can only use local files by -f pod.yaml or --filename=pod.json when --local=true is set");
        }
        if self.files.is_empty() {
            bail!("one or more files must be specified as -f pod.yaml or --filename=pod.json");
        }
        let manifests = manifest::read(&self.files, session, Validate::Strict, streams.err).await?;
        manifests.iter().map(|manifest| ResourceObject::of_value(manifest.info, &manifest.value)).collect()
    }

    async fn selected(&self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<Vec<Selected>> {
        if !self.files.is_empty() {
            if !self.words.is_empty() {
                bail!(
                    "when paths, URLs, or stdin is provided as resource input, you may not specify resource arguments as well"
                );
            }
            let manifests = manifest::read(&self.files, session, Validate::Ignore, streams.err).await?;
            let named = |manifest: &manifest::Manifest| {
                Selected::Named(ObjectRef { info: manifest.info, target: manifest.target() })
            };
            return Ok(manifests.iter().map(named).collect());
        }
        let has_selector = self.selectors.selector.is_some() || self.selectors.field_selector.is_some();
        if self.all && has_selector {
            bail!("setting 'all' parameter but found a non empty selector: use one of them");
        }
        let mut selected = Vec::new();
        for argument in session.resource_query(&self.words).await?.arguments {
            let info = argument.info;
            match argument.name {
                Some(_) if has_selector || self.all => bail!("name cannot be provided when a selector is specified"),
                Some(_) if self.selectors.all_namespaces => {
                    bail!("a resource cannot be retrieved by name across all namespaces")
                }
                Some(name) => {
                    selected.push(Selected::Named(ObjectRef { info, target: session.target(info, &name) }));
                }
                None if has_selector || self.all || self.type_selects_all => {
                    let (objects, _) = list(session, info, &self.selectors).await?;
                    selected.extend(
                        objects.into_iter().map(|object| Selected::Listed(Box::new(ResourceObject { info, object }))),
                    );
                }
                None => bail!("resource(s) were provided, but no name was specified"),
            }
        }
        Ok(selected)
    }
}

/// All objects of a resource in the session's namespace, or in all.
pub async fn list(
    session: &Session,
    info: &ResourceInfo,
    selector_flags: &SelectorFlags,
) -> anyhow::Result<(Vec<Object>, u64)> {
    let namespace = if selector_flags.all_namespaces { String::new() } else { session.namespace() };
    session.list(target(info, &namespace, ""), selector_flags.selection()).await
}
