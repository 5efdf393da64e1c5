//! ReplicationControllers: defaults and validation of selector and pod template.

use apiserver_request::Causes;
use objects::selector::Labels;
use proto::k8s::core::v1::ReplicationController;

use super::workload::{self, Counts};
use crate::Strategy;

pub(super) struct ReplicationControllers;

impl Strategy for ReplicationControllers {
    type Object = ReplicationController;

    fn set_defaults(&self, controller: &mut ReplicationController) {
        let spec = controller.spec.get_or_insert_default();
        spec.replicas.get_or_insert(1);
        let mut labels = Default::default();
        if let Some(template) = &mut spec.template {
            workload::default_template(template);
            labels = template.metadata.as_ref().map(|meta| meta.labels.clone()).unwrap_or_default();
            if spec.selector.is_empty() {
                spec.selector.clone_from(&labels);
            }
        }
        let meta = proto::Kind::meta_mut(controller);
        if meta.labels.is_empty() {
            meta.labels = labels;
        }
    }

    fn prepare_update(&self, new: &mut ReplicationController, old: &ReplicationController) {
        workload::prepare_update(new, old);
    }

    /// Follows `ValidateReplicationControllerSpec`.
    fn validate(&self, controller: &ReplicationController, causes: &mut Causes) {
        let spec = controller.spec.clone().unwrap_or_default();
        if spec.selector.is_empty() {
            causes.required("spec.selector", "");
        }
        let template = spec.template.as_ref();
        if template.is_none() {
            causes.required("spec.template", "");
            return;
        }
        workload::validate_selected(&Labels::exactly(&spec.selector), template, causes);
        workload::validate_template(template, "spec.template", causes);
        workload::validate_endless("ReplicationController", template, causes);
    }

    fn validate_status(&self, new: &ReplicationController, _old: &ReplicationController, causes: &mut Causes) {
        let status = new.status.clone().unwrap_or_default();
        let counts = Counts {
            replicas: status.replicas,
            ready: status.ready_replicas,
            available: status.available_replicas,
            parts: &[("fullyLabeledReplicas", status.fully_labeled_replicas)],
        };
        counts.validate("readyReplicas", causes);
    }

    fn warnings(&self, new: &ReplicationController, old: Option<&ReplicationController>) -> Vec<String> {
        workload::warnings(new, old)
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use prost::Message;
    use proto::codec;
    use serde_json::{Value, json};

    use super::*;

    /// Validates a controller with this spec, and compares the problems, one per line. Adds a valid template if it has none.
    fn check(mut spec: Value, expected: Expect) {
        if spec.get("template").is_none() {
            spec["template"] = template(json!({}));
        }
        let message = codec::schema().message("k8s.api.core.v1.ReplicationController").unwrap();
        let decoded = codec::value_to_proto(message, &json!({ "spec": spec })).unwrap();
        assert_eq!(decoded.issues, []);
        let mut controller = ReplicationController::decode(decoded.bytes.as_slice()).unwrap();
        ReplicationControllers.set_defaults(&mut controller);
        let mut causes = Causes::default();
        crate::strategy::validate(&ReplicationControllers, &controller, None, &mut causes);
        expected.assert_eq(&causes.lines());
    }

    fn template(more: Value) -> Value {
        let mut spec = json!({ "containers": [{ "name": "c", "image": "i" }] });
        spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        json!({ "metadata": { "labels": { "app": "web" } }, "spec": spec })
    }

    #[test]
    fn a_controller_needs_a_template_that_it_selects() {
        check(json!({}), expect![""]);
        check(json!({ "selector": { "app": "web" } }), expect![""]);
        check(
            json!({ "selector": { "app": "shop" } }),
            expect![[r#"
                spec.template.metadata.labels: Invalid value: {"app":"web"}: `selector` does not match template `labels`
            "#]],
        );
        check(
            json!({ "template": null }),
            expect![[r#"
            spec.selector: Required value
            spec.template: Required value
        "#]],
        );
        check(
            json!({ "template": { "spec": template(json!({}))["spec"] } }),
            expect![[r#"
            spec.selector: Required value
        "#]],
        );
    }

    #[test]
    fn replicas_are_not_negative() {
        check(json!({ "replicas": 0 }), expect![""]);
        check(
            json!({ "replicas": -1, "minReadySeconds": -2 }),
            expect![[r#"
            spec.replicas: Invalid value: -1: must be greater than or equal to 0
            spec.minReadySeconds: Invalid value: -2: must be greater than or equal to 0
        "#]],
        );
    }

    #[test]
    fn pods_of_a_controller_always_restart() {
        check(
            json!({ "template": template(json!({ "restartPolicy": "Never" })) }),
            expect![[r#"
                spec.template.spec.restartPolicy: Unsupported value: "Never": supported values: "Always"
            "#]],
        );
        check(
            json!({ "template": template(json!({ "activeDeadlineSeconds": 5 })) }),
            expect![[r#"
                spec.template.spec.activeDeadlineSeconds: Forbidden: activeDeadlineSeconds in ReplicationController is not Supported
            "#]],
        );
        check(
            json!({ "template": template(json!({ "containers": [] })) }),
            expect![[r#"
                spec.template.spec.containers: Required value
            "#]],
        );
    }
}
