//! `stay edit`: changes objects in an editor.

use std::{env, fs, path::Path};

use anyhow::{Context as _, bail};
use api_client::{Error, Target};
use objects::yaml;
use proto::forestay::api::v1::patch_request::Type;
use serde_json::Value;
use tempfile::TempPath;

use crate::{
    failure::Failures,
    flags::{DryRun, Filenames, SelectorFlags},
    manifest::{self, Manifest},
    modification::{difference, merge_type},
    output::{self, PrintFlags, ResourceObject, ResultPrinter, Streams},
    platform,
    resource::{self, is_same},
    selection::{ObjectRef, Selection},
    session::{Session, write_options},
};

const HEADER: &str = "\
# Change the objects below and save the file. These lines are ignored; an empty file cancels the edit.
# If the server rejects a change, the file is reopened with the error message.
#
";

/// Edit objects with $KUBE_EDITOR, $EDITOR or vi. Example: `stay edit deployment web`
#[derive(Debug, clap::Args)]
pub struct Edit {
    /// Objects to edit, as TYPE NAME..., TYPE/NAME..., or TYPE alone for all objects of that type
    #[arg(value_name = "TYPE NAME | TYPE/NAME")]
    pub words: Vec<String>,
    #[command(flatten)]
    pub files: Filenames,
    /// Label selector, such as key1=value1,key2!=value2,key3 in (a,b)
    #[arg(short = 'l', long, value_name = "LABELS")]
    pub selector: Option<String>,
    /// Name of the field manager
    #[arg(long, default_value = "stay")]
    pub field_manager: String,
    /// Edit a subresource, such as status or scale
    #[arg(long)]
    pub subresource: Option<String>,
    #[command(flatten)]
    pub print_flags: PrintFlags,
}

/// An object in the editor.
struct EditedObject {
    target: Target,
    current: ResourceObject,
    /// What the file said about it when the server accepted a change. Only what differs from it is sent again: the server
    /// has changed other fields since, such as resourceVersion.
    sent: Option<Value>,
}

impl Edit {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        self.run_with(session, streams, open_editor).await
    }

    /// Opens a file with the objects in `editor`, until the server accepts what it declares or nothing changes.
    async fn run_with(
        self,
        session: &Session,
        streams: &mut Streams<'_>,
        mut editor: impl FnMut(&Path) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut objects = Vec::new();
        for mut current in self.objects(session, streams).await? {
            let mut target = ObjectRef::of(&current)?.target;
            if let Some(subresource) = &self.subresource {
                target.subresource.clone_from(subresource);
                current = ResourceObject::of_answer(current.info, session.get(target.clone()).await?);
            }
            objects.push(EditedObject { target, current, sent: None });
        }
        let original = text(&objects)?;
        let file = tempfile::Builder::new().prefix("stay-edit-").suffix(".yaml").tempfile();
        // Closed, because some editors on Windows cannot save a file that is open.
        let file = file.context("cannot create a temporary file")?.into_temp_path();
        let (mut edited, mut problems) = (original.clone(), Vec::new());
        loop {
            let given = header(&problems) + &edited;
            fs::write(&file, &given).context("cannot write the temporary file")?;
            streams.out.flush()?;
            let read = || user_files::text::read(&file).context("cannot read the edited file");
            let saved = match editor(&file).and_then(|()| read()) {
                Ok(saved) => without_header(&saved),
                Err(error) if problems.is_empty() && has_content(&file, &given) => return Err(error),
                Err(error) => return keep(file, streams, &format!("{error:#}")),
            };
            if !problems.is_empty() && saved.trim_end() == edited.trim_end() {
                return keep(file, streams, "Edit cancelled, no valid changes were saved.");
            }
            let is_unsent = objects.iter().all(|object| object.sent.is_none());
            if is_unsent && saved.trim_end() == original.trim_end() {
                writeln!(streams.err, "Edit cancelled, no changes made.")?;
                return Ok(());
            }
            if saved.trim().is_empty() {
                writeln!(streams.err, "Edit cancelled, saved file was empty.")?;
                return Ok(());
            }
            edited = saved;
            problems = match manifest::parse(&edited, "the edited file", session).await {
                Ok(manifests) => match self.save(&mut objects, &manifests, session, streams).await {
                    Ok(problems) => problems,
                    Err(error) => return keep(file, streams, &format!("{error:#}")),
                },
                Err(error) => vec![format!("The edited file had a syntax error: {error:#}")],
            };
            if problems.is_empty() {
                return Ok(());
            }
        }
    }

    async fn objects(&self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<Vec<ResourceObject>> {
        let selectors = SelectorFlags { selector: self.selector.clone(), ..Default::default() };
        let selection =
            Selection { type_selects_all: true, ..Selection::new(&self.words, &self.files, &selectors, false) };
        let mut failures = Failures::default();
        let objects = selection.objects(session, streams, &mut failures).await?;
        failures.into_result()?;
        if objects.is_empty() {
            bail!("edit cancelled, no objects found");
        }
        Ok(objects)
    }

    /// Sends the changes. Returns why the server calls objects invalid; other errors end the edit.
    async fn save(
        &self,
        objects: &mut [EditedObject],
        manifests: &[Manifest],
        session: &Session,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<Vec<String>> {
        let mut printer = ResultPrinter::new(&self.print_flags, DryRun::None);
        let mut problems = Vec::new();
        for manifest in manifests {
            let mut same = objects.iter_mut().filter(|object| is_declared(&object.current, manifest));
            let Some(object) = same.next() else {
                problems.push(format!("{}: apiVersion, kind, name and uid cannot be changed", manifest.line_name()));
                continue;
            };
            let before = match &object.sent {
                Some(sent) => sent.clone(),
                None => object.current.shown_value(false)?,
            };
            let Some(patch) = difference(&object.current, &before, &manifest.value)? else { continue };
            let (info, options) = (object.current.info, write_options(DryRun::None, &self.field_manager));
            // The Scale of a custom resource takes no strategic patch, and no Scale has a list.
            let kind = if info.arm == resource::scale().arm { Type::Merge } else { merge_type(info) };
            match session.patch(object.target.clone(), kind, patch.to_string().into_bytes(), options).await {
                Ok(patched) => {
                    object.current.object = patched;
                    object.sent = Some(manifest.value.clone());
                    printer.print(streams, &object.current, "edited")?;
                }
                Err(error) if matches!(error.downcast_ref(), Some(Error::Invalid(_))) => {
                    problems.push(crate::failure::describe(&error));
                }
                Err(error) => return Err(error),
            }
        }
        for problem in &problems {
            writeln!(streams.err, "error: {problem}")?;
        }
        Ok(problems)
    }
}

fn is_declared(object: &ResourceObject, manifest: &Manifest) -> bool {
    let is_same_kind = is_same(object.info, &manifest.info.resource);
    is_same_kind
        && object
            .meta()
            .is_ok_and(|meta| meta.name == manifest.name && manifest.value["metadata"]["uid"] == meta.uid.as_str())
}

/// One object, or a List of several.
fn text(objects: &[EditedObject]) -> anyhow::Result<String> {
    let mut values =
        objects.iter().map(|object| object.current.shown_value(false)).collect::<anyhow::Result<Vec<Value>>>()?;
    let value = if values.len() == 1 { values.remove(0) } else { output::list(values) };
    Ok(yaml::to_string(&value))
}

fn header(problems: &[String]) -> String {
    let lines = problems.iter().flat_map(|problem| problem.lines()).map(|line| format!("# {line}\n"));
    let end = if problems.is_empty() { "" } else { "#\n" };
    format!("{HEADER}{}{end}", lines.collect::<String>())
}

/// The text behind the first lines that are comments: data of ConfigMaps may have lines with `#` too.
fn without_header(text: &str) -> String {
    let lines = text.split_inclusive('\n').skip_while(|line| line.starts_with('#'));
    lines.collect()
}

fn has_content(path: &Path, text: &str) -> bool {
    fs::read(path).is_ok_and(|content| content == text.as_bytes())
}

/// Keeps the edited file, and fails.
fn keep(file: TempPath, streams: &mut Streams<'_>, problem: &str) -> anyhow::Result<()> {
    let path = file.keep().context("cannot preserve the edited file")?;
    writeln!(streams.err, "A copy of your changes has been stored to {:?}", path.display().to_string())?;
    bail!("{problem}")
}

fn open_editor(path: &Path) -> anyhow::Result<()> {
    let editor = ["KUBE_EDITOR", "EDITOR"].into_iter().filter_map(|name| env::var(name).ok());
    let editor = editor
        .into_iter()
        .find(|editor| !editor.trim().is_empty())
        .unwrap_or_else(|| platform::DEFAULT_EDITOR.to_owned());
    let status = platform::editor_command(&editor, path).status();
    let status = status.with_context(|| format!("there was a problem with the editor {editor:?}"))?;
    if status.success() { Ok(()) } else { bail!("there was a problem with the editor {editor:?}: {status}") }
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::ConfigMap;

    use super::*;
    use crate::{flags::Connection, verb::fixture::Fixture};

    /// Runs `stay edit WORDS` with one text replacement for each time that the editor opens. Returns output and files.
    async fn edit(fixture: &Fixture, words: &[&str], replacements: &[(&str, &str)]) -> (String, Vec<String>) {
        let (mut files, mut replacements) = (Vec::new(), replacements.iter());
        let editor = |path: &Path| {
            let text = fs::read_to_string(path)?;
            let (from, to) = replacements.next().expect("the editor opens no more");
            fs::write(path, text.replace(from, to))?;
            files.push(text);
            Ok(())
        };
        let output = edit_with(fixture, words, editor).await;
        (output, files)
    }

    async fn edit_with(fixture: &Fixture, words: &[&str], editor: impl FnMut(&Path) -> anyhow::Result<()>) -> String {
        let session =
            Session::of_fake(&fixture.fake, Connection { namespace: Some("default".into()), ..Default::default() });
        let edit = Edit {
            subresource: None,
            words: words.iter().map(|word| (*word).to_owned()).collect(),
            files: Filenames::default(),
            selector: None,
            field_manager: "stay".into(),
            print_flags: PrintFlags::default(),
        };
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let outcome = edit.run_with(&session, &mut Streams { out: &mut out, err: &mut err }, editor).await;
        let failure = outcome.err().map(|error| format!("{error:#}\n")).unwrap_or_default();
        format!("{}{}{failure}", String::from_utf8(out).unwrap(), String::from_utf8(err).unwrap())
    }

    async fn fixture() -> Fixture {
        let fixture = Fixture::new().await;
        let script = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {run: \"#!/bin/sh\\n# old\\n\"}\n";
        fixture.create(script).await;
        fixture
    }

    #[tokio::test]
    async fn the_saved_changes_are_sent() {
        let fixture = fixture().await;
        let (output, _) = edit(&fixture, &["cm/a"], &[("# old", "# new")]).await;
        assert_eq!(output, "configmap/a edited\n");
        assert_eq!(fixture.fake.get::<ConfigMap>("default", "a").unwrap().data["run"], "#!/bin/sh\n# new\n");
        let (output, _) = edit(&fixture, &["cm/a"], &[("nothing", "")]).await;
        assert_eq!(output, "Edit cancelled, no changes made.\n");
    }

    #[tokio::test]
    async fn an_invalid_file_is_opened_again_with_the_reason() {
        let fixture = fixture().await;
        let (output, files) = edit(&fixture, &["cm/a"], &[("data:", "date:"), ("date:", "data:")]).await;
        assert_eq!(output, "Edit cancelled, no changes made.\n");
        assert!(files[1].contains("# The edited file had a syntax error: the edited file:"), "{}", files[1]);
        assert!(files[1].contains("unknown field \"date\": did you mean \"data\"?"), "{}", files[1]);
    }

    /// The first object was sent again with the version that it had before, and the edit ended with a conflict.
    #[tokio::test]
    async fn what_the_server_accepted_is_not_sent_again() {
        let fixture = Fixture::new().await;
        for text in ["{name: a}\ndata: {key: one}", "{name: one}"] {
            fixture.create(&format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {text}\n")).await;
        }
        let replacements = [("one", "two"), ("name: two", "name: one")];
        let (output, _) = edit(&fixture, &["cm/a", "cm/one"], &replacements).await;
        let refused = "error: configmap/two: apiVersion, kind, name and uid cannot be changed\n";
        assert_eq!(output, format!("configmap/a edited\n{refused}"));
        assert_eq!(fixture.fake.get::<ConfigMap>("default", "a").unwrap().data["key"], "two");
    }

    #[tokio::test]
    async fn the_text_is_kept_if_the_editor_fails_or_the_file_cannot_be_read() {
        let fixture = fixture().await;
        for (text, has_failed) in [(&b"data: \xff"[..], false), (&b"data: mine"[..], true)] {
            let mut kept = std::path::PathBuf::new();
            let editor = |path: &Path| {
                kept = path.to_owned();
                fs::write(path, text)?;
                if has_failed { bail!("the editor crashed") } else { Ok(()) }
            };
            let output = edit_with(&fixture, &["cm/a"], editor).await;
            assert!(output.contains(&format!("stored to {:?}", kept.display().to_string())), "{output}");
            assert_eq!(fs::read(&kept).unwrap(), text);
            fs::remove_file(kept).unwrap();
        }
        let output = edit_with(&fixture, &["cm/a"], |_| bail!("no such editor")).await;
        assert_eq!(output, "no such editor\n");
    }
}
