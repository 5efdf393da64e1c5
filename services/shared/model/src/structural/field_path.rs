//! Fields by path, as selectable fields and rules in CEL name them: `.spec.color`, `.spec['color']`.

use super::{Additional, Structural};

impl Structural {
    /// The schema of the field at a path. `allows_brackets`: names may be quoted.
    ///
    /// # Errors
    /// Why there is none.
    pub fn at_path(&self, path: &str, allows_brackets: bool) -> Result<&Self, String> {
        let (mut schema, mut rest) = (self, path);
        while !rest.is_empty() {
            let name;
            if let Some(quoted) = rest.strip_prefix('[') {
                if !allows_brackets {
                    return Err("array notation is not allowed".to_owned());
                }
                (name, rest) = quoted_name(quoted)?;
            } else if let Some(plain) = rest.strip_prefix('.') {
                let end = plain.find(['.', '[', ']']).unwrap_or(plain.len());
                (name, rest) = (plain[..end].to_owned(), &plain[end..]);
                if name.is_empty() {
                    return Err("unexpected end of JSON path".to_owned());
                }
            } else {
                let end = rest.find(['.', '[', ']']).unwrap_or(rest.len()).max(1);
                return Err(format!("expected [ or . but got: {}", rest.get(..end).unwrap_or(rest)));
            }
            let inner = match &schema.additional_properties {
                Additional::Typed(values) if schema.properties.is_empty() => Some(values.as_ref()),
                _ => schema.properties.get(&name),
            };
            schema = inner.ok_or("does not refer to a valid field")?;
        }
        Ok(schema)
    }
}

/// Reads `'name']`, and returns what is behind it.
fn quoted_name(text: &str) -> Result<(String, &str), String> {
    let Some(quoted) = text.strip_prefix('\'') else {
        return Err(format!("expected single quoted string but got {text}"));
    };
    let mut name = String::new();
    let mut letters = quoted.char_indices();
    while let Some((at, letter)) = letters.next() {
        match letter {
            '\\' => match letters.next() {
                Some((_, escaped @ ('\'' | '\\'))) => name.push(escaped),
                _ => return Err("invalid string literal: invalid escape".to_owned()),
            },
            '\'' => {
                let rest = quoted[at + 1..].strip_prefix(']');
                return Ok((name, rest.ok_or("expected ] after the name")?));
            }
            letter => name.push(letter),
        }
    }
    Err("unexpected end of JSON path".to_owned())
}
