//! `--template` and `--allow-missing-template-keys`: every command with output formats has them, and they are part of its `-o`.

use std::{any::TypeId, ffi::OsString};

use clap::{Arg, ArgMatches, Command, value_parser};

use crate::output::{Format, TemplateFlags};

const TEMPLATE: &str = "template";
const ALLOW_MISSING: &str = "allow-missing-template-keys";

fn is_format(arg: &Arg) -> bool {
    arg.get_value_parser().type_id() == TypeId::of::<Format>()
}

/// Adds the two flags to each command that has `-o`.
pub fn add_flags(command: Command) -> Command {
    let command = command.mut_subcommands(add_flags);
    let Some(is_global) = command.get_arguments().find(|arg| is_format(arg)).map(Arg::is_global_set) else {
        return command;
    };
    let flag = |name: &'static str| Arg::new(name).long(name).global(is_global).help_heading(None::<&str>);
    let template = flag(TEMPLATE).value_name("TEMPLATE");
    let allow_missing = flag(ALLOW_MISSING).value_parser(value_parser!(bool)).num_args(0..=1).require_equals(true);
    command
        .arg(template.help("Template string or file to use with -o; treated as a Go template if -o is not set"))
        .arg(allow_missing.default_missing_value("true").help("Ignore missing fields in templates [default: true]"))
}

/// The grammar in which `-o` is read with the values that the words have for the two flags.
pub fn with_values(grammar: Command, words: &[OsString]) -> Command {
    let is_flag = |word: &OsString| {
        let name = word.to_str().and_then(|word| word.strip_prefix("--")).unwrap_or_default();
        name.starts_with(TEMPLATE) || name.starts_with(ALLOW_MISSING)
    };
    if !words.iter().any(is_flag) {
        return grammar;
    }
    let lenient = change_formats(grammar.clone(), &|arg| arg.value_parser(|_: &str| anyhow::Ok(Format::Name)));
    // What is wrong with the words is told when they are read again.
    let flags = lenient.try_get_matches_from(words).map(|matches| flags_of(&matches)).unwrap_or_default();
    change_formats(grammar, &|arg| {
        let arg = if flags.template.is_some() { arg.default_value("go-template") } else { arg };
        let flags = flags.clone();
        arg.value_parser(move |text: &str| Format::parse(text, &flags))
    })
}

fn change_formats(command: Command, change: &dyn Fn(Arg) -> Arg) -> Command {
    let command = command.mut_args(|arg| if is_format(&arg) { change(arg) } else { arg });
    command.mut_subcommands(|inner| change_formats(inner, change))
}

fn flags_of(matches: &ArgMatches) -> TemplateFlags {
    match matches.subcommand() {
        Some((_, inner)) => flags_of(inner),
        None => TemplateFlags {
            template: matches.try_get_one::<String>(TEMPLATE).ok().flatten().cloned(),
            refuses_missing_keys: matches.try_get_one::<bool>(ALLOW_MISSING).ok().flatten() == Some(&false),
        },
    }
}
