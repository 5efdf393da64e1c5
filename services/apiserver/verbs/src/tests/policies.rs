//! Admission policies, from their objects to what they refuse and change.

use expect_test::expect;
use proto::{
    Kind,
    k8s::{
        admissionregistration::v1::{
            MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding, ValidatingAdmissionPolicy,
            ValidatingAdmissionPolicyBinding,
        },
        authentication::v1::SelfSubjectReview,
        authorization::v1::SubjectAccessReview,
        core::v1::ConfigMap,
    },
};

use super::*;

fn config_map(name: &str, data: &[(&str, &str)]) -> ConfigMap {
    let data = data.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    named("default", name, ConfigMap { data, ..ConfigMap::default() })
}

const LIMIT: &str = r#"
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: limit}
spec:
  paramKind: {apiVersion: v1, kind: ConfigMap}
  matchConstraints:
    resourceRules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [configmaps]}]
  matchConditions: [{name: named, expression: "object.metadata.name != 'exempt'"}]
  variables:
  - {name: entries, expression: 'has(object.data) ? size(object.data) : 0'}
  - {name: most, expression: 'int(params.data.most)'}
  validations:
  - expression: variables.entries <= variables.most
    messageExpression: "'at most ' + string(variables.most) + ' entries in ' + namespaceObject.metadata.name"
  - expression: authorizer.group('').resource('secrets').namespace('default').check('list').allowed()
    reason: Forbidden
  auditAnnotations: [{key: entries, valueExpression: 'string(variables.entries)'}]
"#;

fn binding(name: &str, actions: &str, not_found: &str) -> ValidatingAdmissionPolicyBinding {
    from_yaml(&format!(
        "{{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {{name: {name}}}, \
         spec: {{policyName: limit, validationActions: [{actions}], paramRef: {{name: limits, namespace: default, \
         parameterNotFoundAction: {not_found}}}}}}}"
    ))
}

#[tokio::test]
async fn validating_policies_refuse_warn_and_annotate() {
    let cluster = cluster().await;
    cluster.create::<ValidatingAdmissionPolicy>(&from_yaml(LIMIT)).await.unwrap();
    // A policy without bindings does nothing.
    cluster.create(&config_map("before", &[("a", "1"), ("b", "2")])).await.unwrap();

    cluster.create(&binding("deny", "Deny", "Deny")).await.unwrap();
    let error = cluster.create(&config_map("limits", &[("most", "1")])).await.unwrap_err();
    let expected = "configmaps \"limits\" is forbidden: ValidatingAdmissionPolicy 'limit' with binding 'deny' denied request: \
                    failed to configure binding: no params found for policy binding with `Deny` parameterNotFoundAction";
    assert_eq!((error.code(), error.message()), (422, expected));

    cluster.delete::<ValidatingAdmissionPolicyBinding>("", "deny", DeleteOptions::default()).await.unwrap();
    cluster.create(&config_map("limits", &[("most", "1")])).await.unwrap();
    cluster.create(&binding("deny", "Deny", "Deny")).await.unwrap();
    let large = [("a", "1"), ("b", "2")];
    cluster.create(&config_map("exempt", &large)).await.unwrap();
    let error = cluster.create(&config_map("large", &large)).await.unwrap_err();
    let expected = "configmaps \"large\" is forbidden: ValidatingAdmissionPolicy 'limit' with binding 'deny' denied request: \
                    at most 1 entries in default";
    assert_eq!((error.code(), error.message()), (422, expected));
    let request = cluster.request();
    let created = cluster.create_in(&request, &config_map("small", &[("a", "1")])).await;
    let annotations = request.notes.take_annotations();
    created.unwrap();
    let annotations: Vec<_> = annotations.iter().map(|it| (it.key.as_str(), it.value.as_str())).collect();
    assert_eq!(annotations, [("limit/entries", "1")]);

    // The parameters change without the policy.
    cluster.update(&config_map("limits", &[("most", "2")])).await.unwrap();
    cluster.create(&config_map("large", &large)).await.unwrap();

    cluster.delete::<ValidatingAdmissionPolicyBinding>("", "deny", DeleteOptions::default()).await.unwrap();
    cluster.create(&binding("tell", "Warn, Audit", "Allow")).await.unwrap();
    let huge = [("a", "1"), ("b", "2"), ("c", "3")];
    let request = cluster.request();
    let created = cluster.create_in(&request, &config_map("huge", &huge)).await;
    let annotations = request.notes.take_annotations();
    created.unwrap();
    let expected =
        "Validation failed for ValidatingAdmissionPolicy 'limit' with binding 'tell': at most 2 entries in default";
    assert_eq!(request.notes.take_warnings(), [expected]);
    assert!(annotations.iter().any(|it| it.key == "validation.policy.admission.k8s.io/validation_failure"));
}

#[tokio::test]
async fn policies_ask_what_the_user_may_do() {
    let cluster = cluster().await;
    cluster.create(&config_map("limits", &[("most", "9")])).await.unwrap();
    cluster.create::<ValidatingAdmissionPolicy>(&from_yaml(LIMIT)).await.unwrap();
    cluster.create(&binding("deny", "Deny", "Deny")).await.unwrap();
    let role: proto::k8s::rbac::v1::ClusterRole = from_yaml(
        "{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: maps}, rules: [{apiGroups: [''], \
         resources: [configmaps], verbs: [create]}]}",
    );
    cluster.create(&role).await.unwrap();
    let bound: proto::k8s::rbac::v1::ClusterRoleBinding = from_yaml(
        "{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: jane}, roleRef: {apiGroup: \
         rbac.authorization.k8s.io, kind: ClusterRole, name: maps}, subjects: [{apiGroup: rbac.authorization.k8s.io, kind: \
         User, name: jane}]}",
    );
    cluster.create(&bound).await.unwrap();
    let jane = RequestContext { user: "jane".into(), ..RequestContext::default() };
    let target = cluster.target::<ConfigMap>("default", "");
    let map = raw(&config_map("one", &[]));
    let error =
        cluster.api().create(&RequestState::of(&jane), target, map, &WriteOptions::default()).await.unwrap_err();
    let expected = "configmaps \"one\" is forbidden: ValidatingAdmissionPolicy 'limit' with binding 'deny' denied request: \
                    failed expression: authorizer.group('').resource('secrets').namespace('default').check('list').allowed()";
    assert_eq!((error.code(), error.message()), (403, expected));
}

#[tokio::test]
async fn mutating_policies_change_what_is_written() {
    let cluster = cluster().await;
    let policy: MutatingAdmissionPolicy = from_yaml(
        r#"
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: sidecar}
spec:
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  matchConstraints:
    resourceRules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
  matchConditions: [{name: once, expression: "!object.spec.containers.exists(c, c.name == 'proxy')"}]
  mutations:
  - patchType: ApplyConfiguration
    applyConfiguration:
      expression: >
        Object{spec: Object.spec{containers: [Object.spec.containers{name: "proxy", image: "proxy:1"}]}}
  - patchType: JSONPatch
    jsonPatch:
      expression: >
        [JSONPatch{op: "add", path: "/metadata/labels", value: {"containers": string(size(object.spec.containers))}}]
"#,
    );
    cluster.create(&policy).await.unwrap();
    let binding: MutatingAdmissionPolicyBinding = from_yaml(
        "{apiVersion: admissionregistration.k8s.io/v1, kind: MutatingAdmissionPolicyBinding, metadata: {name: sidecar}, \
         spec: {policyName: sidecar}}",
    );
    cluster.create(&binding).await.unwrap();
    let created = cluster.create(&pod("web")).await.unwrap();
    let containers = created.spec.as_ref().unwrap().containers.iter().map(|it| format!("{}={}", it.name, it.image));
    assert_eq!(containers.collect::<Vec<_>>(), ["c=nginx:1", "proxy=proxy:1"]);
    assert_eq!(created.meta().labels["containers"], "2");
}

#[tokio::test]
async fn mistakes_are_found_when_a_policy_is_written() {
    let cluster = cluster().await;
    let policy = LIMIT.replace("variables.entries <= variables.most", "variables.entry <= variable.most");
    let error = cluster.create::<ValidatingAdmissionPolicy>(&from_yaml(&policy)).await.unwrap_err();
    expect![[r#"
        ValidatingAdmissionPolicy.admissionregistration.k8s.io "limit" is invalid: spec.validations[0].expression: Invalid value: "variables.entry <= variable.most": compilation failed: ERROR: <input>:1:10: undefined field 'entry'
         | variables.entry <= variable.most
         | .........^
        ERROR: <input>:1:20: undeclared reference to 'variable' (in container '')
         | variables.entry <= variable.most
         | ...................^"#]]
    .assert_eq(error.message());
}

/// Kubelets and other servers ask with reviews who a user is, and what they may do.
#[tokio::test]
async fn no_policy_applies_to_reviews_of_access() {
    let cluster = cluster().await;
    let policy: ValidatingAdmissionPolicy = from_yaml(
        "{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {name: limit}, spec: \
         {matchConstraints: {resourceRules: [{apiGroups: ['*'], apiVersions: ['*'], operations: ['*'], resources: ['*/*']}]}, \
         validations: [{expression: 'false'}]}}",
    );
    cluster.create(&policy).await.unwrap();
    let binding: ValidatingAdmissionPolicyBinding = from_yaml(
        "{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: all}, spec: \
         {policyName: limit, validationActions: [Deny]}}",
    );
    cluster.create(&binding).await.unwrap();
    assert_eq!(cluster.create(&config_map("one", &[])).await.unwrap_err().code(), 422);
    cluster.create(&SelfSubjectReview::default()).await.unwrap();
    let review: SubjectAccessReview = from_yaml(
        "{apiVersion: authorization.k8s.io/v1, kind: SubjectAccessReview, metadata: {}, spec: {user: jane, \
         nonResourceAttributes: {path: /healthz, verb: get}}}",
    );
    cluster.create(&review).await.unwrap();
}

/// A store answers with pages: what is on a later one applies, too.
#[tokio::test]
async fn parameters_are_found_among_any_number_of_objects() {
    let cluster = cluster().await;
    for number in 0..1001 {
        cluster.create(&config_map(&format!("a-{number}"), &[])).await.unwrap();
    }
    let mut limits = config_map("limits", &[("most", "1")]);
    limits.metadata.get_or_insert_default().labels.insert("for".to_owned(), "policies".to_owned());
    cluster.create(&limits).await.unwrap();
    cluster.create::<ValidatingAdmissionPolicy>(&from_yaml(LIMIT)).await.unwrap();
    let binding = |selector: &str| -> ValidatingAdmissionPolicyBinding {
        from_yaml(&format!(
            "{{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {{name: deny}}, \
             spec: {{policyName: limit, validationActions: [Deny], paramRef: {{selector: {selector}, namespace: default, \
             parameterNotFoundAction: Allow}}}}}}"
        ))
    };
    cluster.create(&binding("{matchLabels: {for: policies}}")).await.unwrap();
    let large = config_map("large", &[("a", "1"), ("b", "2")]);
    let error = cluster.create(&large).await.unwrap_err();
    assert!(error.message().ends_with("at most 1 entries in default"), "{error}");

    cluster.delete::<ValidatingAdmissionPolicyBinding>("", "deny", DeleteOptions::default()).await.unwrap();
    cluster.create(&binding("{}")).await.unwrap();
    let error = cluster.create(&large).await.unwrap_err();
    assert!(error.message().ends_with("paramRef.selector selects more than 1000 objects"), "{error}");
}

#[tokio::test]
async fn bindings_collection_matches_rules_for_either_name() {
    let sent: proto::k8s::core::v1::Binding =
        from_yaml("{apiVersion: v1, kind: Binding, metadata: {name: web}, target: {name: n1}}");
    // The pod does not exist, so an admitted binding gets 404.
    for (rule, codes) in [("bindings", [422, 404]), ("pods/binding", [422, 422]), ("pods", [404, 404])] {
        let cluster = cluster().await;
        let policy: ValidatingAdmissionPolicy = from_yaml(&format!(
            "{{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {{name: limit}}, \
             spec: {{validations: [{{expression: \"object.target.name != 'n1'\"}}], matchConstraints: {{resourceRules: \
             [{{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [{rule}]}}]}}}}}}"
        ));
        cluster.create(&policy).await.unwrap();
        cluster.create(&binding("deny", "Deny", "Deny")).await.unwrap();
        let of_pod = Target { subresource: "binding", ..cluster.target::<Pod>("default", "web") };
        let collection =
            Target { resource: cluster.api().find("", "bindings").unwrap(), name: "", subresource: "", ..of_pod };
        for (target, code) in [collection, of_pod].into_iter().zip(codes) {
            let (request, options) = (cluster.request(), WriteOptions::default());
            let error = cluster.api().create(&request, target, sent.encode_bytes(), &options).await.unwrap_err();
            assert_eq!(error.code(), code, "{rule}: {error}");
            assert!(code == 404 || error.message().contains("failed expression"), "{error}");
        }
    }
}

/// A policy that sets entries of ConfigMaps to the results of expressions, and its binding.
fn setting(fields: &str, entries: &[(&str, &str)]) -> (MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding) {
    let mutations = entries.iter().map(|(key, value)| {
        let patch = format!("[JSONPatch{{op: 'add', path: '/data/{key}', value: {value}}}]");
        format!("{{patchType: JSONPatch, jsonPatch: {{expression: \"{patch}\"}}}}")
    });
    let mutations = mutations.collect::<Vec<_>>().join(", ");
    let policy = from_yaml(&format!(
        "{{apiVersion: admissionregistration.k8s.io/v1, kind: MutatingAdmissionPolicy, metadata: {{name: set}}, spec: \
         {{{fields}, mutations: [{mutations}], matchConstraints: {{resourceRules: [{{apiGroups: [''], apiVersions: [v1], \
         operations: [CREATE], resources: [configmaps]}}]}}}}}}"
    ));
    let binding = from_yaml(
        "{apiVersion: admissionregistration.k8s.io/v1, kind: MutatingAdmissionPolicyBinding, metadata: {name: set}, \
         spec: {policyName: set}}",
    );
    (policy, binding)
}

#[tokio::test]
async fn ignored_mutation_failure_keeps_other_mutations_and_is_retried_on_reinvocation() {
    for (reinvocation, expected) in [("Never", "a c own"), ("IfNeeded", "a b c own")] {
        let cluster = cluster().await;
        let fields = format!("failurePolicy: Ignore, reinvocationPolicy: {reinvocation}");
        let (policy, binding) = setting(&fields, &[("a", "'1'"), ("b", "string(object.data.c)"), ("c", "'3'")]);
        cluster.create(&policy).await.unwrap();
        cluster.create(&binding).await.unwrap();
        let created = cluster.create(&config_map("one", &[("own", "0")])).await.unwrap();
        assert_eq!(created.data.into_keys().collect::<Vec<_>>().join(" "), expected);
    }
}

#[tokio::test]
async fn missing_parameter_of_a_mutating_policy_is_forbidden() {
    let cluster = cluster().await;
    let fields = "failurePolicy: Fail, reinvocationPolicy: Never, paramKind: {apiVersion: v1, kind: ConfigMap}";
    let (policy, mut binding) = setting(fields, &[("a", "'1'")]);
    let reference = binding.spec.as_mut().unwrap().param_ref.get_or_insert_default();
    (reference.name, reference.parameter_not_found_action) = ("absent".to_owned(), Some("Deny".to_owned()));
    cluster.create(&policy).await.unwrap();
    cluster.create(&binding).await.unwrap();
    assert_eq!(cluster.create(&config_map("one", &[])).await.unwrap_err().into_status().reason, "Forbidden");
}

#[tokio::test]
async fn mutations_see_defaults_and_selectors_see_the_original_labels() {
    let cluster = cluster().await;
    let add = |path: &str, value: &str| {
        let patch = format!("[JSONPatch{{op: 'add', path: '{path}', value: {value}}}]");
        format!("{{patchType: JSONPatch, jsonPatch: {{expression: \"{patch}\"}}}}")
    };
    let container = add("/spec/containers/-", "{'name': 'proxy', 'image': 'proxy:1'}");
    let label = add("/metadata/labels", "{'pull': string(object.spec.containers[1].imagePullPolicy)}");
    for (name, selector, mutations) in [
        ("a", "{}", format!("{container}, {label}")),
        ("b", "{matchLabels: {pull: IfNotPresent}}", add("/metadata/labels/pull", "'overwritten'")),
    ] {
        let header = format!("apiVersion: admissionregistration.k8s.io/v1, metadata: {{name: {name}}}");
        let policy: MutatingAdmissionPolicy = from_yaml(&format!(
            "{{{header}, kind: MutatingAdmissionPolicy, spec: {{failurePolicy: Fail, reinvocationPolicy: Never, \
             mutations: [{mutations}], matchConstraints: {{objectSelector: {selector}, resourceRules: \
             [{{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [pods]}}]}}}}}}"
        ));
        let binding: MutatingAdmissionPolicyBinding =
            from_yaml(&format!("{{{header}, kind: MutatingAdmissionPolicyBinding, spec: {{policyName: {name}}}}}"));
        cluster.create(&policy).await.unwrap();
        cluster.create(&binding).await.unwrap();
    }
    assert_eq!(cluster.create(&pod("web")).await.unwrap().meta().labels["pull"], "IfNotPresent");
}
