//! `'%d of %s'.format([1, 'a'])`

use std::fmt::Write as _;

use super::{Result, Row, convert::to_string, list, strings::quote, text};
use crate::{
    cost::Cost,
    meter::{Fault, Meter},
    time,
    value::Value,
};

pub(super) const TABLE: &[Row] = &[("format", &["string.(list<dyn>) string"], Cost::Reads(1.0), run)];

/// Digits after the point, unless the clause says how many.
const PRECISION: usize = 6;
const PRECISION_MAX: usize = 1000;

type Text = std::result::Result<String, Fault>;

/// One clause of a format: `%.2f`.
#[derive(Debug, PartialEq)]
pub(crate) struct Clause {
    pub letter: char,
    precision: usize,
}

/// The plain text between the clauses, and the clauses: `a %d b` is `["a ", " b"]` and `[%d]`.
///
/// # Errors
/// What is wrong with a clause.
pub(crate) fn parse(format: &str) -> std::result::Result<(Vec<String>, Vec<Clause>), String> {
    let (mut texts, mut clauses) = (vec![String::new()], Vec::new());
    let mut chars = format.chars().peekable();
    while let Some(c) = chars.next() {
        let text = texts.last_mut().expect("there is always one more than clauses");
        if c != '%' {
            text.push(c);
            continue;
        }
        if chars.next_if_eq(&'%').is_some() {
            text.push('%');
            continue;
        }
        let mut precision = PRECISION;
        if chars.next_if_eq(&'.').is_some() {
            let mut digits = String::new();
            while let Some(digit) = chars.next_if(char::is_ascii_digit) {
                digits.push(digit);
            }
            let parsed = digits.parse().ok().filter(|precision| *precision <= PRECISION_MAX);
            precision = parsed.ok_or("could not parse formatting clause: error while parsing precision")?;
        }
        let letter = chars.next().ok_or("unexpected end of string")?;
        if !"sdfebxXo".contains(letter) {
            return Err(format!("could not parse formatting clause: unrecognized formatting clause \"{letter}\""));
        }
        clauses.push(Clause { letter, precision });
        texts.push(String::new());
    }
    Ok((texts, clauses))
}

fn run<'a>(args: &[Value<'a>], meter: &Meter) -> Result<'a> {
    let (texts, clauses) = parse(text(&args[0])?).map_err(Fault::from)?;
    let values = list(&args[1])?;
    let mut formatted = String::new();
    for (index, text) in texts.iter().enumerate() {
        formatted.push_str(text);
        let Some(clause) = clauses.get(index) else { continue };
        let value = values.get(index).ok_or_else(|| Fault::from(format!("index {index} out of range")))?;
        let part = clause.format(&value, meter).map_err(|fault| match fault {
            Fault::Failed(why) => Fault::from(format!("error during formatting: {why}")),
            fault => fault,
        })?;
        meter.work(part.len() as u64)?;
        formatted.push_str(&part);
    }
    Ok(Value::text(formatted))
}

impl Clause {
    fn format(&self, value: &Value<'_>, meter: &Meter) -> Text {
        match (self.letter, value) {
            ('s', value) => shown(value, meter),
            ('d', Value::Int(int)) => Ok(int.to_string()),
            ('d', Value::Uint(uint)) => Ok(uint.to_string()),
            ('f', value) => self.double(value).map(|double| fixed(double, self.precision)),
            ('e', value) => self.double(value).map(|double| scientific(double, self.precision)),
            ('b', Value::Bool(bool)) => Ok(u8::from(*bool).to_string()),
            ('b', Value::Uint(uint)) => Ok(format!("{uint:b}")),
            ('b', Value::Int(int)) => Ok(format!("{}{:b}", minus(*int), int.unsigned_abs())),
            ('o', Value::Uint(uint)) => Ok(format!("{uint:o}")),
            ('o', Value::Int(int)) => Ok(format!("{}{:o}", minus(*int), int.unsigned_abs())),
            ('x' | 'X', value) => {
                let text = hexadecimal(value).ok_or_else(|| self.refuse(value))?;
                Ok(if self.letter == 'X' { text.to_uppercase() } else { text })
            }
            (_, value) => Err(self.refuse(value)),
        }
    }

    fn double(&self, value: &Value<'_>) -> std::result::Result<f64, Fault> {
        match value {
            Value::Double(double) => Ok(*double),
            Value::String(text) if matches!(&**text, "NaN" | "Infinity" | "-Infinity") => {
                text.parse().map_err(|_| self.refuse(value))
            }
            _ => Err(self.refuse(value)),
        }
    }

    fn refuse(&self, value: &Value<'_>) -> Fault {
        format!("{}, was given {}", self.requirement(), value.type_name()).into()
    }

    /// What the clause is for, in the words of its errors.
    pub fn requirement(&self) -> &'static str {
        match self.letter {
            'd' => "decimal clause can only be used on integers",
            'f' => "fixed-point clause can only be used on doubles",
            'e' => "scientific clause can only be used on doubles",
            'b' => "only integers and bools can be formatted as binary",
            'o' => "octal clause can only be used on integers",
            'x' | 'X' => "only integers, byte buffers, and strings can be formatted as hex",
            _ => {
                "string clause can only be used on strings, bools, bytes, ints, doubles, maps, lists, types, durations, \
                 and timestamps"
            }
        }
    }
}

fn minus(int: i64) -> &'static str {
    if int < 0 { "-" } else { "" }
}

fn hexadecimal(value: &Value<'_>) -> Option<String> {
    Some(match value {
        Value::Int(int) => format!("{}{:x}", minus(*int), int.unsigned_abs()),
        Value::Uint(uint) => format!("{uint:x}"),
        Value::String(text) => hex::encode(text.as_bytes()),
        Value::Bytes(value) => hex::encode(&**value),
        _ => return None,
    })
}

/// A value as `%s` has it: strings are quoted within lists and maps.
fn shown(value: &Value<'_>, meter: &Meter) -> Text {
    match value {
        Value::Null => Ok("null".to_owned()),
        Value::List(items) => {
            let mut text = "[".to_owned();
            for (index, item) in items.iter().enumerate() {
                let separator = if index > 0 { ", " } else { "" };
                let _ = write!(text, "{separator}{}", nested(&item, meter)?);
            }
            Ok(text + "]")
        }
        Value::Map(map) => {
            let mut fields = Vec::new();
            for (key, value) in map.entries() {
                fields.push(format!("{}:{}", nested(&key.into(), meter)?, nested(&value, meter)?));
            }
            fields.sort();
            Ok(format!("{{{}}}", fields.join(", ")))
        }
        value => match to_string(value) {
            Ok(Value::String(text)) => Ok(text.to_string()),
            Ok(_) | Err(Fault::Failed(_) | Fault::NoOverload) => {
                Err(Clause { letter: 's', precision: PRECISION }.refuse(value))
            }
            Err(limit) => Err(limit),
        },
    }
}

fn nested(value: &Value<'_>, meter: &Meter) -> Text {
    let text = match value {
        Value::String(text) => quote(text),
        Value::Bytes(_) => format!("b{}", quote(&shown(value, meter)?)),
        Value::Double(double) => fixed(*double, PRECISION).replace(',', ""),
        Value::Timestamp(timestamp) => format!("timestamp(\"{timestamp}\")"),
        Value::Duration(nanos) => format!("duration(\"{}\")", time::format_duration(*nanos)),
        value => shown(value, meter)?,
    };
    meter.work(text.len() as u64 + 1)?;
    Ok(text)
}

/// `1,234.500000`
fn fixed(double: f64, precision: usize) -> String {
    if !double.is_finite() {
        return unbounded(double).to_owned();
    }
    let text = format!("{:.precision$}", double.abs());
    let (whole, fraction) = text.split_once('.').map_or((text.as_str(), None), |(whole, rest)| (whole, Some(rest)));
    let mut grouped = if double.is_sign_negative() { "-".to_owned() } else { String::new() };
    for (index, digit) in whole.chars().enumerate() {
        if index > 0 && (whole.len() - index).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    fraction.map_or(grouped.clone(), |fraction| format!("{grouped}.{fraction}"))
}

/// `2.718280×10⁰⁰`
fn scientific(double: f64, precision: usize) -> String {
    if !double.is_finite() {
        return unbounded(double).to_owned();
    }
    let text = format!("{double:.precision$e}");
    let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let (sign, exponent) = exponent.strip_prefix('-').map_or(("", exponent), |exponent| ("⁻", exponent));
    let raised = format!("{exponent:0>2}");
    let raised =
        raised.bytes().map(|digit| ['⁰', '¹', '²', '³', '⁴', '⁵', '⁶', '⁷', '⁸', '⁹'][usize::from(digit - b'0')]);
    format!("{digits}×10{sign}{}", raised.collect::<String>())
}

fn unbounded(double: f64) -> &'static str {
    match double {
        double if double.is_nan() => "NaN",
        double if double > 0.0 => "∞",
        _ => "-∞",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_grouped() {
        assert_eq!(fixed(1_234_567.5, 2), "1,234,567.50");
        assert_eq!(fixed(-999.0, 0), "-999");
        assert_eq!(scientific(1052.03, 3), "1.052×10⁰³");
    }
}
