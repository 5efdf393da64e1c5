//! The subresource ephemeralcontainers of pods: adds containers to a pod that runs, to look into it.

use std::collections::BTreeSet;

use proto::k8s::core::v1::{Pod, PodSpec};

use super::{
    container::{self, Mounts},
    default_spec, keep_metadata, volume,
};
use crate::registry::{Causes, Strategy};

const CANNOT_BE_SET: &str = "cannot be set for an Ephemeral Container";

pub(in crate::registry::kind) struct EphemeralContainers;

impl Strategy for EphemeralContainers {
    type Object = Pod;

    fn set_defaults(&self, pod: &mut Pod) {
        default_spec(pod.spec.get_or_insert_default());
    }

    /// Everything else stays as it is.
    fn prepare_update(&self, new: &mut Pod, old: &Pod) {
        let wanted = new.spec.take().unwrap_or_default().ephemeral_containers;
        new.spec = Some(PodSpec { ephemeral_containers: wanted, ..model::pod::spec(old).clone() });
        keep_metadata(new, old);
    }

    fn validate_update(&self, new: &Pod, old: &Pod, causes: &mut Causes) {
        let (new, old) = (model::pod::spec(new), model::pod::spec(old));
        validate(new, causes);
        for known in &old.ephemeral_containers {
            let name = |container: &proto::k8s::core::v1::EphemeralContainer| {
                container.ephemeral_container_common.as_ref().map(|common| common.name.clone()).unwrap_or_default()
            };
            let known_name = name(known);
            let problem = match new.ephemeral_containers.iter().find(|container| name(container) == known_name) {
                Some(same) if same == known => continue,
                Some(_) => "changed",
                None => "removed",
            };
            let detail = format!("existing ephemeral containers {known_name:?} may not be {problem}");
            causes.forbidden("spec.ephemeralContainers", &detail);
        }
    }
}

fn validate(spec: &PodSpec, causes: &mut Causes) {
    let volumes: BTreeSet<&str> = spec.volumes.iter().map(|volume| volume.name.as_str()).collect();
    let mounts = Mounts { volumes: &volumes, is_host_network: spec.host_network };
    let others: BTreeSet<&String> = spec.init_containers.iter().chain(&spec.containers).map(|one| &one.name).collect();
    let mut names = BTreeSet::new();
    for (index, ephemeral) in spec.ephemeral_containers.iter().enumerate() {
        let field = format!("spec.ephemeralContainers[{index}]");
        let one = model::pod::ephemeral_container(ephemeral);
        container::validate(&one, &field, &mounts, causes);
        volume::validate_env_files(&one, &spec.volumes, &field, causes);
        if others.contains(&one.name) || !names.insert(one.name.clone()) {
            causes.duplicate(format!("{field}.name"), &one.name);
        }
        let target = &ephemeral.target_container_name;
        if !target.is_empty() && !others.contains(target) {
            causes.not_found(format!("{field}.targetContainerName"), target);
        }
        for (name, is_set) in [
            ("ports", !one.ports.is_empty()),
            ("resources", one.resources.as_ref().is_some_and(|own| !own.limits.is_empty() || !own.requests.is_empty())),
            ("resizePolicy", !one.resize_policy.is_empty()),
            ("restartPolicy", one.restart_policy.is_some()),
            ("restartPolicyRules", !one.restart_policy_rules.is_empty()),
            ("livenessProbe", one.liveness_probe.is_some()),
            ("readinessProbe", one.readiness_probe.is_some()),
            ("startupProbe", one.startup_probe.is_some()),
            ("lifecycle", one.lifecycle.is_some()),
        ] {
            if is_set {
                causes.forbidden(format!("{field}.{name}"), CANNOT_BE_SET);
            }
        }
        for (at, mount) in one.volume_mounts.iter().enumerate() {
            for (name, value) in [("subPath", &mount.sub_path), ("subPathExpr", &mount.sub_path_expr)] {
                if !value.is_empty() {
                    causes.forbidden(format!("{field}.volumeMounts[{at}].{name}"), CANNOT_BE_SET);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::{
        Kind as _,
        k8s::core::v1::{ContainerPort, EphemeralContainer, EphemeralContainerCommon},
    };

    use super::*;

    fn debugger(name: &str, target: &str) -> EphemeralContainer {
        let common = EphemeralContainerCommon { name: name.into(), image: "busybox:1".into(), ..Default::default() };
        EphemeralContainer { ephemeral_container_common: Some(common), target_container_name: target.into() }
    }

    /// The pod after an update of the subresource, and the problems.
    fn updated(old: &Pod, containers: Vec<EphemeralContainer>) -> (Pod, String) {
        let mut new = old.clone();
        new.meta_mut().labels.insert("app".into(), "other".into());
        let spec = new.spec.as_mut().unwrap();
        (spec.ephemeral_containers, spec.hostname) = (containers, "other".into());
        EphemeralContainers.set_defaults(&mut new);
        EphemeralContainers.prepare_update(&mut new, old);
        let mut causes = Causes::default();
        EphemeralContainers.validate_update(&new, old, &mut causes);
        (new, causes.lines())
    }

    #[test]
    fn only_ephemeral_containers_are_added() {
        let old = crate::tests::pod("web");
        let name = model::pod::spec(&old).containers[0].name.clone();
        let (new, problems) = updated(&old, vec![debugger("debug", &name)]);
        assert_eq!(problems, "");
        assert_eq!(
            (model::pod::spec(&new).hostname.as_str(), new.meta().labels.get("app")),
            ("", old.meta().labels.get("app"))
        );
        let added = model::pod::ephemeral_container(&model::pod::spec(&new).ephemeral_containers[0]);
        assert_eq!([added.image_pull_policy, added.termination_message_policy], ["IfNotPresent", "File"]);
        let (_, problems) = updated(&new, vec![debugger("other", "")]);
        assert_eq!(
            problems.trim(),
            "spec.ephemeralContainers: Forbidden: existing ephemeral containers \"debug\" may not be removed"
        );
    }

    #[test]
    fn fields_for_applications_are_refused() {
        let old = crate::tests::pod("web");
        let mut server = debugger("debug", "nobody");
        server.ephemeral_container_common.as_mut().unwrap().ports =
            vec![ContainerPort { container_port: 80, protocol: "TCP".into(), ..Default::default() }];
        let (_, problems) = updated(&old, vec![server, debugger("debug", "")]);
        expect![[r#"
            spec.ephemeralContainers[0].targetContainerName: Not found: "nobody"
            spec.ephemeralContainers[0].ports: Forbidden: cannot be set for an Ephemeral Container
            spec.ephemeralContainers[1].name: Duplicate value: "debug"
        "#]]
        .assert_eq(&problems);
    }
}
