use expect_test::{Expect, expect};
use prost::Message;
use proto::{codec, k8s::core::v1::Pod};
use serde_json::{Value, json};

use super::Pods;
use crate::registry::{Causes, Strategy};

/// Validates a pod with this spec, and compares the problems, one per line. Adds a container if it has none.
fn check(spec: Value, expected: Expect) {
    let mut spec = spec;
    if spec.get("containers").is_none() {
        spec["containers"] = json!([{ "name": "c", "image": "i" }]);
    }
    let message = codec::schema().message("k8s.api.core.v1.Pod").unwrap();
    let decoded = codec::value_to_proto(message, &json!({ "metadata": { "name": "p" }, "spec": spec })).unwrap();
    assert_eq!(decoded.issues, []);
    let mut pod = Pod::decode(decoded.bytes.as_slice()).unwrap();
    let strategy = Pods { lost_node_seconds: 300 };
    strategy.set_defaults(&mut pod);
    let mut causes = Causes::default();
    strategy.validate(&pod, &mut causes);
    expected.assert_eq(&causes.lines());
}

fn container(more: Value) -> Value {
    let mut container = json!({ "name": "c", "image": "i" });
    container.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    json!({ "containers": [container] })
}

#[test]
fn affinity_terms_are_validated() {
    let nodes = |terms: Value| {
        json!({ "affinity": { "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": {
            "nodeSelectorTerms": terms
        } } } })
    };
    check(nodes(json!([{ "matchExpressions": [{ "key": "zone", "operator": "In", "values": ["a"] }] }])), expect![""]);
    check(
        nodes(json!([])),
        expect![[r#"
        spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms: Required value: must have at least one node selector term
    "#]],
    );
    let terms = json!([{
        "matchExpressions": [
            { "key": "zone", "operator": "Among", "values": ["a"] },
            { "key": "zone", "operator": "In" },
            { "key": "zone", "operator": "Exists", "values": ["a"] },
            { "key": "size", "operator": "Gt", "values": ["1", "2"] },
        ],
        "matchFields": [{ "key": "spec.taints", "operator": "In", "values": ["a"] }],
    }]);
    check(
        nodes(terms),
        expect![[r#"
        spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[0].operator: Invalid value: "Among": not a valid selector operator
        spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[1].values: Required value: must be specified when `operator` is 'In' or 'NotIn'
        spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[2].values: Forbidden: may not be specified when `operator` is 'Exists' or 'DoesNotExist'
        spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[3].values: Required value: must be specified single value when `operator` is 'Lt' or 'Gt'
        spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchFields[0].key: Unsupported value: "spec.taints": supported values: "metadata.name"
    "#]],
    );
    let pods = json!({ "affinity": {
        "podAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": [{ "weight": 101, "podAffinityTerm": {} }] },
        "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [
            { "topologyKey": "zone", "labelSelector": { "matchExpressions": [{ "key": "app", "operator": "Is" }] } },
        ] },
    } });
    check(
        pods,
        expect![[r#"
        spec.affinity.podAffinity.preferredDuringSchedulingIgnoredDuringExecution[0].weight: Invalid value: 101: must be in the range 1-100
        spec.affinity.podAffinity.preferredDuringSchedulingIgnoredDuringExecution[0].podAffinityTerm.topologyKey: Required value: can not be empty
        spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].labelSelector.matchExpressions[0].operator: Invalid value: "Is": not a valid selector operator
    "#]],
    );
}

#[test]
fn topology_spread_constraints_are_validated() {
    let constraint = json!({ "maxSkew": 0, "topologyKey": "", "whenUnsatisfiable": "Never" });
    check(
        json!({ "topologySpreadConstraints": [constraint] }),
        expect![[r#"
        spec.topologySpreadConstraints[0].maxSkew: Invalid value: 0: must be greater than zero
        spec.topologySpreadConstraints[0].topologyKey: Required value: can not be empty
        spec.topologySpreadConstraints[0].whenUnsatisfiable: Unsupported value: "Never": supported values: "DoNotSchedule", "ScheduleAnyway"
    "#]],
    );
    let constraint = json!({ "maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule" });
    check(
        json!({ "topologySpreadConstraints": [constraint, constraint] }),
        expect![[r#"
        spec.topologySpreadConstraints[1].{topologyKey, whenUnsatisfiable}: Duplicate value: "{zone, DoNotSchedule}"
    "#]],
    );
}

#[test]
fn variables_from_files_and_fields_are_validated() {
    let file = |volume: &str, path: &str, key: &str| json!({ "name": "A", "valueFrom": { "fileKeyRef": { "volumeName": volume, "path": path, "key": key } } });
    let field =
        json!({ "name": "A", "valueFrom": { "fieldRef": { "apiVersion": "v2", "fieldPath": "metadata.name" } } });
    let env = [file("empty", "a.env", "A"), file("host", "../a.env", "A"), file("other", "a.env", ""), field];
    let mut spec = container(json!({ "env": env }));
    spec["volumes"] = json!([{ "name": "empty", "emptyDir": {} }, { "name": "host", "hostPath": { "path": "/" } }]);
    check(
        spec,
        expect![[r#"
        spec.containers[0].env[2].valueFrom.fileKeyRef.key: Required value
        spec.containers[0].env[3].valueFrom.fieldRef.apiVersion: Unsupported value: "v2": supported values: "v1"
        spec.containers[0].env[1].valueFrom.fileKeyRef.path: Invalid value: "../a.env": must not contain '..'
        spec.containers[0].env[1].valueFrom.fileKeyRef.volumeName: Invalid value: "host": referenced volume must be of type emptyDir
        spec.containers[0].env[2].valueFrom.fileKeyRef.volumeName: Not found: "other"
    "#]],
    );
}

#[test]
fn gates_host_aliases_and_policies_are_validated() {
    let spec = json!({
        "schedulingGates": [{ "name": "a/b" }, { "name": "a/b" }],
        "readinessGates": [{ "conditionType": "www.example.com/ready" }],
        "hostAliases": [{ "ip": "here", "hostnames": ["db"] }],
        "os": { "name": "plan9" },
        "preemptionPolicy": "Always",
        "ephemeralContainers": [{ "name": "e", "image": "i" }],
        "securityContext": { "runAsUser": -1, "supplementalGroups": [7, -7] },
    });
    check(
        spec,
        expect![[r#"
        spec.schedulingGates[1]: Duplicate value: "a/b"
        spec.hostAliases[0].ip: Invalid value: "here": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)
        spec.os.name: Unsupported value: "plan9": supported values: "linux", "windows"
        spec.preemptionPolicy: Unsupported value: "Always": supported values: "PreemptLowerPriority", "Never"
        spec.securityContext.runAsUser: Invalid value: -1: must be between 0 and 2147483647, inclusive
        spec.securityContext.supplementalGroups[1]: Invalid value: -7: must be between 0 and 2147483647, inclusive
        spec.ephemeralContainers: Forbidden: cannot be set on create
    "#]],
    );
}

#[test]
fn volumes_have_one_source_and_valid_modes_and_paths() {
    let volumes = json!([
        { "name": "a", "configMap": { "name": "m", "defaultMode": 512, "items": [{ "key": "k", "path": "../k" }] } },
        { "name": "b", "hostPath": { "path": "/x", "type": "Folder" } },
        { "name": "c", "downwardAPI": { "items": [
            { "path": "labels", "fieldRef": { "fieldPath": "metadata.labels" } },
            { "path": "zone", "fieldRef": { "fieldPath": "metadata.labels['zone']" } },
            { "path": "ip", "fieldRef": { "fieldPath": "status.podIP" } },
            { "path": "cpu", "resourceFieldRef": { "resource": "limits.cpu" } },
            { "path": "none" },
        ] } },
        { "name": "d", "projected": { "sources": [{}, { "secret": {} }, { "serviceAccountToken": { "path": "t", "expirationSeconds": 9 } }] } },
        { "name": "e", "emptyDir": { "sizeLimit": "-1" } },
        { "name": "f", "persistentVolumeClaim": {} },
        { "name": "g", "projected": { "sources": [
            { "serviceAccountToken": { "path": "token", "expirationSeconds": 4_294_967_297_i64 } },
            { "configMap": { "name": "m", "items": [{ "key": "k", "path": "token" }] } },
        ] } },
    ]);
    check(
        json!({ "volumes": volumes }),
        expect![[r#"
        spec.volumes[0].configMap.defaultMode: Invalid value: 512: must be a number between 0 and 0777 (octal), both inclusive
        spec.volumes[0].configMap.items[0].path: Invalid value: "../k": must not contain '..'
        spec.volumes[1].hostPath.type: Unsupported value: "Folder": supported values: "", "BlockDevice", "CharDevice", "Directory", "DirectoryOrCreate", "File", "FileOrCreate", "Socket"
        spec.volumes[2].downwardAPI.items[2].fieldRef.fieldPath: Unsupported value: "status.podIP": supported values: "metadata.annotations", "metadata.labels", "metadata.name", "metadata.namespace", "metadata.uid"
        spec.volumes[2].downwardAPI.items[3].resourceFieldRef.containerName: Required value
        spec.volumes[2].downwardAPI.items[4]: Required value: one of fieldRef and resourceFieldRef is required
        spec.volumes[3].projected.sources[0]: Required value: must specify a source
        spec.volumes[3].projected.sources[1].secret.name: Required value
        spec.volumes[3].projected.sources[2].serviceAccountToken.expirationSeconds: Invalid value: 9: may not specify a duration less than 10 minutes
        spec.volumes[4].emptyDir.sizeLimit: Invalid value: "-1": SizeLimit field must be a valid resource quantity
        spec.volumes[5].persistentVolumeClaim.claimName: Required value
        spec.volumes[6].projected.sources[0].serviceAccountToken.expirationSeconds: Invalid value: 4294967297: may not specify a duration larger than 2^32 seconds
        spec.volumes[6].projected: Invalid value: "token": conflicting duplicate paths
    "#]],
    );
}

#[test]
fn environment_hooks_and_security_contexts_are_validated() {
    let variables = json!([
        { "name": "IP", "valueFrom": { "fieldRef": { "fieldPath": "status.podIP" } } },
        { "name": "APP", "valueFrom": { "fieldRef": { "fieldPath": "metadata.labels['app']" } } },
        { "name": "X", "valueFrom": { "fieldRef": { "fieldPath": "status.phase" } } },
        { "name": "Y", "valueFrom": { "resourceFieldRef": { "resource": "limits.gpu" } } },
    ]);
    check(
        container(json!({ "env": variables })),
        expect![[r#"
        spec.containers[0].env[2].valueFrom.fieldRef.fieldPath: Unsupported value: "status.phase": supported values: "metadata.name", "metadata.namespace", "metadata.uid", "spec.nodeName", "spec.serviceAccountName", "status.hostIP", "status.hostIPs", "status.podIP", "status.podIPs"
        spec.containers[0].env[3].valueFrom.resourceFieldRef.resource: Unsupported value: "limits.gpu": supported values: "limits.cpu", "limits.ephemeral-storage", "limits.memory", "requests.cpu", "requests.ephemeral-storage", "requests.memory"
    "#]],
    );
    check(
        container(json!({ "lifecycle": { "postStart": {}, "preStop": { "sleep": { "seconds": 1 } } } })),
        expect![[r#"
        spec.containers[0].lifecycle.postStart: Required value: must specify a handler type
    "#]],
    );
    let context = json!({ "privileged": true, "allowPrivilegeEscalation": false, "runAsUser": -1 });
    check(
        container(json!({ "securityContext": context })),
        expect![[r#"
        spec.containers[0].securityContext.runAsUser: Invalid value: -1: must be between 0 and 2147483647, inclusive
        spec.containers[0].securityContext: Invalid value: "": cannot set `allowPrivilegeEscalation` to false and `privileged` to true
    "#]],
    );
}

#[test]
fn profiles_and_host_names_are_validated() {
    let context = json!({ "procMount": "Unmasked", "appArmorProfile": { "type": "Localhost" },
        "seccompProfile": { "type": "Localhost", "localhostProfile": "../web.json" } });
    let mut spec = container(json!({ "securityContext": context }));
    spec["securityContext"] = json!({ "supplementalGroupsPolicy": "None",
        "seccompProfile": { "type": "RuntimeDefault", "localhostProfile": "web.json" } });
    spec["hostnameOverride"] = json!("Web");
    spec["setHostnameAsFQDN"] = json!(true);
    check(
        spec,
        expect![[r#"
        spec.securityContext.seccompProfile.localhostProfile: Invalid value: "web.json": can only be set when seccomp type is Localhost
        spec.securityContext.supplementalGroupsPolicy: Unsupported value: "None": supported values: "Merge", "Strict"
        spec.containers[0].securityContext.procMount: Invalid value: "Unmasked": `hostUsers` must be false to use `Unmasked`
        spec.containers[0].securityContext.seccompProfile.localhostProfile: Invalid value: "../web.json": must not contain '..'
        spec.containers[0].securityContext.appArmorProfile.localhostProfile: Required value: must be set when AppArmor type is Localhost
        spec.hostnameOverride: Forbidden: may not be specified when setHostnameAsFQDN is true
        spec.hostnameOverride: Invalid value: "Web": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')
    "#]],
    );
    let mut remapped = container(json!({ "securityContext": { "procMount": "Unmasked" } }));
    remapped["hostUsers"] = json!(false);
    check(remapped.clone(), expect![""]);
    remapped["hostPID"] = json!(true);
    check(
        remapped,
        expect![[r#"
        spec.HostPID: Forbidden: when `hostUsers` is false
    "#]],
    );
}

/// The pod of this spec and these labels as it is stored.
fn created(labels: Value, spec: Value) -> Pod {
    let message = codec::schema().message("k8s.api.core.v1.Pod").unwrap();
    let pod = json!({ "metadata": { "name": "p", "labels": labels }, "spec": spec });
    let mut pod = Pod::decode(codec::value_to_proto(message, &pod).unwrap().bytes.as_slice()).unwrap();
    let strategy = Pods { lost_node_seconds: 300 };
    strategy.set_defaults(&mut pod);
    strategy.prepare_create(&mut pod, Default::default());
    pod
}

#[test]
fn the_values_of_label_keys_are_added_to_the_selectors_of_a_new_pod() {
    let term = json!({ "topologyKey": "zone", "labelSelector": { "matchLabels": { "app": "web" } },
        "matchLabelKeys": ["hash", "absent"], "mismatchLabelKeys": ["tenant"] });
    let spread = json!({ "maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {}, "matchLabelKeys": ["hash"] });
    let spec = json!({ "containers": [{ "name": "c", "image": "i" }], "topologySpreadConstraints": [spread],
        "affinity": { "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [term] } } });
    let pod = created(json!({ "hash": "1", "tenant": "a" }), spec);
    let shown = |selector: &proto::k8s::meta::v1::LabelSelector| {
        let shown =
            selector.match_expressions.iter().map(|it| format!("{} {} {}", it.key, it.operator, it.values.join(",")));
        shown.collect::<Vec<_>>()
    };
    let spec = pod.spec.clone().unwrap();
    let apart = spec.affinity.unwrap().pod_anti_affinity.unwrap();
    let term = &apart.required_during_scheduling_ignored_during_execution[0];
    assert_eq!(shown(term.label_selector.as_ref().unwrap()), ["hash In 1", "tenant NotIn a"]);
    assert_eq!(shown(spec.topology_spread_constraints[0].label_selector.as_ref().unwrap()), ["hash In 1"]);
    let mut causes = Causes::default();
    Pods { lost_node_seconds: 300 }.validate(&pod, &mut causes);
    assert_eq!(causes.lines(), "");
}

#[test]
fn label_keys_need_a_selector_that_does_not_name_them() {
    let spread = |more: Value| {
        let mut constraint = json!({ "maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "ScheduleAnyway" });
        constraint.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        json!({ "topologySpreadConstraints": [constraint] })
    };
    check(
        spread(json!({ "matchLabelKeys": ["hash"], "minDomains": 2 })),
        expect![[r#"
            spec.topologySpreadConstraints[0].minDomains: Invalid value: 2: can only use minDomains if whenUnsatisfiable=DoNotSchedule, not ScheduleAnyway
            spec.topologySpreadConstraints[0].matchLabelKeys: Forbidden: must not be specified when labelSelector is not set
        "#]],
    );
    let expression = json!({ "key": "hash", "operator": "In", "values": ["1"] });
    check(
        spread(json!({ "matchLabelKeys": ["hash"],
            "labelSelector": { "matchLabels": { "hash": "1" }, "matchExpressions": [expression] } })),
        expect![[r#"
            spec.topologySpreadConstraints[0][0]: Invalid value: "hash": exists in both matchLabelKeys and labelSelector
        "#]],
    );
}

/// Compares the problems of an update.
fn check_update(new: &Pod, old: &Pod, expected: Expect) {
    let mut causes = Causes::default();
    Pods { lost_node_seconds: 300 }.validate_update(new, old, &mut causes);
    expected.assert_eq(&causes.lines());
}

#[test]
fn a_gated_pod_may_select_fewer_nodes_but_not_others() {
    let pod = |gates: Value, selector: Value, values: &[&str]| {
        let requirement = |value: &&str| json!({ "key": value, "operator": "Exists" });
        let terms = json!([{ "matchExpressions": values.iter().map(requirement).collect::<Vec<_>>() }]);
        created(
            json!({}),
            json!({ "containers": [{ "name": "c", "image": "i" }], "schedulingGates": gates, "nodeSelector": selector,
            "affinity": { "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": {
                "nodeSelectorTerms": terms } } } }),
        )
    };
    let gates = || json!([{ "name": "wait" }]);
    let old = pod(gates(), json!({ "disk": "ssd" }), &["a"]);
    check_update(&pod(gates(), json!({ "disk": "ssd", "zone": "a" }), &["a", "b"]), &old, expect![""]);
    check_update(
        &pod(gates(), json!({ "disk": "hdd" }), &["b"]),
        &old,
        expect![[r#"
            spec.nodeSelector: Invalid value: {"disk":"hdd"}: only additions to spec.nodeSelector are allowed (no mutations or deletions)
            spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0]: Invalid value: {"matchExpressions":[{"key":"b","operator":"Exists"}]}: only additions are allowed (no mutations or deletions)
        "#]],
    );
    let free = pod(json!([]), json!({ "disk": "ssd" }), &["a"]);
    let mut causes = Causes::default();
    let moved = pod(json!([]), json!({ "disk": "ssd", "zone": "a" }), &["a"]);
    Pods { lost_node_seconds: 300 }.validate_update(&moved, &free, &mut causes);
    assert!(causes.lines().starts_with("spec: Forbidden: pod updates may not change fields"));
}

/// It lacks a default that came later, and its affinity was not checked.
#[test]
fn a_pod_of_an_earlier_version_can_be_changed() {
    let pod = |gates: Value| {
        let claim = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } });
        let preferred = json!([{ "weight": 101, "podAffinityTerm": { "topologyKey": "zone" } }]);
        let spec = json!({
            "containers": [{ "name": "c", "image": "i" }],
            "schedulingGates": gates,
            "affinity": { "podAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": preferred } },
            "volumes": [{ "name": "v", "ephemeral": { "volumeClaimTemplate": { "spec": claim } } }],
        });
        created(json!({}), spec)
    };
    let mut old = pod(json!([{ "name": "wait" }]));
    let source = old.spec.as_mut().unwrap().volumes[0].volume_source.as_mut().unwrap();
    let template = source.ephemeral.as_mut().unwrap().volume_claim_template.as_mut().unwrap();
    assert!(template.spec.as_mut().unwrap().volume_mode.take().is_some());

    let mut new = pod(json!([]));
    check_update(&new, &old, expect![""]);
    new.spec.as_mut().unwrap().containers[0].image.clear();
    check_update(
        &new,
        &old,
        expect![[r#"
            spec.containers[0].image: Required value
        "#]],
    );
}

#[test]
fn names_of_sysctls_are_validated() {
    let sysctls = |names: &[&str]| {
        let sysctls: Vec<Value> = names.iter().map(|name| json!({ "name": name, "value": "1" })).collect();
        json!({ "securityContext": { "sysctls": sysctls } })
    };
    check(sysctls(&["kernel.shmmax", "net/ipv4/ip_forward", "safe-and-unsafe"]), expect![""]);
    let mut on_host = sysctls(&["foo-", "bar..", "", "kernel.sem", "kernel.sem", "net.core.somaxconn"]);
    on_host["hostNetwork"] = json!(true);
    check(
        on_host,
        expect![[r#"
            spec.securityContext.sysctls[0].name: Invalid value: "foo-": must have at most 253 characters: parts of lower case letters, digits, '-' and '_', each beginning and ending with a letter or digit, with '.' or '/' between them
            spec.securityContext.sysctls[1].name: Invalid value: "bar..": must have at most 253 characters: parts of lower case letters, digits, '-' and '_', each beginning and ending with a letter or digit, with '.' or '/' between them
            spec.securityContext.sysctls[2].name: Required value
            spec.securityContext.sysctls[4].name: Duplicate value: "kernel.sem"
            spec.securityContext.sysctls[5].name: Invalid value: "net.core.somaxconn": may not be specified when 'hostNetwork' is true
        "#]],
    );
}
