//! PriorityClasses.

use prost::Message;
use proto::{Kind, k8s::scheduling::v1::PriorityClass};

use super::{AGE, Column, NAME, Printer, Row, age, text};

pub static PRIORITY_CLASSES: Printer = printer!(
    &[
        NAME,
        Column::integer("Value", "The priority of pods in this class."),
        Column::text("Global-Default", "Whether this is the default class."),
        AGE,
        Column::text("PreemptionPolicy", "Whether pods in this class preempt lower-priority pods."),
    ],
    PriorityClass,
    |class: &PriorityClass, now| {
        Row::of([
            text(&class.meta().name),
            i64::from(class.value).into(),
            class.global_default.to_string().into(),
            age(class.meta().creation_timestamp.as_ref(), now).into(),
            text(class.preemption_policy()),
        ])
    }
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_priority_class_shows_its_value_and_policy() {
        let mut class =
            PriorityClass { value: 1000, preemption_policy: Some("Never".to_owned()), ..PriorityClass::default() };
        class.meta_mut().name = "high".to_owned();
        let row = PRIORITY_CLASSES.row(&class.encode_to_vec(), 0).unwrap();
        let cells: Vec<String> = row.cells.iter().map(ToString::to_string).collect();
        assert_eq!(cells, ["high", "1000", "false", "<unknown>", "Never"]);
    }
}
