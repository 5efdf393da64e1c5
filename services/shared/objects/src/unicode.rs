//! Character classes as Go defines them.

use std::sync::LazyLock;

use regex::Regex;

/// Go's `unicode.IsPrint`: letters, marks, numbers, punctuation, symbols and the ASCII space.
pub fn is_printable(character: char) -> bool {
    static PRINTABLE: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"[\pL\pM\pN\pP\pS]").expect("the pattern is valid"));
    if character.is_ascii() {
        return !character.is_ascii_control();
    }
    PRINTABLE.is_match(character.encode_utf8(&mut [0; 4]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected results are those of Go's `strconv.IsPrint`.
    #[test]
    fn marks_are_printable_but_separators_and_format_characters_are_not() {
        for character in " \"\\~ü\u{301}\u{34f}\u{3164}\u{fe0f}\u{1f600}".chars() {
            assert!(is_printable(character), "{character:?}");
        }
        for character in "\0\t\x7f\u{85}\u{a0}\u{ad}\u{378}\u{200d}\u{2028}\u{e000}".chars() {
            assert!(!is_printable(character), "{character:?}");
        }
    }
}
