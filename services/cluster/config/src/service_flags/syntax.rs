//! The quoting rules of systemd's environment files and command lines (`systemd.exec(5)`). Pure.

/// Splits text as systemd splits `$FLAGS` or `ExecStart=`.
pub fn words(text: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match (character, quote) {
            ('\\', _) => word.get_or_insert_default().extend(characters.next()),
            ('"' | '\'', None) => {
                word.get_or_insert_default();
                quote = Some(character);
            }
            _ if quote == Some(character) => quote = None,
            (_, None) if character.is_ascii_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(character),
        }
    }
    words.extend(word);
    words
}

/// The inverse of [`words`] for one word or its end.
pub fn quote(text: &str) -> String {
    if text.contains(|character: char| character.is_ascii_whitespace() || "\"'\\".contains(character)) {
        format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
    } else {
        text.to_owned()
    }
}

/// An environment file. Changing a variable preserves comments and all other variables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EnvironmentFile(Vec<Assignment>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Assignment {
    /// Empty for a comment or a blank line.
    name: String,
    value: String,
    text: String,
}

impl EnvironmentFile {
    pub fn parse(mut text: &str) -> Self {
        let mut assignments = Vec::new();
        while !text.is_empty() {
            let (line, next_lines) = text.split_once('\n').unwrap_or((text, ""));
            let (name, (value, rest)) = match line.split_once('=') {
                Some((name, _)) if !name.trim_start().starts_with(['#', ';']) => {
                    (name.trim(), take_value(&text[name.len() + 1..]))
                }
                _ => ("", (String::new(), next_lines)),
            };
            let written = &text[..text.len() - rest.len()];
            let written = written.strip_suffix('\n').unwrap_or(written);
            assignments.push(Assignment { name: name.to_owned(), value, text: format!("{written}\n") });
            text = rest;
        }
        Self(assignments)
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().rfind(|assignment| assignment.name == name).map(|assignment| assignment.value.as_str())
    }

    /// `value` must be one line that starts with neither a quote nor a space.
    pub fn set(&mut self, name: &str, value: Option<&str>) {
        if self.get(name) == value {
            return;
        }
        self.0.retain(|assignment| assignment.name != name);
        self.0.extend(value.map(|value| Assignment {
            name: name.to_owned(),
            value: value.to_owned(),
            text: format!("{name}={}\n", value.replace('\\', "\\\\")),
        }));
    }

    pub fn text(&self) -> String {
        self.0.iter().map(|assignment| assignment.text.as_str()).collect()
    }
}

/// Returns the value and the text after it. Quotes are special only before the first unquoted character.
fn take_value(text: &str) -> (String, &str) {
    let (mut value, mut quote, mut is_plain) = (String::new(), None, false);
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match (character, quote) {
            ('\n', None) => break,
            _ if quote == Some(character) => quote = None,
            ('\\', None | Some('"')) => {
                let escaped = characters.next().filter(|escaped| *escaped != '\n');
                if quote.is_some() && escaped.is_some_and(|escaped| !"\"\\`$".contains(escaped)) {
                    value.push('\\');
                }
                value.extend(escaped);
                is_plain |= quote.is_none();
            }
            ('"' | '\'', None) if !is_plain => quote = Some(character),
            (' ' | '\t', None) if !is_plain => {}
            _ => {
                value.push(character);
                is_plain |= quote.is_none();
            }
        }
    }
    (value.trim_ascii_end().to_owned(), characters.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edited_files_are_read_and_keep_their_other_lines() {
        for flags in ["--a 'b c'", "\"--a 'b c'\"", "--a \\\n  \"b c\"", "'--a\n\"b c\"'"] {
            let mut file = EnvironmentFile::parse(&format!("# FLAGS='old\nFLAGS={flags}\nNO_PROXY=*"));
            assert_eq!(words(file.get("FLAGS").unwrap()), ["--a", "b c"], "{flags}");
            file.set("FLAGS", Some("--d"));
            assert_eq!(file.text(), "# FLAGS='old\nNO_PROXY=*\nFLAGS=--d\n");
        }
    }

    #[test]
    fn fuzz_saved_values_are_read_back() {
        fuzzing::fuzz(&["FLAGS=--a 'b c'", "a\\\"b $c"], &["\\", "\"", "'", "\n", "=", " "], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            EnvironmentFile::parse(&text);
            let (value, mut file) = (text.replace(char::is_control, ""), EnvironmentFile::default());
            file.set("FLAGS", Some(&format!("--a={}", quote(&value))));
            let read = EnvironmentFile::parse(&file.text());
            assert_eq!(words(read.get("FLAGS").unwrap()), [format!("--a={value}")]);
            true
        });
    }
}
