# Bodies and options of creates and updates; wrong methods and paths.
values:
  maps: /api/v1/namespaces/$(ns)/configmaps
steps:
- {name: create, post: $(maps), body: {metadata: {name: a}, data: {k: v}}, save: created}
- {name: create again, post: $(maps), body: {metadata: {name: a}}, compare: [message, details]}
- name: create from $(text)
  post: $(maps)?dryRun=All
  text: $(text)
  each: &malformed
  - text: ''
  - text: 'null'
  - text: '{}'
  - text: '[]'
  - text: '7'
  - text: '{"metadata":'
  - text: '{} {}'
  - text: '{"metadata":null}'
  - text: '{"metadata":[]}'
  - text: '{"metadata":{"name":7}}'
  - text: '{"Metadata":{"name":"a"}}'
- {name: update from $(text), put: '$(maps)/a?dryRun=All', text: $(text), each: *malformed}
- name: create with $(text)
  post: $(maps)?dryRun=All
  text: '{"metadata":{"name":"b"},$(text)}'
  each: &fields
  - text: '"kind":"ConfigMap"'
  - text: '"apiVersion":"v1"'
  - text: '"kind":"","apiVersion":""'
  - text: '"kind":null'
  - text: '"kind":7'
  - text: '"kind":"configmap"'
  - text: '"kind":"Secret","apiVersion":"v1"'
  - text: '"kind":"ConfigMapList","apiVersion":"v1"'
  - text: '"kind":"ConfigMap","apiVersion":"v2"'
  - text: '"kind":"ConfigMap","apiVersion":"/v1"'
  - text: '"kind":"ConfigMap","apiVersion":"core/v1"'
  - text: '"kind":"ConfigMap","apiVersion":"a/b/c"'
  - text: '"unknown":1,"other":{"a":1}'
  - text: '"data":{"k":"a","k":"b"}'
  - text: '"data":{"k":"a"},"data":{"l":"b"}'
  - text: '"data":{"k":null}'
  - text: '"data":{"k":1}'
  - text: '"data":null'
  - text: '"data":"a"'
  - text: '"data":{"k":"\ud800"}'
  - text: '"binaryData":{"k":"YQ"}'
  - text: '"binaryData":{"k":[97]}'
  - text: '"immutable":1'
- {name: strict create with $(text), post: '$(maps)?dryRun=All&fieldValidation=Strict', text: '{"metadata":{"name":"b"},$(text)}', each: *fields}
- {name: YAML that is sent as JSON, post: /api/v1/namespaces, text: 'kind: Secret'}
- name: the error of a strict create
  post: $(maps)?fieldValidation=Strict
  text: '{"metadata":{"name":"b","name":"c"},"unknown":1}'
  compare: [message]
- name: an update with $(text)
  put: $(maps)/a?dryRun=All
  text: '{"metadata":{$(text)}}'
  each:
  - text: '"name":"a"'
  - text: '"name":"b"'
  - text: '"generateName":"a"'
  - text: '"name":"a","namespace":"default"'
  - text: '"name":"a","uid":"other"'
  - text: '"name":"a","resourceVersion":"1"'
  - text: '"name":"a","resourceVersion":"0"'
  - text: '"name":"a","resourceVersion":"x"'
  - text: '"name":"a","deletionTimestamp":"2020-01-01T00:00:00Z"'
  - text: '"name":"a","ownerReferences":[{"apiVersion":"v1","kind":"A","name":"a","uid":"1"},{"apiVersion":"v1","kind":"A","name":"a","uid":"1"}]'
- {name: an update without a name, put: $(maps)/a, body: {}, compare: [message]}
- {name: an update of a missing object, put: $(maps)/b, body: {metadata: {name: b}}, compare: [message, details]}
- {name: a create with a resourceVersion, post: $(maps), body: {metadata: {name: b, resourceVersion: '1'}}, compare: [message]}
- {name: a dry run with a resourceVersion, post: '$(maps)?dryRun=All', body: {metadata: {name: b, resourceVersion: '1'}}, ignore: [metadata.resourceVersion]}
- {name: an invalid create with a resourceVersion, post: $(maps), body: {metadata: {name: B, resourceVersion: '1'}}}
- {name: a create in another namespace, post: $(maps), body: {metadata: {name: b, namespace: default}}}
- {name: a create in a missing namespace, post: /api/v1/namespaces/$(ns)-missing/configmaps, body: {metadata: {name: b}}, compare: [message, details]}
- {name: a create with a warning and an error, post: $(maps), body: {metadata: {name: B}, unknown: 1}}
- name: a create with an owner twice
  post: $(maps)?dryRun=All
  body: {metadata: {name: b, ownerReferences: [&owner {apiVersion: v1, kind: A, name: a, uid: '1'}, *owner, {apiVersion: v1, kind: A, name: b, uid: '1'}]}}
- name: a PUT creates a Lease with $(text)
  put: /apis/coordination.k8s.io/v1/namespaces/$(ns)/leases/$(name)
  text: '{"metadata":{"name":"$(name)",$(text)}}'
  each: [{name: a, text: '"resourceVersion":"1"'}, {name: b, text: '"uid":"other"'}]
- name: create with the query $(query)
  post: $(maps)?$(query)
  body: {metadata: {name: a}}
  compare: [message]
  each: &options
  - query: dryRun=Some
  - query: dryRun=
  - query: dryRun=All
  - query: fieldValidation=Other
  - query: force=true&dryRun=All
- {name: update with the query $(query), put: '$(maps)/a?$(query)', body: {metadata: {name: a}}, compare: [message], each: *options}
- {name: create with an unprintable manager, post: '$(maps)?fieldManager=%01', body: {metadata: {name: a}}}
- name: get $(path)
  get: $(path)
  select: [kind]
  each: &paths
  - path: $(maps)/
  - path: $(maps)/a/
  - path: $(maps)/a/status
  - path: $(maps)/a/b/c
  - path: $(maps)/A
  - path: $(maps)/a%25b
  - path: /api/v1/configmaps/a
  - path: /api/v1/namespaces/$(ns)/ConfigMaps
  - path: /api/v1/namespaces/$(ns)/nodes
  - path: /api/v1/namespaces/$(ns)/bindings
  - path: /api/v1/namespaces/$(ns)/pods/a/binding
  - path: /api/v1/namespaces/$(ns)/pods/a/eviction
  - path: /api/v1/namespaces/$(ns)/pods/a/status
  - path: /api/v1/namespaces/$(ns)/pods/a/log
  - path: /api/v1/namespaces/$(ns)/serviceaccounts/a/token
  - path: /api/v1/watch/namespaces/$(ns)/nothing
  - path: /api/v2/namespaces/$(ns)/configmaps
  - path: /apis/apps/v1beta1/namespaces/$(ns)/deployments
  - path: /apis/apps/v1/namespaces/$(ns)/deployments/a/scale
  - path: /apis/apps/v1/namespaces/$(ns)/daemonsets/a/scale
  - path: /apis/authentication.k8s.io/v1/tokenreviews/a
  - path: /apis/authorization.k8s.io/v1/subjectaccessreviews
- {name: post $(path), post: '$(path)?dryRun=All', body: {}, select: [kind], each: *paths}
- {name: put $(path), put: '$(path)?dryRun=All', body: {}, select: [kind], each: *paths}
- {name: patch $(path), patch: '$(path)?dryRun=All', type: merge, body: {}, select: [kind], each: *paths}
- {name: delete $(path), delete: '$(path)?dryRun=All', select: [kind], each: *paths}
- {name: head $(path), head: $(path), compare: [code], each: [{path: $(maps)}, {path: $(maps)/a}]}
- {name: options of an object, options: $(maps)/a}
- {name: a create in all namespaces, post: /api/v1/configmaps, body: {metadata: {name: b, namespace: $(ns)}}}
- name: a stranger reads $(path)
  get: $(path)
  as: ann
  compare: [message, details]
  each:
  - path: $(maps)
  - path: $(maps)/a
  - path: $(maps)?fieldSelector=metadata.name%3Da
  - path: $(maps)?fieldSelector=a%3Db
  - path: $(maps)?watch=1
  - path: $(maps)?limit=x
  - path: /api/v1/nodes
  - path: /api/v1/namespaces/$(ns)
  - path: /api/v1/namespaces/$(ns)/pods/a/log
  - path: /apis/apps/v1/namespaces/$(ns)/deployments/a/scale
  - path: /metrics
