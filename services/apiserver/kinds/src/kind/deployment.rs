//! Deployments: pods of a template, replaced step by step when the template changes.

use apiserver_request::Causes;
use proto::{
    Kind,
    k8s::apps::v1::{Deployment, DeploymentStrategy},
};

use super::workload::{self, Counts};
use crate::Strategy;

const RECREATE: &str = "Recreate";
const ROLLING_UPDATE: &str = "RollingUpdate";

pub(super) struct Deployments;

impl Strategy for Deployments {
    type Object = Deployment;

    fn set_defaults(&self, deployment: &mut Deployment) {
        let spec = deployment.spec.get_or_insert_default();
        spec.replicas.get_or_insert(1);
        spec.revision_history_limit.get_or_insert(10);
        spec.progress_deadline_seconds.get_or_insert(600);
        workload::default_template(spec.template.get_or_insert_default());
        let strategy = spec.strategy.get_or_insert_default();
        if strategy.r#type.is_empty() {
            strategy.r#type = ROLLING_UPDATE.to_owned();
        }
        if strategy.r#type == ROLLING_UPDATE {
            let rolling = strategy.rolling_update.get_or_insert_default();
            rolling.max_unavailable.get_or_insert_with(|| workload::text("25%"));
            rolling.max_surge.get_or_insert_with(|| workload::text("25%"));
        }
    }

    /// ReplicaSets take over the annotations, so that a change of them is something to observe, too.
    fn prepare_update(&self, new: &mut Deployment, old: &Deployment) {
        workload::prepare_update(new, old);
        if new.spec == old.spec && new.meta().annotations != old.meta().annotations {
            new.meta_mut().generation += 1;
        }
    }

    fn prepare_status(&self, new: &mut Deployment, old: &Deployment) {
        new.meta_mut().labels.clone_from(&old.meta().labels);
    }

    fn validate(&self, deployment: &Deployment, causes: &mut Causes) {
        let spec = deployment.spec.clone().unwrap_or_default();
        workload::validate_replicated(spec.selector.as_ref(), spec.template.as_ref(), causes);
        validate_strategy(&spec.strategy.clone().unwrap_or_default(), causes);
        if let Some(deadline) = spec.progress_deadline_seconds.filter(|deadline| *deadline <= spec.min_ready_seconds) {
            let detail = "must be greater than minReadySeconds";
            causes.invalid_number("spec.progressDeadlineSeconds", i64::from(deadline), detail);
        }
    }

    fn validate_update(&self, new: &Deployment, old: &Deployment, causes: &mut Causes) {
        self.validate(new, causes);
        let selector = |deployment: &Deployment| deployment.spec.as_ref().and_then(|spec| spec.selector.clone());
        workload::validate_same_selector(selector(new).as_ref(), selector(old).as_ref(), causes);
    }

    fn validate_status(&self, new: &Deployment, old: &Deployment, causes: &mut Causes) {
        let status = new.status.clone().unwrap_or_default();
        let counts = Counts {
            replicas: status.replicas,
            ready: status.ready_replicas,
            available: status.available_replicas,
            parts: &[("updatedReplicas", status.updated_replicas)],
        };
        counts.validate("readyReplicas", causes);
        workload::validate_collisions(
            status.collision_count,
            old.status.as_ref().and_then(|it| it.collision_count),
            causes,
        );
    }

    fn warnings(&self, new: &Deployment, old: Option<&Deployment>) -> Vec<String> {
        workload::warnings(new, old)
    }
}

fn validate_strategy(strategy: &DeploymentStrategy, causes: &mut Causes) {
    let field = "spec.strategy.rollingUpdate";
    match (strategy.r#type.as_str(), &strategy.rolling_update) {
        (RECREATE, Some(_)) => {
            causes.forbidden(field, "may not be specified when strategy `type` is 'Recreate'");
        }
        (RECREATE, None) => {}
        (ROLLING_UPDATE, rolling) => {
            let rolling = rolling.clone().unwrap_or_default();
            let unavailable = format!("{field}.maxUnavailable");
            workload::validate_part(rolling.max_unavailable.as_ref(), &unavailable, causes);
            workload::validate_amount(rolling.max_surge.as_ref(), &format!("{field}.maxSurge"), causes);
            if workload::is_nought(rolling.max_unavailable.as_ref()) && workload::is_nought(rolling.max_surge.as_ref())
            {
                causes.invalid_number(unavailable, 0, "may not be 0 when `maxSurge` is 0");
            }
        }
        (other, _) => causes.not_supported("spec.strategy", other, &[RECREATE, ROLLING_UPDATE]),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use prost::Message;
    use proto::codec;
    use serde_json::{Value, json};

    use super::*;

    fn deployment(spec: Value) -> Deployment {
        let message = codec::schema().message("k8s.api.apps.v1.Deployment").unwrap();
        let decoded = codec::value_to_proto(message, &json!({ "spec": spec })).unwrap();
        assert_eq!(decoded.issues, []);
        let mut deployment = Deployment::decode(decoded.bytes.as_slice()).unwrap();
        Deployments.set_defaults(&mut deployment);
        deployment
    }

    fn check(more: Value, expected: Expect) {
        let mut causes = Causes::default();
        crate::strategy::validate(&Deployments, &deployment(spec(more)), None, &mut causes);
        expected.assert_eq(&causes.lines());
    }

    fn spec(more: Value) -> Value {
        let mut spec = json!({
            "selector": { "matchLabels": { "app": "web" } },
            "template": {
                "metadata": { "labels": { "app": "web" } },
                "spec": { "containers": [{ "name": "c", "image": "i" }] },
            },
        });
        spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        spec
    }

    #[test]
    fn what_is_left_out_is_filled_in() {
        let spec = deployment(spec(json!({}))).spec.unwrap();
        assert_eq!(
            (spec.replicas, spec.revision_history_limit, spec.progress_deadline_seconds),
            (Some(1), Some(10), Some(600))
        );
        let strategy = spec.strategy.unwrap();
        assert_eq!(strategy.r#type, "RollingUpdate");
        let rolling = strategy.rolling_update.unwrap();
        assert_eq!(
            (rolling.max_surge, rolling.max_unavailable),
            (Some(workload::text("25%")), Some(workload::text("25%")))
        );
        assert_eq!(spec.template.unwrap().spec.unwrap().restart_policy, "Always");
    }

    #[test]
    fn mistakes_are_named_all_at_once() {
        check(json!({}), expect![[""]]);
        check(
            json!({ "selector": null, "replicas": -1, "strategy": { "type": "BlueGreen" } }),
            expect![[r#"
                spec.replicas: Invalid value: -1: must be greater than or equal to 0
                spec.selector: Required value
                spec.template.metadata.labels: Invalid value: {"app":"web"}: `selector` does not match template `labels`
                spec.strategy: Unsupported value: "BlueGreen": supported values: "Recreate", "RollingUpdate"
            "#]],
        );
        check(
            json!({
                "selector": { "matchLabels": { "app": "shop" } },
                "strategy": { "rollingUpdate": { "maxSurge": 0, "maxUnavailable": "0%" } },
                "minReadySeconds": 600,
            }),
            expect![[r#"
                spec.template.metadata.labels: Invalid value: {"app":"web"}: `selector` does not match template `labels`
                spec.strategy.rollingUpdate.maxUnavailable: Invalid value: 0: may not be 0 when `maxSurge` is 0
                spec.progressDeadlineSeconds: Invalid value: 600: must be greater than minReadySeconds
            "#]],
        );
        check(
            json!({
                "selector": {},
                "strategy": { "type": "Recreate", "rollingUpdate": {} },
            }),
            expect![[r#"
                spec.selector: Invalid value: {}: empty selector is invalid for deployment
                spec.strategy.rollingUpdate: Forbidden: may not be specified when strategy `type` is 'Recreate'
            "#]],
        );
        check(
            json!({ "strategy": { "rollingUpdate": { "maxSurge": "some", "maxUnavailable": "150%" } } }),
            expect![[r#"
                spec.strategy.rollingUpdate.maxUnavailable: Invalid value: "150%": must not be greater than 100%
                spec.strategy.rollingUpdate.maxSurge: Invalid value: "some": a valid percent string must be a numeric string followed by an ending '%' (e.g. '1%',  or '93%', regex used for validation is '[0-9]+%')
            "#]],
        );
    }

    #[test]
    fn the_selector_stays() {
        let mut causes = Causes::default();
        let mut other = spec(json!({ "selector": { "matchLabels": { "tier": "web" } } }));
        other["template"]["metadata"]["labels"]["tier"] = "web".into();
        Deployments.validate_update(&deployment(other), &deployment(spec(json!({}))), &mut causes);
        expect![[r#"
            spec.selector: Invalid value: "tier=web": field is immutable
        "#]]
        .assert_eq(&causes.lines());
    }
}
