//! Validation of how a device's capacity may be shared. Follows `validateRequestPolicy`.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use objects::resources::Amount;
use proto::k8s::resource::{
    Quantity,
    v1::{CapacityRequestPolicy, CapacityRequestPolicyRange},
};

const VALUES_MAX: usize = 10;

pub(super) fn amount(quantity: &Quantity) -> Amount {
    Amount::of(quantity).unwrap_or_default()
}

pub(super) fn validate(policy: &CapacityRequestPolicy, capacity: Amount, field: &str, causes: &mut Causes) {
    let values: Vec<Amount> = policy.valid_values.iter().map(amount).collect();
    match (values.as_slice(), &policy.valid_range, policy.default.as_ref().map(amount)) {
        ([], None, _) => {}
        ([_, ..], Some(_), _) => {
            let detail = r#"exactly one policy can be specified, cannot specify "validValues" and "validRange" at the same time"#;
            causes.forbidden(field, detail);
        }
        (_, None, None) => causes.required(format!("{field}.default"), "required when validValues is defined"),
        (_, Some(_), None) => causes.required(format!("{field}.default"), "required when validRange is defined"),
        (_, None, Some(default)) => {
            validate_values(&values, default, capacity, &format!("{field}.validValues"), causes)
        }
        (_, Some(range), Some(default)) => {
            validate_range(range, default, capacity, &format!("{field}.validRange"), causes)
        }
    }
}

fn validate_values(values: &[Amount], default: Amount, capacity: Amount, field: &str, causes: &mut Causes) {
    let is_too_long = values.len() > VALUES_MAX;
    if is_too_long {
        causes.too_many(field, values.len(), VALUES_MAX);
    }
    let mut seen = BTreeSet::new();
    for (index, value) in values.iter().enumerate() {
        let (field, text) = (format!("{field}[{index}]"), value.to_string());
        if index > 0 && values[index - 1] > *value {
            causes.invalid(&field, &text, "values must be sorted in ascending order");
        }
        if !is_too_long && *value > capacity {
            causes.invalid(&field, &text, format!("option is larger than capacity value: {capacity}"));
        }
        if !is_too_long && !seen.insert(value.value()) {
            causes.duplicate(&field, &value.value().to_string());
        }
    }
    if is_too_long || !values.contains(&default) {
        causes.invalid(field, &default.to_string(), "default value is not valid according to the requestPolicy");
    }
}

fn validate_range(
    range: &CapacityRequestPolicyRange,
    default: Amount,
    capacity: Amount,
    field: &str,
    causes: &mut Causes,
) {
    let Some(min) = range.min.as_ref().map(amount) else {
        return causes.required(format!("{field}.min"), "required when validRange is defined");
    };
    let mut refuse_if = |is_wrong: bool, name: &str, value: Amount, detail: String| {
        if is_wrong {
            causes.invalid(format!("{field}.{name}"), &value.to_string(), detail);
        }
    };
    refuse_if(min > capacity, "min", min, format!("min is larger than capacity value: {capacity}"));
    refuse_if(default < min, "min", default, format!("default is less than min: {min}"));
    let max = range.max.as_ref().map(amount);
    if let Some(max) = max {
        refuse_if(min > max, "max", min, format!("min is larger than max: {max}"));
        refuse_if(max > capacity, "max", max, format!("max is larger than capacity value: {capacity}"));
        refuse_if(default > max, "max", default, format!("default is more than max: {max}"));
    }
    let Some(step) = range.step.as_ref().map(amount) else { return };
    let mut second = min;
    second += step;
    refuse_if(second > capacity, "step", step, format!("one step {second} is larger than capacity value: {capacity}"));
    for value in [Some(default), max].into_iter().flatten() {
        let rest = (i128::from(value.value()) - i128::from(min.value())).checked_rem(step.value().into());
        refuse_if(
            rest != Some(0),
            "step",
            value,
            format!("value is not a multiple of a given step ({step}) from ({min})"),
        );
    }
}
