//! The formats that Kubernetes checks. Others are ignored.

use std::{
    net::{IpAddr, Ipv6Addr},
    sync::LazyLock,
};

use regex::Regex;

/// Whether a text has a format; `None` for formats that are not checked.
pub(super) fn is_valid(format: &str, text: &str) -> Option<bool> {
    if format.is_empty() {
        return None;
    }
    Some(match format.replace('-', "").as_str() {
        "bsonobjectid" => text.len() == 24 && text.bytes().all(|byte| byte.is_ascii_hexdigit()),
        "uri" => is_uri(text),
        "email" => is_email(text),
        "hostname" => is_hostname(text),
        "ipv4" => text.contains('.') && is_ip(text),
        "ipv6" => text.contains(':') && text.parse::<Ipv6Addr>().is_ok(),
        "cidr" => text.split_once('/').is_some_and(|(address, length)| {
            let bits = if address.contains(':') { 128 } else { 32 };
            let is_number = !length.is_empty() && length.bytes().all(|byte| byte.is_ascii_digit());
            is_ip(address) && is_number && length.parse::<u32>().is_ok_and(|length| length <= bits)
        }),
        "mac" => is_mac(text),
        "uuid" => is_uuid(text, None),
        "uuid3" => is_uuid(text, Some('3')),
        "uuid4" => is_uuid(text, Some('4')),
        "uuid5" => is_uuid(text, Some('5')),
        "isbn" => is_isbn10(text) || is_isbn13(text),
        "isbn10" => is_isbn10(text),
        "isbn13" => is_isbn13(text),
        "creditcard" => is_credit_card(text),
        "ssn" => text.len() == 11 && matches(&SSN, text),
        "hexcolor" => matches(&HEX_COLOR, text),
        "rgbcolor" => matches(&RGB_COLOR, text),
        "byte" => matches(&BASE64, text),
        "password" => true,
        "date" => is_date(text),
        "duration" => is_duration(text),
        "datetime" => is_date_time(text),
        "k8sshortname" => text.len() <= 63 && text.split('.').count() == 1 && is_long_name(text),
        "k8slongname" => text.len() <= 253 && is_long_name(text),
        _ => return None,
    })
}

/// Whether values of a type are checked for a format. The type is empty for values of any type.
pub fn is_known_format(type_name: &str, format: &str) -> bool {
    match type_name {
        "" | "string" => is_valid(format, "").is_some(),
        "integer" | "number" => !of_number(type_name, format).is_empty(),
        _ => false,
    }
}

/// The format of a number, if it is one that its type has; otherwise "".
pub(super) fn of_number<'a>(type_name: &str, format: &'a str) -> &'a str {
    let formats: &[&str] = if type_name == "integer" { &["int32", "int64"] } else { &["float", "double"] };
    if formats.contains(&format) { format } else { "" }
}

/// Whether a number fits its type and format.
pub(super) fn is_in_range(type_name: &str, format: &str, number: &serde_json::Number) -> bool {
    let value = number.as_f64().unwrap_or_default();
    match (type_name, of_number(type_name, format)) {
        ("integer", _) if value.fract() != 0.0 => false,
        ("integer", "int32") => (f64::from(i32::MIN)..=f64::from(i32::MAX)).contains(&value),
        ("integer", _) => number.is_i64() || (number.is_f64() && value.abs() < 9.2e18),
        (_, "float") => value.abs() <= f64::from(f32::MAX),
        _ => true,
    }
}

macro_rules! pattern {
    ($name:ident, $pattern:expr) => {
        static $name: LazyLock<Regex> = LazyLock::new(|| Regex::new($pattern).expect("the pattern is valid"));
    };
}

pattern!(SSN, r"^[0-9]{3}[- ]?[0-9]{2}[- ]?[0-9]{4}$");
pattern!(HEX_COLOR, "^#?([0-9a-fA-F]{3}|[0-9a-fA-F]{6})$");
pattern!(
    RGB_COLOR,
    r"(?x)^rgb\(
        (\s*(0|[1-9][0-9]?|1[0-9][0-9]|2[0-4][0-9]|25[0-5])\s*,){2}
         \s*(0|[1-9][0-9]?|1[0-9][0-9]|2[0-4][0-9]|25[0-5])\s*
    \)$"
);
pattern!(BASE64, "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=|[A-Za-z0-9+/]{4})$");
pattern!(TIME, r"^([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](.[0-9]+)?(z|[+-][0-9]{2}:[0-9]{2})$");
pattern!(GO_DURATION, r"^[+-]?(0|(([0-9]+(\.[0-9]*)?|\.[0-9]+)(ns|us|µs|μs|ms|s|m|h))+)$");
pattern!(
    WORDY_DURATION,
    r"(?xi)[0-9]+\s*(
        (nano|micro|milli|sec|min|hour|day|week)[a-zµ]*
        | (ns|us|µs|ms|s|m|h|hr|d|w|wk)([^a-zµ]|$)
    )"
);
pattern!(
    CREDIT_CARD,
    r"(?x)^(
        4[0-9]{12}([0-9]{3})?
        | 5[1-5][0-9]{14}
        | 6(011|5[0-9][0-9])[0-9]{12}
        | 3[47][0-9]{13}
        | 3(0[0-5]|[68][0-9])[0-9]{11}
        | (2131|1800|35[0-9]{3})[0-9]{11}
    )$"
);
pattern!(HOST_LETTER, r"^[a-zA-Z0-9\p{S}\p{L}]$");
pattern!(LETTER, r"^[a-zA-Z\p{L}]$");

fn matches(pattern: &LazyLock<Regex>, text: &str) -> bool {
    pattern.is_match(text)
}

/// An absolute URI or an absolute path.
fn is_uri(text: &str) -> bool {
    let has_valid_bytes = !text.bytes().any(|byte| byte.is_ascii_control());
    let is_escape = |rest: &str| rest.len() >= 2 && rest.as_bytes()[..2].iter().all(u8::is_ascii_hexdigit);
    let has_valid_escapes = text.split('%').skip(1).all(is_escape);
    if text.starts_with('/') {
        return has_valid_bytes && has_valid_escapes;
    }
    let Some((scheme, rest)) = text.split_once(':') else { return false };
    let mut letters = scheme.chars();
    let is_scheme = letters.next().is_some_and(|letter| letter.is_ascii_alphabetic())
        && letters.all(|letter| letter.is_ascii_alphanumeric() || "+-.".contains(letter));
    let host = rest.strip_prefix("//").map_or("", |rest| rest.split(['/', '?']).next().unwrap_or_default());
    is_scheme && has_valid_bytes && has_valid_escapes && !host.contains([' ', '<', '>', '"'])
}

/// `name@example.com`, or `Some Name <name@example.com>`.
fn is_email(text: &str) -> bool {
    let address = match text.trim().strip_suffix('>') {
        Some(named) => named.rsplit_once('<').map_or("", |(_, address)| address),
        None => text.trim(),
    };
    let Some((local, domain)) = address.rsplit_once('@') else { return false };
    let is_atom = |text: &str| {
        let is_special = |letter: char| letter.is_ascii_control() || "()<>[]:;@\\,\" ".contains(letter);
        !text.is_empty() && text.split('.').all(|part| !part.is_empty()) && !text.contains(is_special)
    };
    let is_quoted = local.len() > 2 && local.starts_with('"') && local.ends_with('"');
    (is_quoted || is_atom(local)) && (is_atom(domain) || (domain.starts_with('[') && domain.ends_with(']')))
}

/// Host names as the validator of OpenAPI has them: one label may have a single hyphen behind its first letter.
fn is_hostname(text: &str) -> bool {
    let is_letter = |letter: char| HOST_LETTER.is_match(letter.encode_utf8(&mut [0; 4]));
    let is_top_letter = |letter: char| LETTER.is_match(letter.encode_utf8(&mut [0; 4]));
    let labels: Vec<&str> = text.split('.').collect();
    if text.len() > 255 || labels.iter().any(|label| label.len() > 63) {
        return false;
    }
    match labels.as_slice() {
        [] => false,
        [only] => {
            let mut letters = only.chars();
            let is_begun = letters.next().is_some_and(is_letter);
            let rest = letters.as_str();
            is_begun && rest.strip_prefix('-').unwrap_or(rest).chars().all(is_letter)
        }
        [labels @ .., top] => {
            let is_label = |label: &&str| {
                !label.is_empty()
                    && label.chars().all(|letter| letter == '-' || is_letter(letter))
                    && !label.starts_with('-')
                    && !label.ends_with('-')
            };
            labels.iter().all(is_label) && top.chars().count() >= 2 && top.chars().all(is_top_letter)
        }
    }
}

/// An address; IPv4 numbers may have leading zeros.
fn is_ip(text: &str) -> bool {
    if text.contains(':') {
        return text.parse::<IpAddr>().is_ok();
    }
    let is_number =
        |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit()) && part.parse::<u8>().is_ok();
    text.split('.').count() == 4 && text.split('.').all(is_number)
}

/// 6, 8 or 20 bytes, in pairs of digits with `:` or `-`, or in fours with dots.
fn is_mac(text: &str) -> bool {
    let Some(separator) = text.chars().find(|letter| !letter.is_ascii_hexdigit()) else { return false };
    let digits = match separator {
        ':' | '-' => 2,
        '.' => 4,
        _ => return false,
    };
    let parts: Vec<&str> = text.split(separator).collect();
    let is_part = |part: &&str| part.len() == digits && part.bytes().all(|byte| byte.is_ascii_hexdigit());
    parts.iter().all(is_part) && [6, 8, 20].contains(&(parts.len() * digits / 2))
}

/// Hyphens are optional, and their version is checked if it is given.
fn is_uuid(text: &str, version: Option<char>) -> bool {
    let mut rest = text;
    let mut digits = String::with_capacity(32);
    for (index, length) in [8, 4, 4, 4, 12].into_iter().enumerate() {
        rest = rest.strip_prefix('-').filter(|_| index > 0).unwrap_or(rest);
        let Some((part, after)) = rest.split_at_checked(length) else { return false };
        digits.push_str(part);
        rest = after;
    }
    let has_variant = digits.chars().nth(16).is_some_and(|digit| "89abAB".contains(digit));
    rest.is_empty()
        && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
        && version.is_none_or(|version| digits.chars().nth(12) == Some(version) && (version == '3' || has_variant))
}

/// The digits of an ISBN without spaces and hyphens; `X` is ten.
fn isbn_digits(text: &str, count: usize) -> Option<Vec<u32>> {
    let letters: Vec<char> = text.chars().filter(|letter| !letter.is_ascii_whitespace() && *letter != '-').collect();
    let digit = |(index, letter): (usize, &char)| match letter {
        'X' if count == 10 && index == 9 => Some(10),
        letter => letter.to_digit(10),
    };
    if letters.len() == count { letters.iter().enumerate().map(digit).collect() } else { None }
}

fn is_isbn10(text: &str) -> bool {
    let sum = |digits: Vec<u32>| digits.iter().zip(1_u32..).map(|(digit, factor)| digit * factor).sum::<u32>();
    isbn_digits(text, 10).is_some_and(|digits| sum(digits) % 11 == 0)
}

fn is_isbn13(text: &str) -> bool {
    let factors = [1_u32, 3].into_iter().cycle();
    let sum = |digits: Vec<u32>| digits.iter().zip(factors).map(|(digit, factor)| digit * factor).sum::<u32>();
    isbn_digits(text, 13).is_some_and(|digits| sum(digits) % 10 == 0)
}

/// The known prefixes and lengths, and Luhn's check digit.
fn is_credit_card(text: &str) -> bool {
    let digits: String = text.chars().filter(char::is_ascii_digit).collect();
    let doubled = |(index, digit): (usize, u8)| {
        let digit = u32::from(digit - b'0') * if index % 2 == 1 { 2 } else { 1 };
        digit / 10 + digit % 10
    };
    matches(&CREDIT_CARD, &digits) && digits.bytes().rev().enumerate().map(doubled).sum::<u32>() % 10 == 0
}

fn is_date(text: &str) -> bool {
    text.len() == 10 && text.parse::<jiff::civil::Date>().is_ok()
}

fn is_date_time(text: &str) -> bool {
    let lower = text.to_lowercase();
    let mut parts = lower.split('t');
    parts.next().is_some_and(is_date) && parts.next().is_some_and(|time| matches(&TIME, time))
}

/// Go's durations, `1h30m`, or numbers with units in words, `2 days`.
fn is_duration(text: &str) -> bool {
    matches(&GO_DURATION, text) || matches(&WORDY_DURATION, text)
}

fn is_long_name(text: &str) -> bool {
    objects::validate::dns_subdomain(text).is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_accept_what_kubernetes_accepts() {
        let check = |format: &str, valid: &[&str], invalid: &[&str]| {
            let wrong = |text: &&&str, is_expected: bool| is_valid(format, text) != Some(is_expected);
            let refused: Vec<_> = valid.iter().filter(|text| wrong(text, true)).collect();
            let accepted: Vec<_> = invalid.iter().filter(|text| wrong(text, false)).collect();
            assert!(refused.is_empty() && accepted.is_empty(), "{format}: refused {refused:?}, accepted {accepted:?}");
        };
        check(
            "date-time",
            &["2014-12-15T19:30:20.000Z", "2014-12-15t19:30:20+02:00"],
            &["2014-12-15", "2014-13-15T19:30:20Z", "2014-12-15T25:30:20Z"],
        );
        check("date", &["2024-02-29"], &["2023-02-29", "2023-2-1", "x"]);
        check("duration", &["1h30m", "-1.5s", "0", "22 ns", "2 days", "1 week"], &["", "h", "1 x", "1"]);
        check("byte", &["aGk=", "aGVsbG8x"], &["", "a", "aGk"]);
        check("uri", &["https://example.com/a?b=c", "/a/b", "urn:x"], &["", "example.com", "%zz", "/%zz"]);
        check("email", &["a@example.com", "A B <a.b@example.com>"], &["a", "a@", "@b", "a b@c"]);
        check(
            "hostname",
            &["example.com", "a", "a-b", "my-host.example.com"],
            &["", "-a", "a_b", "my-host", "example.c"],
        );
        check("ipv4", &["10.0.0.1", "010.0.0.1"], &["10.0.0", "::1", "256.0.0.1"]);
        check("ipv6", &["::1", "fd00::2"], &["1.2.3.4", ":::"]);
        check("cidr", &["10.0.0.0/8", "fd00::/64"], &["10.0.0.0", "10.0.0.0/33", "x/8"]);
        check(
            "mac",
            &["00:00:5e:00:53:01", "0000.5e00.5301", "02-00-5e-10-00-00-00-01"],
            &["00:00", "00:00:5e:00:53:0g"],
        );
        check("uuid", &["F47AC10B-58CC-4372-A567-0E02B2C3D479", "f47ac10b58cc4372a5670e02b2c3d479"], &["f47ac10b", ""]);
        check("uuid4", &["f47ac10b-58cc-4372-a567-0e02b2c3d479"], &["f47ac10b-58cc-3372-a567-0e02b2c3d479"]);
        check("isbn", &["0321751043", "978-0321751041"], &["0321751044", "978-0321751042"]);
        check("creditcard", &["4111 1111 1111 1111"], &["4111 1111 1111 1112"]);
        check("hexcolor", &["#FFFFFF", "abc"], &["#ff"]);
        check("rgbcolor", &["rgb(255, 0,12)"], &["rgb(256,0,0)", "rgb(1,2)"]);
        check("k8s-short-name", &["a-b"], &["a.b", "A"]);
        check("k8s-long-name", &["a-b.c"], &["a..b"]);
        assert_eq!(is_valid("color", "x"), None);
    }
}
