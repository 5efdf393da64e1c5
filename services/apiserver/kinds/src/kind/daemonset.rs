//! DaemonSets: one pod on each node that fits.

use apiserver_request::Causes;
use proto::{
    Kind,
    k8s::{
        apps::v1::{DaemonSet, DaemonSetSpec},
        intstr::IntOrString,
        meta::v1::Time,
    },
};

use super::workload;
use crate::Strategy;

const ROLLING_UPDATE: &str = "RollingUpdate";
const ON_DELETE: &str = "OnDelete";
/// Counts the changes of the template. Its pods have the number as a label.
const TEMPLATE_GENERATION: &str = "deprecated.daemonset.template.generation";

pub(super) struct DaemonSets;

impl Strategy for DaemonSets {
    type Object = DaemonSet;

    fn set_defaults(&self, set: &mut DaemonSet) {
        let spec = set.spec.get_or_insert_default();
        spec.revision_history_limit.get_or_insert(10);
        workload::default_template(spec.template.get_or_insert_default());
        let strategy = spec.update_strategy.get_or_insert_default();
        if strategy.r#type.is_empty() {
            ROLLING_UPDATE.clone_into(&mut strategy.r#type);
        }
        if strategy.r#type == ROLLING_UPDATE {
            let rolling = strategy.rolling_update.get_or_insert_default();
            rolling.max_unavailable.get_or_insert(IntOrString { int_val: 1, ..IntOrString::default() });
            rolling.max_surge.get_or_insert(IntOrString::default());
        }
    }

    fn prepare_create(&self, set: &mut DaemonSet, _now: Time) {
        let generation = template_generation(set).max(1);
        set_template_generation(set, generation);
    }

    fn prepare_update(&self, new: &mut DaemonSet, old: &DaemonSet) {
        workload::prepare_update(new, old);
        let template = |set: &DaemonSet| set.spec.as_ref().and_then(|spec| spec.template.clone());
        let before = template_generation(old);
        let generation = if template(new) == template(old) { before.max(1) } else { before.saturating_add(1) };
        set_template_generation(new, generation);
    }

    fn prepare_status(&self, new: &mut DaemonSet, old: &DaemonSet) {
        set_template_generation(new, template_generation(old).max(1));
    }

    fn validate(&self, set: &DaemonSet, causes: &mut Causes) {
        let spec = set.spec.clone().unwrap_or_default();
        workload::validate_selector("daemonset", spec.selector.as_ref(), spec.template.as_ref(), causes);
        workload::validate_template(spec.template.as_ref(), "spec.template", causes);
        workload::validate_endless("DaemonSet", spec.template.as_ref(), causes);
        validate_strategy(&spec, causes);
    }

    fn validate_update(&self, new: &DaemonSet, old: &DaemonSet, causes: &mut Causes) {
        self.validate(new, causes);
        let selector = |set: &DaemonSet| set.spec.as_ref().and_then(|spec| spec.selector.clone());
        workload::validate_same_selector(selector(new).as_ref(), selector(old).as_ref(), causes);
    }

    fn validate_status(&self, new: &DaemonSet, old: &DaemonSet, causes: &mut Causes) {
        let collisions = |set: &DaemonSet| set.status.as_ref().and_then(|status| status.collision_count);
        workload::validate_collisions(collisions(new), collisions(old), causes);
    }

    fn warnings(&self, new: &DaemonSet, old: Option<&DaemonSet>) -> Vec<String> {
        let is_same = old.is_some_and(|old| template_generation(old) == template_generation(new));
        if is_same { Vec::new() } else { workload::template_warnings(new, old) }
    }
}

fn template_generation(set: &DaemonSet) -> i64 {
    set.meta().annotations.get(TEMPLATE_GENERATION).and_then(|text| text.parse().ok()).unwrap_or(0)
}

fn set_template_generation(set: &mut DaemonSet, generation: i64) {
    set.meta_mut().annotations.insert(TEMPLATE_GENERATION.to_owned(), generation.to_string());
}

fn validate_strategy(spec: &DaemonSetSpec, causes: &mut Causes) {
    let strategy = spec.update_strategy.clone().unwrap_or_default();
    match strategy.r#type.as_str() {
        ROLLING_UPDATE => {}
        ON_DELETE => return,
        other => return causes.not_supported("spec.updateStrategy", other, &[ROLLING_UPDATE, ON_DELETE]),
    }
    let rolling = strategy.rolling_update.unwrap_or_default();
    let field = |name: &str| format!("spec.updateStrategy.rollingUpdate.{name}");
    workload::validate_part(rolling.max_unavailable.as_ref(), &field("maxUnavailable"), causes);
    workload::validate_part(rolling.max_surge.as_ref(), &field("maxSurge"), causes);
    let is_nought =
        (workload::is_nought(rolling.max_unavailable.as_ref()), workload::is_nought(rolling.max_surge.as_ref()));
    match is_nought {
        (true, true) => causes.required(field("maxUnavailable"), "cannot be 0 when maxSurge is 0"),
        (false, false) => {
            let surge = rolling.max_surge.unwrap_or_default();
            let detail = "may not be set when maxUnavailable is non-zero";
            if surge.r#type == 0 {
                causes.invalid_number(field("maxSurge"), surge.int_val.into(), detail);
            } else {
                causes.invalid(field("maxSurge"), &surge.str_val, detail);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::kind::testing::{check, check_defaults, check_updates, objects};

    #[test]
    fn what_is_left_out_is_filled_in() {
        check_defaults(
            &DaemonSets,
            "spec: {selector: {matchLabels: {app: agent}}}",
            expect![[r#"
                metadata: {}
                spec:
                  selector:
                    matchLabels:
                      app: agent
                  template:
                    metadata: {}
                    spec:
                      containers: null
                      restartPolicy: Always
                      terminationGracePeriodSeconds: 30
                      dnsPolicy: ClusterFirst
                      securityContext: {}
                      schedulerName: default-scheduler
                  updateStrategy:
                    type: RollingUpdate
                    rollingUpdate:
                      maxUnavailable: 1
                      maxSurge: 0
                  revisionHistoryLimit: 10
                status:
                  currentNumberScheduled: 0
                  numberMisscheduled: 0
                  desiredNumberScheduled: 0
                  numberReady: 0
            "#]],
        );
    }

    #[test]
    fn mistakes_are_named_all_at_once() {
        check(
            &DaemonSets,
            "
            spec:
              selector: {matchLabels: {app: agent}}
              template: {metadata: {labels: {app: agent}}, spec: {containers: [{name: c, image: i}]}}
            ---
            spec:
              selector: {matchLabels: {app: agent}}
              template: {metadata: {labels: {app: web}}, spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}
              minReadySeconds: -1
              revisionHistoryLimit: -1
              updateStrategy: {rollingUpdate: {maxUnavailable: 1, maxSurge: 200%}}
            ---
            spec:
              selector: {matchLabels: {app: agent}}
              template: {metadata: {labels: {app: agent}}, spec: {containers: [{name: c, image: i}]}}
              updateStrategy: {rollingUpdate: {maxUnavailable: 0}}
            ---
            spec:
              selector: {matchLabels: {app: agent}}
              template: {metadata: {labels: {app: agent}}, spec: {containers: [{name: c, image: i}]}}
              updateStrategy: {type: Recreate}
            ",
            expect![[r#"
                ---
                spec.minReadySeconds: Invalid value: -1: must be greater than or equal to 0
                spec.revisionHistoryLimit: Invalid value: -1: must be greater than or equal to 0
                spec.template.metadata.labels: Invalid value: {"app":"web"}: `selector` does not match template `labels`
                spec.template.spec.restartPolicy: Unsupported value: "Never": supported values: "Always"
                spec.updateStrategy.rollingUpdate.maxSurge: Invalid value: "200%": must not be greater than 100%
                spec.updateStrategy.rollingUpdate.maxSurge: Invalid value: "200%": may not be set when maxUnavailable is non-zero
                ---
                spec.updateStrategy.rollingUpdate.maxUnavailable: Required value: cannot be 0 when maxSurge is 0
                ---
                spec.updateStrategy: Unsupported value: "Recreate": supported values: "RollingUpdate", "OnDelete"
            "#]],
        );
    }

    #[test]
    fn the_selector_stays() {
        check_updates(
            &DaemonSets,
            "
            spec:
              selector: {matchLabels: {app: agent}}
              template: {metadata: {labels: {app: agent, tier: a}}, spec: {containers: [{name: c, image: i}]}}
            ---
            spec:
              selector: {matchLabels: {tier: a}}
              template: {metadata: {labels: {app: agent, tier: a}}, spec: {containers: [{name: c, image: i}]}}
            ",
            expect![[r#"
                spec.selector: Invalid value: "tier=a": field is immutable
            "#]],
        );
    }

    #[test]
    fn changes_of_the_template_are_counted() {
        let [mut first, mut same, mut other] = objects(
            &DaemonSets,
            "
            spec: {template: {spec: {containers: [{name: c, image: a}]}}}
            ---
            spec: {minReadySeconds: 5, template: {spec: {containers: [{name: c, image: a}]}}}
            ---
            spec: {template: {spec: {containers: [{name: c, image: b}]}}}
            ",
        )
        .try_into()
        .unwrap();
        DaemonSets.prepare_create(&mut first, Time::default());
        DaemonSets.prepare_update(&mut same, &first);
        DaemonSets.prepare_update(&mut other, &same);
        assert_eq!([&first, &same, &other].map(template_generation), [1, 1, 2]);
    }
}
