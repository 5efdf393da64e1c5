//! PodTemplates: a pod template by itself.

use apiserver_request::Causes;
use proto::k8s::core::v1::PodTemplate;

use super::workload;
use crate::Strategy;

pub(super) struct PodTemplates;

impl Strategy for PodTemplates {
    type Object = PodTemplate;

    fn set_defaults(&self, object: &mut PodTemplate) {
        workload::default_template(object.template.get_or_insert_default());
    }

    fn prepare_update(&self, new: &mut PodTemplate, old: &PodTemplate) {
        workload::prepare_update(new, old);
    }

    fn validate(&self, object: &PodTemplate, causes: &mut Causes) {
        workload::validate_template(object.template.as_ref(), "template", causes);
    }

    fn warnings(&self, new: &PodTemplate, old: Option<&PodTemplate>) -> Vec<String> {
        workload::template_warnings(new, old)
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::kind::testing::check;

    #[test]
    fn a_template_needs_containers() {
        check(
            &PodTemplates,
            "
            template: {spec: {containers: [{name: a, image: b}]}}
            ---
            metadata: {name: empty}
            ",
            expect![[r#"
                ---
                template.spec.containers: Required value
            "#]],
        );
    }
}
