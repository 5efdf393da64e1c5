//! Disruption budgets.

use prost::Message;
use proto::{
    Kind,
    k8s::{intstr::IntOrString, policy::v1::PodDisruptionBudget},
};

use super::{AGE, Column, NAME, Printer, Row, age, text};

pub static POD_DISRUPTION_BUDGETS: Printer = printer!(
    &[
        NAME,
        Column::text("Min Available", "The minimum number of available pods."),
        Column::text("Max Unavailable", "The maximum number of unavailable pods."),
        Column::integer("Allowed Disruptions", "The number of pods that can currently be evicted."),
        AGE,
    ],
    PodDisruptionBudget,
    |budget: &PodDisruptionBudget, now| {
        let spec = budget.spec.clone().unwrap_or_default();
        let allowed = budget.status.as_ref().map_or(0, |status| status.disruptions_allowed);
        Row::of([
            text(&budget.meta().name),
            bound(spec.min_available.as_ref()).into(),
            bound(spec.max_unavailable.as_ref()).into(),
            i64::from(allowed).into(),
            age(budget.meta().creation_timestamp.as_ref(), now).into(),
        ])
    }
);

fn bound(value: Option<&IntOrString>) -> String {
    match value {
        None => "N/A".to_owned(),
        Some(number) if number.r#type == 0 => number.int_val.to_string(),
        Some(share) => share.str_val.clone(),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::policy::v1::{PodDisruptionBudgetSpec, PodDisruptionBudgetStatus};

    use super::*;

    fn show<K: Message>(printer: &Printer, object: &K) -> String {
        super::super::show::row(printer, &printer.row(&object.encode_to_vec(), 0).unwrap())
    }

    #[test]
    fn a_budget_shows_its_bound_and_what_it_allows() {
        let share = IntOrString { r#type: 1, str_val: "30%".into(), ..Default::default() };
        let mut budget = PodDisruptionBudget {
            spec: Some(PodDisruptionBudgetSpec { max_unavailable: Some(share), ..Default::default() }),
            status: Some(PodDisruptionBudgetStatus { disruptions_allowed: 2, ..Default::default() }),
            ..Default::default()
        };
        budget.meta_mut().name = "web".into();
        expect![[r#"
            Name                 web
            Min Available        N/A
            Max Unavailable      30%
            Allowed Disruptions  2
            Age                  <unknown>
        "#]]
        .assert_eq(&show(&POD_DISRUPTION_BUDGETS, &budget));
    }
}
