//! Text from the cluster as a terminal may get it. Whoever writes an event or an annotation must not move the cursor of its
//! reader, or set the window's title or the clipboard.

use std::{
    borrow::Cow,
    io::{self, Write},
};

/// A stream for people: what is written to it is [`escaped`].
pub trait Output: Write {
    /// The stream itself, for bytes that have to arrive as they are: logs, the output of commands, formats for programs.
    fn raw(&mut self) -> &mut dyn Write;
}

/// Makes an [`Output`] of any stream.
pub struct Escaping<W>(pub W);

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write_all(escaped(&String::from_utf8_lossy(bytes)).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl<W: Write> Output for Escaping<W> {
    fn raw(&mut self) -> &mut dyn Write {
        &mut self.0
    }
}

/// For tests of single functions.
#[cfg(test)]
impl Output for Vec<u8> {
    fn raw(&mut self) -> &mut dyn Write {
        self
    }
}

/// The text with visible signs for all characters that a terminal would obey, except line feeds and tabs. Those of escape and
/// carriage return are kubectl's.
pub fn escaped(text: &str) -> Cow<'_, str> {
    let is_kept = |letter: char| is_shown(letter) || matches!(letter, '\n' | '\t');
    if text.chars().all(is_kept) {
        return text.into();
    }
    let mut shown = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            _ if is_kept(letter) => shown.push(letter),
            '\u{1b}' => shown.push_str("^["),
            _ => shown.extend(letter.escape_default()),
        }
    }
    shown.into()
}

/// Whether a terminal only shows the character. Others move the cursor, or change the direction of the text.
pub fn is_shown(letter: char) -> bool {
    let changes_direction =
        matches!(letter, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    !letter.is_control() && !changes_direction && !matches!(letter, '\u{2028}' | '\u{2029}')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verb::fixture::Fixture;

    #[test]
    fn what_a_terminal_would_obey_is_made_visible() {
        assert_eq!(escaped("\u{1b}[31mred\r\u{7}\u{9b}2J\u{202e}é\tb\n"), "^[[31mred\\r\\u{7}\\u{9b}2J\\u{202e}é\tb\n");
    }

    #[tokio::test]
    async fn no_command_passes_on_the_escape_sequences_of_an_object_but_formats_for_programs_keep_them() {
        let fixture = Fixture::new().await;
        let event = r#"
apiVersion: v1
kind: Event
metadata: {name: e}
involvedObject: {kind: Pod, name: app, namespace: default}
reason: "R\nforged row"
type: Warning
message: "\e[31mred\u202e"
"#;
        fixture.create(event).await;
        for line in ["get events", "events", "describe event e", "get events -o custom-columns=M:.message"] {
            let shown = fixture.run(line).await;
            assert!(shown.contains("^[[31mred") && !shown.contains(['\u{1b}', '\u{202e}']), "{line}: {shown}");
        }
        assert_eq!(fixture.run("get events --no-headers").await.lines().count(), 1);
        assert!(fixture.run("get event e -o jsonpath={.message}").await.contains("\u{1b}[31mred\u{202e}"));
        assert!(fixture.run("get event e -o json").await.contains("\\u001b[31mred\u{202e}"));
    }
}
