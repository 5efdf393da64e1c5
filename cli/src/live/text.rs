//! Text of users and programs as a terminal may show it: nothing in it is a command for the terminal.

use std::iter::repeat_n;

use ratatui::text::Span;

use crate::output::escaping::is_shown;

/// Distance of tab stops.
const TAB: usize = 8;

/// One line without the escape sequences of colours and cursors. Tabs become spaces, other control characters `�`.
pub fn line(text: &str) -> String {
    // Progress bars write their line again and again.
    let mut rest = text.trim_end_matches('\r').rsplit('\r').next().unwrap_or_default();
    let mut shown = String::with_capacity(rest.len());
    let mut column = 0;
    while let Some(letter) = rest.chars().next() {
        if let Some(length) = sequence_length(rest) {
            rest = &rest[length..];
            continue;
        }
        rest = &rest[letter.len_utf8()..];
        if letter == '\t' {
            let width = TAB - column % TAB;
            shown.extend(repeat_n(' ', width));
            column += width;
        } else {
            shown.push(if is_shown(letter) { letter } else { char::REPLACEMENT_CHARACTER });
            column += 1;
        }
    }
    shown
}

/// All lines of a text.
pub fn lines(text: &str) -> Vec<String> {
    text.trim_end().split('\n').map(line).collect()
}

/// The length of an escape sequence with which the text begins: `ESC [`, parameters, and the letter of the command.
fn sequence_length(text: &str) -> Option<usize> {
    let parameters = text.strip_prefix("\u{1b}[")?;
    let end = parameters.find(|letter| !(' '..='?').contains(&letter))?;
    let command = parameters[end..].chars().next()?;
    ('@'..='~').contains(&command).then_some("\u{1b}[".len() + end + 1)
}

/// Breaks a line into parts that fit, behind spaces where there are some.
pub fn wrap(text: &str, width: usize) -> Vec<&str> {
    let (mut parts, mut start, mut used, mut behind_space) = (Vec::new(), 0, 0, 0);
    for (at, letter) in text.char_indices() {
        let letter_width = width_of(&text[at..at + letter.len_utf8()]);
        if used + letter_width > width && at > start {
            let end = if behind_space > start { behind_space } else { at };
            parts.push(&text[start..end]);
            start = end;
            used = width_of(&text[start..at]);
        }
        if letter == ' ' {
            behind_space = at + 1;
        }
        used += letter_width;
    }
    parts.push(&text[start..]);
    parts
}

/// The number of columns that a text takes.
pub fn width_of(text: &str) -> usize {
    Span::raw(text).width()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_in_a_text_commands_the_terminal() {
        assert_eq!(line("\u{1b}[1;31mred\u{1b}[0m and \u{1b}[2Jcleared"), "red and cleared");
        assert_eq!(line("\u{1b}]0;title\u{7}"), "�]0;title�");
        assert_eq!(line("\u{9b}31m \u{202e}evil \u{0}"), "�31m �evil �");
        assert_eq!(line("\u{1b}["), "�[");
        assert_eq!(line("a\tb"), "a       b");
        assert_eq!(line("10%\r20%\r"), "20%");
        assert_eq!(lines("one\r\ntwo\n"), ["one", "two"]);
    }

    #[test]
    fn long_lines_break_behind_spaces() {
        assert_eq!(wrap("the pod is not ready", 10), ["the pod ", "is not ", "ready"]);
        assert_eq!(wrap("abcdefgh", 3), ["abc", "def", "gh"]);
        assert_eq!(wrap("日本語", 4), ["日本", "語"]);
        assert_eq!(wrap("", 4), [""]);
        assert_eq!(wrap("日", 0), ["日"]);
    }
}
