//! The documents of `-f` and `-k`: files, folders, URLs, standard input, and what kustomize builds.

use std::{
    fs,
    io::{self, Read, Write},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context as _, bail};
use objects::yaml::Document;
use user_files::path::{MANIFEST_EXTENSIONS, Selection, select};

use super::download::{download, is_url};
use crate::flags::Filenames;

/// Programs that build a kustomization, each with its command; the first one that is installed is used.
const BUILDERS: [(&str, &str); 2] = [("kustomize", "build"), ("kubectl", "kustomize")];

/// Reads all documents. Keys that are given twice bring a warning.
///
/// # Errors
/// A file cannot be read or has a syntax error, or kustomize fails.
pub async fn documents(files: &Filenames, warnings: &mut dyn Write) -> anyhow::Result<Vec<Document>> {
    if let Some(folder) = &files.kustomize {
        if !files.filenames.is_empty() || files.recursive {
            bail!("the -k flag can't be used with -f or -R");
        }
        return parse(&kustomized(folder, &BUILDERS)?, folder, warnings);
    }
    let mut documents = Vec::new();
    for name in &files.filenames {
        if is_url(name) {
            let (source, text) = Box::pin(download(name)).await?;
            documents.extend(parse(&text, &source, warnings)?);
            continue;
        }
        for file in files_of(name, files.recursive, warnings)? {
            let source = if name == "-" { "STDIN".to_owned() } else { file.display().to_string() };
            let text = user_files::text::decode(&content(&file)?).with_context(|| format!("cannot read {source}"))?;
            documents.extend(parse(&text, &source, warnings)?);
        }
    }
    Ok(documents)
}

/// The bytes of a file; `-` is standard input.
///
/// # Errors
/// If it cannot be read.
pub fn content(file: &Path) -> anyhow::Result<Vec<u8>> {
    if file != Path::new("-") {
        return fs::read(file).with_context(|| format!("cannot read {}", file.display()));
    }
    let mut bytes = Vec::new();
    io::stdin().read_to_end(&mut bytes).context("cannot read standard input")?;
    Ok(bytes)
}

/// Parses a text as kubectl does, and warns about duplicate keys.
fn parse(text: &str, source: &str, warnings: &mut dyn Write) -> anyhow::Result<Vec<Document>> {
    let (documents, duplicates) = user_files::documents::parse_lenient(text, source, usize::MAX)?;
    for duplicate in duplicates {
        writeln!(warnings, "Warning: {duplicate}: using the last value")?;
    }
    Ok(documents)
}

fn kustomized(folder: &str, builders: &[(&str, &str)]) -> anyhow::Result<String> {
    for (program, command) in builders {
        let mut builder = Command::new(program);
        let output = match builder.args([command, "--", folder]).stdin(Stdio::null()).stderr(Stdio::inherit()).output()
        {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            output => output.with_context(|| format!("cannot run {program}"))?,
        };
        if !output.status.success() {
            bail!("`{program} {command} {folder}` failed: {}", output.status);
        }
        return String::from_utf8(output.stdout).with_context(|| format!("cannot read the output of {program}"));
    }
    bail!(
        "-k requires kustomize or kubectl in PATH to build {folder:?}: install one of them, or pass prebuilt manifests with -f"
    )
}

fn files_of(name: &str, is_recursive: bool, warnings: &mut dyn Write) -> anyhow::Result<Vec<PathBuf>> {
    let (path, mut files) = (Path::new(name), Vec::new());
    if name == "-" || !fs::metadata(path).with_context(|| format!("cannot read the path {name:?}"))?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    files_in(path, is_recursive, &mut files, warnings)?;
    if files.is_empty() {
        bail!("error reading {name:?}: recognized file extensions are [.json .yaml .yml]");
    }
    Ok(files)
}

/// The manifests of a folder, by name; folders in it after its files.
fn files_in(
    folder: &Path,
    is_recursive: bool,
    files: &mut Vec<PathBuf>,
    warnings: &mut dyn Write,
) -> anyhow::Result<()> {
    let entries = fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))?;
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>()?;
    paths.sort();
    let (folders, plain): (Vec<_>, Vec<_>) = paths.into_iter().partition(|path| path.is_dir());
    for path in plain {
        match select(&path, MANIFEST_EXTENSIONS) {
            Selection::Read => files.push(path),
            Selection::Misnamed(why) => writeln!(warnings, "Warning: {}: {why}", path.display())?,
            Selection::Unrelated => {}
        }
    }
    if is_recursive {
        for folder in folders {
            files_in(&folder, true, files, warnings)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn input_is_read_as_kubectl_reads_it() {
        for (text, warned) in [
            ("port: 1\nport: 80\n", "Warning: x:2:1: key \"port\" already set in map: using the last value\n"),
            (r#"{"port": 1, "port": 80}"#, "Warning: x:1:13: key \"port\" already set in map: using the last value\n"),
            (r#"{"port": 80.0}"#, ""),
            ("# é\n{\"port\": 80}#comment\n", ""),
        ] {
            let mut warnings = Vec::new();
            assert_eq!(parse(text, "x", &mut warnings).unwrap()[0].value.to_string(), r#"{"port":80}"#, "{text}");
            assert_eq!(String::from_utf8(warnings).unwrap(), warned);
        }
        let commented = parse("é: \"d\"#one\nb: 'e#f'#two\n", "x", &mut io::sink()).unwrap();
        assert_eq!(commented[0].value, json!({"é": "d", "b": "e#f"}));
    }

    #[test]
    fn the_first_builder_that_is_installed_builds() {
        let missing = ("/nonexistent/kustomize", "build");
        assert_eq!(kustomized("web", &[missing, ("echo", "kustomize")]).unwrap(), "kustomize -- web\n");
        let failed = kustomized("web", &[("false", "build"), ("echo", "kustomize")]).unwrap_err();
        assert!(failed.to_string().starts_with("`false build web` failed"), "{failed}");
        assert!(kustomized("web", &[missing]).unwrap_err().to_string().contains("requires kustomize or kubectl"));
    }
}
