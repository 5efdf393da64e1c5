//! The format of files with environment variables (`fileKeyRef`). Pure.

use std::collections::HashMap;

/// Texts by volume and path. Files that do not exist are left out.
pub type EnvFiles = HashMap<(String, String), String>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {0} must have the form KEY='value'")]
pub struct InvalidLine(usize);

/// The value of the first `KEY='value'` with this key; None if there is none, or it is empty.
///
/// # Errors
/// Names a line before it that has another form. The text itself may be secret.
pub fn value<'a>(text: &'a str, key: &str) -> Result<Option<&'a str>, InvalidLine> {
    let mut rest = text;
    loop {
        rest = rest.trim_start();
        if rest.is_empty() {
            return Ok(None);
        }
        let (line, after) = rest.split_once('\n').unwrap_or((rest, ""));
        if line.starts_with('#') {
            rest = after;
            continue;
        }
        let before = &text[..text.len() - rest.len()];
        let wrong = || InvalidLine(before.matches('\n').count() + 1);
        let name = line.split_once('=').map(|(name, _)| name);
        let name = name.filter(|name| !name.is_empty() && !name.ends_with([' ', '\t'])).ok_or_else(wrong)?;
        let assigned = &rest[name.len() + 1..];
        // As in a shell, a blank after the sign leaves the variable empty.
        let (value, after) = match assigned.starts_with([' ', '\t']) {
            true => ("", after),
            false => quoted(assigned).ok_or_else(wrong)?,
        };
        if name == key {
            return Ok(Some(value).filter(|value| !value.is_empty()));
        }
        rest = after;
    }
}

/// A text in single quotes, which may have several lines, and the lines after it. Only a comment may follow it.
fn quoted(text: &str) -> Option<(&str, &str)> {
    let (value, after) = text.strip_prefix('\'')?.split_once('\'')?;
    let (end, after) = after.split_once('\n').unwrap_or((after, ""));
    (end.trim().is_empty() || end.trim().starts_with('#')).then_some((value, after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_quoted_and_stay_as_they_are() {
        let text = "# db\r\n  HOST='db' # the first\r\nHOST='other'\nKEY='a\n$B=\\n'\n\nEMPTY= 'x'\nLAST='ü'";
        let found = ["HOST", "KEY", "EMPTY", "LAST", "$B"].map(|key| value(text, key).unwrap());
        assert_eq!(found, [Some("db"), Some("a\n$B=\\n"), None, Some("ü"), None]);
        for wrong in ["B=b", "B ='b'", "='b'", "B", "B='b", "B='b' c"] {
            assert_eq!(
                value(&format!("A='a'\n{wrong}"), "C").unwrap_err().to_string(),
                "line 2 must have the form KEY='value'"
            );
        }
    }
}
