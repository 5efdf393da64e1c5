//! Commands that messages suggest. Tenants choose the names in them, and administrators paste them into a shell.
//!
//! A [`Command`] is a list of arguments. Only a template in the source code can separate arguments or begin a flag, and only
//! `Display` quotes them.

use std::fmt;

/// Builds a [`Command`] from a template, which is split at spaces before each `{}` is replaced with a [`Value`].
#[macro_export]
macro_rules! command {
    ($template:literal $(, $value:expr)* $(,)?) => {{
        const { assert!($crate::placeholders($template) == <[&str]>::len(&[$(stringify!($value)),*])) };
        $crate::Command::new($template, &[$(&$value),*])
    }};
}

/// A command, or some of its arguments.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Command(Vec<Word>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Word {
    Argument(String),
    /// `&&`
    And,
}

/// What can replace a placeholder. Text stays within one argument, and a [`Command`] adds all of its arguments.
pub trait Value {
    fn part(&self) -> Part<'_>;
}

pub enum Part<'a> {
    Text(String),
    Arguments(&'a Command),
}

impl Command {
    /// Use [`command!`], which checks the number of values at compile time.
    #[doc(hidden)]
    pub fn new(template: &'static str, values: &[&dyn Value]) -> Self {
        let (mut words, mut values) = (Vec::new(), values.iter());
        for pattern in template.split_whitespace() {
            let mut literals = pattern.split("{}");
            let (mut text, mut is_spliced) = (literals.next().unwrap_or_default().to_owned(), false);
            for literal in literals {
                match values.next().map(|value| value.part()) {
                    Some(Part::Text(value)) => text += &value,
                    Some(Part::Arguments(command)) => {
                        words.extend_from_slice(&command.0);
                        is_spliced = true;
                    }
                    None => text += "{}",
                }
                text += literal;
            }
            // This keeps the meaning of a path. As the name of an object, both forms are invalid.
            if text.starts_with('-') && !pattern.starts_with('-') {
                text.insert_str(0, "./");
            }
            if !is_spliced || !text.is_empty() {
                words.push(Word::Argument(text));
            }
        }
        Self(words)
    }

    /// Runs `next` if this command succeeds.
    #[must_use]
    pub fn and_then(self, next: Self) -> Self {
        [self, Self(vec![Word::And]), next].into_iter().collect()
    }
}

impl From<&'static str> for Command {
    fn from(template: &'static str) -> Self {
        Self::new(template, &[])
    }
}

/// Concatenates arguments.
impl FromIterator<Self> for Command {
    fn from_iter<I: IntoIterator<Item = Self>>(parts: I) -> Self {
        Self(parts.into_iter().flat_map(|part| part.0).collect())
    }
}

impl fmt::Display for Command {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = self.0.iter().map(|word| match word {
            Word::Argument(text) => quote(text),
            Word::And => "&&".to_owned(),
        });
        out.write_str(&Vec::from_iter(words).join(" "))
    }
}

/// POSIX shells, fish and PowerShell disagree on how to escape within single quotes, terminals interpret control characters, and
/// messages put commands in backticks. Such characters therefore become `?`.
fn quote(text: &str) -> String {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "/._-=:,".contains(character);
    // zsh expands a leading `=`.
    if !text.is_empty() && !text.starts_with('=') && text.chars().all(is_plain) {
        return text.to_owned();
    }
    let is_safe = |character: char| matches!(character, ' '..='~') || character.is_alphanumeric();
    format!("'{}'", text.replace(|character| !is_safe(character) || "'`\\".contains(character), "?"))
}

#[doc(hidden)]
pub const fn placeholders(template: &str) -> usize {
    let (mut bytes, mut count) = (template.as_bytes(), 0);
    while let [_, rest @ ..] = bytes {
        count += matches!(bytes, [b'{', b'}', ..]) as usize;
        bytes = rest;
    }
    count
}

impl Value for Command {
    fn part(&self) -> Part<'_> {
        Part::Arguments(self)
    }
}

impl<T: Value + ?Sized> Value for &T {
    fn part(&self) -> Part<'_> {
        T::part(self)
    }
}

macro_rules! text_values {
    ($($type:ty),*) => {
        $(impl Value for $type {
            fn part(&self) -> Part<'_> {
                Part::Text(self.to_string())
            }
        })*
    };
}

text_values!(str, String, i32, u64);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_never_become_flags_or_operators() {
        let command = command!("stay {} {}{} {} --to={} {}", "--all", "", "-A", "&&", "-1", "");
        assert_eq!(command.to_string(), "stay ./--all ./-A '&&' --to=-1 ''");
    }

    #[test]
    fn commands_are_spliced_and_chained() {
        let first = command!("stay get {} {}", command!("{} -n {}", "{}", "a b"), Command::default());
        assert_eq!(first.and_then("stay doctor".into()).to_string(), "stay get '{}' -n 'a b' && stay doctor");
    }

    #[cfg(unix)]
    #[test]
    fn shell_receives_each_value_as_one_unexpanded_argument() {
        let values = Vec::from_iter(('\0'..='\x7f').flat_map(|it| [format!("a{it}b"), format!("a{it}$(echo b){it}")]));
        let arguments: Command = values.iter().map(|value| command!("{}", value)).collect();
        let script = format!(r"printf '%s\n' {arguments}");
        let output = std::process::Command::new("sh").args(["-c", &script]).output().expect("sh is installed");
        let expected = values.iter().map(|value| value.replace(|it: char| it.is_control() || "'`\\".contains(it), "?"));
        assert_eq!(Vec::from_iter(String::from_utf8_lossy(&output.stdout).lines()), Vec::from_iter(expected));
    }
}
