//! RuntimeClasses: validation of the handler, which is immutable, of overhead and of scheduling.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use objects::validate;
use proto::k8s::{core::v1::ResourceRequirements, node::v1::RuntimeClass};

use super::pod;
use crate::{Strategy, deprecated_labels, meta};

pub(super) struct RuntimeClasses;

impl Strategy for RuntimeClasses {
    type Object = RuntimeClass;

    fn validate(&self, class: &RuntimeClass, causes: &mut Causes) {
        causes.required_valid("handler", &class.handler, validate::dns_label);
        if let Some(overhead) = &class.overhead {
            let resources = ResourceRequirements { limits: overhead.pod_fixed.clone(), ..Default::default() };
            pod::validate_resources(&resources, "overhead", causes);
        }
        let scheduling = class.scheduling.clone().unwrap_or_default();
        meta::validate_labels(&scheduling.node_selector, "scheduling.nodeSelector", causes);
        let mut known = BTreeSet::new();
        for (index, toleration) in scheduling.tolerations.iter().enumerate() {
            let field = format!("scheduling.tolerations[{index}]");
            pod::validate_toleration(toleration, &field, causes);
            if !known.insert((&toleration.key, &toleration.operator, &toleration.value, &toleration.effect)) {
                causes.duplicate(field, &toleration.key);
            }
        }
    }

    fn validate_update(&self, new: &RuntimeClass, old: &RuntimeClass, causes: &mut Causes) {
        self.validate(new, causes);
        if new.handler != old.handler {
            causes.immutable("handler", &new.handler);
        }
    }

    fn warnings(&self, new: &RuntimeClass, _old: Option<&RuntimeClass>) -> Vec<String> {
        let keys = new.scheduling.iter().flat_map(|scheduling| scheduling.node_selector.keys());
        let advice = keys.filter_map(|key| deprecated_labels::advice(key));
        advice.map(|advice| format!("scheduling.nodeSelector: {advice}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::kind::testing::{check, check_updates};

    #[test]
    fn a_class_names_a_handler_for_good() {
        check(
            &RuntimeClasses,
            "
            handler: runsc
            overhead: {podFixed: {memory: 64Mi}}
            ---
            scheduling: {nodeSelector: {a: '-'}, tolerations: [{key: a, operator: Exists}, {key: a, operator: Exists}]}
            ---
            handler: a.b
            overhead: {podFixed: {cpu: '-1'}}
            ",
            expect![[r#"
                ---
                handler: Required value
                scheduling.nodeSelector: Invalid value: "-": a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyValue',  or 'my_value',  or '12345', regex used for validation is '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')
                scheduling.tolerations[1]: Duplicate value: "a"
                ---
                handler: Invalid value: "a.b": must not contain dots
                overhead.limits[cpu]: Invalid value: "-1": must be greater than or equal to 0
            "#]],
        );
        check_updates(
            &RuntimeClasses,
            "
            handler: runsc
            ---
            handler: kata
            ",
            expect![[r#"
                handler: Invalid value: "kata": field is immutable
            "#]],
        );
    }
}
