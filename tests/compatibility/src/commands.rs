//! Commands and their flags, as clap has them: names, variables, defaults and values.

use std::collections::BTreeMap;

use clap::{Arg, ArgAction, builder::ValueRange};
use serde::{Deserialize, Serialize};

/// The commands by their words (`forestay token create`), each with its arguments.
type Commands = BTreeMap<String, BTreeMap<String, Argument>>;

/// What a caller may rely on about one flag, or one value without a flag.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Argument {
    /// All spellings: `--output`, `-o`, and aliases that help does not show.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    names: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    variable: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    default: Vec<String>,
    /// The values it takes, aliases among them; empty where they are not a list.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    values: Vec<String>,
    /// How many values may follow: least and most.
    count: (usize, usize),
    #[serde(skip_serializing_if = "is_false")]
    only_after_equals: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    separator: Option<char>,
    #[serde(skip_serializing_if = "is_false")]
    required: bool,
    #[serde(skip_serializing_if = "is_false")]
    may_repeat: bool,
    /// Values may begin with a dash.
    #[serde(skip_serializing_if = "is_false")]
    takes_dashes: bool,
    /// Arguments that cannot be given with it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    conflicts: Vec<String>,
}

fn is_false(value: &bool) -> bool {
    !value
}

/// A flag, its released default, and today's, which means the same wherever the released one worked.
const WIDENED_DEFAULTS: [(&str, &str, &str); 2] =
    [("--runtime", "docker", "auto"), ("--client-cert-auth", "true", "false")];

/// Lines as users of the release type them, and write them into unit files.
const LINES: &str = include_str!("../386a39a/command-lines.txt");

/// Holds a command with all of its subcommands to what each release had, and to the lines that users type. `releases` has
/// what each added or changed, oldest first.
///
/// # Panics
/// Where a caller of a release would fail, or get something else; says which.
pub fn check(mut command: clap::Command, releases: &[&str]) {
    command.build();
    let today = describe(&command);
    let (mut released, mut breaks) = (Commands::new(), Vec::from_iter(refused(&command)));
    for release in releases {
        let added: Commands = serde_json::from_str(release).expect("the release's text is as it was written");
        for (commands, arguments) in added {
            for words in commands.split(", ") {
                released.entry(words.to_owned()).or_default().extend(arguments.clone());
            }
        }
        breaks.extend(broken(&released, &today));
    }
    breaks.sort();
    breaks.dedup();
    super::hold(&format!("{}.json", command.get_name()), &text(&added(&released, &today)), &breaks);
}

/// What `today` has that `released` has not, or has otherwise. An argument that is the same in several commands stands
/// once, under all their names.
fn added(released: &Commands, today: &Commands) -> Commands {
    let mut added = Commands::new();
    let has = |commands: &Commands, words: &str, name: &str, argument: &Argument| {
        commands.get(words).is_some_and(|arguments| arguments.get(name) == Some(argument))
    };
    for (name, argument) in today.values().flatten() {
        let is_new = |words: &&str| has(today, words, name, argument) && !has(released, words, name, argument);
        let commands: Vec<&str> = today.keys().map(String::as_str).filter(is_new).collect();
        if !commands.is_empty() {
            added.entry(commands.join(", ")).or_default().insert(name.clone(), argument.clone());
        }
    }
    added
}

/// A sentence for each line that is not taken any more.
fn refused(command: &clap::Command) -> impl Iterator<Item = String> {
    let lines = LINES.lines().filter(|line| line.split(' ').next() == Some(command.get_name()));
    lines.filter_map(|line| {
        let error = command.clone().try_get_matches_from(line.split(' ')).err()?;
        Some(format!("`{line}` is refused: {}", error.to_string().trim_end()))
    })
}

/// The texts of the releases, by program.
pub mod released {
    pub const FORESTAY: &[&str] = &[
        include_str!("../386a39a/forestay.json"),
        include_str!("../076877c/forestay.json"),
        include_str!("../a0c5696f/forestay.json"),
        include_str!("../482589c4/forestay.json"),
    ];
    pub const RAFT_STORE: &[&str] = &[
        include_str!("../386a39a/raft-store.json"),
        include_str!("../076877c/raft-store.json"),
        include_str!("../a0c5696f/raft-store.json"),
    ];
    pub const STAY: &[&str] = &[
        include_str!("../386a39a/stay.json"),
        include_str!("../076877c/stay.json"),
        include_str!("../a0c5696f/stay.json"),
        include_str!("../482589c4/stay.json"),
    ];
}

/// JSON with a line for each argument.
fn text(commands: &Commands) -> String {
    let line = |(name, argument): (&String, &Argument)| {
        let argument = serde_json::to_string(argument).expect("texts and numbers are JSON");
        format!("{name:?}: {argument}")
    };
    let command = |(words, arguments): (&String, &BTreeMap<String, Argument>)| {
        format!("{words:?}: {{\n{}\n}}", arguments.iter().map(line).collect::<Vec<_>>().join(",\n"))
    };
    format!("{{\n{}\n}}\n", commands.iter().map(command).collect::<Vec<_>>().join(",\n"))
}

fn describe(command: &clap::Command) -> Commands {
    let mut commands = Commands::new();
    add(command, command.get_name().to_owned(), &mut commands);
    commands
}

fn add(command: &clap::Command, words: String, commands: &mut Commands) {
    for inner in command.get_subcommands().filter(|inner| inner.get_name() != "help" && !inner.is_hide_set()) {
        for name in [inner.get_name()].into_iter().chain(inner.get_all_aliases()) {
            add(inner, format!("{words} {name}"), commands);
        }
    }
    // What help hides is between processes of one build.
    let arguments = command.get_arguments().filter(|argument| !argument.is_hide_set());
    let arguments = arguments.map(|argument| (name(argument), Argument::of(argument, command)));
    commands.insert(words, arguments.collect());
}

/// What a caller writes: a flag, or the place of a value.
fn name(argument: &Arg) -> String {
    match (argument.get_long(), argument.get_short(), argument.get_index()) {
        (Some(long), _, _) => format!("--{long}"),
        (None, Some(short), _) => format!("-{short}"),
        (None, None, index) => format!("value {}", index.unwrap_or_default()),
    }
}

impl Argument {
    fn of(argument: &Arg, command: &clap::Command) -> Self {
        let text = |value: &std::ffi::OsStr| value.to_string_lossy().into_owned();
        let long = argument.get_long().into_iter().chain(argument.get_all_aliases().unwrap_or_default());
        let short = argument.get_short().into_iter().chain(argument.get_all_short_aliases().unwrap_or_default());
        let values = argument.get_possible_values();
        let values = values.iter().flat_map(|value| value.get_name_and_aliases()).map(str::to_owned);
        let range = argument.get_num_args().unwrap_or(ValueRange::EMPTY);
        let takes_values = argument.get_action().takes_values();
        Self {
            names: long.map(|name| format!("--{name}")).chain(short.map(|name| format!("-{name}"))).collect(),
            variable: argument.get_env().map(text),
            default: argument.get_default_values().iter().map(|value| text(value)).collect(),
            values: if takes_values { values.collect() } else { Vec::new() },
            count: (range.min_values(), range.max_values()),
            only_after_equals: argument.is_require_equals_set(),
            separator: argument.get_value_delimiter(),
            required: argument.is_required_set(),
            may_repeat: matches!(argument.get_action(), ArgAction::Append | ArgAction::Count)
                || command.is_args_override_self(),
            takes_dashes: argument.is_allow_hyphen_values_set() || argument.is_allow_negative_numbers_set(),
            conflicts: command.get_arg_conflicts_with(argument).into_iter().map(name).collect(),
        }
    }
}

/// A sentence for each thing that callers of `released` can no longer do, or that now means something else.
fn broken(released: &Commands, today: &Commands) -> Vec<String> {
    let mut broken = Vec::new();
    for (command, arguments) in released {
        let Some(now) = today.get(command) else {
            broken.push(format!("`{command}` is gone: scripts and unit files that run it fail"));
            continue;
        };
        for (name, argument) in arguments {
            let found = match argument.names.is_empty() {
                true => now.get(name),
                false => now.values().find(|now| now.names.contains(name)),
            };
            match found {
                Some(now) => argument.broken_in(now, arguments, &format!("`{command}`, {name}"), &mut broken),
                None => broken.push(format!("`{command}` takes no {name} any more: whoever gives it gets an error")),
            }
        }
        for (name, argument) in now.iter().filter(|(name, now)| now.required && !arguments.contains_key(*name)) {
            let known = arguments.values().any(|old| old.names.iter().any(|old| argument.names.contains(old)));
            if !known {
                broken
                    .push(format!("`{command}` requires {name}, which is new: all who run it as before get an error"));
            }
        }
    }
    broken
}

impl Argument {
    fn broken_in(&self, now: &Self, released: &BTreeMap<String, Self>, place: &str, broken: &mut Vec<String>) {
        let mut say = |text: String| broken.push(format!("{place}: {text}"));
        for name in self.names.iter().filter(|name| !now.names.contains(name)) {
            say(format!("{name} is no longer a spelling of it: whoever writes it so gets an error"));
        }
        if let Some(variable) = self.variable.as_ref().filter(|variable| now.variable.as_ref() != Some(variable)) {
            say(format!("the variable {variable} no longer sets it: machines that are set up by it get the default"));
        }
        let is_widened = |(name, old, new): &(&str, &str, &str)| {
            self.names == [*name] && self.default == [*old] && now.default == [*new]
        };
        if self.default != now.default && !WIDENED_DEFAULTS.iter().any(is_widened) {
            say(format!(
                "without it {} is meant where it was {}: whoever leaves it out gets something else",
                listed(&now.default),
                listed(&self.default)
            ));
        }
        for value in self.values.iter().filter(|value| !now.values.is_empty() && !now.values.contains(value)) {
            say(format!("{value} is no longer a value of it: whoever gives that gets an error"));
        }
        if self.values.is_empty() && !now.values.is_empty() {
            say(format!(
                "it takes only {} where it took any: whoever gives another gets an error",
                listed(&now.values)
            ));
        }
        if now.count.0 > self.count.0 || now.count.1 < self.count.1 {
            say(format!("it takes {} values where it took {}", range(now.count), range(self.count)));
        }
        let has_optional_value = self.count.0 < self.count.1;
        if self.only_after_equals != now.only_after_equals && (now.only_after_equals || has_optional_value) {
            say("whether its value stands behind \"=\" or a space has changed: lines are read otherwise".to_owned());
        }
        if self.separator != now.separator {
            say(format!("its values are separated by {:?} where it was {:?}", now.separator, self.separator));
        }
        if now.required && !self.required {
            say("it is required now: whoever leaves it out gets an error".to_owned());
        }
        if self.may_repeat && !now.may_repeat {
            say("it may be given only once now: whoever repeats it gets an error".to_owned());
        }
        if self.takes_dashes && !now.takes_dashes {
            say("its values may no longer begin with a dash".to_owned());
        }
        for other in
            now.conflicts.iter().filter(|other| !self.conflicts.contains(other) && released.contains_key(*other))
        {
            say(format!("it can no longer be given with {other}"));
        }
    }
}

fn range((least, most): (usize, usize)) -> String {
    match most {
        usize::MAX => format!("{least} or more"),
        _ if most == least => least.to_string(),
        _ => format!("{least} to {most}"),
    }
}

fn listed(values: &[String]) -> String {
    if values.is_empty() { "nothing".to_owned() } else { values.join(" ") }
}

#[cfg(test)]
mod tests {
    use clap::Command;
    use expect_test::expect;

    use super::*;

    fn released() -> Command {
        let runtime = Arg::new("runtime").long("runtime").alias("engine").value_parser(["docker", "fake"]);
        let up = Command::new("up")
            .arg(runtime.default_value("docker").env("RUNTIME"))
            .arg(Arg::new("port").long("port").short('p'))
            .arg(Arg::new("names").num_args(0..))
            .arg(Arg::new("secret").long("secret").hide(true));
        Command::new("forestay").subcommand(up).subcommand(Command::new("down"))
    }

    fn described(mut command: Command) -> Commands {
        command.build();
        describe(&command)
    }

    #[test]
    fn a_break_names_the_flag_and_who_is_hit() {
        let runtime = Arg::new("runtime").long("runtime").value_parser(["containerd", "docker"]);
        let up = Command::new("up")
            .arg(runtime.default_value("containerd"))
            .arg(Arg::new("api").long("api-port"))
            .arg(Arg::new("names").num_args(1..).required(true))
            .arg(Arg::new("zone").long("zone").required(true));
        let today = Command::new("forestay").subcommand(up).subcommand(Command::new("stop"));
        expect![[r#"
            `forestay down` is gone: scripts and unit files that run it fail
            `forestay up` takes no --port any more: whoever gives it gets an error
            `forestay up`, --runtime: --engine is no longer a spelling of it: whoever writes it so gets an error
            `forestay up`, --runtime: the variable RUNTIME no longer sets it: machines that are set up by it get the default
            `forestay up`, --runtime: without it containerd is meant where it was docker: whoever leaves it out gets something else
            `forestay up`, --runtime: fake is no longer a value of it: whoever gives that gets an error
            `forestay up`, value 1: it takes 1 or more values where it took 0 or more
            `forestay up`, value 1: it is required now: whoever leaves it out gets an error
            `forestay up` requires --zone, which is new: all who run it as before get an error"#]]
        .assert_eq(&broken(&described(released()), &described(today)).join("\n"));
    }

    #[test]
    fn additions_break_nobody() {
        let more = released()
            .subcommand(Command::new("status"))
            .mut_subcommand("up", |up| up.arg(Arg::new("zone").long("zone").conflicts_with("port")));
        assert_eq!(broken(&described(released()), &described(more)), Vec::<String>::new());
    }
}
