//! Go's regular expressions (RE2), which schemas and CEL use, as Rust's `regex`: both match in linear time.
//!
//! The differences are translated: Perl's classes are ASCII, `{` may stand for itself, octal escapes, `\Q...\E`, and `[` or
//! `&&` within a class.

use regex::bytes::{Regex, RegexBuilder};

/// Go's own limit for `x{n}`.
const REPEAT_MAX: u32 = 1000;
/// The largest automaton of an expression. Compiling it briefly takes up to five times as much memory.
pub const BYTES_MAX: usize = 10 << 20;
/// The largest cache of states that searches keep for each direction.
const STATE_CACHE_BYTES_MAX: usize = 2 << 20;
/// The longest text of an expression.
const TEXT_BYTES_MAX: usize = 32 << 10;
/// Groups and repetitions within each other: compiling them takes stack.
const DEPTH_MAX: u32 = 64;
/// Unicode classes such as `\pL`. Each is expanded to hundreds of ranges before [`BYTES_MAX`] is checked.
const CATEGORIES_MAX: usize = 1000;

/// The names in `[[:alpha:]]`.
const CLASSES: &[&str] = &[
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct", "space", "upper", "word",
    "xdigit",
];

/// Compiles an expression of Go's syntax.
///
/// # Errors
/// Why Go refuses it, or that it takes too much memory.
pub fn compile(pattern: &str) -> Result<Regex, String> {
    build(pattern, BYTES_MAX, Groups::Capturing).map_err(|error| error.to_string())
}

/// Why an expression was not compiled.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Go rejects it, or it exceeds a fixed limit.
    #[error("error parsing regexp: {0}")]
    Invalid(String),
    /// Its automaton exceeds the memory that the caller allows.
    #[error("{TOO_LARGE}")]
    TooLarge,
}

/// Why an expression that takes more than [`BYTES_MAX`] is refused.
pub const TOO_LARGE: &str = "error parsing regexp: expression too large";

/// As [`compile`]; `None` if it takes more than `bytes_max`. The time to compile and to match grows with that memory.
///
/// # Errors
/// Why Go refuses it, or that its text is too long.
pub fn compile_within(pattern: &str, bytes_max: usize) -> Result<Option<Regex>, String> {
    match build(pattern, bytes_max, Groups::Capturing) {
        Ok(regex) => Ok(Some(regex)),
        Err(Error::TooLarge) => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}

/// As [`compile`], but no group captures. Use it for expressions that users write: with captures, a search can take memory for
/// each combination of a group and a state, which is gigabytes for a few thousand groups.
///
/// # Errors
/// As [`compile`].
pub fn matcher(pattern: &str) -> Result<Regex, Error> {
    matcher_within(pattern, BYTES_MAX)
}

/// As [`matcher`], with another memory limit.
///
/// # Errors
/// [`Error::TooLarge`] if it takes more than `bytes_max`, or else [`Error::Invalid`].
pub fn matcher_within(pattern: &str, bytes_max: usize) -> Result<Regex, Error> {
    build(pattern, bytes_max, Groups::Plain)
}

/// An estimate of the memory that a result of [`matcher_within`] keeps: an automaton and a state cache for each direction, and
/// the tables of the other search engines.
pub const fn bytes_kept(bytes_max: usize) -> usize {
    4 * bytes_max + (512 << 10)
}

#[derive(Clone, Copy, PartialEq)]
enum Groups {
    Capturing,
    Plain,
}

fn build(pattern: &str, bytes_max: usize, groups: Groups) -> Result<Regex, Error> {
    if pattern.len() > TEXT_BYTES_MAX {
        let why = format!("expression too large: {} bytes, but at most {TEXT_BYTES_MAX} are allowed", pattern.len());
        return Err(Error::Invalid(why));
    }
    let translated = translate(pattern, groups).map_err(Error::Invalid)?;
    let categories = translated.matches(r"\p{").count() + translated.matches(r"\P{").count();
    if categories > CATEGORIES_MAX {
        return Err(Error::Invalid(format!("{categories} Unicode classes, but at most {CATEGORIES_MAX} are allowed")));
    }
    let mut builder = RegexBuilder::new(&translated);
    builder.size_limit(bytes_max).dfa_size_limit(bytes_max.min(STATE_CACHE_BYTES_MAX)).nest_limit(DEPTH_MAX);
    match builder.build() {
        Ok(regex) => Ok(regex),
        Err(regex::Error::CompiledTooBig(_)) => Err(Error::TooLarge),
        // The text shows the translated expression in several lines; the last one has the reason.
        Err(error) => {
            let text = error.to_string();
            let reason = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
            Err(Error::Invalid(format!("{reason}: `{pattern}`")))
        }
    }
}

/// The expression in the syntax of `regex`.
fn translate(pattern: &str, groups: Groups) -> Result<String, String> {
    let mut reader = Reader { rest: pattern };
    let mut out = String::with_capacity(pattern.len() + 8);
    while let Some(c) = reader.read() {
        match c {
            '\\' => escape(&mut reader, &mut out)?,
            '[' => class(&mut reader, &mut out)?,
            '{' => match repetition(reader.rest)? {
                Some(length) => {
                    out.push('{');
                    out.push_str(reader.take(length));
                }
                None => out.push_str(r"\{"),
            },
            '}' => out.push_str(r"\}"),
            ']' => out.push_str(r"\]"),
            '(' => {
                out.push('(');
                if let Some(group) = reader.rest.strip_prefix('?') {
                    check_group(group)?;
                }
                if groups == Groups::Plain && (!reader.rest.starts_with('?') || skip_name(&mut reader)?) {
                    out.push_str("?:");
                }
            }
            c => out.push(c),
        }
    }
    Ok(out)
}

struct Reader<'a> {
    rest: &'a str,
}

impl<'a> Reader<'a> {
    fn read(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.rest = &self.rest[c.len_utf8()..];
        Some(c)
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        taken
    }

    fn skip(&mut self, prefix: &str) -> bool {
        let rest = self.rest.strip_prefix(prefix);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }
}

/// The length of `n}`, `n,}` or `n,m}`; `None` if the brace stands for itself.
fn repetition(rest: &str) -> Result<Option<usize>, String> {
    let Some(end) = rest.find('}') else { return Ok(None) };
    let (from, to) = rest[..end].split_once(',').unwrap_or((&rest[..end], ""));
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number(from) || !(to.is_empty() || is_number(to)) {
        return Ok(None);
    }
    let count = |text: &str| text.parse::<u32>().unwrap_or(u32::MAX);
    if count(from) > REPEAT_MAX || (!to.is_empty() && (count(to) > REPEAT_MAX || count(to) < count(from))) {
        return Err(format!("invalid repeat count: `{{{}}}`", &rest[..end]));
    }
    Ok(Some(end + 1))
}

/// Groups have a name or Go's flags; there is no looking around.
fn check_group(group: &str) -> Result<(), String> {
    if group.starts_with("P<") || (group.starts_with('<') && !group.starts_with("<=") && !group.starts_with("<!")) {
        return Ok(());
    }
    let end = group.find([':', ')']).unwrap_or(group.len());
    match group[..end].char_indices().find(|(_, flag)| !"imsU-".contains(*flag)) {
        None => Ok(()),
        Some((at, flag)) => Err(format!("invalid or unsupported Perl syntax: `(?{}`", &group[..at + flag.len_utf8()])),
    }
}

/// Reads the `?P<name>` or `?<name>` of a group, if it has one.
fn skip_name(reader: &mut Reader<'_>) -> Result<bool, String> {
    let group = reader.rest;
    if !reader.skip("?P<") && !reader.skip("?<") {
        return Ok(false);
    }
    // Go allows only ASCII letters, digits and `_`, but stored schemas may have any name that `regex` allows.
    let length = reader.rest.find(|c: char| !c.is_alphanumeric() && !"_.[]".contains(c)).unwrap_or(reader.rest.len());
    if reader.take(length).is_empty() || !reader.skip(">") {
        let end = group.find('>').map_or(group.len(), |at| at + 1);
        return Err(format!("invalid named capture: `({}`", &group[..end]));
    }
    Ok(true)
}

/// What comes behind a backslash, outside of a class.
fn escape(reader: &mut Reader<'_>, out: &mut String) -> Result<(), String> {
    if reader.skip("Q") {
        let end = reader.rest.find(r"\E").unwrap_or(reader.rest.len());
        out.push_str(&regex::escape(reader.take(end)));
        reader.skip(r"\E");
        return Ok(());
    }
    for (letter, translated) in [
        ("D", "[^0-9]"),
        ("S", r"[^\t\n\x0C\r\x20]"),
        ("W", "[^0-9A-Za-z_]"),
        ("d", "[0-9]"),
        ("s", r"[\t\n\x0C\r\x20]"),
        ("w", "[0-9A-Za-z_]"),
        ("b", r"(?-u:\b)"),
        ("B", r"(?-u:\B)"),
        ("A", r"\A"),
        ("z", r"\z"),
    ] {
        if reader.skip(letter) {
            out.push_str(translated);
            return Ok(());
        }
    }
    match category(reader) {
        Some(category) => out.push_str(&category),
        None => push_literal(character(reader)?, out),
    }
    Ok(())
}

/// `pN`, `p{Greek}`, `P{Greek}` or `p{^Greek}`.
fn category(reader: &mut Reader<'_>) -> Option<String> {
    let letter = reader.rest.chars().next().filter(|letter| matches!(letter, 'p' | 'P'))?;
    reader.read();
    let name = match reader.rest.strip_prefix('{') {
        Some(rest) => {
            let length = rest.find('}').map_or(0, |end| end + 2);
            reader.take(length).trim_matches(['{', '}'])
        }
        None => reader.take(reader.rest.chars().next().map_or(0, char::len_utf8)),
    };
    let (name, is_negated) = name.strip_prefix('^').map_or((name, false), |name| (name, true));
    let letter = if is_negated == (letter == 'P') { 'p' } else { 'P' };
    Some(format!(r"\{letter}{{{name}}}"))
}

/// The character that an escape stands for.
fn character(reader: &mut Reader<'_>) -> Result<char, String> {
    let invalid = |what: &str| format!(r"invalid escape sequence: `\{what}`");
    let c = reader.read().ok_or("trailing backslash at end of expression: ``")?;
    Ok(match c {
        'a' => '\x07',
        'f' => '\x0C',
        't' => '\t',
        'n' => '\n',
        'r' => '\r',
        'v' => '\x0B',
        'x' => {
            let digits = match reader.rest.strip_prefix('{').and_then(|rest| rest.split_once('}')) {
                Some((digits, _)) => {
                    reader.take(digits.len() + 2);
                    digits
                }
                None if reader.rest.is_char_boundary(2.min(reader.rest.len())) => reader.take(2.min(reader.rest.len())),
                None => "",
            };
            let is_hex = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
            let code = u32::from_str_radix(digits, 16).ok().filter(|_| is_hex);
            code.and_then(char::from_u32).ok_or_else(|| invalid("x"))?
        }
        '0'..='7' => {
            let more = reader.rest.bytes().take(2).take_while(|byte| (b'0'..=b'7').contains(byte)).count();
            // A single digit would refer to a group.
            if c != '0' && more == 0 {
                return Err(invalid(&c.to_string()));
            }
            let digits = format!("{c}{}", reader.take(more));
            u32::from_str_radix(&digits, 8).ok().and_then(char::from_u32).ok_or_else(|| invalid(&digits))?
        }
        c if c.is_ascii() && !c.is_ascii_alphanumeric() => c,
        c => return Err(invalid(&c.to_string())),
    })
}

/// Writes a character that has no other meaning, within a class or outside.
fn push_literal(c: char, out: &mut String) {
    if c.is_ascii() && !c.is_ascii_alphanumeric() {
        out.push_str(&format!(r"\x{:02X}", u32::from(c)));
    } else {
        out.push(c);
    }
}

/// A class, whose bracket was read.
fn class(reader: &mut Reader<'_>, out: &mut String) -> Result<(), String> {
    let whole = reader.rest;
    let missing = || format!("missing closing ]: `[{whole}`");
    out.push('[');
    if reader.skip("^") {
        out.push('^');
    }
    let mut is_first = true;
    loop {
        if !is_first && reader.skip("]") {
            out.push(']');
            return Ok(());
        }
        is_first = false;
        if let Some(length) = reader.rest.strip_prefix("[:").and_then(|rest| rest.find(":]")) {
            let named = reader.take(length + 4);
            if !CLASSES.contains(&named.trim_matches(['[', ':', '^', ']'])) {
                return Err(format!("invalid character class range: `{named}`"));
            }
            out.push_str(named);
            continue;
        }
        if reader.rest.starts_with('\\') && reader.rest[1..].starts_with(['d', 'D', 's', 'S', 'w', 'W', 'p', 'P']) {
            reader.read();
            escape(reader, out)?;
            continue;
        }
        let low = class_character(reader)?.ok_or_else(missing)?;
        push_literal(low, out);
        if reader.rest.starts_with('-') && !reader.rest.starts_with("-]") {
            reader.read();
            let high = class_character(reader)?.ok_or_else(missing)?;
            if high < low {
                return Err(format!("invalid character class range: `{low}-{high}`"));
            }
            out.push('-');
            push_literal(high, out);
        }
    }
}

fn class_character(reader: &mut Reader<'_>) -> Result<Option<char>, String> {
    match reader.read() {
        Some('\\') => character(reader).map(Some),
        found => Ok(found),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(pattern: &str, text: &str) -> bool {
        let [with_captures, plain] = [compile(pattern), matcher(pattern).map_err(|error| error.to_string())]
            .map(|regex| regex.unwrap_or_else(|why| panic!("{pattern}: {why}")).is_match(text.as_bytes()));
        assert_eq!(with_captures, plain, "{pattern} {text}");
        plain
    }

    #[test]
    fn patterns_mean_what_they_mean_in_go() {
        for (pattern, text) in [
            (r"^(\d+|\*)(/\d+)?(\s+(\d+|\*)(/\d+)?){4}$", "*/5 * * * 7"),
            (r"^{.*}$", "{a}"),
            (r"^a{,5}$", "a{,5}"),
            (r"^[[&&\]-]+$", "[&-]"),
            (r"^[]a]+$", "]a"),
            (r"^[a\]\d-]+$", "a]7-"),
            (r"^\Qa.b*\E$", "a.b*"),
            (r"^\101\x{42}\x43\_\<$", "ABC_<"),
            (r"^\p{^Greek}\P{Greek}\pL$", "abc"),
            (r"^[^\W_]+$", "az09"),
            (r"^[[:alpha:][:digit:]]+$", "a1"),
            (r"(?i)^ABC$", "abc"),
            (r"^(?P<name>x){2}$", "xx"),
            (r"^.$", "ü"),
            (r"\bweb\b", "a web b"),
        ] {
            assert!(matches(pattern, text), "{pattern} {text}");
        }
        for (pattern, text) in [(r"^\d$", "٣"), (r"^\w+$", "ü"), (r"^[\w]+$", "ü"), (r"^.$", "\n"), ("^a$", "a\n")] {
            assert!(!matches(pattern, text), "{pattern} {text}");
        }
    }

    #[test]
    fn the_groups_of_a_matcher_do_not_capture() {
        let pattern = r"^(a)(?P<b>b)(?<c.d>c|(d))(?i:e)[(]\(()$";
        let [with_captures, plain] = [compile(pattern).unwrap(), matcher(pattern).unwrap()];
        assert_eq!((with_captures.captures_len(), plain.captures_len()), (6, 1));
        assert!(plain.is_match(b"abdE((") && !plain.is_match(b"abcdE(("));
    }

    #[test]
    fn too_many_unicode_classes_are_refused_before_they_are_expanded() {
        let error = compile(&r"\pL[\PN]".repeat(501)).unwrap_err();
        assert_eq!(error, "error parsing regexp: 1002 Unicode classes, but at most 1000 are allowed");
    }

    #[test]
    fn what_go_refuses_is_refused() {
        for pattern in [
            "(?=a)",
            "(?<=a)",
            "(?x)a",
            r"\1",
            r"\Z",
            r"\u0041",
            "a{1001}",
            "a{3,2}",
            "[a",
            "[z-a]",
            "(",
            "*",
            r"\",
            "[",
            "[^",
            "(?P<>a)",
            "(?P<a b>a)",
            "(?<a",
            "(*)",
            "(?P<a>*)",
        ] {
            assert!(compile(pattern).is_err() && matcher(pattern).is_err(), "{pattern}");
        }
    }
}
