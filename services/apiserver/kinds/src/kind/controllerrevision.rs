//! ControllerRevisions: what a controller keeps of an object's earlier states. Only their number may change.

use apiserver_request::Causes;
use objects::annotation::INVALID_TEMPLATE;
use proto::{Kind, k8s::apps::v1::ControllerRevision};

use crate::Strategy;

pub(super) struct ControllerRevisions;

impl Strategy for ControllerRevisions {
    type Object = ControllerRevision;

    fn prepare_update(&self, new: &mut ControllerRevision, old: &ControllerRevision) {
        // Without the annotation, the revision would pass for one that an older release stored.
        if let Some(value) = old.meta().annotations.get(INVALID_TEMPLATE) {
            new.meta_mut().annotations.insert(INVALID_TEMPLATE.to_owned(), value.clone());
        }
    }

    fn validate(&self, revision: &ControllerRevision, causes: &mut Causes) {
        match revision.data.as_ref().map_or(&[][..], |data| &data.raw) {
            b"" | b"null" => causes.required("data", "data is mandatory"),
            // It is stored without white space.
            raw if !raw.starts_with(b"{") => causes.required("data", "data must be a valid JSON object"),
            _ => {}
        }
    }

    fn validate_update(&self, new: &ControllerRevision, old: &ControllerRevision, causes: &mut Causes) {
        if new.data != old.data {
            let data = new.data.as_ref().map(|data| String::from_utf8_lossy(&data.raw).into_owned());
            causes.immutable("data", &data.unwrap_or_default());
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::kind::testing::{check, check_updates};

    #[test]
    fn a_revision_keeps_its_data() {
        check(
            &ControllerRevisions,
            "
            {revision: 1, data: {a: b}}
            ---
            {revision: -1}
            ---
            {revision: 1, data: [a]}
            ",
            expect![[r#"
                ---
                revision: Invalid value: -1: must be greater than or equal to 0
                data: Required value: data is mandatory
                ---
                data: Required value: data must be a valid JSON object
            "#]],
        );
        check_updates(
            &ControllerRevisions,
            "
            {revision: 1, data: {a: b}}
            ---
            {revision: 2, data: {a: b}}
            ---
            {revision: 1, data: {a: c}}
            ",
            expect![[r#"
                ---
                data: Invalid value: "{\"a\":\"c\"}": field is immutable
            "#]],
        );
    }
}
