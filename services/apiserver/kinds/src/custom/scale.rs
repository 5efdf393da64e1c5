//! The fields of a custom object that its subresource `scale` reads. Follows `ValidateScaleSpec` and `ValidateScaleStatus`.

use apiserver_request::Causes;
use proto::k8s::apiextensions::v1::CustomResourceSubresourceScale;
use serde_json::Value;

use super::CustomValue;

const OBJECT: &str = "map[string]interface {}";

/// Values that the stored object has are not checked again.
pub(super) fn validate(
    paths: &CustomResourceSubresourceScale,
    new: &CustomValue,
    old: Option<&CustomValue>,
    causes: &mut Causes,
) {
    let changed = |path: &str| reach(new, path).filter(|found| old.and_then(|old| reach(old, path)) != Some(*found));
    for path in [&paths.spec_replicas_path, &paths.status_replicas_path] {
        match changed(path) {
            None => {}
            Some(Err(obstacle)) => causes.invalid_number(path, 0, wrong_type(path, obstacle, OBJECT)),
            Some(Ok(value)) => match value.as_i64() {
                None => causes.invalid_number(path, 0, wrong_type(path, value, "int64")),
                Some(count) if count < 0 => causes.invalid_number(path, count, "should be a non-negative integer"),
                Some(count) if count > i64::from(i32::MAX) => {
                    causes.invalid_number(path, count, format!("should be less than or equal to {}", i32::MAX));
                }
                Some(_) => {}
            },
        }
    }
    let Some(path) = &paths.label_selector_path else { return };
    match changed(path) {
        None | Some(Ok(Value::String(_))) => {}
        Some(Ok(value)) => causes.invalid(path, "", wrong_type(path, value, "string")),
        Some(Err(obstacle)) => causes.invalid(path, "", wrong_type(path, obstacle, OBJECT)),
    }
}

/// The value at a path, or one on the way that is no object; `None` if the path leads to nothing.
fn reach<'a>(object: &'a CustomValue, path: &str) -> Option<Result<&'a Value, &'a Value>> {
    let mut names = path.trim_start_matches('.').split('.');
    let mut value = object.fields.get(names.next()?)?;
    for name in names {
        value = match value {
            Value::Object(fields) => fields.get(name)?,
            Value::Null => return None,
            obstacle => return Some(Err(obstacle)),
        };
    }
    Some(Ok(value))
}

fn wrong_type(path: &str, value: &Value, expected: &str) -> String {
    let found = match value {
        Value::Null => "<nil>",
        Value::Bool(_) => "bool",
        Value::Number(number) if number.is_i64() => "int64",
        Value::Number(_) => "float64",
        Value::String(_) => "string",
        Value::Array(_) => "[]interface {}",
        Value::Object(_) => OBJECT,
    };
    format!("{path} accessor error: the value is of the type {found}, expected {expected}")
}
