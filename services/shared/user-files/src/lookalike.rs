//! Characters that look like YAML syntax but are not. They come from text that is pasted from web pages and documents.

/// Why the value of a flag or setting is rejected.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    #[error("{} at the start or end of the value: remove it", describe_blank(*.0))]
    Blank(char),
    #[error("the value is enclosed in typographic quotes: use straight quotes")]
    TypographicQuotes,
    #[error("the path is empty")]
    EmptyPath,
    #[error("~ and environment variables are not expanded here: use an absolute path")]
    UnexpandedPath,
}

/// The name of a character that looks like a space, or like nothing.
fn blank_name(character: char) -> Option<&'static str> {
    match character {
        '\u{a0}' | '\u{2007}' | '\u{202f}' => Some("no-break space"),
        '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2060}' => Some("zero-width character"),
        '\u{feff}' => Some("byte order mark"),
        _ => (character.is_whitespace() && !character.is_ascii()).then_some("non-ASCII space"),
    }
}

pub(crate) fn is_blank(character: char) -> bool {
    blank_name(character).is_some()
}

pub(crate) fn describe_blank(character: char) -> String {
    let name = blank_name(character).unwrap_or("character");
    format!("unexpected {name} (U+{:04X})", u32::from(character))
}

/// Checks the value of a setting, and returns it without the final line break of a block scalar.
///
/// # Errors
/// Returns an error if the value starts or ends with an invisible character, or is in typographic quotes.
pub fn check_setting(value: &str) -> Result<&str, SettingError> {
    const QUOTES: [char; 5] = ['\u{2018}', '\u{2019}', '\u{201c}', '\u{201d}', '\u{201e}'];
    let trimmed = value.trim_ascii();
    if let Some(blank) = trimmed.chars().take(1).chain(trimmed.chars().next_back()).find(|edge| is_blank(*edge)) {
        return Err(SettingError::Blank(blank));
    }
    if trimmed.starts_with(QUOTES) && trimmed.ends_with(QUOTES) {
        return Err(SettingError::TypographicQuotes);
    }
    Ok(value.trim_end_matches('\n'))
}
