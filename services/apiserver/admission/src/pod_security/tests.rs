//! What passes and fails, as in Kubernetes' own examples.

use apiserver_request::testing::{from_yaml, named};
use expect_test::{Expect, expect};
use proto::k8s::meta::v1::OwnerReference;

use super::{checks::violations, policy::Version, *};

/// `STANDARD | FIELDS OF THE SPEC | FIELDS OF A CONTAINER`: what the pod breaks. Its other fields keep the level restricted.
fn check(cases: &str, expected: Expect) {
    let mut shown = String::new();
    for case in cases.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let mut parts = case.split('|');
        let mut part = || parts.next().unwrap_or_default().trim();
        let (name, spec, container) = (part(), part(), part());
        let annotations = part();
        let [spec, container] =
            [spec, container].map(|fields| if fields.is_empty() { "".into() } else { format!(", {fields}") });
        let pod: Pod = from_yaml(&format!(
            "{{apiVersion: v1, kind: Pod, metadata: {{annotations: {{{annotations}}}}}, spec: {{containers: [{{name: \
             a{container}}}]{spec}}}}}"
        ));
        let found = violations(standard(name), &pod.meta().annotations, objects::pod::spec(&pod));
        shown += &format!("{name}: {}\n", if found.is_empty() { "allowed".to_owned() } else { details(&found) });
    }
    expected.assert_eq(&shown);
}

fn standard(name: &str) -> Standard {
    let (level, version) = name.split_once(':').unwrap();
    let labels = [("enforce", level), ("enforce-version", version)];
    let labels = labels.map(|(mode, value)| (format!("{POD_SECURITY_PREFIX}{mode}"), value.to_owned())).into();
    let (policy, causes) = Policy::of(&labels);
    assert_eq!(causes, Causes::default(), "{name}");
    policy.enforce
}

#[test]
fn baseline_forbids_known_ways_to_the_node() {
    check(
        "
        baseline:latest |  |
        privileged:latest | hostNetwork: true | securityContext: {privileged: true}
        baseline:latest | hostNetwork: true, hostPID: true, hostIPC: true |
        baseline:latest | | securityContext: {privileged: true}
        baseline:latest | | securityContext: {capabilities: {add: [CHOWN, SYS_ADMIN, NET_RAW]}}
        baseline:latest | volumes: [{name: v, hostPath: {path: /}}, {name: w, emptyDir: {}}] |
        baseline:latest | | ports: [{containerPort: 80, hostPort: 80}, {containerPort: 443, hostPort: 443}]
        baseline:v1.33 | | livenessProbe: {httpGet: {port: 80, host: example.com}}
        baseline:v1.34 | | livenessProbe: {httpGet: {port: 80, host: example.com}}
        baseline:v1.34 | | lifecycle: {preStop: {tcpSocket: {port: 80, host: 10.0.0.1}}}
        baseline:latest | | securityContext: {procMount: Unmasked}
        baseline:v1.34 | hostUsers: false | securityContext: {procMount: Unmasked}
        baseline:v1.35 | hostUsers: false | securityContext: {procMount: Unmasked}
        baseline:latest | securityContext: {seLinuxOptions: {type: foo, user: u, role: r}} | securityContext: {seLinuxOptions: {type: bar}}
        baseline:v1.30 | securityContext: {seLinuxOptions: {type: container_engine_t}} |
        baseline:v1.31 | securityContext: {seLinuxOptions: {type: container_engine_t}} |
        baseline:latest | securityContext: {seccompProfile: {type: Unconfined}} | securityContext: {seccompProfile: {type: Unconfined}}
        baseline:v1.18 | securityContext: {seccompProfile: {type: Unconfined}} |
        baseline:v1.18 | | | seccomp.security.alpha.kubernetes.io/pod: unconfined
        baseline:v1.19 | | | seccomp.security.alpha.kubernetes.io/pod: unconfined
        baseline:latest | securityContext: {sysctls: [{name: kernel.msgmax, value: '1'}, {name: net.ipv4.tcp_syncookies, value: '1'}]} |
        baseline:v1.28 | securityContext: {sysctls: [{name: net.ipv4.tcp_fin_timeout, value: '1'}]} |
        baseline:v1.29 | securityContext: {sysctls: [{name: net.ipv4.tcp_fin_timeout, value: '1'}]} |
        baseline:latest | securityContext: {windowsOptions: {hostProcess: true}} | securityContext: {windowsOptions: {hostProcess: true}}
        baseline:latest | securityContext: {appArmorProfile: {type: Unconfined}} |
        baseline:latest | | | container.apparmor.security.beta.kubernetes.io/a: unconfined
        baseline:latest | | | container.apparmor.security.beta.kubernetes.io/a: localhost/mine
        ",
        expect![[r#"
            baseline:latest: allowed
            privileged:latest: allowed
            baseline:latest: host namespaces (hostNetwork=true, hostPID=true, hostIPC=true)
            baseline:latest: privileged (container "a" must not set securityContext.privileged=true)
            baseline:latest: non-default capabilities (container "a" must not include "NET_RAW", "SYS_ADMIN" in securityContext.capabilities.add)
            baseline:latest: hostPath volumes (volume "v")
            baseline:latest: hostPort (container "a" uses hostPorts 443, 80)
            baseline:v1.33: allowed
            baseline:v1.34: probe or lifecycle host (container "a" uses probe or lifecycle host "example.com")
            baseline:v1.34: probe or lifecycle host (container "a" uses probe or lifecycle host "10.0.0.1")
            baseline:latest: procMount (container "a" must not set securityContext.procMount to "Unmasked")
            baseline:v1.34: procMount (container "a" must not set securityContext.procMount to "Unmasked")
            baseline:v1.35: allowed
            baseline:latest: seLinuxOptions (pod and container "a" set forbidden securityContext.seLinuxOptions: types "bar", "foo"; user may not be set; role may not be set)
            baseline:v1.30: seLinuxOptions (pod set forbidden securityContext.seLinuxOptions: type "container_engine_t")
            baseline:v1.31: allowed
            baseline:latest: seccompProfile (pod and container "a" must not set securityContext.seccompProfile.type to "Unconfined")
            baseline:v1.18: allowed
            baseline:v1.18: seccompProfile (forbidden annotation seccomp.security.alpha.kubernetes.io/pod="unconfined")
            baseline:v1.19: allowed
            baseline:latest: forbidden sysctls (kernel.msgmax)
            baseline:v1.28: forbidden sysctls (net.ipv4.tcp_fin_timeout)
            baseline:v1.29: allowed
            baseline:latest: hostProcess (pod and container "a" must not set securityContext.windowsOptions.hostProcess=true)
            baseline:latest: forbidden AppArmor profile (pod must not set AppArmor profile type to "Unconfined")
            baseline:latest: forbidden AppArmor profile (annotation must not set AppArmor profile type to "container.apparmor.security.beta.kubernetes.io/a="unconfined"")
            baseline:latest: allowed
        "#]],
    );
}

#[test]
fn restricted_wants_pods_to_give_up_rights() {
    let kept = "securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}";
    let own = "allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}";
    check(
        &format!(
            "
            restricted:latest | {kept} | securityContext: {{{own}}}
            restricted:latest |  |
            restricted:v1.0 |  |
            restricted:v1.8 | {kept} |
            restricted:v1.22 | {kept} | securityContext: {{allowPrivilegeEscalation: false}}
            restricted:latest | {kept} | securityContext: {{allowPrivilegeEscalation: false, capabilities: {{drop: [ALL], add: [CHOWN, NET_BIND_SERVICE]}}}}
            restricted:latest | os: {{name: windows}}, securityContext: {{runAsNonRoot: true}} |
            restricted:v1.24 | os: {{name: windows}}, securityContext: {{runAsNonRoot: true}} |
            restricted:latest | {kept}, volumes: [{{name: v, hostPath: {{path: /}}}}, {{name: w, nfs: {{server: s, path: /}}}}, {{name: x, secret: {{}}}}] | securityContext: {{{own}}}
            restricted:latest | {kept} | securityContext: {{{own}, runAsNonRoot: false, runAsUser: 0}}
            restricted:latest | {kept}, hostUsers: false | securityContext: {{{own}, runAsNonRoot: false, runAsUser: 0}}
            restricted:latest | {kept}, hostUsers: false | securityContext: {{{own}, procMount: Unmasked}}
            restricted:latest | securityContext: {{runAsNonRoot: false}} | securityContext: {{{own}, seccompProfile: {{type: Localhost}}}}
            restricted:latest | {kept} | securityContext: {{{own}, seccompProfile: {{type: Unconfined}}}}
            "
        ),
        expect![[r#"
            restricted:latest: allowed
            restricted:latest: allowPrivilegeEscalation != false (container "a" must set securityContext.allowPrivilegeEscalation=false), unrestricted capabilities (container "a" must set securityContext.capabilities.drop=["ALL"]), runAsNonRoot != true (pod or container "a" must set securityContext.runAsNonRoot=true), seccompProfile (pod or container "a" must set securityContext.seccompProfile.type to "RuntimeDefault" or "Localhost")
            restricted:v1.0: runAsNonRoot != true (pod or container "a" must set securityContext.runAsNonRoot=true)
            restricted:v1.8: allowPrivilegeEscalation != false (container "a" must set securityContext.allowPrivilegeEscalation=false)
            restricted:v1.22: unrestricted capabilities (container "a" must set securityContext.capabilities.drop=["ALL"])
            restricted:latest: unrestricted capabilities (container "a" must not include "CHOWN" in securityContext.capabilities.add)
            restricted:latest: allowed
            restricted:v1.24: allowPrivilegeEscalation != false (container "a" must set securityContext.allowPrivilegeEscalation=false), unrestricted capabilities (container "a" must set securityContext.capabilities.drop=["ALL"]), seccompProfile (pod or container "a" must set securityContext.seccompProfile.type to "RuntimeDefault" or "Localhost")
            restricted:latest: restricted volume types (volumes "v", "w" use restricted volume types "hostPath", "nfs")
            restricted:latest: runAsNonRoot != true (container "a" must not set securityContext.runAsNonRoot=false), runAsUser=0 (container "a" must not set runAsUser=0)
            restricted:latest: allowed
            restricted:latest: procMount (container "a" must not set securityContext.procMount to "Unmasked")
            restricted:latest: runAsNonRoot != true (pod must not set securityContext.runAsNonRoot=false)
            restricted:latest: seccompProfile (container "a" must not set securityContext.seccompProfile.type to "Unconfined")
        "#]],
    );
}

#[test]
fn a_policy_refuses_warns_and_annotates() {
    let pod = from_yaml("{apiVersion: v1, kind: Pod, spec: {hostPID: true, containers: [{name: a}]}}");
    let (baseline, privileged) = (standard("baseline:v1.30"), Standard::default());
    let noted = |policy: Policy| {
        let notes = Notes::default();
        let result = check_pod(&policy, &pod, &notes);
        let (warnings, annotations) = (notes.take_warnings(), notes.take_annotations());
        let annotations = annotations.iter().map(|it| format!("{} = {}\n", it.key, it.value));
        let warnings = warnings.iter().map(|warning| format!("{warning}\n"));
        format!("{result:?}\n{}", warnings.chain(annotations).collect::<String>())
    };
    expect![[r#"
        Err("violates PodSecurity \"baseline:v1.30\": host namespaces (hostPID=true)")
        pod-security.kubernetes.io/enforce-policy = baseline:v1.30
    "#]]
    .assert_eq(&noted(Policy { enforce: baseline, audit: privileged, warn: baseline }));
    expect![[r#"
        Ok(())
        would violate PodSecurity "baseline:v1.30": host namespaces (hostPID=true)
        pod-security.kubernetes.io/enforce-policy = privileged:latest
        pod-security.kubernetes.io/audit-violations = would violate PodSecurity "baseline:v1.30": host namespaces (hostPID=true)
    "#]].assert_eq(&noted(Policy { enforce: privileged, audit: baseline, warn: baseline }));
}

#[test]
fn a_stricter_label_warns_of_running_pods() {
    let pod = |name: &str, owner: &str, spec: &str| {
        let mut pod: Pod =
            from_yaml(&format!("{{apiVersion: v1, kind: Pod, spec: {{{spec}containers: [{{name: a}}]}}}}"));
        if !owner.is_empty() {
            let owner = OwnerReference { uid: owner.into(), controller: Some(true), ..Default::default() };
            pod.meta_mut().owner_references.push(owner);
        }
        named("shop", name, pod)
    };
    let pods = [
        pod("web-2", "rs", "hostNetwork: true, "),
        pod("web-1", "rs", "hostNetwork: true, "),
        pod("good", "", ""),
        pod("tool", "", "hostPID: true, "),
    ];
    expect![[r#"
        [
            "existing pods in namespace \"shop\" violate the new PodSecurity enforce level \"baseline:latest\"",
            "tool (and 2 other pods): host namespaces",
        ]"#]]
    .assert_eq(&format!("{:#?}", warnings_of_pods("shop", standard("baseline:latest"), &pods, 4)));
    assert_eq!(
        prioritized(&pods).iter().map(|pod| pod.meta().name.as_str()).collect::<Vec<_>>().join(" "),
        "web-2 good tool web-1"
    );
}

#[test]
fn only_stricter_labels_are_held_against_running_pods() {
    let namespace = |labels: &str| -> Namespace {
        let labels = labels.split_whitespace().filter_map(|pair| pair.split_once('='));
        let mut namespace = Namespace::default();
        namespace.meta_mut().labels =
            labels.map(|(mode, value)| (format!("{POD_SECURITY_PREFIX}{mode}"), value.into())).collect();
        namespace
    };
    let stricter = |new: &str, old: &str| match stricter_standard(&namespace(new), Some(&namespace(old))) {
        Ok(standard) => standard.map(|standard| standard.to_string()).unwrap_or_default(),
        Err(causes) => format!("{} mistakes", causes.into_causes().len()),
    };
    assert_eq!(stricter("enforce=restricted", "enforce=baseline"), "restricted:latest");
    assert_eq!(stricter("enforce=baseline", "enforce=restricted"), "");
    assert_eq!(stricter("enforce=baseline enforce-version=v1.9", "enforce=restricted"), "baseline:v1.9");
    assert_eq!(stricter("enforce=privileged", "enforce=restricted"), "");
    assert_eq!(stricter("enforce=wrong", ""), "1 mistakes");
    assert_eq!(stricter("enforce=wrong x=y", "enforce=wrong"), "");
    assert!(stricter_standard(&namespace("enforce=wrong"), None).is_err());
    assert_eq!(stricter_standard(&namespace("enforce=restricted"), None).unwrap(), None);
}

#[test]
fn only_new_images_and_containers_of_a_pod_are_checked_again() {
    let pod = |spec: &str| -> Pod { from_yaml(&format!("{{apiVersion: v1, kind: Pod, spec: {{{spec}}}}}")) };
    let old = pod("containers: [{name: a, image: x:1}]");
    assert!(!is_significant(&pod("containers: [{name: a, image: x:1}], activeDeadlineSeconds: 5"), &old));
    assert!(is_significant(&pod("containers: [{name: a, image: x:2}]"), &old));
    assert!(is_significant(&pod("containers: [{name: a, image: x:1}], ephemeralContainers: [{name: b}]"), &old));
    assert_eq!(Version::default(), Version::Latest);
}
