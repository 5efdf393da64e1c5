//! etcd's configuration file: turns its settings into flags.

use anyhow::{Context, bail, ensure};
use serde_json::Value;

use crate::environment::{self, Verdict};

/// The file has these in nanoseconds.
const DURATIONS: [&str; 2] = ["corrupt-check-time", "watch-progress-notify-interval"];

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Settings {
    pub flags: Vec<String>,
    /// The names of those without effect.
    pub ignored: Vec<String>,
}

/// # Errors
/// It is no YAML mapping, or etcd would behave differently with a setting that has no flag here.
pub fn read(text: &str, is_flag: impl Fn(&str) -> bool) -> anyhow::Result<Settings> {
    let documents = objects::yaml::parse(text, "YAML")?;
    ensure!(documents.len() <= 1, "it has {} YAML documents: keep one", documents.len());
    let mut settings = Settings::default();
    let Some(document) = documents.first() else { return Ok(settings) };
    for (key, value) in document.value.as_object().context("it is no YAML mapping: write lines such as `name: n1`")? {
        let entries = match value {
            Value::Object(section) => {
                section.iter().map(|(inner, value)| (format!("{key}.{inner}"), flag_in(key, inner), value)).collect()
            }
            value => vec![(key.clone(), key.replace("catch-up", "catchup"), value)],
        };
        for (name, flag, value) in entries {
            let mut text = text_of(value).with_context(|| format!("read {name}"))?;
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
        Value::Object(_) => bail!("it is a mapping: write a value or a list"),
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
        let Settings { flags, ignored } = read(file).unwrap();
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
            ("- name", "it is no YAML mapping"),
        ] {
            assert!(read(file).unwrap_err().starts_with(name), "{file}");
        }
    }

    #[test]
    fn flags_and_variables_beside_the_file_are_named() {
        let line = ["raft-store", "--config-file", "a.yaml", "--name=n2"].map(str::to_owned).into_iter();
        let variables = [("ETCD_NAME", "n3"), ("ETCD_CONFIG_FILE", "a.yaml"), ("ETCD_DATA_DIR", ""), ("HOME", "/")];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into_iter();
        assert_eq!(overridden(line, variables), ["--name", "ETCD_NAME"]);
    }
}
