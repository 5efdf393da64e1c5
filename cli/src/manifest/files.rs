//! The documents of `-f` and `-k`: files, folders, standard input, and what kustomize builds.

use std::{
    fs,
    io::{self, Read, Write},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context as _, bail};
use objects::yaml::{self, Document};
use serde_json::Value;

use crate::flags::Filenames;

/// Programs that build a kustomization, each with its command; the first one that is installed is used.
const BUILDERS: [(&str, &str); 2] = [("kustomize", "build"), ("kubectl", "kustomize")];
/// Comments without a space before them that are mended in one text. Each has the text read again.
const MENDED_MAX: usize = 200;

/// Reads all documents. Keys that are given twice bring a warning.
///
/// # Errors
/// A file cannot be read or has a syntax error, or kustomize fails.
pub fn documents(files: &Filenames, warnings: &mut dyn Write) -> anyhow::Result<Vec<Document>> {
    if let Some(folder) = &files.kustomize {
        if !files.filenames.is_empty() || files.recursive {
            bail!("the -k flag can't be used with -f or -R");
        }
        return parse(&kustomized(folder, &BUILDERS)?, folder, warnings);
    }
    let mut documents = Vec::new();
    for name in &files.filenames {
        for file in files_of(name, files.recursive)? {
            let source = if name == "-" { "STDIN".to_owned() } else { file.display().to_string() };
            let text = String::from_utf8(content(&file)?).map_err(|_| anyhow::anyhow!("{source} is not UTF-8 text"))?;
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
        return fs::read(file).with_context(|| format!("read {}", file.display()));
    }
    let mut bytes = Vec::new();
    io::stdin().read_to_end(&mut bytes).context("read standard input")?;
    Ok(bytes)
}

/// Reads a text as kubectl does: of a key that is given twice the last value counts, `80.0` is a whole number, and a comment
/// may follow a quote without a space.
///
/// # Errors
/// A syntax error, with its position.
pub fn parse(text: &str, source: &str, warnings: &mut dyn Write) -> anyhow::Result<Vec<Document>> {
    let (mut text, mut mended) = (text.to_owned(), 0);
    let (mut documents, duplicates) = loop {
        match yaml::parse_with_duplicates(&text, source) {
            Ok(parsed) => break parsed,
            Err(error) => match comment_at(&text, &error).filter(|_| mended < MENDED_MAX) {
                Some(at) => text.insert(at, ' '),
                None => return Err(error.into()),
            },
        }
        mended += 1;
    };
    for duplicate in duplicates {
        writeln!(warnings, "Warning: {duplicate}: the last value counts")?;
    }
    documents.iter_mut().for_each(|document| make_whole(&mut document.value));
    Ok(documents)
}

/// The offset of the comment, if the error is that no space is before it.
fn comment_at(text: &str, error: &yaml::Error) -> Option<usize> {
    let start: usize = text.split_inclusive('\n').take(error.line.saturating_sub(1)).map(str::len).sum();
    let (at, letter) = text[start..].char_indices().nth(error.column.saturating_sub(1))?;
    (letter == '#' && error.message.starts_with("comments must be separated")).then_some(start + at)
}

fn make_whole(value: &mut Value) {
    match value {
        Value::Array(list) => list.iter_mut().for_each(make_whole),
        Value::Object(fields) => fields.values_mut().for_each(make_whole),
        Value::Number(number) if number.is_f64() => {
            if let Some(whole) = number.as_f64().filter(|number| number.fract() == 0.0 && number.abs() < 9.0e15) {
                *value = Value::from(whole as i64);
            }
        }
        _ => {}
    }
}

fn kustomized(folder: &str, builders: &[(&str, &str)]) -> anyhow::Result<String> {
    for (program, command) in builders {
        let mut builder = Command::new(program);
        let output = match builder.args([command, "--", folder]).stdin(Stdio::null()).stderr(Stdio::inherit()).output()
        {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            output => output.with_context(|| format!("run {program}"))?,
        };
        if !output.status.success() {
            bail!("`{program} {command} {folder}` failed: {}", output.status);
        }
        return String::from_utf8(output.stdout).with_context(|| format!("read what {program} has printed"));
    }
    bail!(
        "-k needs kustomize or kubectl in PATH to build {folder:?}: install one of them, or pass built manifests with -f"
    )
}

fn files_of(name: &str, is_recursive: bool) -> anyhow::Result<Vec<PathBuf>> {
    if name.starts_with("http://") || name.starts_with("https://") {
        bail!("{name} is a URL: fetch it first, for example `curl -sL {name} | stay apply -f -`");
    }
    let (path, mut files) = (Path::new(name), Vec::new());
    if name == "-" || !fs::metadata(path).with_context(|| format!("the path {name:?} cannot be read"))?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    files_in(path, is_recursive, &mut files)?;
    if files.is_empty() {
        bail!("error reading {name:?}: recognized file extensions are [.json .yaml .yml]");
    }
    Ok(files)
}

/// The manifests of a folder, by name; folders in it after its files.
fn files_in(folder: &Path, is_recursive: bool, files: &mut Vec<PathBuf>) -> anyhow::Result<()> {
    let entries = fs::read_dir(folder).with_context(|| format!("read {}", folder.display()))?;
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>()?;
    paths.sort();
    let (folders, plain): (Vec<_>, Vec<_>) = paths.into_iter().partition(|path| path.is_dir());
    let is_manifest =
        |path: &PathBuf| path.extension().is_some_and(|end| end == "yaml" || end == "yml" || end == "json");
    files.extend(plain.into_iter().filter(is_manifest));
    if is_recursive {
        for folder in folders {
            files_in(&folder, true, files)?;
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
            ("port: 1\nport: 80\n", "Warning: x:2:1: key \"port\" already set in map: the last value counts\n"),
            (r#"{"port": 1, "port": 80}"#, "Warning: x:1:13: key \"port\" already set in map: the last value counts\n"),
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
        assert!(kustomized("web", &[missing]).unwrap_err().to_string().contains("needs kustomize or kubectl"));
    }
}
