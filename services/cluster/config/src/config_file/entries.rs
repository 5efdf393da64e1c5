//! Turns the text of a configuration file into arguments.

use std::path::Path;

use clap::{Arg, ArgAction, Args as _, Command};
use objects::yaml::{Document, Error};
use serde_json::Value;
use user_files::{documents, lookalike};

use super::changes::{self, Change};
use crate::{
    command_flags::{MasterFlags, NodeFlags, UpFlags, WitnessFlags},
    flag_values,
    settings::Settings,
};

/// In a file. Each is checked by a parser of its own.
const VALUES_MAX: usize = 2000;

/// One key of a file.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub(super) struct Entry {
    pub key: String,
    /// Empty if the key takes back what an earlier file says.
    pub arguments: Vec<String>,
    /// "FILE:LINE"
    pub place: String,
    /// Set if an earlier release read the value differently.
    #[serde(skip)]
    pub change: Option<Change>,
}

/// The keys that a file can have.
pub(super) struct Keys {
    /// The commands that run a machine. Each can have a section.
    services: [Command; 4],
    /// All that other commands take from a file: their own flags say what to do this once, as `--force` does.
    common: Command,
}

struct File<'file> {
    path: &'file Path,
    text: &'file str,
    document: &'file Document,
}

impl Keys {
    pub fn new() -> Self {
        let command = |name: &'static str| Command::new(name).disable_help_flag(true);
        let mut services = [
            UpFlags::augment_args(command("up")),
            MasterFlags::augment_args(command("master")),
            NodeFlags::augment_args(command("node")),
            WitnessFlags::augment_args(command("witness")),
        ];
        services.iter_mut().for_each(Command::build);
        Self { services, common: Settings::augment_args(command("")) }
    }

    pub fn service(&self, name: &str) -> Option<&Command> {
        self.services.iter().find(|service| service.get_name() == name)
    }

    /// The entries for a command; of two with the same key the later one counts. All others are checked too.
    ///
    /// # Errors
    /// The first wrong key or value, with its position.
    pub fn entries(&self, text: &str, path: &Path, command: &str) -> Result<Vec<Entry>, Error> {
        let (mut general, mut specific) = (Vec::new(), Vec::new());
        for document in &documents::parse_within(text, &path.display().to_string(), VALUES_MAX)? {
            let file = File { path, text, document };
            for (key, value) in file.pairs("", &document.value)? {
                let Some(service) = self.service(key) else {
                    general.push(file.entry(&self.services, key, key, value)?);
                    continue;
                };
                for (inner, value) in file.pairs(key, value)? {
                    let entry = file.entry(std::slice::from_ref(service), &format!("{key}.{inner}"), inner, value)?;
                    specific.extend((key == command).then_some(entry));
                }
            }
        }
        let taken = self.service(command).unwrap_or(&self.common);
        general.retain(|entry| flag_values::find(taken, &entry.key).is_some());
        general.extend(specific);
        Ok(general)
    }
}

impl File<'_> {
    fn pairs<'value>(&self, field: &str, value: &'value Value) -> Result<Vec<(&'value String, &'value Value)>, Error> {
        match value {
            Value::Null => Ok(Vec::new()),
            Value::Object(pairs) => Ok(pairs.iter().collect()),
            _ => Err(self
                .document
                .error(self.document.value_position_of(field), "expected lines of the form `FLAG: VALUE`")),
        }
    }

    fn entry(&self, commands: &[Command], field: &str, key: &str, value: &Value) -> Result<Entry, Error> {
        let position = self.document.position_of(field);
        let found = commands.iter().find_map(|command| flag_values::find(command, key));
        let Some(flag) = found.filter(|flag| !flag.is_hide_set()) else {
            let flags = commands.iter().flat_map(Command::get_arguments).filter(|flag| !flag.is_hide_set());
            let nearest = flag_values::nearest(key, flags.filter_map(Arg::get_long));
            return Err(self.document.error(position, format!("unknown key {field:?}: did you mean {nearest:?}?")));
        };
        let key = flag.get_long().unwrap_or(key).to_owned();
        let values = self.values(flag, field, value).map_err(|why| {
            self.document.error(self.document.value_position_of(field), format!("invalid value for {field:?}: {why}"))
        })?;
        let negation = format!("no-{key}");
        let has_negation = || commands.iter().any(|command| flag_values::find(command, &negation).is_some());
        let arguments = match flag.get_action().takes_values() {
            true => values.iter().map(|value| format!("--{key}={value}")).collect(),
            // A flag with a negation can be on by default, so omitting it would not turn it off.
            false if values == ["false"] && has_negation() => vec![format!("--{negation}")],
            false => values.iter().filter(|value| *value == "true").map(|_| format!("--{key}")).collect(),
        };
        let place = format!("{}:{}", self.path.display(), position.line);
        Ok(Entry { key, arguments, place, change: changes::find(value, &values) })
    }

    /// A value for each time that the flag is passed.
    fn values(&self, flag: &Arg, field: &str, value: &Value) -> Result<Vec<String>, String> {
        let mut values = match value {
            Value::Null => Vec::new(),
            Value::Array(list) if list.is_empty() => empty_list(flag)?,
            Value::Array(list) => {
                let elements = list.iter().enumerate();
                elements
                    .map(|(at, value)| self.scalar(flag, &format!("{field}[{at}]"), value))
                    .collect::<Result<_, _>>()?
            }
            _ => vec![self.scalar(flag, field, value)?],
        };
        if values.len() > 1 && !matches!(flag.get_action(), ArgAction::Append) {
            if !is_comma_separated(flag) {
                return Err("expected one value, not a list".to_owned());
            }
            values = vec![values.join(",")];
        }
        for value in &values {
            flag_values::check(flag, value).map_err(|why| match flag_values::is_secret(flag) {
                true => "copy the whole secret".to_owned(),
                false => format!("{value:?}: {why}"),
            })?;
        }
        Ok(values)
    }

    fn scalar(&self, flag: &Arg, field: &str, value: &Value) -> Result<String, String> {
        let text = match value {
            Value::String(text) => text.clone(),
            Value::Bool(truth) if flag_values::is_boolean(flag) => truth.to_string(),
            Value::Bool(_) | Value::Number(_) => {
                documents::as_written(self.text, self.document, field).map_or_else(|| value.to_string(), str::to_owned)
            }
            _ => return Err("expected a value in command-line syntax, or a list of such values".to_owned()),
        };
        // Commands are run in any directory, and must all mean the same file. `-` is standard output.
        if flag_values::is_path(flag) && !matches!(text.as_str(), "" | "-") {
            let resolve = |path: &str| {
                user_files::path::resolve(&self.path.with_file_name(""), path).map(|path| path.display().to_string())
            };
            return map_elements(flag, &text, resolve);
        }
        map_elements(flag, &text, |element| lookalike::check_setting(element).map(str::to_owned))
    }
}

/// Whether one value of the flag is a list, as in CIDR[,CIDR].
fn is_comma_separated(flag: &Arg) -> bool {
    flag.get_value_delimiter().is_some()
        || flag.get_value_names().unwrap_or_default().iter().any(|name| name.contains(','))
}

/// Converts a value, or each element of a list such as `a, b`.
fn map_elements(
    flag: &Arg,
    text: &str,
    convert: impl Fn(&str) -> Result<String, lookalike::SettingError>,
) -> Result<String, String> {
    let convert = |text: &str| convert(text).map_err(|error| error.to_string());
    if !is_comma_separated(flag) {
        return convert(text);
    }
    let elements = text.split(',').map(str::trim_ascii).filter(|element| !element.is_empty());
    Ok(elements.map(convert).collect::<Result<Vec<_>, _>>()?.join(","))
}

/// The values for `[]`, which must not select a default that is not empty.
fn empty_list(flag: &Arg) -> Result<Vec<String>, String> {
    let has_default = flag.get_default_values().iter().any(|value| !value.is_empty());
    let accepts_empty = is_comma_separated(flag) && flag_values::check(flag, "").is_ok();
    match (has_default, accepts_empty) {
        (true, false) => Err("an empty list is not valid here: specify a value, or remove the key".to_owned()),
        (false, false) => Ok(Vec::new()),
        // An empty value would become one empty element.
        (false, true) if matches!(flag.get_action(), ArgAction::Append) => Ok(Vec::new()),
        (_, true) => Ok(vec![String::new()]),
    }
}
