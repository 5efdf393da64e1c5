//! A deleted definition stays until its objects are gone: a controller deletes them, and then removes the finalizer.

use objects::{condition, custom_resource::is_established, finalizer};
use proto::{
    Kind,
    k8s::apiextensions::v1::{CustomResourceDefinition, CustomResourceDefinitionCondition},
};

/// Whether the definition cannot go at once. One that was never served has no objects.
pub(crate) fn is_held(definition: &CustomResourceDefinition) -> bool {
    !objects::meta::is_deleting(definition.meta()) && is_established(definition)
}

/// Marks a definition that begins to be deleted.
pub(crate) fn mark(definition: &mut CustomResourceDefinition) {
    if !is_established(definition) {
        return;
    }
    let meta = definition.meta_mut();
    objects::meta::add_finalizer(meta, finalizer::CUSTOM_RESOURCE_CLEANUP);
    let now = meta.deletion_timestamp.unwrap_or_default();
    let message = "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon";
    let terminating = CustomResourceDefinitionCondition {
        r#type: condition::TERMINATING.to_owned(),
        status: condition::TRUE.to_owned(),
        reason: "InstanceDeletionPending".to_owned(),
        message: message.to_owned(),
        ..CustomResourceDefinitionCondition::default()
    };
    objects::condition::set(&mut definition.status.get_or_insert_default().conditions, terminating, now);
}

#[cfg(test)]
mod tests {
    use objects::custom_resource::ESTABLISHED;

    use super::*;

    #[test]
    fn a_served_definition_waits_for_its_objects() {
        let mut definition = CustomResourceDefinition::default();
        mark(&mut definition);
        assert!(!is_held(&definition) && definition.meta().finalizers.is_empty());
        let established = CustomResourceDefinitionCondition {
            r#type: ESTABLISHED.into(),
            status: "True".into(),
            ..Default::default()
        };
        definition.status.get_or_insert_default().conditions.push(established);
        assert!(is_held(&definition));
        definition.meta_mut().deletion_timestamp = Some(Default::default());
        mark(&mut definition);
        assert!(!is_held(&definition), "the finalizer holds it from now on");
        assert_eq!(definition.meta().finalizers, [finalizer::CUSTOM_RESOURCE_CLEANUP]);
    }
}
