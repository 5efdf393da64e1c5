//! DefaultIngressClass admission: an Ingress that does not say which class it wants gets the default one.

use std::sync::Arc;

use apiserver_kinds::AnyObject;
use apiserver_request::status_error::Result;
use objects::annotation::{INGRESS_CLASS, IS_DEFAULT_INGRESS_CLASS};
use proto::k8s::networking::v1::{Ingress, IngressClass};

use crate::rule::Attempt;

pub(super) async fn admit(attempt: &Attempt<'_>, object: &mut dyn AnyObject) -> Result<()> {
    let Some(ingress) = object.as_kind_mut::<Ingress>() else { return Ok(()) };
    set(ingress, &attempt.cluster.cache.list(""));
    Ok(())
}

fn set(ingress: &mut Ingress, classes: &[Arc<IngressClass>]) {
    let has_class = ingress.spec.as_ref().is_some_and(|spec| spec.ingress_class_name.is_some());
    if has_class || ingress.meta().annotations.contains_key(INGRESS_CLASS) {
        return;
    }
    if let Some(class) = default_class(classes) {
        ingress.spec.get_or_insert_default().ingress_class_name = Some(class.meta().name.clone());
    }
}

/// The newest of the default classes, and the first by name of those that are equally new.
fn default_class(classes: &[Arc<IngressClass>]) -> Option<&IngressClass> {
    let is_default = |class: &&Arc<IngressClass>| {
        class.meta().annotations.get(IS_DEFAULT_INGRESS_CLASS).is_some_and(|is_default| is_default == "true")
    };
    let age = |class: &&Arc<IngressClass>| {
        let created = class.meta().creation_timestamp.map(|time| (time.seconds, time.nanos));
        (std::cmp::Reverse(created), class.meta().name.clone())
    };
    classes.iter().filter(is_default).min_by_key(age).map(AsRef::as_ref)
}

#[cfg(test)]
mod tests {
    use proto::k8s::meta::v1::Time;

    use super::*;

    fn class(name: &str, created: i64, is_default: &str) -> Arc<IngressClass> {
        let mut class = IngressClass::default();
        let meta = class.meta_mut();
        meta.name = name.to_owned();
        meta.creation_timestamp = Some(Time { seconds: created, nanos: 0 });
        meta.annotations.insert(IS_DEFAULT_INGRESS_CLASS.to_owned(), is_default.to_owned());
        Arc::new(class)
    }

    fn chosen(mut ingress: Ingress, classes: &[Arc<IngressClass>]) -> Option<String> {
        set(&mut ingress, classes);
        ingress.spec.unwrap_or_default().ingress_class_name
    }

    #[test]
    fn an_ingress_without_a_class_gets_the_newest_default() {
        let classes = [class("old", 1, "true"), class("b", 2, "true"), class("a", 2, "true"), class("new", 3, "false")];
        assert_eq!(chosen(Ingress::default(), &classes).as_deref(), Some("a"));
        assert_eq!(chosen(Ingress::default(), &classes[3..]), None);
        let mut ingress = Ingress::default();
        ingress.meta_mut().annotations.insert(INGRESS_CLASS.to_owned(), "nginx".to_owned());
        assert_eq!(chosen(ingress, &classes), None);
        let mut ingress = Ingress::default();
        ingress.spec.get_or_insert_default().ingress_class_name = Some("mine".to_owned());
        assert_eq!(chosen(ingress, &classes).as_deref(), Some("mine"));
    }
}
