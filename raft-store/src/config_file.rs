//! etcd's configuration file: turns its settings into flags.

use anyhow::{Context, bail, ensure};
use serde_json::{Map, Value};
use user_files::documents;

use crate::environment::{self, Verdict};

/// The file has these in nanoseconds.
const DURATIONS: [&str; 2] = ["corrupt-check-time", "watch-progress-notify-interval"];
/// Any text is valid for these, so a value that YAML converts, such as `010`, would go unnoticed.
const FREE_TEXT: [&str; 3] = ["name", "data-dir", "initial-cluster-token"];

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Settings {
    pub flags: Vec<String>,
    /// The names of those without effect.
    pub ignored: Vec<String>,
    /// The data directory of version 0.3, which ignored keys with capitals. `None` if there are no such keys.
    pub case_sensitive_data_dir: Option<String>,
}

/// # Errors
/// It is no YAML mapping, or etcd would behave differently with a setting that has no flag here.
pub fn read(text: &str, is_flag: impl Fn(&str) -> bool) -> anyhow::Result<Settings> {
    let (documents, duplicates) = documents::parse_lenient(text, "YAML", usize::MAX)?;
    ensure!(documents.len() <= 1, "the file contains {} YAML documents, but only one is allowed", documents.len());
    let ignored = duplicates.iter().map(|key| format!("(the value overridden by line {})", key.line)).collect();
    let mut settings = Settings { ignored, ..Settings::default() };
    let Some(document) = documents.first() else { return Ok(settings) };
    let fields = document.value.as_object().context("the file is not a YAML mapping: use lines such as `name: n1`")?;
    settings.case_sensitive_data_dir = case_sensitive_data_dir(fields);
    for (key, value) in in_order_of_precedence(fields) {
        let lowercase = key.to_ascii_lowercase();
        if FREE_TEXT.contains(&lowercase.as_str())
            && (value.is_number() || value.is_boolean())
            && let Some(written) = documents::as_written(text, document, key)
            && written != text_of(value)?
        {
            settings.ignored.push(format!("(the spelling of `{key}: {written}`, which YAML reads as {value})"));
        }
        let entries = match value {
            Value::Object(section) => in_order_of_precedence(section)
                .into_iter()
                .map(|(inner, value)| {
                    (format!("{key}.{inner}"), flag_in(&lowercase, &inner.to_ascii_lowercase()), value)
                })
                .collect(),
            value => vec![(key.clone(), lowercase.replace("catch-up", "catchup"), value)],
        };
        for (name, flag, value) in entries {
            let mut text = text_of(value).with_context(|| format!("cannot read {name}"))?;
            if text.is_empty() {
                continue;
            }
            if value.is_number() && DURATIONS.iter().any(|duration| flag.ends_with(duration)) {
                text += "ns";
            }
            let variable = format!("ETCD_{}", flag.to_uppercase().replace('-', "_"));
            if flag != "config-file" && is_flag(&flag) {
                settings.flags.push(format!("--{flag}={text}"));
            } else if environment::judge(&name, &variable, &text)? == Verdict::Ignored {
                settings.ignored.push(name);
            }
        }
    }
    Ok(settings)
}

fn has_capitals(key: &str) -> bool {
    key.contains(|letter: char| letter.is_ascii_uppercase())
}

/// Later keys win. Of keys that differ only in case, etcd uses the one that sorts last.
fn in_order_of_precedence(fields: &Map<String, Value>) -> Vec<(&String, &Value)> {
    let (mut ordered, lowercase): (Vec<_>, Vec<_>) = fields.iter().partition(|(key, _)| has_capitals(key));
    ordered.sort_by_key(|&(key, _)| key);
    ordered.extend(lowercase);
    ordered
}

fn case_sensitive_data_dir(fields: &Map<String, Value>) -> Option<String> {
    let get = |key: &str| text_of(fields.get(key)?).ok().filter(|text| !text.is_empty());
    let by_name = || format!("{}.etcd", get("name").as_deref().unwrap_or("default"));
    fields.keys().any(|key| has_capitals(key)).then(|| get("data-dir").unwrap_or_else(by_name))
}

/// The flag for a key of a section.
fn flag_in(section: &str, key: &str) -> String {
    match (section, key.starts_with("allowed-")) {
        // `allowed-cn` has no flag, and is refused for the same reason.
        ("client-transport-security", true) => "client-cert-allowed-hostname".to_owned(),
        ("peer-transport-security", true) => format!("peer-cert-{key}"),
        ("peer-transport-security", false) => format!("peer-{key}"),
        ("client-transport-security" | "discovery-config", _) => key.to_owned(),
        _ => format!("{section}-{key}"),
    }
}

fn text_of(value: &Value) -> anyhow::Result<String> {
    Ok(match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::Array(values) => values.iter().map(text_of).collect::<anyhow::Result<Vec<_>>>()?.join(","),
        Value::Object(_) => bail!("expected a value or a list, but found a mapping"),
    })
}

/// The names of the flags and variables that a configuration file makes void.
pub fn overridden(
    line: impl Iterator<Item = String>,
    variables: impl Iterator<Item = (String, String)>,
) -> Vec<String> {
    let flags = line.filter(|word| word.starts_with('-')).filter_map(|word| Some(word.split('=').next()?.to_owned()));
    let variables = variables.filter(|(name, value)| name.starts_with("ETCD_") && !value.is_empty());
    let names = flags.chain(variables.map(|(name, _)| name));
    names.filter(|name| !["config-file", "ETCD_CONFIG_FILE"].contains(&name.trim_start_matches('-'))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Settings, String> {
        let flags = ["name", "data-dir", "cert-file", "peer-cert-file", "peer-client-cert-auth", "log-outputs"];
        super::read(text, |name| flags.contains(&name)).map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn sections_lists_and_empty_values_are_read_as_etcd_reads_them() {
        let file = "name: 'n1'\ndata-dir:\nmax-wals: 5\nproxy: 'off'\nlog-outputs: [stderr]\n\
            client-transport-security: {cert-file: a.crt, auto-tls: false}\n\
            peer-transport-security: {cert-file: b.crt, client-cert-auth: yes, allowed-cn: }\n";
        let Settings { flags, ignored, .. } = read(file).unwrap();
        let expected =
            "--name=n1 --log-outputs=stderr --cert-file=a.crt --peer-cert-file=b.crt --peer-client-cert-auth=true";
        assert_eq!((flags.join(" ").as_str(), ignored), (expected, vec!["max-wals".to_owned()]));
        assert_eq!(read("# nothing\n"), Ok(Settings::default()));
    }

    #[test]
    fn a_setting_that_would_make_etcd_do_something_else_is_refused_by_name() {
        for (file, name) in [
            ("peer-transport-security: {allowed-cn: [a]}", "peer-transport-security.allowed-cn is \"a\""),
            ("client-transport-security: {allowed-cn: [a]}", "client-transport-security.allowed-cn is \"a\""),
            ("discovery-config: {discovery-token: t}", "discovery-config.discovery-token is \"t\""),
            ("force-new-cluster: true", "force-new-cluster is \"true\""),
            ("data-dir\u{a0}: a", "YAML:1:1: unexpected no-break space"),
            ("- name", "the file is not a YAML mapping"),
        ] {
            assert!(read(file).unwrap_err().starts_with(name), "{file}");
        }
    }

    #[test]
    fn a_name_that_yaml_converts_causes_a_warning() {
        let settings = super::read("name: 010", |_| true).unwrap();
        assert_eq!(settings.ignored, ["(the spelling of `name: 010`, which YAML reads as 8)"]);
    }

    #[test]
    fn flags_and_variables_beside_the_file_are_named() {
        let line = ["raft-store", "--config-file", "a.yaml", "--name=n2"].map(str::to_owned).into_iter();
        let variables = [("ETCD_NAME", "n3"), ("ETCD_CONFIG_FILE", "a.yaml"), ("ETCD_DATA_DIR", ""), ("HOME", "/")];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into_iter();
        assert_eq!(overridden(line, variables), ["--name", "ETCD_NAME"]);
    }

    #[test]
    fn keys_may_have_any_case_and_be_repeated() {
        let settings = read("name: a\nname: b\nName: c\nData-Dir: d\nPeer-Transport-Security: {Cert-File: e}").unwrap();
        assert_eq!(settings.flags, ["--data-dir=d", "--name=c", "--peer-cert-file=e", "--name=b"]);
        assert_eq!(settings.ignored, ["(the value overridden by line 2)"]);
    }
}
