# Webhook configurations, policies, bindings and flow control: what single fields do not show. Nothing that is stored applies to
# a request.
values:
  group: /apis/admissionregistration.k8s.io/v1
  flow: /apis/flowcontrol.apiserver.k8s.io/v1
  rule: &rule {apiGroups: [none.example.com], apiVersions: [v1], operations: [CREATE], resources: [a]}
steps:
- name: the URL $(url)
  post: $(group)/validatingwebhookconfigurations?dryRun=All
  body:
    metadata: {name: $(ns)}
    webhooks: [{name: a.example.com, sideEffects: None, admissionReviewVersions: [v1], clientConfig: {url: $(url)}}]
  each:
  - url: HTTPS://a.example.com/x%20y
  - url: https://[2001:db8::1]:8443
  - url: https://[2001:db8::1
  - url: https://a.example.com:port
  - url: https://a b/
  - url: https://a.example.com/%zz
  - url: https://@a.example.com
  - url: ://a
  - url: 192.0.2.1:443
  - url: a.example.com:443
- name: the resources $(resources)
  post: $(group)/mutatingwebhookconfigurations?dryRun=All
  body:
    metadata: {name: $(ns).static.k8s.io}
    webhooks:
    - name: a.example.com
      sideEffects: None
      admissionReviewVersions: [v1]
      clientConfig: {url: https://a.example.com}
      rules: [{<<: *rule, resources: $(resources)}]
  each: [{resources: [pods, '*']}, {resources: ['*', pods]}, {resources: [pods/log, pods/*]}, {resources: ['*/log', pods/log]}]
- name: expressions are compiled beside other errors
  post: $(group)/mutatingadmissionpolicies?dryRun=All
  body:
    metadata: {name: $(ns)}
    spec:
      matchConstraints: {resourceRules: [*rule]}
      matchConditions: [{name: a, expression: '1 +'}, {name: b, expression: ' '}]
      mutations:
      - {patchType: Merge, jsonPatch: {expression: '1 +'}}
      - {patchType: JSONPatch, applyConfiguration: {expression: '1 +'}, jsonPatch: {expression: '1 +'}}

- name: a role for policies and one ConfigMap
  post: /apis/rbac.authorization.k8s.io/v1/clusterroles
  body:
    metadata: {name: $(ns)}
    rules:
    - {apiGroups: [admissionregistration.k8s.io], resources: ['*'], verbs: ['*']}
    - {apiGroups: [''], resources: [configmaps], resourceNames: [open], verbs: [get]}
    - {apiGroups: [''], resources: [limitranges], verbs: [get]}
  compare: [nothing]
- name: its binding
  post: /apis/rbac.authorization.k8s.io/v1/clusterrolebindings
  body: {metadata: {name: $(ns)}, roleRef: {kind: ClusterRole, name: $(ns)}, subjects: [{kind: User, name: $(ns)}]}
  compare: [nothing]
- name: the user may read all parameters
  post: $(group)/mutatingadmissionpolicies?dryRun=All
  as: $(ns)
  body: &policy
    metadata: {name: $(ns)}
    spec:
      paramKind: {apiVersion: v1, kind: LimitRange}
      matchConstraints: {resourceRules: [*rule]}
      mutations: [{patchType: JSONPatch, jsonPatch: {expression: '[JSONPatch{op: "remove", path: "/a"}]'}}]
      reinvocationPolicy: Never
  until: 201
- name: the user may not read all of $(kind)
  post: $(group)/mutatingadmissionpolicies?dryRun=All
  as: $(ns)
  body: *policy
  merge: {spec: {paramKind: {kind: $(kind)}}}
  each: [{kind: ConfigMap}, {kind: Unknown}]
- name: an administrator may
  post: $(group)/mutatingadmissionpolicies
  body: *policy
  merge: {spec: {paramKind: {kind: ConfigMap}}}
- name: the user changes $(what)
  patch: $(group)/mutatingadmissionpolicies/$(ns)?dryRun=All
  type: merge
  as: $(ns)
  body: {spec: $(spec)}
  each: [{what: another field, spec: {failurePolicy: Ignore}}, {what: the kind, spec: {paramKind: {kind: Secret}}}]
- name: the user binds $(what)
  post: $(group)/mutatingadmissionpolicybindings?dryRun=All
  as: $(ns)
  body: {metadata: {name: $(ns)}, spec: {policyName: $(ns), paramRef: {parameterNotFoundAction: Deny}}}
  merge: {spec: $(spec)}
  each:
  - {what: a readable parameter, spec: {paramRef: {name: open, namespace: $(ns)}}}
  - {what: another parameter, spec: {paramRef: {name: closed, namespace: $(ns)}}}
  - {what: parameters by labels, spec: {paramRef: {selector: {}}}}
  - {what: an unknown policy, spec: {policyName: unknown, paramRef: {name: open}}}

- name: $(object) exists
  get: $(flow)/$(object)
  until: 200
  compare: [nothing]
  each:
  - object: flowschemas/exempt
  - object: flowschemas/catch-all
  - object: flowschemas/probes
  - object: prioritylevelconfigurations/exempt
  - object: prioritylevelconfigurations/catch-all
- name: a change of $(object)
  patch: $(flow)/$(object)?dryRun=All
  type: merge
  body: {spec: $(spec)}
  select: [spec]
  each:
  - {object: flowschemas/exempt, spec: {matchingPrecedence: 5}}
  - {object: flowschemas/catch-all, spec: {matchingPrecedence: 5}}
  - {object: flowschemas/probes, spec: {matchingPrecedence: 5}}
  - {object: prioritylevelconfigurations/exempt, spec: {exempt: {nominalConcurrencyShares: 5}}}
  - {object: prioritylevelconfigurations/catch-all, spec: {limited: {nominalConcurrencyShares: 6}}}
- name: the annotation of v1beta3
  post: $(flow)/prioritylevelconfigurations?dryRun=All
  body:
    metadata: {name: $(ns), annotations: {flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares: ''}}
    spec: {type: Limited, limited: {limitResponse: {type: Reject}}}
