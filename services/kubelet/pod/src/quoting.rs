//! Go string literals, which readers of downward API files parse with `strconv.Unquote`. Pure.

use objects::unicode::is_printable;

pub fn quote(text: &str) -> String {
    let mut quoted = String::from('"');
    for letter in text.chars() {
        let code = u32::from(letter);
        match letter {
            '"' | '\\' => quoted.extend(['\\', letter]),
            ' '..='~' => quoted.push(letter),
            '\x07'..='\r' => quoted.extend(['\\', char::from(b"abtnvfr"[code as usize - 7])]),
            _ if letter.is_ascii() => quoted += &format!("\\x{code:02x}"),
            _ if is_printable(letter) => quoted.push(letter),
            _ if code <= 0xffff => quoted += &format!("\\u{code:04x}"),
            _ => quoted += &format!("\\U{code:08x}"),
        }
    }
    quoted + "\""
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unprintable_characters_and_delimiters_are_escaped() {
        assert_eq!(quote("\"it's\\\n\x07\x0b\0\x1b\x7f"), r#""\"it's\\\n\a\v\x00\x1b\x7f""#);
        assert_eq!(quote("\u{85}\u{e0001}"), concat!("\"\\", "u0085\\U000e0001\""));
        assert_eq!(quote("üe\u{301}"), "\"üe\u{301}\"");
    }
}
