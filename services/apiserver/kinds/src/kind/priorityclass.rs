//! PriorityClasses. Names that begin with `system-` are reserved for those that every cluster has.

use apiserver_request::Causes;
use proto::{
    Kind,
    k8s::{meta::v1::Time, scheduling::v1::PriorityClass},
};

use crate::Strategy;

/// The classes of every cluster: name, value and description.
pub const SYSTEM_CLASSES: [(&str, i32, &str); 2] = [
    ("system-node-critical", 2_000_001_000, "For pods that their node cannot do without."),
    ("system-cluster-critical", 2_000_000_000, "For pods that the cluster cannot do without, on whatever node."),
];
const SYSTEM_PREFIX: &str = "system-";
/// The highest value of other classes.
const VALUE_MAX: i32 = 1_000_000_000;
const POLICIES: &[&str] = &["PreemptLowerPriority", "Never"];

pub(super) struct PriorityClasses;

impl Strategy for PriorityClasses {
    type Object = PriorityClass;

    fn set_defaults(&self, class: &mut PriorityClass) {
        class.preemption_policy.get_or_insert_with(|| POLICIES[0].to_owned());
    }

    fn prepare_create(&self, class: &mut PriorityClass, _now: Time) {
        class.meta_mut().generation = 1;
    }

    fn validate(&self, class: &PriorityClass, causes: &mut Causes) {
        let name = &class.meta().name;
        if name.starts_with(SYSTEM_PREFIX) {
            if let Some(problem) = system_problem(class) {
                let rule = "priority class names with 'system-' prefix are reserved for system use only";
                causes.forbidden("metadata.name", format!("{rule}. error: {problem}"));
            }
        } else if class.value > VALUE_MAX {
            causes.forbidden("value", format!("maximum allowed value of a user defined priority is {VALUE_MAX}"));
        }
        if let Some(policy) = &class.preemption_policy {
            causes.one_of("preemptionPolicy", policy, POLICIES);
        }
    }

    fn validate_update(&self, new: &PriorityClass, old: &PriorityClass, causes: &mut Causes) {
        if new.value != old.value {
            causes.forbidden("value", "may not be changed in an update.");
        }
        // Classes stored before there were defaults have no policy yet.
        if new.preemption_policy != old.preemption_policy && old.preemption_policy.is_some() {
            causes.immutable("preemptionPolicy", new.preemption_policy());
        }
    }
}

/// How a class with a reserved name differs from the one that every cluster has.
fn system_problem(class: &PriorityClass) -> Option<String> {
    let name = &class.meta().name;
    let Some((_, value, _)) = SYSTEM_CLASSES.iter().find(|(known, ..)| known == name) else {
        return Some(format!("{name} is not a known system priority class"));
    };
    if class.value != *value {
        return Some(format!("value of {name} PriorityClass must be {value}"));
    }
    class.global_default.then(|| format!("globalDefault of {name} PriorityClass must be false"))
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    fn class(name: &str, value: i32) -> PriorityClass {
        let mut class = PriorityClass { value, ..PriorityClass::default() };
        class.meta_mut().name = name.to_owned();
        PriorityClasses.set_defaults(&mut class);
        class
    }

    fn check(class: &PriorityClass, expected: Expect) {
        let mut causes = Causes::default();
        PriorityClasses.validate(class, &mut causes);
        expected.assert_eq(&causes.lines());
    }

    #[test]
    fn classes_of_users_stay_below_those_of_the_system() {
        check(&class("high", VALUE_MAX), expect![""]);
        check(
            &class("higher", VALUE_MAX + 1),
            expect![[r#"
                value: Forbidden: maximum allowed value of a user defined priority is 1000000000
            "#]],
        );
        check(&class("system-node-critical", 2_000_001_000), expect![""]);
        check(
            &class("system-node-critical", 5),
            expect![[r#"
                metadata.name: Forbidden: priority class names with 'system-' prefix are reserved for system use only. error: value of system-node-critical PriorityClass must be 2000001000
            "#]],
        );
        check(
            &class("system-mine", 5),
            expect![[r#"
                metadata.name: Forbidden: priority class names with 'system-' prefix are reserved for system use only. error: system-mine is not a known system priority class
            "#]],
        );
    }

    #[test]
    fn value_and_policy_never_change() {
        let (old, mut new) = (class("high", 5), class("high", 6));
        new.preemption_policy = Some("Never".to_owned());
        new.description = "may change".to_owned();
        let mut causes = Causes::default();
        PriorityClasses.validate_update(&new, &old, &mut causes);
        expect![[r#"
            value: Forbidden: may not be changed in an update.
            preemptionPolicy: Invalid value: "Never": field is immutable
        "#]]
        .assert_eq(&causes.lines());
    }
}
