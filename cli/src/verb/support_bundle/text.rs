//! Takes out of free text what may be a secret: quoted values, words like tokens, and all of a URL but its host. Pure.

use std::collections::BTreeSet;

use serde_json::Value;

pub const OMITTED: &str = "(omitted)";
/// After these, an error repeats a value or the words of another program.
const LAST_WORDS: [&str; 6] =
    ["Invalid value", "Unsupported value", "Duplicate value", "denied the request", "denied request", "-----BEGIN"];
/// After these, in any case, follows a credential. It may be short, and have spaces.
const CREDENTIAL_LABELS: [&str; 11] = [
    "password=",
    "password:",
    "passwd=",
    "pass=",
    "pwd=",
    "secret=",
    "token=",
    "key=",
    "authorization:",
    "bearer ",
    "cookie:",
];
/// The length of 24 bytes in base64.
const BASE64_LETTERS_MIN: usize = 32;
const QUOTES: [char; 3] = ['"', '\'', '`'];
/// The length of a join token's secret.
const TOKEN_LETTERS_MIN: usize = 16;
const LETTERS_MAX: usize = 2_000;

/// Texts that are known to be no secrets.
pub type Names = BTreeSet<String>;

pub fn filtered(text: &str, names: &Names) -> String {
    // Parsers show their input on further lines.
    let line: String = text.chars().take_while(|letter| *letter != '\n').take(LETTERS_MAX).collect();
    let end = LAST_WORDS.iter().filter_map(|words| Some(line.find(words)? + words.len())).min().unwrap_or(line.len());
    let kept = without_credentials(&without_quoted(&line[..end], names), names);
    if end < text.len() { format!("{kept} {OMITTED}") } else { kept }
}

pub fn filter_all(value: &mut Value, names: &Names) {
    match value {
        Value::String(text) => *text = filtered(text, names),
        Value::Array(items) => items.iter_mut().for_each(|item| filter_all(item, names)),
        Value::Object(fields) => fields.values_mut().for_each(|field| filter_all(field, names)),
        _ => {}
    }
}

/// Quotes nest and are escaped in many ways, so all from the first unknown quotation to the last quote goes.
fn without_quoted(text: &str, names: &Names) -> String {
    let mut known_until = 0;
    for (at, quote) in text.match_indices(QUOTES) {
        let (before, rest) = (&text[..at], &text[at + 1..]);
        let is_apostrophe = quote == "'" && before.ends_with(char::is_alphanumeric);
        if at < known_until || is_apostrophe {
            continue;
        }
        match rest.split_once(quote) {
            Some((name, _)) if names.contains(name) => known_until = at + name.len() + 2,
            _ => {
                let is_closed = !rest.matches(quote).count().is_multiple_of(2);
                let after = rest
                    .rsplit_once(quote)
                    .map(|(_, after)| after)
                    .filter(|after| is_closed && !after.contains(QUOTES));
                return format!("{before}{OMITTED}{}", after.unwrap_or_default());
            }
        }
    }
    text.to_owned()
}

pub fn without_credentials(text: &str, names: &Names) -> String {
    let lower = text.to_ascii_lowercase();
    let end = CREDENTIAL_LABELS.iter().filter_map(|label| Some(lower.find(label)? + label.len())).min();
    let text = end.map_or_else(|| text.to_owned(), |end| format!("{}{OMITTED}", &text[..end]));
    let of_word = |word: &str| match word.split_once("://") {
        Some((scheme, rest)) => {
            let host = rest.split(['/', '?', '#', ';']).next().filter(|_| !rest.contains('@'));
            format!("{scheme}://{}", host.unwrap_or(OMITTED))
        }
        None if has_user_info(word) => OMITTED.to_owned(),
        None => word.split_inclusive('?').next().unwrap_or_default().to_owned(),
    };
    let is_secret = |word: &str| {
        !names.contains(word.trim_matches(QUOTES))
            && (word.split(|letter: char| !letter.is_ascii_alphanumeric()).any(is_like_token)
                || word
                    .split(|letter: char| !letter.is_ascii_alphanumeric() && !"+/-_".contains(letter))
                    .any(is_like_base64))
    };
    let words = text.split(' ').map(of_word).map(|word| if is_secret(&word) { OMITTED.to_owned() } else { word });
    words.collect::<Vec<_>>().join(" ")
}

/// As `user:password@host`, and unlike an image with a tag and a digest.
pub fn has_user_info(word: &str) -> bool {
    word.match_indices('@').any(|(at, _)| word[..at].contains(':') && !word[at..].starts_with("@sha256:"))
}

/// Its signs can cut a key into parts that are too short for tokens. Paths and names have fewer capitals.
fn is_like_base64(letters: &str) -> bool {
    letters.len() >= BASE64_LETTERS_MIN && letters.bytes().filter(u8::is_ascii_uppercase).count() * 5 > letters.len()
}

/// Long, and no name like `PersistentVolumeClaim`.
fn is_like_token(letters: &str) -> bool {
    let is_word = |rest: &str| {
        (1..TOKEN_LETTERS_MIN).contains(&rest.len()) && rest.bytes().all(|letter| letter.is_ascii_lowercase())
    };
    letters.len() >= TOKEN_LETTERS_MIN
        && !letters[1..].split(char::is_uppercase).all(|rest| is_word(rest) && rest.len() + 1 < letters.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_is_filtered() {
        fuzzing::fuzz(
            &["pod \"web\" at https://host/path"],
            &["\"", "'", "é", "://", "@", "KEY=", "Invalid value"],
            |bytes| filtered(&String::from_utf8_lossy(bytes), &["web".to_owned()].into()).contains("web"),
        );
    }

    #[test]
    fn names_and_prose_stay_and_what_may_be_secret_goes() {
        for (text, expected) in [
            (r#"the node's PersistentVolumeClaim "web" is lost"#, r#"the node's PersistentVolumeClaim "web" is lost"#),
            (r#"pod "web": run "sh -c "pass"": not found"#, r#"pod "web": run (omitted): not found"#),
            (r#"cut "a" in "the pass"#, "cut (omitted)"),
            ("token abcdef.abcdefghijklmnop is old", "token (omitted) is old"),
            ("get https://me:p/w@host and https://host:1/pass?key=1", "get https://(omitted) and https://host:1"),
            ("mount -o user=me,PASSWORD=two words", "mount -o user=me,PASSWORD=(omitted)"),
            ("sent Bearer abc", "sent Bearer (omitted)"),
            ("dial me:pw@db:5432 for /hook?sig=abc", "dial (omitted) for /hook?"),
            (
                "bad aB3dE6gH9jK/mN2pQ5sT8vW+yZ1bC4eF7hI0k= in /var/lib/forestay/kubelet/pods/volumes",
                "bad (omitted) in /var/lib/forestay/kubelet/pods/volumes",
            ),
            ("pin: Invalid value: 1234", "pin: Invalid value (omitted)"),
            ("line 2: é\n password: x", "line 2: é (omitted)"),
        ] {
            assert_eq!(filtered(text, &["web".to_owned()].into()), expected);
        }
    }
}
