//! Reads manifests from files, folders and standard input, and validates all of them before anything is written.

mod download;
mod files;

use std::collections::{BTreeSet, HashMap};

use anyhow::{Context as _, bail};
use api_client::CUSTOM_ARM;
use objects::{
    custom_resource::requested,
    selector::Labels,
    yaml::{self, Document, Position},
};
use prost::Message as _;
use proto::{
    Kind as _, Object,
    codec::{self, Issue, IssueKind, ResourceInfo, schema},
    k8s::apiextensions::v1::CustomResourceDefinition,
};
use serde_json::Value;
use user_files::documents::expand_lists;

use crate::{
    flags::{Filenames, Validate},
    resource::{self, Resources, line_name},
    session::{Session, target},
};

pub use files::content;

/// One object declared by a file.
pub struct Manifest {
    pub source: String,
    pub info: &'static ResourceInfo,
    /// Includes the namespace.
    pub value: Value,
    pub namespace: String,
    /// Empty if the server generates the name.
    pub name: String,
}

impl Manifest {
    /// The manifest of an object that flags declare, in the session's namespace.
    ///
    /// # Errors
    /// If its kind is unknown.
    pub fn generated(mut value: Value, session: &Session) -> anyhow::Result<Self> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let (api_version, kind) = (text(&value["apiVersion"]), text(&value["kind"]));
        let info = resource::of_kind(&api_version, &kind);
        let info = info.with_context(|| unknown_kind(&Resources::default(), &api_version, &kind))?;
        let namespace = if info.resource.namespaced { session.namespace() } else { String::new() };
        if info.resource.namespaced {
            value["metadata"]["namespace"] = namespace.as_str().into();
        }
        let name = text(&value["metadata"]["name"]);
        Ok(Self { source: String::new(), info, value, namespace, name })
    }

    pub fn target(&self) -> api_client::Target {
        target(self.info, &self.namespace, &self.name)
    }

    /// The CustomResourceDefinition of its kind, if there is one: "widgets.example.com".
    pub fn definition_name(&self) -> String {
        format!("{}.{}", self.info.resource.plural, self.info.resource.group)
    }

    /// `pod/web`
    pub fn line_name(&self) -> String {
        format!("{}/{}", line_name(self.info), self.name)
    }

    /// Encodes a value of this manifest's kind.
    ///
    /// # Errors
    /// If the value does not match the schema; validated manifests do.
    pub fn object(&self, value: &Value) -> anyhow::Result<Object> {
        let decoded = codec::value_to_proto(self.info.message, value)
            .with_context(|| format!("cannot encode {}", self.line_name()))?;
        let resource = &self.info.resource;
        Ok(Object::from_raw(&self.info.api_version(), &resource.kind, self.info.arm, decoded.bytes.into()))
    }

    /// As [`Self::object`], for an object to create: it has no version yet, but an exported manifest names one.
    ///
    /// # Errors
    /// As [`Self::object`].
    pub fn new_object(&self, value: &Value) -> anyhow::Result<Object> {
        let mut value = value.clone();
        if let Some(meta) = value.get_mut("metadata").and_then(Value::as_object_mut) {
            meta.shift_remove("resourceVersion");
        }
        self.object(&value)
    }
}

/// The custom resources that the manifests of a command define: their objects can be written once they are served.
#[derive(Default)]
pub struct NewDefinitions(BTreeSet<String>);

impl NewDefinitions {
    /// Call this before each manifest is written, in order.
    ///
    /// # Errors
    /// If the resource of an object is not served in time.
    pub async fn wait_for(&mut self, session: &Session, manifest: &Manifest) -> anyhow::Result<()> {
        if manifest.info.resource.kind == CustomResourceDefinition::KIND {
            self.0.insert(manifest.name.clone());
        } else if manifest.info.arm == CUSTOM_ARM && self.0.remove(&manifest.definition_name()) {
            session.wait_until_served(manifest.info).await?;
        }
        Ok(())
    }
}

/// Whether names may be left to the server.
#[derive(Clone, Copy, PartialEq)]
enum Names {
    Given,
    /// metadata.generateName is allowed.
    GivenOrGenerated,
}

/// Reads all manifests of a command; each must have a name.
///
/// # Errors
/// Lists all problems with file, line and column; warnings go to `warnings`.
pub async fn read(
    filenames: &Filenames,
    session: &Session,
    validate: Validate,
    warnings: &mut dyn std::io::Write,
) -> anyhow::Result<Vec<Manifest>> {
    read_all(filenames, session, validate, Names::Given, warnings).await
}

/// As [`read`], for new objects: metadata.generateName is allowed.
///
/// # Errors
/// As [`read`].
pub async fn read_new(
    filenames: &Filenames,
    session: &Session,
    validate: Validate,
    warnings: &mut dyn std::io::Write,
) -> anyhow::Result<Vec<Manifest>> {
    read_all(filenames, session, validate, Names::GivenOrGenerated, warnings).await
}

async fn read_all(
    filenames: &Filenames,
    session: &Session,
    validate: Validate,
    names: Names,
    warnings: &mut dyn std::io::Write,
) -> anyhow::Result<Vec<Manifest>> {
    if filenames.is_empty() {
        bail!("must specify one of -f and -k");
    }
    let documents = match validate {
        Validate::Ignore => files::documents(filenames, &mut std::io::sink()).await?,
        Validate::Strict | Validate::Warn => files::documents(filenames, warnings).await?,
    };
    let documents: Vec<_> = documents.into_iter().flat_map(expand_lists).collect();
    let resources = resources(&documents, session).await?;
    let manifests = check_all(documents, &resources, session, validate, names, warnings)?;
    if manifests.is_empty() {
        let sources = filenames.kustomize.clone().unwrap_or_else(|| filenames.filenames.join(", "));
        bail!("no objects passed to the command: none found in {sources}");
    }
    Ok(manifests)
}

/// Parses the manifests of a text; each must have a name.
///
/// # Errors
/// Lists all problems with line and column.
pub async fn parse(text: &str, source: &str, session: &Session) -> anyhow::Result<Vec<Manifest>> {
    let documents: Vec<_> = user_files::documents::parse(text, source)?.into_iter().flat_map(expand_lists).collect();
    let resources = resources(&documents, session).await?.with_scale();
    check_all(documents, &resources, session, Validate::Strict, Names::Given, &mut std::io::sink())
}

/// Keeps the manifests that a label selector selects.
///
/// # Errors
/// If the selector is invalid.
pub fn select(manifests: &mut Vec<Manifest>, selector: &str) -> anyhow::Result<()> {
    let selector =
        Labels::parse(selector).with_context(|| format!("the provided selector {selector:?} is not valid"))?;
    manifests.retain(|manifest| {
        let labels = manifest.value["metadata"]["labels"].as_object().into_iter().flatten();
        selector.matches(&labels.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))).collect())
    });
    Ok(())
}

fn check_all(
    documents: Vec<Document>,
    resources: &Resources,
    session: &Session,
    validate: Validate,
    names: Names,
    warnings: &mut dyn std::io::Write,
) -> anyhow::Result<Vec<Manifest>> {
    let (mut manifests, mut problems) = (Vec::new(), Vec::new());
    for document in documents {
        match checked(&document, resources, session, validate, names) {
            Ok((manifest, found)) => {
                for warning in found {
                    writeln!(warnings, "Warning: {warning}")?;
                }
                manifests.push(manifest);
            }
            Err(found) => problems.extend(found),
        }
    }
    if !problems.is_empty() {
        let lines: Vec<String> = problems.iter().map(ToString::to_string).collect();
        bail!("{}", lines.join("\n"));
    }
    Ok(definitions_first(manifests))
}

/// The resources that documents may be of: the server is asked where one is not built in. The documents themselves may
/// define some.
async fn resources(documents: &[Document], session: &Session) -> anyhow::Result<Resources> {
    let built_in = Resources::default();
    let objects = documents.iter().map(|document| &document.value);
    if objects.clone().filter_map(type_meta).all(|(api_version, kind)| built_in.of_kind(api_version, kind).is_some()) {
        return Ok(built_in);
    }
    let mut resources = session.resources().await?;
    for object in objects.filter(|object| object["kind"] == CustomResourceDefinition::KIND) {
        let message = schema().message(CustomResourceDefinition::MESSAGE);
        let decoded = message.and_then(|message| codec::value_to_proto(message, object).ok());
        let definition = decoded.and_then(|decoded| CustomResourceDefinition::decode(&decoded.bytes[..]).ok());
        resources.add(definition.iter().flat_map(requested));
    }
    Ok(resources)
}

fn type_meta(object: &Value) -> Option<(&str, &str)> {
    Some((object["apiVersion"].as_str()?, object["kind"].as_str()?))
}

/// Moves objects of a custom resource behind the definition of it, if that comes later.
fn definitions_first(manifests: Vec<Manifest>) -> Vec<Manifest> {
    let numbered = manifests.iter().enumerate();
    let definitions = numbered.filter(|(_, manifest)| manifest.info.resource.kind == CustomResourceDefinition::KIND);
    let definitions: HashMap<String, usize> = definitions.map(|(at, found)| (found.name.clone(), at)).collect();
    let is_early = |at: usize, manifest: &Manifest| {
        let definition = definitions.get(&manifest.definition_name());
        manifest.info.arm == CUSTOM_ARM && definition.is_some_and(|definition| *definition > at)
    };
    let (mut ordered, mut early) = (Vec::new(), Vec::new());
    for (at, manifest) in manifests.into_iter().enumerate() {
        if is_early(at, &manifest) { early.push(manifest) } else { ordered.push(manifest) }
    }
    ordered.extend(early);
    ordered
}

/// Validates one document: the manifest with warnings, or all problems.
fn checked(
    document: &Document,
    resources: &Resources,
    session: &Session,
    validate: Validate,
    names: Names,
) -> Result<(Manifest, Vec<yaml::Error>), Vec<yaml::Error>> {
    let at = |place: Position, message: String| vec![document.error(place, message)];
    let Some(fields) = document.value.as_object() else {
        return Err(at(document.start(), "expected an object with apiVersion, kind and metadata".to_owned()));
    };
    if is_compose_file(&document.value) {
        let message = "this is a Docker Compose file, not a Kubernetes manifest: convert it with Kompose \
             (https://kompose.io), as in `kompose convert -f FILE --stdout | stay apply -f -`, or run `stay create \
             deployment NAME --image IMAGE` and `stay expose deployment NAME --port PORT` for each service";
        return Err(at(document.position_of("services"), message.to_owned()));
    }
    let text = |field: &str| match fields.get(field) {
        Some(Value::String(text)) if !text.is_empty() => Ok(text.clone()),
        Some(Value::String(_) | Value::Null) | None => Err(at(document.start(), format!("{field} not set"))),
        Some(_) => Err(at(document.value_position_of(field), format!("{field} must be a string"))),
    };
    let (api_version, kind) = match (text("apiVersion"), text("kind")) {
        (Ok(api_version), Ok(kind)) => (api_version, kind),
        (first, second) => return Err(first.err().into_iter().chain(second.err()).flatten().collect()),
    };
    let Some(info) = resources.of_kind(&api_version, &kind) else {
        return Err(at(document.value_position_of("kind"), unknown_kind(resources, &api_version, &kind)));
    };

    let decoded = codec::value_to_proto(info.message, &document.value)
        .map_err(|problem| at(document.value_position_of(problem.path()), mistyped(&problem)))?;
    let odd: Vec<yaml::Error> = decoded
        .issues
        .iter()
        .map(|issue| document.error(document.position_of(&issue.path), explained(issue)))
        .collect();
    let warnings = match validate {
        Validate::Strict if !odd.is_empty() => return Err(odd),
        Validate::Strict | Validate::Ignore => Vec::new(),
        Validate::Warn => odd,
    };

    let meta = &document.value["metadata"];
    let name = meta["name"].as_str().unwrap_or_default().to_owned();
    let is_generated = !meta["generateName"].as_str().unwrap_or_default().is_empty();
    if name.is_empty() && is_generated && names == Names::Given {
        let message = "metadata.generateName works only with `create`, which creates a new object each time; set metadata.name instead";
        return Err(at(document.position_of("metadata.generateName"), message.to_owned()));
    }
    if name.is_empty() && !is_generated {
        let message = "resource name may not be empty: set metadata.name";
        return Err(at(document.position_of("metadata"), message.to_owned()));
    }
    let mut value = document.value.clone();
    let namespace = if info.resource.namespaced {
        namespace_of(meta["namespace"].as_str(), session)
            .map_err(|message| at(document.position_of("metadata.namespace"), message))?
    } else {
        String::new()
    };
    if info.resource.namespaced {
        value["metadata"]["namespace"] = Value::from(namespace.clone());
    }
    Ok((Manifest { source: document.source().to_owned(), info, value, namespace, name }, warnings))
}

fn is_compose_file(document: &Value) -> bool {
    let mut services = document["services"].as_object().into_iter().flat_map(|services| services.values());
    document.get("kind").is_none()
        && services.any(|service| service["image"].is_string() || !service["build"].is_null())
}

/// The namespace of the manifest, else of the command line; they must not differ.
fn namespace_of(declared: Option<&str>, session: &Session) -> Result<String, String> {
    let Some(declared) = declared.filter(|declared| !declared.is_empty()) else {
        return Ok(session.namespace());
    };
    match session.explicit_namespace() {
        Some(asked) if asked != declared => Err(format!(
            "the namespace from the provided object {declared:?} does not match the namespace {asked:?}. You must pass \
             '--namespace={declared}' to perform this operation."
        )),
        _ => Ok(declared.to_owned()),
    }
}

fn unknown_kind(resources: &Resources, api_version: &str, kind: &str) -> String {
    let message = format!("no matches for kind {kind:?} in version {api_version:?}");
    if let Some(info) = resources.all().find(|info| info.resource.kind == kind) {
        return format!("{message}: did you mean apiVersion {:?}?", info.api_version());
    }
    match resource::nearest(kind, resources.all().map(|info| info.resource.kind.clone())) {
        Some(near) => format!("{message}: did you mean {near:?}?"),
        None => message,
    }
}

/// Message for a value of the wrong type; suggests quotes where YAML reads a text as boolean or number.
fn mistyped(problem: &codec::Error) -> String {
    match problem {
        codec::Error::Type { found, expected, .. }
            if expected == "string" && (found.starts_with("bool") || found.starts_with("number")) =>
        {
            format!("{problem}: quote the value if it is a string")
        }
        problem => problem.to_string(),
    }
}

/// `unknown field "spec.containers[0].imagee": did you mean "image"?`
fn explained(issue: &Issue) -> String {
    let near = match (issue.kind, issue.message) {
        (IssueKind::UnknownField, Some(message)) => {
            let fields = schema().json_fields(message);
            resource::nearest(&issue.name, fields.iter().map(|field| field.json_name.to_owned()))
        }
        _ => None,
    };
    match near {
        Some(near) => format!("{issue}: did you mean {near:?}?"),
        None => issue.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;
    use crate::flags::Connection;

    async fn check(text: &str, expected: Expect) {
        // Without a server to ask.
        let (namespace, kubeconfig) = (Some("default".into()), Some("/nonexistent".into()));
        let session = Session::new(Connection { namespace, kubeconfig, ..Default::default() });
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("web.yaml");
        std::fs::write(&path, text).unwrap();
        let filenames = Filenames { filenames: vec![path.display().to_string()], ..Filenames::default() };
        let mut warnings = Vec::new();
        let text = match read(&filenames, &session, Validate::Strict, &mut warnings).await {
            Ok(manifests) => {
                let line = |manifest: &Manifest| format!("{} in {:?}", manifest.line_name(), manifest.namespace);
                manifests.iter().map(line).collect::<Vec<_>>().join("\n")
            }
            Err(error) => format!("{error:#}"),
        };
        expected.assert_eq(&text.replace(&format!("{}/", folder.path().display()), ""));
    }

    #[tokio::test]
    async fn unknown_fields_are_told_with_their_place_and_a_guess() {
        check(
            "apiVersion: v1\nkind: Pod\nmetadata:\n  name: a\n  lables: {}\nspec:\n  containers:\n  - name: c\n    imagee: x\n    zzz: 1\n",
            expect![[r#"
                web.yaml:5:3: unknown field "metadata.lables": did you mean "labels"?
                web.yaml:9:5: unknown field "spec.containers[0].imagee": did you mean "image"?
                web.yaml:10:5: unknown field "spec.containers[0].zzz""#]],
        )
        .await;
    }

    #[tokio::test]
    async fn wrong_types_are_told_with_their_place() {
        check(
            "apiVersion: v1\nkind: Pod\nmetadata: {name: n}\n",
            expect![
                "web.yaml:3:18: cannot unmarshal bool false into field metadata.name of type string: quote the value if it is a string"
            ],
        )
        .await;
        check(
            "apiVersion: v1\nkind: ReplicationController\nmetadata: {name: web}\nspec:\n  replicas: three\n",
            expect![[r#"web.yaml:5:13: cannot unmarshal string "three" into field spec.replicas of type int32"#]],
        )
        .await;
    }

    #[tokio::test]
    async fn every_wrong_document_is_told() {
        check(
            "kind: Pod\n---\napiVersion: v1\nkind: Pdo\n---\napiVersion: v1\nkind: Deployment\n---\napiVersion: v1\nkind: Pod\nmetadata: {}\n",
            expect![[r#"
                web.yaml:1:1: apiVersion not set
                web.yaml:4:7: no matches for kind "Pdo" in version "v1": did you mean "Pod"?
                web.yaml:7:7: no matches for kind "Deployment" in version "v1": did you mean apiVersion "apps/v1"?
                web.yaml:11:1: resource name may not be empty: set metadata.name"#]],
        )
        .await;
    }

    #[tokio::test]
    async fn lists_stand_for_their_items() {
        check(
            "apiVersion: v1\nkind: List\nitems:\n- apiVersion: v1\n  kind: Namespace\n  metadata: {name: team}\n- apiVersion: v1\n  kind: Service\n  metadata: {name: s}\n",
            expect![[r#"
                namespace/team in ""
                service/s in "default""#]],
        )
        .await;
        check(
            "apiVersion: v1\nkind: List\nitems:\n- apiVersion: v1\n  kind: Service\n  metadata: {name: s}\n  spce: {}\n",
            expect![[r#"web.yaml:7:3: unknown field "spce": did you mean "spec"?"#]],
        )
        .await;
    }

    #[tokio::test]
    async fn items_of_a_typed_list_are_of_its_kind() {
        check(
            "apiVersion: v1\nkind: ServiceList\nitems:\n- metadata: {name: a}\n- metadata: {name: b}\n  spce: {}\n",
            expect![[r#"web.yaml:6:3: unknown field "spce": did you mean "spec"?"#]],
        )
        .await;
        check(
            "apiVersion: v1\nkind: ServiceList\nitems:\n- metadata: {name: a}\n",
            expect![[r#"service/a in "default""#]],
        )
        .await;
    }

    #[tokio::test]
    async fn a_generated_name_is_for_create_alone() {
        check(
            "apiVersion: v1\nkind: Pod\nmetadata:\n  generateName: a-\n",
            expect![
                "web.yaml:4:3: metadata.generateName works only with `create`, which creates a new object each time; set metadata.name instead"
            ],
        )
        .await;
    }

    #[tokio::test]
    async fn a_namespace_other_than_the_asked_one_is_refused() {
        check(
            "apiVersion: v1\nkind: Pod\nmetadata: {name: a, namespace: other}\n",
            expect![[
                r#"web.yaml:3:21: the namespace from the provided object "other" does not match the namespace "default". You must pass '--namespace=other' to perform this operation."#
            ]],
        )
        .await;
    }

    #[tokio::test]
    async fn bad_yaml_is_told_with_its_place() {
        check("a: b: c\n", expect!["web.yaml:1:5: mapping values are not allowed in this context"]).await;
    }
}
