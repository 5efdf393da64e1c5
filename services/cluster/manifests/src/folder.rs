//! Reads the files of the manifests folder.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Read},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use objects::yaml::{self, Document};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use user_files::{
    documents,
    path::{MANIFEST_EXTENSIONS, Selection, select},
};

/// Marks the objects, so that one watch for each resource sees them and no others.
pub(super) const LABEL: &str = "forestay.dev/from-manifests-dir";

const FILE_BYTES_MAX: u64 = 16 << 20;
/// Of all objects as JSON, which stay in memory.
const FOLDER_BYTES_MAX: usize = 64 << 20;
const FILE_VALUES_MAX: usize = 1_000_000;
/// The claims of all objects are one record of the store.
pub(super) const OBJECTS_MAX: usize = 2000;
/// Bound the cost of each look, also with a link to a parent folder.
const ENTRIES_MAX: usize = 5000;
const DEPTH_MAX: usize = 8;
const NAME_BYTES_MAX: usize = 253;

/// The files by path within the folder, each with what changes when its content does, or why it cannot be read.
pub(super) type Listing = BTreeMap<PathBuf, Result<Stamp, String>>;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Stamp {
    inode: u64,
    bytes: u64,
    changed: (i64, i64),
}

/// One object of a file.
#[derive(Clone, Debug, Default)]
pub(super) struct Manifest {
    /// "FILE:LINE"
    pub place: String,
    pub group: String,
    pub version: String,
    pub kind: String,
    pub namespace: String,
    pub name: String,
    pub json: String,
    pub digest: String,
}

#[derive(Debug, Default)]
pub(super) struct Content {
    pub manifests: Vec<Manifest>,
    /// One for each file of which nothing is applied.
    pub problems: Vec<String>,
    /// Files with a wrong extension. Unlike unreadable files, they hold no claims on objects.
    pub skipped: Vec<String>,
    /// A read failed, and may succeed later without a change of the file.
    pub has_io_error: bool,
}

pub(super) fn list(root: &Path) -> Listing {
    let (mut listing, mut folders, mut entries_left) = (Listing::new(), vec![PathBuf::new()], ENTRIES_MAX);
    while let Some(folder) = folders.pop() {
        match list_one(root, &folder, &mut listing, &mut entries_left) {
            Ok(inner) => folders.extend(inner),
            Err(error) => _ = listing.insert(folder, Err(error.to_string())),
        }
    }
    listing
}

/// Adds the files of one folder, and returns its folders.
fn list_one(root: &Path, folder: &Path, listing: &mut Listing, entries_left: &mut usize) -> io::Result<Vec<PathBuf>> {
    let mut inner = Vec::new();
    for entry in fs::read_dir(root.join(folder))? {
        if *entries_left == 0 || folder.components().count() > DEPTH_MAX {
            return Err(io::Error::other(format!(
                "the directory has more than {ENTRIES_MAX} entries or is more than {DEPTH_MAX} levels deep"
            )));
        }
        *entries_left -= 1;
        let name = entry?.file_name();
        if name.as_encoded_bytes().starts_with(b".") {
            continue;
        }
        let path = folder.join(name);
        let found = fs::metadata(root.join(&path));
        if found.as_ref().is_ok_and(fs::Metadata::is_dir) {
            inner.push(path);
            continue;
        }
        let stamp = match select(&path, MANIFEST_EXTENSIONS) {
            Selection::Read => found.map_err(|error| error.to_string()).and_then(|found| stamp(&found)),
            Selection::Misnamed(why) => Err(why),
            Selection::Unrelated => continue,
        };
        listing.insert(path, stamp);
    }
    Ok(inner)
}

fn stamp(file: &fs::Metadata) -> Result<Stamp, String> {
    if !file.is_file() {
        return Err("not a regular file".to_owned());
    }
    if file.len() > FILE_BYTES_MAX {
        return Err(format!("the file is larger than {} MiB: split it", FILE_BYTES_MAX >> 20));
    }
    Ok(Stamp { inode: file.ino(), bytes: file.len(), changed: (file.ctime(), file.ctime_nsec()) })
}

pub(super) fn read(root: &Path, listing: &Listing) -> Content {
    read_within(root, listing, FOLDER_BYTES_MAX)
}

fn read_within(root: &Path, listing: &Listing, bytes_max: usize) -> Content {
    let bytes = |manifests: &[Manifest]| manifests.iter().map(|manifest| manifest.json.len()).sum::<usize>();
    // One that has grown since it was listed is read again.
    let read_file = |path: &Path| {
        let mut content = Vec::new();
        fs::File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut content)?;
        user_files::text::decode(&content)
    };
    let mut content = Content::default();
    for (path, stamp) in listing {
        let path = root.join(path);
        let file = path.display().to_string();
        let note = |error: &io::Error| content.has_io_error |= error.raw_os_error().is_some();
        let text = stamp.clone().and_then(|_| read_file(&path).inspect_err(note).map_err(|error| error.to_string()));
        let text = text.map_err(|why| format!("{file}: {why}"));
        match text.and_then(|text| parse(&text, &file).map_err(|error| error.to_string())) {
            Ok(found) if content.manifests.len() + found.len() > OBJECTS_MAX => {
                content
                    .problems
                    .push(format!("{file}: this file would exceed the directory's limit of {OBJECTS_MAX} objects"));
            }
            Ok(found) if bytes(&content.manifests) + bytes(&found) > bytes_max => {
                content
                    .problems
                    .push(format!("{file}: this file would exceed the directory's limit of {} MiB", bytes_max >> 20));
            }
            Ok(found) => content.manifests.extend(found),
            Err(problem) if matches!(select(&path, MANIFEST_EXTENSIONS), Selection::Misnamed(_)) && !path.is_dir() => {
                content.skipped.push(problem)
            }
            Err(problem) => content.problems.push(problem),
        }
    }
    content
}

pub(super) fn parse(text: &str, file: &str) -> Result<Vec<Manifest>, yaml::Error> {
    let (found, duplicates) = documents::parse_lenient(text, file, FILE_VALUES_MAX).map_err(without_value)?;
    // A missing `---` would otherwise drop an object unnoticed.
    if let Some(duplicate) = duplicates.into_iter().next() {
        return Err(without_value(duplicate));
    }
    found.into_iter().flat_map(documents::expand_lists).map(|document| manifest(&document)).collect()
}

/// A syntax error may quote a value of a Secret, and many may read Events.
fn without_value(mut error: yaml::Error) -> yaml::Error {
    if let Some((first, last)) = error.message.find('"').zip(error.message.rfind('"'))
        && first < last
    {
        error.message.replace_range(first + 1..last, "...");
    }
    error
}

fn manifest(document: &Document) -> Result<Manifest, yaml::Error> {
    let wrong =
        |field: &str, what: &str| document.error(document.position_of(field), format!("{field} must be {what}"));
    let text = |field: &str| {
        let found = field.split('.').fold(&document.value, |value, name| &value[name]).as_str();
        let found = found.filter(|text| (1..=NAME_BYTES_MAX).contains(&text.len()));
        found.map(str::to_owned).ok_or_else(|| wrong(field, &format!("a string of 1 to {NAME_BYTES_MAX} bytes")))
    };
    let (api_version, kind, name) = (text("apiVersion")?, text("kind")?, text("metadata.name")?);
    let (group, version) = api_version.split_once('/').unwrap_or(("", &api_version));
    let namespace = match &document.value["metadata"]["namespace"] {
        given if given.is_null() || given.as_str() == Some("") => "default".to_owned(),
        _ => text("metadata.namespace")?,
    };

    // Both the object and its metadata are maps, since they have fields.
    let mut object = document.value.clone();
    if let Some(metadata) = object["metadata"].as_object_mut() {
        // An exported object has them, and could be applied once at most.
        metadata.retain(|field, _| !matches!(field.as_str(), "resourceVersion" | "uid" | "managedFields"));
    }
    insert(&mut object["metadata"]["labels"], LABEL, "true").ok_or_else(|| wrong("metadata.labels", "a map"))?;
    if group.is_empty() && kind == "Secret" {
        encode_string_data(&mut object)
            .ok_or_else(|| wrong("stringData", "a map of strings (the same applies to data)"))?;
    }
    // Manifests often have `rules: []` there, which would take the rules away again each time that they are aggregated.
    if kind == "ClusterRole"
        && object["aggregationRule"].is_object()
        && let Some(role) = object.as_object_mut()
    {
        role.remove("rules");
    }
    object.sort_all_objects();
    let json = object.to_string();
    Ok(Manifest {
        place: format!("{}:{}", document.source(), document.start().line),
        group: group.to_owned(),
        version: version.to_owned(),
        kind,
        namespace,
        name,
        digest: hex::encode(&Sha256::digest(&json)[..8]),
        json,
    })
}

/// `stringData` is never stored, so server-side apply could not remove a key that leaves it.
fn encode_string_data(secret: &mut Value) -> Option<()> {
    let Some(texts) = secret.as_object_mut()?.remove("stringData").filter(|texts| !texts.is_null()) else {
        return Some(());
    };
    for (key, text) in texts.as_object()? {
        insert(&mut secret["data"], key, &STANDARD.encode(text.as_str()?))?;
    }
    Some(())
}

/// `None` if `map` is neither a map nor absent.
fn insert(map: &mut Value, key: &str, text: &str) -> Option<()> {
    (map.is_object() || map.is_null()).then(|| map[key] = text.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAP: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n";

    #[test]
    fn a_broken_file_is_left_out_whole_and_others_are_read() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        fs::create_dir(root.join("inner")).unwrap();
        for (name, text) in [
            ("inner/good.yml", MAP.to_owned()),
            ("half.yaml", format!("{MAP}---\nkind: Pod\n")),
            (".swap.yaml", "[".to_owned()),
            ("README.md", "[".to_owned()),
        ] {
            fs::write(root.join(name), text).unwrap();
        }
        let Content { manifests, problems, .. } = read(root, &list(root));
        assert_eq!((manifests.len(), problems.len()), (1, 1));
        assert!(manifests[0].place.ends_with("inner/good.yml:1") && manifests[0].json.contains(LABEL));
        assert!(problems[0].contains("half.yaml:5:1: apiVersion must be"), "{problems:?}");
        assert_eq!(read(&root.join("none"), &list(&root.join("none"))).problems.len(), 1);
    }

    #[test]
    fn the_form_of_a_file_does_not_change_the_digest() {
        let list = "kind: List\nitems:\n- {metadata: {name: a, uid: b}, kind: ConfigMap, apiVersion: v1} # exported";
        assert_eq!(parse(list, "").unwrap()[0].digest, parse(MAP, "").unwrap()[0].digest);
    }

    #[test]
    fn aggregated_rules_are_left_to_their_controller() {
        let role = "apiVersion: rbac.authorization.k8s.io/v1\nkind: ClusterRole\nmetadata: {name: a}\nrules: []\n";
        let has_rules = |text: &str| parse(text, "").unwrap()[0].json.contains("rules");
        assert!(has_rules(role) && !has_rules(&format!("{role}aggregationRule: {{}}")));
    }

    #[test]
    fn fields_of_the_wrong_type_are_errors() {
        let secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\ndata: 1\nstringData: {a: b}";
        for text in ["7", "[a]", &MAP.replace("{name: a}", "a"), &MAP.replace("a}", "a, labels: [b]}"), secret] {
            assert!(parse(text, "").is_err(), "{text}");
        }
    }

    #[test]
    fn a_namespace_that_yaml_reads_as_no_text_is_not_taken_for_the_default() {
        let error = parse(&MAP.replace("a}", "a, namespace: no}"), "").unwrap_err();
        assert!(error.message.starts_with("metadata.namespace must be a string"), "{error}");
    }

    #[test]
    fn a_syntax_error_quotes_no_value() {
        let error = parse("stringData: {password: !!int hunter2}", "f").unwrap_err();
        assert_eq!(error.message, r#"cannot read "..." as !!int"#);
    }

    #[test]
    fn files_beyond_the_memory_of_a_folder_are_reported() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["a.yaml", "b.yaml"] {
            fs::write(folder.path().join(name), MAP).unwrap();
        }
        let Content { manifests, problems, .. } = read_within(folder.path(), &list(folder.path()), 200);
        assert!(manifests.len() == 1 && problems[0].contains("b.yaml: this file would exceed"), "{problems:?}");
    }

    #[test]
    fn fuzz_each_accepted_object_has_the_label() {
        let list =
            "kind: List\nitems:\n- {apiVersion: v1, kind: Secret, metadata: {name: a, labels: {}}, stringData: {a: b}}";
        let role = r#"{"apiVersion": "a/v1", "kind": "ClusterRole", "metadata": {"name": "a"}, "aggregationRule": {}}"#;
        fuzzing::fuzz(
            &[MAP, list, role],
            &["---\n", "&a ", "*a", "null", "data: 1, ", "namespace: ", "!!int é"],
            |bytes| {
                let parsed = parse(&String::from_utf8_lossy(bytes), "f");
                parsed.inspect(|all| assert!(all.iter().all(|manifest| manifest.json.contains(LABEL)))).is_ok()
            },
        );
    }

    #[test]
    fn utf16_typed_lists_are_read_and_misnamed_files_are_reported() {
        let directory = tempfile::tempdir().unwrap();
        let text = "\u{feff}apiVersion: v1\nkind: ConfigMapList\nitems: [{metadata: {name: a}}]";
        for name in ["a.yaml", "b.YAML"] {
            let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            fs::write(directory.path().join(name), bytes).unwrap();
        }
        let Content { manifests, problems, skipped, .. } = read(directory.path(), &list(directory.path()));
        assert_eq!(manifests[0].digest, parse(MAP, "").unwrap()[0].digest);
        assert!(manifests.len() == 1 && problems.is_empty() && skipped[0].contains("b.YAML: skipped"), "{problems:?}");
    }
}
