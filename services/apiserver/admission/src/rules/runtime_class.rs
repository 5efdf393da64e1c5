//! RuntimeClass admission: a pod gets the overhead of its RuntimeClass, and runs only on nodes that have it.

use apiserver_kinds::AnyObject;
use apiserver_request::status_error::Result;
use objects::resources::{Quantities, Resources};
use proto::k8s::{
    core::v1::{Pod, Toleration},
    node::v1::{RuntimeClass, Scheduling},
};

use crate::rule::Attempt;

const OWN_OVERHEAD: &str = "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead";

pub(super) fn applies(_: &Attempt<'_>, object: &dyn AnyObject) -> bool {
    object.as_kind::<Pod>().is_some_and(|pod| objects::pod::spec(pod).runtime_class_name.is_some())
}

pub(super) async fn admit(attempt: &Attempt<'_>, object: &mut dyn AnyObject) -> Result<()> {
    let Some(pod) = object.as_kind_mut::<Pod>() else { return Ok(()) };
    let name = objects::pod::spec(pod).runtime_class_name.as_deref().unwrap_or_default();
    let Some(class) = attempt.find::<RuntimeClass>("", name).await? else {
        return Err(attempt.forbid(pod, &format!("pod rejected: RuntimeClass {name:?} not found")));
    };
    mutate(pod, &class).map_err(|why| attempt.forbid(pod, &why))
}

pub(super) async fn validate(attempt: &Attempt<'_>, object: &dyn AnyObject) -> Result<()> {
    object.as_kind().and_then(violation).map_or(Ok(()), |why| Err(attempt.forbid(object, why)))
}

/// Why a new pod without a RuntimeClass is forbidden.
fn violation(pod: &Pod) -> Option<&'static str> {
    let spec = objects::pod::spec(pod);
    (spec.runtime_class_name.is_none() && !spec.overhead.is_empty()).then_some(OWN_OVERHEAD)
}

/// # Errors
/// If the pod contradicts its RuntimeClass.
fn mutate(pod: &mut Pod, class: &RuntimeClass) -> Result<(), String> {
    let spec = pod.spec.get_or_insert_default();
    match &class.overhead {
        Some(overhead) if spec.overhead.is_empty() => spec.overhead.clone_from(&overhead.pod_fixed),
        Some(overhead) if is_same(&spec.overhead, &overhead.pod_fixed) => {}
        Some(_) => return Err("pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead".to_owned()),
        None if spec.overhead.is_empty() => {}
        None => return Err(OWN_OVERHEAD.to_owned()),
    }
    let Some(Scheduling { node_selector, tolerations }) = &class.scheduling else {
        return Ok(());
    };
    for (key, value) in node_selector {
        match spec.node_selector.get(key).filter(|own| *own != value) {
            Some(own) => {
                return Err(format!(
                    "conflict: runtimeClass.scheduling.nodeSelector[{key}] = {value}; pod.spec.nodeSelector[{key}] = {own}"
                ));
            }
            None => drop(spec.node_selector.insert(key.clone(), value.clone())),
        }
    }
    spec.tolerations.extend(tolerations.iter().cloned());
    spec.tolerations = without_covered(&spec.tolerations);
    Ok(())
}

fn is_same(one: &Quantities, other: &Quantities) -> bool {
    Resources::of(one) == Resources::of(other)
}

/// The tolerations without those that another one includes.
fn without_covered(all: &[Toleration]) -> Vec<Toleration> {
    let is_covered = |index: usize| {
        all.iter().enumerate().any(|(at, other)| {
            // Of equal ones the first stays.
            at != index && covers(other, &all[index]) && (at < index || !covers(&all[index], other))
        })
    };
    (0..all.len()).filter(|index| !is_covered(*index)).map(|index| all[index].clone()).collect()
}

/// Whether a toleration tolerates everything that the other one does.
fn covers(wide: &Toleration, narrow: &Toleration) -> bool {
    let is_any = wide.operator == "Exists";
    (wide.key == narrow.key || (wide.key.is_empty() && is_any))
        && (wide.effect.is_empty() || wide.effect == narrow.effect)
        && (is_any || ((wide.operator == narrow.operator || narrow.operator == "Equal") && wide.value == narrow.value))
        && wide.toleration_seconds.is_none_or(|most| narrow.toleration_seconds.is_some_and(|seconds| seconds <= most))
}

#[cfg(test)]
mod tests {
    use proto::k8s::{core::v1::PodSpec, node::v1::Overhead, resource::Quantity};

    use super::*;

    fn amounts(cpu: &str) -> Quantities {
        [("cpu".to_owned(), Quantity { string: cpu.to_owned() })].into()
    }

    fn toleration(key: &str, seconds: Option<i64>) -> Toleration {
        let operator = "Exists".to_owned();
        Toleration { key: key.to_owned(), operator, toleration_seconds: seconds, ..Default::default() }
    }

    fn sandboxed() -> RuntimeClass {
        RuntimeClass {
            overhead: Some(Overhead { pod_fixed: amounts("10m") }),
            scheduling: Some(Scheduling {
                node_selector: [("runtime".to_owned(), "gvisor".to_owned())].into(),
                tolerations: vec![toleration("sandbox", None), toleration("slow", Some(5))],
            }),
            ..Default::default()
        }
    }

    #[test]
    fn a_pod_gets_overhead_nodes_and_tolerations_of_its_class() {
        let tolerations = vec![toleration("slow", None), toleration("sandbox", Some(1))];
        let mut pod = Pod { spec: Some(PodSpec { tolerations, ..Default::default() }), ..Default::default() };
        mutate(&mut pod, &sandboxed()).unwrap();
        let spec = pod.spec.unwrap();
        assert_eq!((spec.overhead, spec.node_selector["runtime"].as_str()), (amounts("10m"), "gvisor"));
        assert_eq!(spec.tolerations, [toleration("slow", None), toleration("sandbox", None)]);
    }

    #[test]
    fn a_pod_that_contradicts_its_class_is_refused() {
        let with = |spec: PodSpec| Pod { spec: Some(spec), ..Default::default() };
        let own = PodSpec { overhead: amounts("20m"), ..Default::default() };
        assert!(mutate(&mut with(own.clone()), &sandboxed()).unwrap_err().contains("doesn't match"));
        assert_eq!(violation(&with(own)), Some(OWN_OVERHEAD));
        let elsewhere =
            PodSpec { node_selector: [("runtime".to_owned(), "kata".to_owned())].into(), ..Default::default() };
        assert!(mutate(&mut with(elsewhere), &sandboxed()).unwrap_err().starts_with("conflict: "));
    }

    #[test]
    fn toleration_without_operator_covers_an_equal_one() {
        let with = |operator: &str| Toleration { operator: operator.to_owned(), ..toleration("sandbox", None) };
        assert_eq!(without_covered(&[with("Equal"), with("")]), [with("")]);
    }
}
