//! `stay patch`: changes fields by a patch.

use anyhow::{Context as _, bail};
use model::patch;
use proto::forestay::api::v1::patch_request::Type;
use serde_json::Value;

use crate::{
    failure::Failures,
    flags::{DryRun, Filenames, PatchFlags},
    modification::merge_message,
    output::{PrintFlags, ResourceObject, ResultPrinter, Streams},
    selection::{ObjectRef, Selection},
    session::{Session, write_options},
};

/// Update fields with a patch. Example: `stay patch deployment web -p '{"spec":{"replicas":3}}'`
#[derive(Debug, clap::Args)]
pub struct Patch {
    /// Objects to patch, as TYPE NAME... or TYPE/NAME...
    #[arg(value_name = "TYPE NAME | TYPE/NAME")]
    pub words: Vec<String>,
    /// Patch to apply, in JSON or YAML format
    #[arg(short, long, conflicts_with = "patch_file")]
    pub patch: Option<String>,
    /// File containing the patch
    #[arg(long, value_name = "FILE")]
    pub patch_file: Option<String>,
    /// Patch type: "strategic" merges lists by key, "merge" replaces lists (RFC 7386), and "json" applies a list of
    /// operations (RFC 6902)
    #[arg(long = "type", value_name = "TYPE", default_value = "strategic", value_parser = ["json", "merge", "strategic"], ignore_case = true)]
    pub kind: String,
    /// Subresource to patch (status or scale)
    #[arg(long, value_parser = ["status", "scale", "resize"])]
    pub subresource: Option<String>,
    /// Patch the manifests passed with -f and print them without contacting the server
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub local: bool,
    #[command(flatten)]
    pub files: Filenames,
    #[command(flatten)]
    pub patch_flags: PatchFlags,
    #[command(flatten)]
    pub print_flags: PrintFlags,
}

impl Patch {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let patch = self.read_patch()?;
        let selection = Selection { words: self.words.clone(), files: self.files.clone(), ..Default::default() };
        let mut failures = Failures::default();
        let objects = match self.local {
            true => selection.to_modify(true, self.patch_flags.dry_run, session, streams, &mut failures).await?,
            false => selection.objects(session, streams, &mut failures).await?,
        };
        let mut printer = ResultPrinter::new(&self.print_flags, self.patch_flags.dry_run);
        for object in objects {
            match self.apply(&object, &patch, session).await {
                Ok(patched) => {
                    let is_changed = patched.object.raw != object.object.raw;
                    printer.print(streams, &patched, if is_changed { "patched" } else { "patched (no change)" })?;
                }
                Err(error) => failures.report(streams, &error)?,
            }
        }
        failures.into_result()
    }

    /// The patch as JSON.
    fn read_patch(&self) -> anyhow::Result<Vec<u8>> {
        let (text, source) = match (&self.patch, &self.patch_file) {
            (Some(patch), _) => (patch.clone(), "the patch".to_owned()),
            (None, Some(path)) => (
                user_files::text::read(path).with_context(|| format!("unable to read patch file {path}"))?,
                path.clone(),
            ),
            (None, None) => bail!("must specify --patch or --patch-file containing the contents of the patch"),
        };
        let document = user_files::documents::parse_single(&text, &source).context("unable to parse the patch")?;
        let patch = document.map(|document| document.value).unwrap_or(Value::Null);
        Ok(patch.to_string().into_bytes())
    }

    async fn apply(&self, object: &ResourceObject, patch: &[u8], session: &Session) -> anyhow::Result<ResourceObject> {
        let info = object.info;
        let is_local = self.local || self.patch_flags.dry_run == DryRun::Client;
        let is_for_other_server = !is_local && session.is_aggregated(&ObjectRef::of(object)?.target);
        if self.kind.eq_ignore_ascii_case("strategic") && merge_message(info).is_none() && !is_for_other_server {
            let name = crate::resource::line_name(info);
            bail!("strategic merge patches are not supported for custom resources such as {name}: use --type=merge");
        }
        if is_local {
            let value = object.value()?;
            let patched = match self.kind.to_lowercase().as_str() {
                "json" => patch::json(&value, patch)?,
                "merge" => patch::merge(&value, patch)?,
                _ => patch::strategic(info.message, &value, patch)?,
            };
            return ResourceObject::of_value(info, &patched);
        }
        let kind = match self.kind.to_lowercase().as_str() {
            "json" => Type::Json,
            "merge" => Type::Merge,
            _ => Type::Strategic,
        };
        let target = ObjectRef::of(object)?.target;
        let subresource = self.subresource.clone().unwrap_or_default();
        let of_part = api_client::Target { subresource, ..target.clone() };
        let options = write_options(self.patch_flags.dry_run, &self.patch_flags.field_manager);
        let patched = session.patch(of_part, kind, patch.to_vec(), options).await?;
        // A Scale is printed as the object that it scales.
        let patched = if patched.arm == info.arm { patched } else { session.get(target).await? };
        Ok(ResourceObject { info, object: patched })
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn every_type_of_patch_is_applied() {
        let fixture = Fixture::new().await;
        fixture.create("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {k: '1', old: x}\n").await;
        fixture.check(r#"patch cm a -p {"data":{"k":"2"}}"#, expect!["configmap/a patched\n"]).await;
        fixture.check(r#"patch cm/a -p {"data":{"k":"2"}}"#, expect!["configmap/a patched (no change)\n"]).await;
        fixture.check(r#"patch cm a --type=merge -p {"data":{"old":null}}"#, expect!["configmap/a patched\n"]).await;
        let operation = r#"[{"op":"add","path":"/data/new","value":"3"}]"#;
        let line = format!("patch cm a --type=json -o jsonpath={{.data}} -p {operation}");
        assert_eq!(fixture.run(&line).await, r#"{"k":"2","new":"3"}"#);
        fixture
            .check(
                "patch cm a",
                expect![[r#"
                    stderr: error: must specify --patch or --patch-file containing the contents of the patch
                    exit code 1
                "#]],
            )
            .await;
    }

    #[tokio::test]
    async fn a_dry_run_and_a_local_patch_change_nothing() {
        let fixture = Fixture::new().await;
        let text = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {k: '1'}\n";
        fixture.create(text).await;
        let file = fixture.file("map.yaml", text);
        let patch = r#"{"data":{"k":"2"}}"#;
        fixture
            .check(&format!("patch cm a --dry-run=client -p {patch}"), expect!["configmap/a patched (dry run)\n"])
            .await;
        let line = format!("patch -f {file} --local -o jsonpath={{.data.k}} -p {patch}");
        assert_eq!(fixture.run(&line).await, "2");
        assert_eq!(fixture.run("get cm a -o jsonpath={.data.k}").await, "1");
    }
}
