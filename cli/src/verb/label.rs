//! `stay label`: sets and removes labels.

use anyhow::bail;
use model::patch;
use objects::validate;
use proto::forestay::api::v1::patch_request::Type;
use serde_json::{Map, Value, json};

use crate::{
    failure::Failures,
    flags::{DryRun, Filenames, PatchFlags, SelectorFlags},
    output::{PrintFlags, ResourceObject, ResultPrinter, Streams},
    pairs::{self, Pairs},
    selection::{ObjectRef, Selection},
    session::{Session, write_options},
};

/// Set and remove labels. Example: `stay label pod web tier=front old-`
#[derive(Debug, clap::Args)]
pub struct Label {
    #[command(flatten)]
    pub flags: MetadataFlags,
}

impl Label {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        self.flags.run(Field::Labels, session, streams).await
    }
}

/// Flags of `label` and `annotate`.
#[derive(Debug, clap::Args)]
pub struct MetadataFlags {
    /// Objects to update, as TYPE NAME... or TYPE/NAME..., followed by KEY=VALUE to set a key or KEY- to remove one
    #[arg(value_name = "TYPE NAME | TYPE/NAME | KEY=VALUE | KEY-")]
    pub words: Vec<String>,
    #[command(flatten)]
    pub files: Filenames,
    #[command(flatten)]
    pub selector_flags: SelectorFlags,
    /// Select all objects of this type in the namespace
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub all: bool,
    /// Allow overwriting keys that already have a value
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub overwrite: bool,
    /// Print the resulting key-value pairs without changing anything
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub list: bool,
    /// Modify the manifests passed with -f and print them without contacting the server
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub local: bool,
    /// Update only if the object has this resourceVersion
    #[arg(long)]
    pub resource_version: Option<String>,
    #[command(flatten)]
    pub patch_flags: PatchFlags,
    #[command(flatten)]
    pub print_flags: PrintFlags,
}

/// Which pairs of the metadata are changed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Field {
    Labels,
    Annotations,
}

impl Field {
    fn name(self) -> &'static str {
        if self == Self::Labels { "labels" } else { "annotations" }
    }

    fn singular(self) -> &'static str {
        if self == Self::Labels { "label" } else { "annotation" }
    }

    fn validate(self, pairs: &Pairs) -> anyhow::Result<()> {
        let contradictions = pairs.contradictions();
        if !contradictions.is_empty() {
            let (what, keys) = (self.singular(), contradictions.join(", "));
            bail!("can not both modify and remove the following {what}(s) in the same command: {keys}");
        }
        for (key, value) in pairs.set.iter().filter(|_| self == Self::Labels) {
            if let Some(problem) = validate::label_value(value).first() {
                bail!("invalid label value: \"{key}={value}\": {problem}");
            }
        }
        Ok(())
    }

    /// What was done, by the keys that were set and removed.
    fn operation(self, set: usize, removed: usize) -> &'static str {
        match (self, set, removed) {
            (Self::Annotations, ..) => "annotated",
            (_, 0, 0) => "not labeled",
            (_, _, 0) => "labeled",
            (_, 0, _) => "unlabeled",
            _ => "modified",
        }
    }
}

impl MetadataFlags {
    pub async fn run(self, field: Field, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let (resources, changes) = pairs::split(&self.words, field.singular())?;
        let pairs = pairs::parse(&changes, field.singular())?;
        field.validate(&pairs)?;
        if pairs.is_empty() && !self.list {
            bail!("at least one {} update is required", field.singular());
        }
        if self.list && self.print_flags.output.is_some() {
            bail!("--list and --output may not be specified together");
        }
        let mut failures = Failures::default();
        let selection = Selection::new(&resources, &self.files, &self.selector_flags, self.all);
        let objects =
            selection.to_modify(self.local, self.patch_flags.dry_run, session, streams, &mut failures).await?;
        if objects.len() > 1 && self.resource_version.is_some() {
            bail!("--resource-version may only be used with a single resource");
        }
        let mut printer = ResultPrinter::new(&self.print_flags, self.patch_flags.dry_run);
        for object in &objects {
            match self.change(object, field, &pairs, session, streams).await {
                Ok((changed, _)) if self.list => print_pairs(&changed, field, objects.len() > 1, streams)?,
                Ok((changed, operation)) => printer.print(streams, &changed, operation)?,
                Err(error) => failures.report(streams, &error)?,
            }
        }
        failures.into_result()
    }

    async fn change(
        &self,
        object: &ResourceObject,
        field: Field,
        pairs: &Pairs,
        session: &Session,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<(ResourceObject, &'static str)> {
        let value = object.value()?;
        let (none, present) = (Map::new(), &value["metadata"][field.name()]);
        let present = present.as_object().unwrap_or(&none);
        if !self.overwrite {
            refuse_overwrite(field, pairs, present)?;
        }
        let set =
            pairs.set.iter().filter(|(key, value)| present.get(key).and_then(Value::as_str) != Some(value.as_str()));
        let mut changes: Map<String, Value> = set.map(|(key, value)| (key.clone(), value.as_str().into())).collect();
        let set = changes.len();
        for key in &pairs.remove {
            if present.contains_key(key) {
                changes.insert(key.clone(), Value::Null);
            } else if field == Field::Labels && !self.list {
                writeln!(streams.out, "label {key:?} not found.")?;
            }
        }
        let operation = field.operation(set, changes.len() - set);
        if changes.is_empty() {
            return Ok((object.clone(), operation));
        }
        let mut patch = json!({"metadata": {field.name(): changes}});
        if let Some(revision) = &self.resource_version {
            patch["metadata"]["resourceVersion"] = revision.as_str().into();
        }
        let patch = patch.to_string().into_bytes();
        if self.local || self.list || self.patch_flags.dry_run == DryRun::Client {
            return Ok((ResourceObject::of_value(object.info, &patch::merge(&value, &patch)?)?, operation));
        }
        let options = write_options(self.patch_flags.dry_run, &self.patch_flags.field_manager);
        let changed = session.patch(ObjectRef::of(object)?.target, Type::Merge, patch, options).await?;
        Ok((ResourceObject { info: object.info, object: changed }, operation))
    }
}

fn refuse_overwrite(field: Field, pairs: &Pairs, present: &Map<String, Value>) -> anyhow::Result<()> {
    let conflict = |(key, value): &(String, String)| {
        let present = present.get(key)?.as_str()?;
        (present != value).then(|| format!("'{key}' already has a value ({present})"))
    };
    let conflicts: Vec<String> = pairs.set.iter().filter_map(conflict).collect();
    match field {
        _ if conflicts.is_empty() => Ok(()),
        Field::Labels => bail!("{}, and --overwrite is false", conflicts.join("; ")),
        Field::Annotations => {
            bail!("--overwrite is false but found the following declared annotation(s): {}", conflicts.join("; "))
        }
    }
}

fn print_pairs(
    object: &ResourceObject,
    field: Field,
    is_one_of_several: bool,
    streams: &mut Streams<'_>,
) -> anyhow::Result<()> {
    let meta = object.meta()?;
    if is_one_of_several {
        let resource = &object.info.resource;
        writeln!(streams.out, "Listing {} for {}.{}/{}:", field.name(), resource.kind, resource.group, meta.name)?;
    }
    let indent = if is_one_of_several { " " } else { "" };
    for (key, value) in if field == Field::Labels { meta.labels } else { meta.annotations } {
        writeln!(streams.out, "{indent}{key}={value}")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    async fn fixture() -> Fixture {
        let fixture = Fixture::new().await;
        let map =
            |name: &str| format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}, labels: {{app: x}}}}\n");
        fixture.create(&format!("{}---\n{}", map("a"), map("b"))).await;
        fixture
    }

    #[tokio::test]
    async fn labels_are_set_changed_and_removed() {
        let fixture = fixture().await;
        fixture.check("label cm a tier=front", expect!["configmap/a labeled\n"]).await;
        fixture.check("label cm a tier=front", expect!["configmap/a not labeled\n"]).await;
        fixture
            .check(
                "label cm a tier=back",
                expect![[r#"
                    stderr: error: 'tier' already has a value (front), and --overwrite is false
                    exit code 1
                "#]],
            )
            .await;
        fixture
            .check("label cm --all tier=back app- --overwrite", expect!["configmap/a modified\nconfigmap/b modified\n"])
            .await;
        fixture.check("label cm/a a=b --list", expect!["a=b\ntier=back\n"]).await;
        fixture.check("label cm/a --list", expect!["tier=back\n"]).await;
        fixture
            .check(
                "label cm -l tier tier- gone-",
                expect![[r#"
            label "gone" not found.
            configmap/a unlabeled
            label "gone" not found.
            configmap/b unlabeled
        "#]],
            )
            .await;
    }

    #[tokio::test]
    async fn invalid_changes_are_refused_before_any_request() {
        let fixture = fixture().await;
        let before = fixture.fake.writes().len();
        for (line, problem) in [
            ("label cm a", "at least one label update is required"),
            ("label cm a x=1 x-", "can not both modify and remove the following label(s) in the same command: x"),
            ("label x=1", "one or more resources must be specified as <resource> <name> or <resource>/<name>"),
            ("label cm --all x=1 --resource-version=3", "--resource-version may only be used with a single resource"),
        ] {
            assert_eq!(fixture.run(line).await, format!("stderr: error: {problem}\nexit code 1\n"));
        }
        assert!(fixture.run("label cm a x=a/b").await.starts_with("stderr: error: invalid label value: \"x=a/b\": "));
        assert_eq!(fixture.fake.writes().len(), before);
    }
}
