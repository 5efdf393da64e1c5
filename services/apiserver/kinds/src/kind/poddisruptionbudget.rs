//! PodDisruptionBudgets: how many pods of a selection may be evicted at once. Evictions honour them, the disruption
//! controller counts.

use apiserver_request::Causes;
use proto::k8s::policy::v1::PodDisruptionBudget;

use super::workload;
use crate::{Strategy, conditions, meta};

pub(super) struct PodDisruptionBudgets;

impl Strategy for PodDisruptionBudgets {
    type Object = PodDisruptionBudget;

    fn validate_name(&self, name: &str) -> Vec<String> {
        objects::validate::path_segment(name)
    }

    fn validate(&self, budget: &PodDisruptionBudget, causes: &mut Causes) {
        let spec = budget.spec.clone().unwrap_or_default();
        if spec.min_available.is_some() && spec.max_unavailable.is_some() {
            causes.invalid("spec", "", "minAvailable and maxUnavailable cannot be both set");
        }
        workload::validate_part(spec.min_available.as_ref(), "spec.minAvailable", causes);
        workload::validate_part(spec.max_unavailable.as_ref(), "spec.maxUnavailable", causes);
        meta::validate_selector(spec.selector.as_ref(), "spec.selector", causes);
    }

    fn validate_status(&self, new: &PodDisruptionBudget, _old: &PodDisruptionBudget, causes: &mut Causes) {
        let found = new.status.as_ref().map_or(&[][..], |status| &status.conditions);
        conditions::validate(found, "status.conditions", causes);
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use proto::k8s::{
        intstr::IntOrString,
        meta::v1::{LabelSelector, LabelSelectorRequirement},
        policy::v1::PodDisruptionBudgetSpec,
    };

    use super::*;

    fn check(spec: PodDisruptionBudgetSpec, expected: Expect) {
        let mut causes = Causes::default();
        let budget = PodDisruptionBudget { spec: Some(spec), ..Default::default() };
        crate::strategy::validate(&PodDisruptionBudgets, &budget, None, &mut causes);
        expected.assert_eq(&causes.lines());
    }

    #[test]
    fn a_budget_has_one_bound_that_makes_sense() {
        let number = |int_val| Some(IntOrString { int_val, ..Default::default() });
        check(
            PodDisruptionBudgetSpec { min_available: Some(workload::text("50%")), ..Default::default() },
            expect![[""]],
        );
        let expression =
            LabelSelectorRequirement { key: "app".into(), operator: "Is".into(), values: vec!["web".into()] };
        check(
            PodDisruptionBudgetSpec {
                min_available: number(-1),
                max_unavailable: Some(workload::text("120%")),
                selector: Some(LabelSelector { match_expressions: vec![expression], ..Default::default() }),
                unhealthy_pod_eviction_policy: Some("Never".into()),
            },
            expect![[r#"
                spec.unhealthyPodEvictionPolicy: Unsupported value: "Never": supported values: "AlwaysAllow", "IfHealthyBudget"
                spec: Invalid value: "": minAvailable and maxUnavailable cannot be both set
                spec.minAvailable: Invalid value: -1: must be greater than or equal to 0
                spec.maxUnavailable: Invalid value: "120%": must not be greater than 100%
                spec.selector.matchExpressions[0].operator: Invalid value: "Is": not a valid selector operator
            "#]],
        );
    }
}
