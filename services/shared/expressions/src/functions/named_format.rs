//! Kubernetes' formats of names and values: `format.dns1123Label().validate(x)`. The result has what is wrong, if anything.

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use jiff::civil::Date;
use objects::validate;

use super::{Row, Url, text};
use crate::{cost::Cost, meter::Fault, time, value::Value};

#[derive(Debug)]
pub struct NamedFormat {
    pub(crate) name: &'static str,
    /// The length of the pattern that its cost is counted by.
    pub(crate) pattern_length: u64,
    problems: fn(&str) -> Vec<String>,
}

const fn format(name: &'static str, pattern_length: u64, problems: fn(&str) -> Vec<String>) -> NamedFormat {
    NamedFormat { name, pattern_length, problems }
}

static FORMATS: &[NamedFormat] = &[
    format("dns1123Label", 30, validate::dns_label),
    format("dns1123Subdomain", 60, validate::dns_subdomain),
    format("dns1035Label", 30, validate::dns1035_label),
    format("qualifiedName", 60, validate::qualified_name),
    format("dns1123LabelPrefix", 30, |text| validate::dns_label(&completed(text))),
    format("dns1123SubdomainPrefix", 60, |text| validate::dns_subdomain(&completed(text))),
    format("dns1035LabelPrefix", 30, |text| validate::dns1035_label(&completed(text))),
    format("labelValue", 40, validate::label_value),
    format("uri", 1103, |text| {
        Url::parse(text).err().map(|why| format!("parse {text:?}: {why}")).into_iter().collect()
    }),
    format("uuid", 70, |text| unless(is_uuid(text), "does not match the UUID format")),
    format("byte", 84, |text| unless(BASE64.decode(text).is_ok() && !text.is_empty(), "invalid base64")),
    format("date", 71, |text| unless(text.len() == 10 && text.parse::<Date>().is_ok(), "invalid date")),
    format("datetime", 71, |text| unless(time::parse_timestamp(text).is_some(), "invalid datetime")),
];

/// Each format is a function.
macro_rules! constant {
    ($index:literal) => {
        |_, _| Ok(Value::Format(&FORMATS[$index]))
    };
}

pub(super) const TABLE: &[Row] = &[
    ("format.dns1123Label", &["() format"], Cost::Unit, constant!(0)),
    ("format.dns1123Subdomain", &["() format"], Cost::Unit, constant!(1)),
    ("format.dns1035Label", &["() format"], Cost::Unit, constant!(2)),
    ("format.qualifiedName", &["() format"], Cost::Unit, constant!(3)),
    ("format.dns1123LabelPrefix", &["() format"], Cost::Unit, constant!(4)),
    ("format.dns1123SubdomainPrefix", &["() format"], Cost::Unit, constant!(5)),
    ("format.dns1035LabelPrefix", &["() format"], Cost::Unit, constant!(6)),
    ("format.labelValue", &["() format"], Cost::Unit, constant!(7)),
    ("format.uri", &["() format"], Cost::Unit, constant!(8)),
    ("format.uuid", &["() format"], Cost::Unit, constant!(9)),
    ("format.byte", &["() format"], Cost::Unit, constant!(10)),
    ("format.date", &["() format"], Cost::Unit, constant!(11)),
    ("format.datetime", &["() format"], Cost::Unit, constant!(12)),
    ("format.named", &["(string) optional<format>"], Cost::Unit, |args, _| {
        let name = text(&args[0])?;
        let found = FORMATS.iter().find(|format| *format.name == **name);
        Ok(found.map_or(Value::NONE, |format| Value::some(Value::Format(format))))
    }),
    ("validate", &["format.(string) optional<list<string>>"], Cost::Validates, |args, _| {
        let Value::Format(format) = &args[0] else { return Err(Fault::NoOverload) };
        let problems = (format.problems)(text(&args[1])?);
        let problems: Vec<_> = problems.into_iter().map(Value::text).collect();
        Ok(if problems.is_empty() { Value::NONE } else { Value::some(Value::list(problems)) })
    }),
];

fn unless(is_valid: bool, problem: &str) -> Vec<String> {
    if is_valid { Vec::new() } else { vec![problem.to_owned()] }
}

/// The beginning of a name, which may end with a hyphen, as if it went on.
fn completed(prefix: &str) -> String {
    match prefix.strip_suffix('-') {
        Some(rest) if !rest.is_empty() => format!("{rest}a"),
        _ => prefix.to_owned(),
    }
}

fn is_uuid(text: &str) -> bool {
    let mut rest = text;
    for (index, length) in [8, 4, 4, 4, 12].into_iter().enumerate() {
        if index > 0 {
            rest = rest.strip_prefix('-').unwrap_or(rest);
        }
        match rest.split_at_checked(length) {
            Some((digits, after)) if digits.bytes().all(|byte| byte.is_ascii_hexdigit()) => rest = after,
            _ => return false,
        }
    }
    rest.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_have_functions_with_their_names() {
        let functions: Vec<_> = TABLE.iter().filter_map(|(name, ..)| name.strip_prefix("format.")).collect();
        let names: Vec<_> = FORMATS.iter().map(|format| format.name).chain(["named"]).collect();
        assert_eq!(functions, names);
    }
}
