//! What the grammar of the command line says about a flag whose name and value come from elsewhere: a file, or the API.

use std::error::Error as _;

use clap::{Arg, Command, ValueHint};

/// Checks one value as the command line would, apart from all other flags.
///
/// # Errors
/// Why the flag cannot have it.
pub(crate) fn check(flag: &Arg, value: &str) -> Result<(), String> {
    let alone = Arg::new("value").long("value").value_parser(flag.get_value_parser().clone());
    let command = Command::new("").no_binary_name(true).arg(alone.value_delimiter(flag.get_value_delimiter()));
    let Err(error) = command.try_get_matches_from([format!("--value={value}")]) else { return Ok(()) };
    Err(match (error.source(), choices(flag)) {
        (_, choices) if !choices.is_empty() => format!("expected one of {}", choices.join(", ")),
        (Some(cause), _) => cause.to_string(),
        (None, _) => "a value is required".to_owned(),
    })
}

/// Checks a value without producing an error that quotes it.
pub fn accepts(flag: &Arg, value: &str) -> bool {
    check(flag, value).is_ok()
}

fn choices(flag: &Arg) -> Vec<String> {
    let values = flag.get_value_parser().possible_values();
    values.into_iter().flatten().map(|value| value.get_name().to_owned()).collect()
}

pub fn is_boolean(flag: &Arg) -> bool {
    choices(flag).iter().any(|choice| choice == "true")
}

pub fn is_path(flag: &Arg) -> bool {
    matches!(flag.get_value_hint(), ValueHint::AnyPath | ValueHint::FilePath | ValueHint::DirPath)
}

/// Whether the value must never be printed. A flag says so with `hide_env_values`.
pub fn is_secret(flag: &Arg) -> bool {
    flag.is_hide_env_values_set()
}

/// The flag of a command with this name or alias.
pub fn find<'command>(command: &'command Command, name: &str) -> Option<&'command Arg> {
    let is_alias = |flag: &Arg| flag.get_all_aliases().is_some_and(|aliases| aliases.contains(&name));
    command.get_arguments().find(|flag| flag.get_long() == Some(name) || is_alias(flag))
}

/// The name that is most like a wrong one.
pub fn nearest<'name>(wrong: &str, names: impl Iterator<Item = &'name str>) -> &'name str {
    let letters = |text: &str| text.chars().filter(char::is_ascii_alphanumeric).take(64).collect::<String>();
    let wrong = letters(wrong).to_lowercase();
    let likeness = |name: &str| strsim::normalized_damerau_levenshtein(&wrong, &letters(name));
    names.max_by(|one, other| likeness(one).total_cmp(&likeness(other))).unwrap_or_default()
}

/// An error of the command line as one line, without usage and hints.
pub fn summary(error: &clap::Error) -> String {
    let text = error.to_string();
    let first = text.split("\n\n").next().unwrap_or_default().trim_start_matches("error:");
    first.split_whitespace().collect::<Vec<_>>().join(" ")
}
