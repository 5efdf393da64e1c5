//! Priority admission: a pod gets the priority and the preemption policy of its PriorityClass, and one class at most is the
//! default of the cluster.

use std::sync::Arc;

use apiserver_kinds::AnyObject;
use apiserver_request::status_error::Result;
use proto::k8s::{core::v1::Pod, scheduling::v1::PriorityClass};

use crate::rule::Attempt;

pub(super) async fn admit(attempt: &Attempt<'_>, object: &mut dyn AnyObject) -> Result<()> {
    let Some(pod) = object.as_kind_mut::<Pod>() else { return Ok(()) };
    let class = match objects::pod::spec(pod).priority_class_name.as_str() {
        "" => default_class(&attempt.cluster.cache.list("")),
        class => {
            let found = attempt.find::<PriorityClass>("", class).await?;
            Some(found.ok_or_else(|| attempt.forbid(pod, &format!("no PriorityClass with name {class} was found")))?)
        }
    };
    mutate(pod, class.as_deref()).map_err(|why| attempt.forbid(pod, &why))
}

pub(super) async fn validate(attempt: &Attempt<'_>, object: &dyn AnyObject) -> Result<()> {
    let Some(class) = object.as_kind::<PriorityClass>() else { return Ok(()) };
    attempt.forbid_any(class, violation(class, &attempt.cluster.cache.list("")).as_slice())
}

/// The class of pods that name none. If several are marked as the default, it is the one of the lowest value.
fn default_class(classes: &[Arc<PriorityClass>]) -> Option<Arc<PriorityClass>> {
    classes.iter().filter(|class| class.global_default).min_by_key(|class| class.value).cloned()
}

/// Sets the priority, by the pod's class or the default one; without any it is 0.
///
/// # Errors
/// Why the pod is forbidden: it has a priority or policy that is not that of its class.
fn mutate(pod: &mut Pod, class: Option<&PriorityClass>) -> Result<(), String> {
    let spec = pod.spec.get_or_insert_default();
    let (priority, policy) =
        class.map_or((0, "PreemptLowerPriority"), |class| (class.value, class.preemption_policy()));
    if let Some(sent) = spec.priority.filter(|sent| *sent != priority) {
        return Err(format!(
            "the integer value of priority ({sent}) must not be provided in pod spec; priority admission controller \
             computed {priority} from the given PriorityClass name"
        ));
    }
    if let Some(class) = class {
        spec.priority_class_name.clone_from(&class.meta().name);
    }
    spec.priority = Some(priority);
    if policy.is_empty() {
        return Ok(());
    }
    if let Some(sent) = spec.preemption_policy.as_ref().filter(|sent| *sent != policy) {
        return Err(format!(
            "the string value of PreemptionPolicy ({sent}) must not be provided in pod spec; priority admission \
             controller computed {policy} from the given PriorityClass name"
        ));
    }
    spec.preemption_policy = Some(policy.to_owned());
    Ok(())
}

/// Why a class may not be the default, if another one is.
fn violation(class: &PriorityClass, classes: &[Arc<PriorityClass>]) -> Option<String> {
    let other =
        default_class(classes).filter(|other| class.global_default && other.meta().name != class.meta().name)?;
    let name = &other.meta().name;
    Some(format!("PriorityClass {name} is already marked as default. Only one default can exist"))
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::PodSpec;

    use super::*;

    fn class(name: &str, value: i32, global_default: bool, policy: &str) -> Arc<PriorityClass> {
        let preemption_policy = Some(policy.to_owned());
        let mut class = PriorityClass { value, global_default, preemption_policy, ..PriorityClass::default() };
        class.meta_mut().name = name.to_owned();
        Arc::new(class)
    }

    fn admitted(spec: PodSpec, class: Option<&PriorityClass>) -> Result<(String, i32, String), String> {
        let mut pod = Pod { spec: Some(spec), ..Pod::default() };
        mutate(&mut pod, class)?;
        let spec = pod.spec.unwrap();
        Ok((spec.priority_class_name.clone(), spec.priority(), spec.preemption_policy().to_owned()))
    }

    #[test]
    fn a_pod_gets_the_priority_and_policy_of_its_class() {
        let high = class("high", 1000, false, "Never");
        let found = admitted(PodSpec::default(), Some(&high));
        assert_eq!(found, Ok(("high".into(), 1000, "Never".into())));
        assert_eq!(admitted(PodSpec::default(), None), Ok((String::new(), 0, "PreemptLowerPriority".into())));
    }

    #[test]
    fn a_pod_cannot_choose_another_priority_or_policy() {
        let high = class("high", 1000, false, "Never");
        let error = admitted(PodSpec { priority: Some(7), ..PodSpec::default() }, Some(&high)).unwrap_err();
        assert!(error.starts_with("the integer value of priority (7) must not be provided"), "{error}");
        assert!(admitted(PodSpec { priority: Some(1000), ..PodSpec::default() }, Some(&high)).is_ok());
        let policy = Some("PreemptLowerPriority".to_owned());
        let error = admitted(PodSpec { preemption_policy: policy, ..PodSpec::default() }, Some(&high)).unwrap_err();
        assert!(error.contains("computed Never from the given PriorityClass name"), "{error}");
    }

    #[test]
    fn one_class_is_the_default() {
        let classes = [class("b", 5, true, ""), class("a", 9, true, ""), class("c", 1, false, "")];
        assert_eq!(default_class(&classes).unwrap().meta().name, "b");
        assert_eq!(violation(&classes[0], &classes), None);
        assert_eq!(violation(&classes[2], &classes), None);
        assert_eq!(
            violation(&class("new", 1, true, ""), &classes).as_deref(),
            Some("PriorityClass b is already marked as default. Only one default can exist")
        );
    }
}
