//! A command line as a list of flags that can be merged by name. Pure.

use clap::Command;

use super::syntax;
use crate::flag_values;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flag {
    /// The long name. Empty for a word that is not a flag.
    pub name: String,
    pub value: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FlagList(pub Vec<Flag>);

impl Flag {
    pub fn argument(&self) -> String {
        match &self.value {
            Some(value) if self.name.is_empty() => value.clone(),
            Some(value) => format!("--{}={value}", self.name),
            None => format!("--{}", self.name),
        }
    }
}

impl FlagList {
    /// Keeps unknown flags, because version 0.4 saved them and users must be able to unset them.
    pub fn split(command: &Command, words: &[String]) -> Self {
        let (mut flags, mut words) = (Vec::new(), words.iter().flat_map(|word| long_forms(word)).peekable());
        while let Some(word) = words.next() {
            let Some(long) = word.strip_prefix("--").filter(|long| !long.is_empty()) else {
                flags.push(Flag { name: String::new(), value: Some(word.clone()) });
                continue;
            };
            let (name, value) =
                long.split_once('=').map_or((long, None), |(name, value)| (name, Some(value.to_owned())));
            let known = flag_values::find(command, name);
            let takes_next = known.is_none_or(|flag| flag.get_action().takes_values() && !flag.is_require_equals_set());
            let value = value.or_else(|| words.next_if(|next| takes_next && !next.starts_with("--")));
            flags.push(Flag { name: known.and_then(clap::Arg::get_long).unwrap_or(name).to_owned(), value });
        }
        Self(flags)
    }

    pub fn has(&self, name: &str) -> bool {
        self.0.iter().any(|flag| flag.name == name)
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().rfind(|flag| flag.name == name)?.value.as_deref()
    }

    /// `None` removes the flag.
    pub fn set(&mut self, name: &str, value: Option<&str>) {
        if value.is_none() || self.get(name) != value {
            self.0.retain(|flag| flag.name != name);
            self.0.extend(value.map(|value| Flag { name: name.to_owned(), value: Some(value.to_owned()) }));
        }
    }

    /// Adds `newer`, which replaces all values of the same flags, their negations, and flags that conflict with them.
    pub fn merge(&mut self, command: &Command, newer: &Self) {
        self.0.retain(|old| !newer.0.iter().any(|new| replaces(command, &new.name, &old.name)));
        self.0.extend(newer.0.iter().cloned());
    }

    pub fn arguments(&self) -> Vec<String> {
        self.0.iter().map(Flag::argument).collect()
    }

    /// The value of `FLAGS`.
    pub fn quoted(&self) -> String {
        let quoted = |flag: &Flag| Flag { name: flag.name.clone(), value: flag.value.as_deref().map(syntax::quote) };
        Self(self.0.iter().map(quoted).collect()).arguments().join(" ")
    }
}

pub(crate) fn replaces(command: &Command, new: &str, old: &str) -> bool {
    let both = flag_values::find(command, new).zip(flag_values::find(command, old));
    // clap looks for the conflicts of a global flag in subcommands.
    let excludes = |one: &clap::Arg, other: &clap::Arg| {
        !one.is_global_set() && command.get_arg_conflicts_with(one).contains(&other)
    };
    new.trim_start_matches("no-") == old.trim_start_matches("no-")
        || both.is_some_and(|(new, old)| excludes(new, old) || excludes(old, new))
}

fn long_forms(word: &str) -> Vec<String> {
    match (word.strip_prefix("-c"), word.strip_prefix("-v")) {
        (Some(""), _) => vec!["--config".to_owned()],
        (Some(file), _) => vec![format!("--config={}", file.trim_start_matches('='))],
        (_, Some(more)) if more.bytes().all(|letter| letter == b'v') => vec!["--verbose".to_owned(); more.len() + 1],
        _ => vec![word.to_owned()],
    }
}
