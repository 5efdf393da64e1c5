//! Renders `-h` as a summary that fits on one screen, and groups the commands in a program's `--help`.
//!
//! Nothing is hidden in the grammar itself, so `--help`, man pages and completions stay complete.

use std::ffi::OsString;

use clap::{Arg, Command};

const COLUMNS: usize = 100;
const LINES: usize = 50;
const FLAGS_MAX: usize = 15;
/// Commands lose their descriptions before a summary shows fewer flags than this.
const FLAGS_MIN: usize = 5;
/// The description of a longer name starts on the next line.
const NAME_COLUMNS: usize = 36;
const GROUPED_TEMPLATE: &str = "{about}\n\n{usage-heading} {usage}\n\n{before-help}Options:\n{options}{after-help}";

/// What a program's help emphasizes. Names are separated by spaces, and the most important come first.
pub struct Help {
    /// Headings and their top-level commands. The remaining commands form a last group.
    pub groups: &'static [(&'static str, &'static str)],
    /// Long flags that a summary prefers, after required flags and flags with a short form.
    pub common_flags: &'static str,
}

/// A heading, and names with their descriptions.
struct Section(&'static str, Vec<(String, String)>);

impl Help {
    /// The grammar with its help replaced, or `None` if this command line cannot print that help.
    /// Both grammars parse alike.
    pub fn grammar_for(&self, words: &[OsString], grammar: impl FnOnce() -> Command) -> Option<Command> {
        let mut flags = words.iter().take_while(|word| *word != "--");
        if words.len() == 1 || flags.any(|word| word == "-h") {
            let grammar = grammar();
            let mut built = grammar.clone().mut_subcommands(|command| emptied_unless_named(command, words));
            built.build();
            Some(self.with_summaries(grammar, &mut built))
        } else if !self.groups.is_empty() && matches!(words, [_, word] if word == "--help" || word == "help") {
            let grammar = grammar();
            let groups: String = self.commands(&grammar, |about| about).iter().map(Section::table).collect();
            Some(grammar.before_help(groups.trim().to_owned()).help_template(GROUPED_TEMPLATE))
        } else {
            None
        }
    }

    /// For a program's tests: the summaries that do not fit on a screen, and the names in `self` that do not exist.
    pub fn problems(&self, mut grammar: Command) -> Vec<String> {
        grammar.build();
        let grouped = self.groups.iter().flat_map(|(_, names)| names.split_whitespace());
        let unknown = grouped.filter(|name| grammar.find_subcommand(name).is_none());
        let mut problems: Vec<_> = unknown.map(|name| format!("unknown command {name}")).collect();
        let mut unknown_flags: Vec<_> = self.common_flags.split_whitespace().collect();
        let mut pending = vec![&mut grammar];
        while let Some(command) = pending.pop() {
            unknown_flags.retain(|name| command.get_arguments().all(|flag| flag.get_long() != Some(*name)));
            let summary = self.summary(command);
            if !fits(&summary) {
                problems.push(summary);
            }
            pending.extend(command.get_subcommands_mut().filter(|inner| is_listed(inner)));
        }
        problems.extend(unknown_flags.iter().map(|name| format!("unknown flag --{name}")));
        problems
    }

    /// `built` is the same command with its inherited flags and full name.
    fn with_summaries(&self, command: Command, built: &mut Command) -> Command {
        let command = command.override_help(self.summary(built));
        command.mut_subcommands(|inner| match built.find_subcommand_mut(inner.get_name()) {
            Some(built) => self.with_summaries(inner, built),
            None => inner,
        })
    }

    /// Drops the least important flags, and then the descriptions of the last commands, until the text fits.
    fn summary(&self, command: &mut Command) -> String {
        let usage: String = command.render_usage().to_string().lines().map(usage_line).collect();
        let head = format!("{}\n{usage}", wrap("", &text(command.get_about())));
        let name = command.get_bin_name().unwrap_or(command.get_name());
        let more = wrap("", &format!("This is a summary. Run `{name} --help` for all flags and details."));
        let after = wrap("", &text(command.get_after_help()));
        let positionals = command.get_positionals().filter(|argument| !argument.is_hide_set());
        let arguments = Section("Arguments", positionals.map(row).collect()).table();
        let (groups, mut flags) = (self.commands(command, first_sentence), self.flags(command));
        let mut described = groups.len();
        loop {
            let (tables, lists) = groups.split_at(described);
            let tables: String = tables.iter().map(Section::table).collect();
            let lists: String = lists.iter().map(Section::list).collect();
            let gap = if lists.is_empty() { "" } else { "\n" };
            let mut shown = flags.clone();
            shown.sort_by_key(|flag| flag.get_display_order());
            let options = Section("Options", shown.into_iter().map(row).collect()).table();
            let summary = format!("{head}{tables}{gap}{lists}{arguments}{options}\n{more}{after}");
            if fits(&summary) {
                return summary;
            }
            if flags.len() <= FLAGS_MIN && described > 0 {
                described -= 1;
            } else if flags.pop().is_none() {
                return summary;
            }
        }
    }

    /// The most important flags, in order of importance.
    fn flags<'a>(&self, command: &'a Command) -> Vec<&'a Arg> {
        let is_shown = |flag: &&Arg| !flag.is_positional() && !flag.is_hide_set() && flag.get_id() != "help";
        let mut flags: Vec<_> = command.get_arguments().filter(is_shown).collect();
        flags.sort_by_cached_key(|flag| {
            let rank = self.common_flags.split_whitespace().position(|name| flag.get_long() == Some(name));
            (!flag.is_required_set(), flag.get_short().is_none(), rank.unwrap_or(usize::MAX), flag.get_display_order())
        });
        flags.truncate(FLAGS_MAX);
        flags
    }

    fn commands(&self, command: &Command, shorten: fn(&str) -> &str) -> Vec<Section> {
        let row = |inner: &Command| (inner.get_name().to_owned(), shorten(&text(inner.get_about())).to_owned());
        let mut rest: Vec<_> = command.get_subcommands().filter(|inner| is_listed(inner)).map(row).collect();
        let is_program = command.get_bin_name().is_none_or(|name| !name.contains(' '));
        let mut sections = Vec::new();
        for (heading, names) in if is_program { self.groups } else { &[] } {
            let take = |name: &str| rest.iter().position(|row| row.0 == name).map(|index| rest.remove(index));
            sections.push(Section(heading, names.split_whitespace().filter_map(take).collect()));
        }
        sections.push(Section(if sections.is_empty() { "Commands" } else { "Other commands" }, rest));
        sections
    }
}

impl Section {
    fn table(&self) -> String {
        let Self(heading, rows) = self;
        if rows.is_empty() {
            return String::new();
        }
        let widths = rows.iter().map(|(name, _)| name.len());
        let width = widths.filter(|width| *width <= NAME_COLUMNS).max().unwrap_or(NAME_COLUMNS);
        let mut table = format!("\n{heading}:\n");
        for (name, description) in rows {
            let has_own_line = name.len() > width || description.is_empty();
            if has_own_line {
                table += &wrap(if name.starts_with(' ') { "      " } else { "  " }, name);
            }
            table += &wrap(&format!("  {:width$}  ", if has_own_line { "" } else { name }), description);
        }
        table
    }

    fn list(&self) -> String {
        let Self(heading, rows) = self;
        let names: Vec<_> = rows.iter().map(|(name, _)| name.as_str()).collect();
        wrap(&format!("{heading}: "), &names.join(", "))
    }
}

/// Building the flags of all commands is slow, and only a command that is named can print its help.
fn emptied_unless_named(command: Command, words: &[OsString]) -> Command {
    if command.get_all_aliases().chain([command.get_name()]).any(|name| words.iter().any(|word| word == name)) {
        return command;
    }
    Command::new(&*command.get_name().to_owned().leak()).about(text(command.get_about())).hide(command.is_hide_set())
}

fn is_listed(command: &Command) -> bool {
    !command.is_hide_set() && command.get_name() != "help"
}

fn row(argument: &Arg) -> (String, String) {
    let mut description = first_sentence(&text(argument.get_help())).to_owned();
    let takes_value = argument.get_action().takes_values();
    let values = argument.get_possible_values();
    let values: Vec<_> = values.iter().filter(|value| !value.is_hide_set()).map(|value| value.get_name()).collect();
    if takes_value && !values.is_empty() && !argument.is_hide_possible_values_set() {
        description += &format!(" [values: {}]", values.join(", "));
    }
    let defaults = Vec::from_iter(argument.get_default_values().iter().map(|value| value.to_string_lossy())).join(",");
    if takes_value && !defaults.is_empty() && !argument.is_hide_default_value_set() {
        description += &format!(" [default: {defaults}]");
    }
    let mut name = argument.to_string().replace("[=<BOOL>]", "");
    if let Some(long) = argument.get_long() {
        // A placeholder that repeats the flag's name only takes up space.
        let placeholder = long.to_uppercase();
        let last_word = placeholder.rsplit('-').next().unwrap_or_default();
        name = name.replace(&placeholder.replace('-', "_"), last_word);
        name.insert_str(0, &argument.get_short().map_or_else(|| " ".repeat(4), |short| format!("-{short}, ")));
    }
    (name, description)
}

fn text(styled: Option<&clap::builder::StyledStr>) -> String {
    styled.map(ToString::to_string).unwrap_or_default()
}

fn first_sentence(text: &str) -> &str {
    let mut ends = text.match_indices(". ").map(|(index, _)| index);
    ends.find(|end| text[end + 2..].starts_with(char::is_uppercase)).map_or(text, |end| &text[..end])
}

fn usage_line(line: &str) -> String {
    line.strip_prefix("Usage: ").map_or_else(|| wrap("       ", line), |usage| wrap("Usage: ", usage))
}

/// Wraps the text after a prefix, with a hanging indent. Words that are longer than a line are split.
fn wrap(prefix: &str, text: &str) -> String {
    let width = COLUMNS.saturating_sub(prefix.len()).max(1);
    let characters: Vec<char> = text.chars().collect();
    let mut lines: Vec<String> = Vec::new();
    for word in characters.split(|character| character.is_whitespace()).flat_map(|word| word.chunks(width)) {
        match lines.last_mut() {
            Some(line) if line.chars().count() + word.len() < width => line.extend([' '].iter().chain(word)),
            _ => lines.push(word.iter().collect()),
        }
    }
    let separator = format!("\n{}", " ".repeat(prefix.len()));
    if lines.is_empty() { String::new() } else { format!("{prefix}{}\n", lines.join(&separator)) }
}

fn fits(text: &str) -> bool {
    text.lines().count() <= LINES && text.lines().all(|line| line.chars().count() <= COLUMNS)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HELP: Help = Help { groups: &[("Sailing", "tack")], common_flags: "flag-90" };

    fn grammar() -> Command {
        let names = |kind: &'static str| (0..100).map(move |number| &*format!("{kind}-{number}").leak());
        let flags = names("flag").map(|name| Arg::new(name).long(name).help("word ".repeat(60)));
        let tack = Command::new("tack").about("Turn. Mind the boom").args(flags).arg(Arg::new("rest").last(true));
        let others = names("verb").map(|name| Command::new(name).about("Drift"));
        Command::new("sail").about("Sail").arg_required_else_help(true).subcommands(others).subcommand(tack)
    }

    fn printed(line: &str) -> String {
        let words: Vec<_> = line.split(' ').map(OsString::from).collect();
        let parsed = HELP.grammar_for(&words, grammar).unwrap_or_else(grammar).try_get_matches_from(words);
        parsed.err().map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn summary_keeps_common_flags_and_long_help_keeps_all() {
        let summary = printed("sail tack --flag-1 x -h");
        assert!(fits(&summary) && summary.contains("`sail tack --help`"), "{summary}");
        assert!(summary.contains("--flag-90") && !summary.contains("--flag-89"), "{summary}");
        assert_eq!(printed("sail tack --help").matches("--flag-").count(), 100);
        assert_eq!(printed("sail tack -- -h"), "");
    }

    #[test]
    fn commands_are_grouped_and_none_is_omitted() {
        for (line, is_summary) in [("sail", true), ("sail -h", true), ("sail --help", false), ("sail help", false)] {
            let help = printed(line);
            assert!(help.contains("Sailing:\n  tack  Turn") && help.matches("verb-").count() == 100, "{help}");
            assert_eq!((fits(&help), help.contains("boom")), (is_summary, !is_summary), "{help}");
        }
    }

    #[test]
    fn stale_names_and_oversized_summaries_are_problems() {
        assert!(HELP.problems(grammar()).is_empty());
        assert_eq!(HELP.problems(Command::new("sail")), ["unknown command tack", "unknown flag --flag-90"]);
        assert_eq!(HELP.problems(grammar().about("word ".repeat(2000))).len(), 1);
    }
}
