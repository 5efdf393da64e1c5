//! The commands and flags of a program as a Markdown page.

use std::collections::BTreeMap;

use clap::{Arg, Command};

/// The page `docs/flags-PROGRAM.md`. A flag that is the same in several commands is described at the first.
pub fn flag_reference(program: &Command) -> String {
    let mut page = Page::default();
    page.paragraphs.push(
        "<!-- Generated from --help. To rewrite: UPDATE_EXPECT=1 cargo test --workspace --bins flag_reference -->"
            .to_owned(),
    );
    page.add_command(program, program.get_name());
    page.paragraphs.join("\n\n") + "\n"
}

#[derive(Default)]
struct Page {
    paragraphs: Vec<String>,
    /// Each row so far, and the command whose table has it.
    described: BTreeMap<String, String>,
}

impl Page {
    fn add_command(&mut self, command: &Command, path: &str) {
        self.paragraphs.push(format!("{} {path}", if path.contains(' ') { "##" } else { "#" }));
        self.paragraphs.extend(command.get_about().map(|about| escape(&about.to_string())));
        let subcommands = command.get_subcommands().filter(|inner| !inner.is_hide_set());
        let subcommands: Vec<_> = subcommands.map(|inner| (inner, format!("{path} {}", inner.get_name()))).collect();
        if !subcommands.is_empty() {
            let links: Vec<_> = subcommands.iter().map(|(inner, path)| link(inner.get_name(), path)).collect();
            self.paragraphs.push(format!("Commands: {}.", links.join(", ")));
        }
        self.add_flags(command, path);
        for (inner, path) in subcommands {
            self.add_command(inner, &path);
        }
    }

    fn add_flags(&mut self, command: &Command, path: &str) {
        let mut tables: BTreeMap<Option<&str>, Vec<String>> = BTreeMap::new();
        let mut repeated: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for flag in command.get_arguments().filter(|flag| !flag.is_hide_set()) {
            let row = format!("| `{}` | {} |", syntax(flag).replace('|', "\\|"), description(flag));
            if let (Some(first), Some(name)) = (self.described.get(&row), flag.get_long()) {
                repeated.entry(first.clone()).or_default().push(format!("`--{name}`"));
            } else {
                self.described.insert(row.clone(), path.to_owned());
                tables.entry(flag.get_help_heading()).or_default().push(row);
            }
        }
        for (heading, rows) in tables {
            let heading = heading.unwrap_or("Argument");
            self.paragraphs.push(format!("| {heading} | Description |\n|---|---|\n{}", rows.join("\n")));
        }
        for (first, names) in repeated {
            self.paragraphs.push(format!("As for {}: {}.", link(&first, &first), names.join(", ")));
        }
    }
}

fn link(text: &str, path: &str) -> String {
    format!("[{text}](#{})", path.replace(' ', "-"))
}

/// A flag as it is typed: `-o, --output FORMAT`.
fn syntax(flag: &Arg) -> String {
    let long = flag.get_long_and_visible_aliases().into_iter().flatten().map(|name| format!("--{name}"));
    let names = flag.get_short().map(|name| format!("-{name}")).into_iter().chain(long).collect::<Vec<_>>().join(", ");
    let value = flag.get_value_names().map_or_else(|| flag.get_id().as_str().to_uppercase(), |names| names.join(" "));
    let separator = if flag.is_require_equals_set() { '=' } else { ' ' };
    if flag.is_positional() {
        value
    } else if !flag.get_action().takes_values() {
        names
    } else if flag.get_num_args().is_some_and(|count| count.min_values() == 0) {
        format!("{names}[{separator}{value}]")
    } else {
        format!("{names}{separator}{value}")
    }
}

fn description(flag: &Arg) -> String {
    let help = flag.get_long_help().or(flag.get_help());
    let mut sentences = Vec::from_iter(help.map(|help| escape(help.to_string().trim_end_matches('.'))));
    let mut list = |label: &str, values: Vec<&str>| {
        if values.iter().any(|value| !value.is_empty()) {
            sentences.push(format!("{label}: `{}`", values.join("`, `")));
        }
    };
    if flag.get_action().takes_values() && !flag.is_hide_possible_values_set() {
        let values = flag.get_possible_values();
        list("Values", values.iter().filter(|value| !value.is_hide_set()).map(|value| value.get_name()).collect());
    }
    if !flag.is_hide_default_value_set() {
        list("Default", flag.get_default_values().iter().filter_map(|value| value.to_str()).collect());
    }
    list("Environment", Vec::from_iter(flag.get_env().and_then(|name| name.to_str())));
    if flag.is_required_set() {
        sentences.push("Required".to_owned());
    }
    sentences.join(". ")
}

/// Help text on one line, in which only backquotes are Markdown.
fn escape(text: &str) -> String {
    let (mut escaped, mut is_code) = (String::new(), false);
    for character in text.split_whitespace().collect::<Vec<_>>().join(" ").chars() {
        is_code ^= character == '`';
        if character == '|' || (!is_code && matches!(character, '<' | '*' | '\\')) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}
