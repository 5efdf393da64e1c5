//! Every field of a pod's spec has an effect, is refused or brings a warning. `fields.tsv` says for each what becomes
//! of it, and in which file below `services/`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use proto::codec::{FieldType, schema};

use crate::registry::warnings::POD_FIELDS;

const FIELDS: &str = include_str!("fields.tsv");
/// Types of other packages, such as label selectors, are not particular to pods.
const PACKAGE: &str = "k8s.api.core.v1.";

#[test]
fn every_field_has_an_effect_or_a_warning() {
    let rows = FIELDS.lines().skip(1).map(|line| {
        let mut columns = line.split('\t');
        let mut next = || columns.next().unwrap_or_default();
        ((next(), next()), (next(), next()))
    });
    let listed: BTreeMap<(&str, &str), (&str, &str)> = rows.collect();
    let mut unknown: BTreeSet<(&str, &str)> = listed.keys().copied().collect();
    let mut problems = Vec::new();
    let (mut left, mut seen) = (vec!["PodSpec"], BTreeSet::new());
    while let Some(name) = left.pop() {
        if !seen.insert(name) {
            continue;
        }
        let message = schema().message(&format!("{PACKAGE}{name}")).unwrap();
        for field in schema().json_fields(message) {
            unknown.remove(&(name, field.json_name));
            let (what, place) = listed.get(&(name, field.json_name)).copied().unwrap_or_default();
            if !is_so(what, place, field.name, field.json_name) {
                problems.push(format!("{name}.{}: {what:?} {place}", field.json_name));
            }
            if let (FieldType::Message(inner), "honoured") = (field.field_type, what) {
                left.extend(schema()[inner].full_name.strip_prefix(PACKAGE));
            }
        }
    }
    assert!(problems.is_empty(), "list these fields in fields.tsv with what becomes of them:\n{}", problems.join("\n"));
    assert_eq!(unknown, BTreeSet::new(), "no such fields");
}

/// Whether the source says the same as the list.
fn is_so(what: &str, place: &str, name: &str, json_name: &str) -> bool {
    let services = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let source = || fs::read_to_string(services.join(place)).unwrap_or_default();
    match what {
        // "object": its fields are those of an object that is created from it.
        "honoured" | "object" => source().contains(name),
        "refused" => is_refused(&services.join(place), name, json_name),
        "warned" => POD_FIELDS.iter().any(|(path, _)| path.split(['.', '=']).any(|step| step == json_name)),
        // The place is the reason.
        "no effect" => !place.is_empty(),
        _ => false,
    }
}

/// Whether the file refuses the field by its name, or refuses all that it does not know and no code in its folder knows
/// the field.
fn is_refused(file: &Path, name: &str, json_name: &str) -> bool {
    let source = code(file);
    let mut errors = source.lines().filter_map(|line| line.split_once("Err(")?.1.split('"').nth(1));
    let is_in_error = errors.any(|message| has_word(message, json_name));
    let is_in_table = source.contains(&format!("(\"{json_name}\", ")) && source.contains("causes.forbidden(");
    is_in_error || is_in_table || (source.contains("not supported") && !has_word(&code(file.parent().unwrap()), name))
}

/// The source of a file, or of all below a folder, without tests and comments.
fn code(path: &Path) -> String {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().map(|entry| code(&entry.unwrap().path())).collect();
    }
    if path.to_string_lossy().ends_with("tests.rs") {
        return String::new();
    }
    let source = fs::read_to_string(path).unwrap_or_default();
    let before_tests = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    before_tests.split_inclusive('\n').filter(|line| !line.trim_start().starts_with("//")).collect()
}

fn has_word(text: &str, word: &str) -> bool {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_').any(|found| found == word)
}

#[test]
fn a_field_that_has_an_effect_does_not_pass_as_refused() {
    assert!(!is_so("refused", "kubelet/src/volume/claims.rs", "csi", "csi"));
    assert!(!is_so("refused", "kubelet/src/pod/runtime_config.rs", "volume_devices", "volumeDevices"));
}
