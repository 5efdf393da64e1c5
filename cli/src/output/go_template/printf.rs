//! Go's `fmt.Sprintf` for the values of templates. Wrong formats show in the output as they do there: `%!d(string=a)`.

use anyhow::{bail, ensure};
use objects::json::go_float;

use objects::unicode::is_printable;

use super::Value;

/// Go's limit for widths and precisions.
const WIDTH_MAX: usize = 1_000_000;
/// Rust formats no more digits.
const DIGITS_MAX: usize = 10_000;

/// One directive: `%-8.3f`.
struct Directive<'a> {
    flags: &'a str,
    is_left: bool,
    width: usize,
    precision: Option<usize>,
    verb: char,
}

/// The format, and the arguments that it takes.
struct Reader<'a, 'v> {
    rest: &'a str,
    arguments: &'a [Value<'v>],
    next: usize,
    is_reordered: bool,
}

pub fn printf(format: &str, arguments: &[Value<'_>], bytes_max: usize) -> anyhow::Result<Vec<u8>> {
    let (mut reader, mut printed) = (Reader { rest: format, arguments, next: 0, is_reordered: false }, Vec::new());
    while let Some((text, rest)) = reader.rest.split_once('%') {
        printed.extend(text.as_bytes());
        reader.rest = rest;
        let Some(directive) = reader.directive()? else {
            printed.extend(b"%!(NOVERB)");
            break;
        };
        if directive.verb == '%' {
            printed.push(b'%');
            continue;
        }
        let Some(value) = reader.argument() else {
            let problem = if reader.is_reordered { "BADINDEX" } else { "MISSING" };
            printed.extend(format!("%!{}({problem})", directive.verb).as_bytes());
            continue;
        };
        let padding = (directive.width + directive.precision.unwrap_or(0)).saturating_mul(count(value));
        ensure!(
            printed.len().saturating_add(padding) <= bytes_max,
            "the template exceeds the output size or iteration limit"
        );
        printed.extend(directive.format(value));
    }
    printed.extend(reader.rest.as_bytes());
    if let Some(extra @ [_, ..]) = arguments.get(reader.next..).filter(|_| !reader.is_reordered) {
        let extra: Vec<Vec<u8>> = extra.iter().map(typed).collect();
        printed.extend([b"%!(EXTRA ", &extra.join(&b", "[..])[..], b")"].concat());
    }
    Ok(printed)
}

/// The keys and values in a value, each of which is padded.
fn count(value: &Value<'_>) -> usize {
    match value {
        Value::List(_) | Value::Map(_) => {
            value.entries().into_iter().flatten().map(|(_, inner)| 1 + count(&inner)).sum()
        }
        _ => 1,
    }
}

/// `string=a`
fn typed(value: &Value<'_>) -> Vec<u8> {
    if value.is_nil() { value.plain() } else { [value.type_name().as_bytes(), b"=", &value.plain()].concat() }
}

impl<'a, 'v> Reader<'a, 'v> {
    fn take(&mut self, is_part: fn(char) -> bool) -> &'a str {
        let (taken, rest) = self.rest.split_at(self.rest.find(|c| !is_part(c)).unwrap_or(self.rest.len()));
        self.rest = rest;
        taken
    }

    fn skip(&mut self, sign: char) -> bool {
        self.rest.strip_prefix(sign).map(|rest| self.rest = rest).is_some()
    }

    fn argument(&mut self) -> Option<&'a Value<'v>> {
        self.next = self.next.saturating_add(1);
        self.arguments.get(self.next - 1)
    }

    /// `[2]` chooses the argument.
    fn position(&mut self) -> anyhow::Result<()> {
        if self.skip('[') {
            let position = self.take(|c| c.is_ascii_digit()).parse::<usize>().unwrap_or(0);
            ensure!(position > 0 && self.skip(']'), "bad argument index in the format string");
            (self.next, self.is_reordered) = (position - 1, true);
        }
        Ok(())
    }

    /// Digits, or `*` for an argument.
    fn number(&mut self) -> anyhow::Result<i64> {
        self.position()?;
        let number = match self.skip('*').then(|| self.argument()) {
            Some(Some(Value::Int(number))) => *number,
            Some(_) => bail!("* in a format string requires an integer argument"),
            None => format!("0{}", self.take(|c| c.is_ascii_digit())).parse().unwrap_or(i64::MAX),
        };
        ensure!(number.unsigned_abs() <= WIDTH_MAX as u64, "format width is too large");
        Ok(number)
    }

    fn directive(&mut self) -> anyhow::Result<Option<Directive<'a>>> {
        let (flags, width) = (self.take(|c| "+-# 0".contains(c)), self.number()?);
        let precision = if self.skip('.') { usize::try_from(self.number()?).ok() } else { None };
        self.position()?;
        let Some(verb) = self.rest.chars().next() else { return Ok(None) };
        self.skip(verb);
        ensure!(!flags.contains('#') || "xXob".contains(verb), "%#{verb} is not supported");
        let is_left = flags.contains('-') || width < 0;
        Ok(Some(Directive { flags, is_left, width: width.unsigned_abs() as usize, precision, verb }))
    }
}

impl Directive<'_> {
    fn format(&self, value: &Value<'_>) -> Vec<u8> {
        let formatted = match (value, self.verb) {
            (_, 'T') => Some(self.padded("", value.type_name().as_bytes())),
            (Value::List(_) | Value::Map(_), _) => {
                Some(value.joined(&mut |inner| if inner.is_nil() { inner.plain() } else { self.format(inner) }))
            }
            (Value::Missing | Value::Null, 'v') | (Value::Bool(_), 'v' | 't') => Some(self.padded("", &value.plain())),
            (Value::Int(number), _) => self.integer(*number),
            (Value::Float(number), _) => self.float(*number),
            (Value::Text(text), _) => self.text(text),
            _ => None,
        };
        formatted.unwrap_or_else(|| [format!("%!{}(", self.verb).as_bytes(), &typed(value), b")"].concat())
    }

    /// Zeros go between the sign and the rest.
    fn padded(&self, sign: &str, rest: &[u8]) -> Vec<u8> {
        let gap = self.width.saturating_sub(sign.len() + String::from_utf8_lossy(rest).chars().count());
        match (self.is_left, self.flags.contains('0')) {
            (true, _) => [sign.as_bytes(), rest, &b" ".repeat(gap)].concat(),
            (false, true) => [sign.as_bytes(), &b"0".repeat(gap), rest].concat(),
            (false, false) => [&b" ".repeat(gap), sign.as_bytes(), rest].concat(),
        }
    }

    fn sign(&self, is_negative: bool) -> &'static str {
        match () {
            () if is_negative => "-",
            () if self.flags.contains('+') && self.verb != 'v' => "+",
            () if self.flags.contains(' ') => " ",
            () => "",
        }
    }

    fn integer(&self, number: i64) -> Option<Vec<u8>> {
        let size = number.unsigned_abs();
        let letter = u32::try_from(number).ok().and_then(char::from_u32).unwrap_or(char::REPLACEMENT_CHARACTER);
        let (prefix, digits) = match self.verb {
            'd' | 'v' => ("", size.to_string()),
            'x' => ("0x", format!("{size:x}")),
            'X' => ("0X", format!("{size:X}")),
            'o' => ("0", format!("{size:o}")),
            'b' => ("0b", format!("{size:b}")),
            'c' => return Some(self.padded("", letter.to_string().as_bytes())),
            'q' => return Some(self.padded("", quoted(letter.to_string().as_bytes(), '\'').as_bytes())),
            'U' => return Some(self.padded("", format!("U+{size:04X}").as_bytes())),
            _ => return None,
        };
        let sign = format!("{}{}", self.sign(number < 0), if self.flags.contains('#') { prefix } else { "" });
        let zeros = "0".repeat(self.precision.unwrap_or(0).saturating_sub(digits.len()));
        Some(self.padded(&sign, (zeros + &digits).as_bytes()))
    }

    fn float(&self, number: f64) -> Option<Vec<u8>> {
        let (size, precision) = (number.abs(), self.precision.map(|digits| digits.min(DIGITS_MAX)));
        let scientific = |text: String| {
            let (digits, exponent) = text.split_once('e')?;
            Some(format!("{digits}e{:+03}", exponent.parse::<i32>().ok()?))
        };
        let digits = match (self.verb.to_ascii_lowercase(), precision) {
            ('f', _) => format!("{size:.*}", precision.unwrap_or(6)),
            ('e', _) => scientific(format!("{size:.*e}", precision.unwrap_or(6)))?,
            ('g' | 'v', None) => go_float(size),
            ('g' | 'v', Some(digits)) => {
                let rounded: f64 = format!("{size:.*e}", digits.saturating_sub(1)).parse().ok()?;
                let is_plain = rounded == 0.0 || (1e-4..10f64.powi(digits.max(1) as i32)).contains(&rounded);
                if is_plain { rounded.to_string() } else { scientific(format!("{rounded:e}"))? }
            }
            _ => return None,
        };
        let digits = if self.verb.is_uppercase() { digits.to_uppercase() } else { digits };
        Some(self.padded(self.sign(number.is_sign_negative()), digits.as_bytes()))
    }

    fn text(&self, text: &[u8]) -> Option<Vec<u8>> {
        let shortened =
            self.precision.map(|count| String::from_utf8_lossy(text).chars().take(count).collect::<String>());
        let text = shortened.as_ref().map_or(text, String::as_bytes);
        let hex = || {
            let pairs: Vec<String> = text.iter().map(|byte| format!("{byte:02x}")).collect();
            let prefix = if self.flags.contains('#') { "0x" } else { "" };
            prefix.to_owned()
                + &pairs.join(&if self.flags.contains(' ') { format!(" {prefix}") } else { String::new() })
        };
        match self.verb {
            's' | 'v' => Some(self.padded("", text)),
            'q' => Some(self.padded("", quoted(text, '"').as_bytes())),
            'x' => Some(self.padded("", hex().as_bytes())),
            'X' => Some(self.padded("", hex().to_uppercase().as_bytes())),
            _ => None,
        }
    }
}

/// As `strconv.Quote`.
fn quoted(text: &[u8], quote: char) -> String {
    let escaped = |c: char| match ("\x07\x08\x0c\n\r\t\x0b\\".find(c), u32::from(c)) {
        (Some(at), _) => format!("\\{}", &"abfnrtv\\"[at..=at]),
        _ if c == quote => format!("\\{c}"),
        _ if is_printable(c) => c.into(),
        (_, code @ ..0x80) => format!("\\x{code:02x}"),
        (_, code @ ..0x10000) => format!("\\u{code:04x}"),
        (_, code) => format!("\\U{code:08x}"),
    };
    let mut quoted = String::from(quote);
    for chunk in text.utf8_chunks() {
        quoted.extend(chunk.valid().chars().map(escaped));
        quoted.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
    }
    quoted.push(quote);
    quoted
}
