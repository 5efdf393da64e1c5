//! LimitRanges: bounds and defaults for the resources of containers, pods and claims. Admission enforces them.

use std::collections::{BTreeMap, BTreeSet};

use apiserver_request::Causes;
use objects::{
    resources::{Amount, Quantities},
    validate,
};
use proto::{
    Kind,
    k8s::{
        core::v1::{LimitRange, LimitRangeItem},
        meta::v1::Time,
    },
    quantity,
};

use super::{
    pod::round_up,
    quota::{is_extended, is_native, is_standard},
};
use crate::Strategy;

const CONTAINER: &str = "Container";
const POD: &str = "Pod";
const CLAIM: &str = "PersistentVolumeClaim";
/// Resources of containers, besides huge pages and extended resources.
const OF_CONTAINERS: &[&str] = &["cpu", "memory", "ephemeral-storage"];

pub(super) struct LimitRanges;

impl Strategy for LimitRanges {
    type Object = LimitRange;

    fn set_defaults(&self, range: &mut LimitRange) {
        for item in range.spec.iter_mut().flat_map(|spec| &mut spec.limits) {
            let LimitRangeItem { max, min, default, default_request, max_limit_request_ratio, .. } = item;
            [max, min, default, default_request, max_limit_request_ratio].into_iter().for_each(round_up);
            if item.r#type == CONTAINER {
                fill_in(&mut item.default, &item.max);
                fill_in(&mut item.default_request, &item.default);
                fill_in(&mut item.default_request, &item.min);
            }
        }
    }

    /// A range needs no name.
    fn prepare_create(&self, range: &mut LimitRange, _now: Time) {
        if range.meta().name.is_empty() {
            range.meta_mut().name = range.meta().uid.clone();
        }
    }

    fn validate(&self, range: &LimitRange, causes: &mut Causes) {
        let mut types = BTreeSet::new();
        for (index, item) in range.spec.iter().flat_map(|spec| &spec.limits).enumerate() {
            let field = format!("spec.limits[{index}]");
            validate_type(&item.r#type, &format!("{field}.type"), causes);
            if !types.insert(&item.r#type) {
                causes.duplicate(format!("{field}.type"), &item.r#type);
            }
            validate_item(item, &field, causes);
        }
    }
}

/// Adds the amounts that a list does not have.
fn fill_in(list: &mut Quantities, others: &Quantities) {
    for (name, amount) in others {
        list.entry(name.clone()).or_insert_with(|| amount.clone());
    }
}

fn validate_type(name: &str, field: &str, causes: &mut Causes) {
    let problems = validate::qualified_name(name);
    if problems.is_empty() && !name.contains('/') && ![CONTAINER, POD, CLAIM].contains(&name) {
        causes.invalid(field, name, "must be a standard limit type or fully qualified");
    }
    causes.invalid_each(field, name, problems);
}

fn validate_item(item: &LimitRangeItem, field: &str, causes: &mut Causes) {
    let lists: BTreeMap<&str, &Quantities> = [
        ("max", &item.max),
        ("min", &item.min),
        ("default", &item.default),
        ("defaultRequest", &item.default_request),
        ("maxLimitRequestRatio", &item.max_limit_request_ratio),
    ]
    .into();
    for (list, amounts) in lists {
        if item.r#type == POD && list.starts_with("default") {
            if !amounts.is_empty() {
                causes.forbidden(format!("{field}.{list}"), "may not be specified when `type` is 'Pod'");
            }
            continue;
        }
        for (name, amount) in amounts {
            let field = format!("{field}.{list}[{name}]");
            validate_resource(&item.r#type, name, &field, causes);
            if let Err(error) = quantity::parse(&amount.string) {
                causes.invalid(&field, &amount.string, error);
            }
        }
    }
    if item.r#type == CLAIM && !item.min.contains_key("storage") && !item.max.contains_key("storage") {
        let detail = "either minimum or maximum storage value is required, but neither was provided";
        causes.required(format!("{field}.limits"), detail);
    }
    let names: BTreeSet<&String> = lists_of(item).into_iter().flat_map(Quantities::keys).collect();
    names.into_iter().for_each(|name| validate_order(item, name, field, causes));
}

fn lists_of(item: &LimitRangeItem) -> [&Quantities; 5] {
    [&item.max, &item.min, &item.default, &item.default_request, &item.max_limit_request_ratio]
}

fn validate_resource(kind: &str, name: &str, field: &str, causes: &mut Causes) {
    if [CONTAINER, POD].contains(&kind) {
        return causes.invalid_each(field, name, container_resource_problems(name));
    }
    let mut problems = validate::qualified_name(name);
    if problems.is_empty() && !name.contains('/') && !is_standard(name) && name != "storage" {
        problems.push("must be a standard resource type or fully qualified".to_owned());
    }
    causes.invalid_each(field, name, problems);
}

/// The bounds and defaults of one resource must not contradict each other.
fn validate_order(item: &LimitRangeItem, name: &str, field: &str, causes: &mut Causes) {
    let [max, min, default, request, ratio] = lists_of(item).map(|list| list.get(name).and_then(Amount::of));
    let mut check = |list: &str, shown: Amount, low: (&str, Option<Amount>), high: (&str, Option<Amount>)| {
        if let ((low_name, Some(low)), (high_name, Some(high))) = (low, high)
            && low > high
        {
            let detail = format!("{low_name} value {low} is greater than {high_name} value {high}");
            causes.invalid(format!("{field}.{list}[{name}]"), &shown.to_string(), detail);
        }
    };
    let zero = Amount::default();
    check("min", min.unwrap_or(zero), ("min", min), ("max", max));
    if item.r#type != POD {
        let shown = request.unwrap_or(zero);
        check("defaultRequest", shown, ("min", min), ("default request", request));
        check("defaultRequest", shown, ("default request", request), ("max", max));
        check("defaultRequest", shown, ("default request", request), ("default limit", default));
        check("default", min.unwrap_or(zero), ("min", min), ("default", default));
        check("default", max.unwrap_or(zero), ("default", default), ("max", max));
        let is_exclusive = !is_native(name) || name.starts_with("hugepages-");
        if let (true, Some(default), Some(request)) = (is_exclusive, default, request)
            && default != request
        {
            let detail = format!("default value {default} must equal to defaultRequest value {request} in {name}");
            causes.invalid(format!("{field}.defaultRequest[{name}]"), &request.to_string(), detail);
        }
    }
    let Some(ratio) = ratio else { return };
    let ratio_field = format!("{field}.maxLimitRequestRatio[{name}]");
    if ratio < Amount::count(1) {
        causes.invalid(&ratio_field, &ratio.to_string(), format!("ratio {ratio} is less than 1"));
    }
    if let (Some(min), Some(max)) = (min.filter(|min| !min.is_zero()), max) {
        let widest = max.ratio_to(min);
        if ratio.ratio_to(Amount::count(1)) > widest {
            let detail = format!("ratio {ratio} is greater than max/min = {widest:.6}");
            causes.invalid(&ratio_field, &ratio.to_string(), detail);
        }
    }
}

/// Follows `ValidateContainerResourceName`.
pub(super) fn container_resource_problems(name: &str) -> Vec<String> {
    let mut problems = validate::qualified_name(name);
    if !name.contains('/') && !OF_CONTAINERS.contains(&name) && !name.starts_with("hugepages-") {
        problems.push("must be a standard resource for containers".to_owned());
    } else if !is_native(name) && !is_extended(name) {
        problems.push("doesn't follow extended resource name standard".to_owned());
    }
    problems
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::{
        super::testing::{check, check_defaults},
        *,
    };

    #[test]
    fn defaults_of_containers_follow_from_each_other() {
        check_defaults(
            &LimitRanges,
            "
            spec:
              limits:
              - {type: Container, max: {cpu: '1'}, default: {memory: 1Gi}, min: {cpu: 100m, ephemeral-storage: 1Mi}}
              - {type: Pod, max: {cpu: '2'}}
            ",
            expect![[r#"
                metadata: {}
                spec:
                  limits:
                  - type: Container
                    max:
                      cpu: "1"
                    min:
                      cpu: 100m
                      ephemeral-storage: 1Mi
                    default:
                      cpu: "1"
                      memory: 1Gi
                    defaultRequest:
                      cpu: "1"
                      ephemeral-storage: 1Mi
                      memory: 1Gi
                  - type: Pod
                    max:
                      cpu: "2"
            "#]],
        );
    }

    #[test]
    fn contradictions_are_named_all_at_once() {
        check(
            &LimitRanges,
            "
            spec:
              limits:
              - {type: Container, min: {cpu: '2'}, max: {cpu: '1', disk: '1'}, defaultRequest: {memory: 2Gi}, default: {memory: 1Gi}}
              - {type: Pod, default: {cpu: '1'}, maxLimitRequestRatio: {cpu: 500m}}
              - {type: Pod, min: {cpu: '1'}, max: {cpu: '2'}, maxLimitRequestRatio: {cpu: '3'}}
              - {type: PersistentVolumeClaim}
              - {type: Job}
            ",
            expect![[r#"
                spec.limits[0].default[disk]: Invalid value: "disk": must be a standard resource for containers
                spec.limits[0].defaultRequest[disk]: Invalid value: "disk": must be a standard resource for containers
                spec.limits[0].max[disk]: Invalid value: "disk": must be a standard resource for containers
                spec.limits[0].min[cpu]: Invalid value: "2": min value 2 is greater than max value 1
                spec.limits[0].defaultRequest[cpu]: Invalid value: "1": min value 2 is greater than default request value 1
                spec.limits[0].default[cpu]: Invalid value: "2": min value 2 is greater than default value 1
                spec.limits[0].defaultRequest[memory]: Invalid value: "2Gi": default request value 2Gi is greater than default limit value 1Gi
                spec.limits[1].default: Forbidden: may not be specified when `type` is 'Pod'
                spec.limits[1].maxLimitRequestRatio[cpu]: Invalid value: "500m": ratio 500m is less than 1
                spec.limits[2].type: Duplicate value: "Pod"
                spec.limits[2].maxLimitRequestRatio[cpu]: Invalid value: "3": ratio 3 is greater than max/min = 2.000000
                spec.limits[3].limits: Required value: either minimum or maximum storage value is required, but neither was provided
                spec.limits[4].type: Invalid value: "Job": must be a standard limit type or fully qualified
            "#]],
        );
    }
}
