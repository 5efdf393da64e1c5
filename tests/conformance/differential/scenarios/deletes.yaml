# Deletes of objects and collections, and their options.
values:
  maps: /api/v1/namespaces/$(ns)/configmaps
  pods: /api/v1/namespaces/$(ns)/pods
steps:
- name: ConfigMap $(name)
  post: $(maps)
  body: {metadata: {name: $(name), labels: {group: $(group)}, finalizers: $(finalizers)}}
  compare: [code]
  each:
  - {name: a, group: one, finalizers: []}
  - {name: b, group: two, finalizers: []}
  - {name: c, group: two, finalizers: []}
  - {name: d, group: two, finalizers: [example.com/a]}
  - {name: e, group: two, finalizers: []}
  - {name: held, group: one, finalizers: [example.com/a]}
  - {name: orphaning, group: one, finalizers: [orphan, example.com/a]}
- {name: read a, get: $(maps)/a, save: a}
- name: delete with $(text)
  delete: $(maps)/a
  text: '{"dryRun":["All"],$(text)}'
  each: &options
  - text: '"kind":"DeleteOptions"'
  - text: '"kind":"DeleteOptions","apiVersion":"v1"'
  - text: '"kind":"DeleteOptions","apiVersion":"meta.k8s.io/v1"'
  - text: '"kind":"DeleteOptions","apiVersion":"apps/v1"'
  - text: '"kind":"ConfigMap","apiVersion":"v1"'
  - text: '"unknown":1'
  - text: '"propagationPolicy":"Background"'
  - text: '"propagationPolicy":"Foreground"'
  - text: '"propagationPolicy":"Orphan"'
  - text: '"propagationPolicy":"orphan"'
  - text: '"propagationPolicy":""'
  - text: '"propagationPolicy":null'
  - text: '"orphanDependents":true'
  - text: '"orphanDependents":false'
  - text: '"orphanDependents":false,"propagationPolicy":"Orphan"'
  - text: '"gracePeriodSeconds":10'
  - text: '"gracePeriodSeconds":0'
  - text: '"gracePeriodSeconds":-1'
  - text: '"gracePeriodSeconds":"1"'
  - text: '"preconditions":{}'
  - text: '"preconditions":{"uid":""}'
  - text: '"preconditions":{"uid":"other"}'
  - text: '"preconditions":{"resourceVersion":"1"}'
  - text: '"preconditions":{"resourceVersion":""}'
- {name: delete of a held object with $(text), delete: $(maps)/held, text: '{"dryRun":["All"],$(text)}', each: *options}
- {name: delete of an orphaning object with $(text), delete: $(maps)/orphaning, text: '{"dryRun":["All"],$(text)}', each: *options}
- name: delete with the query $(query)
  delete: $(maps)/a?dryRun=All&$(query)
  each:
  - query: propagationPolicy=Foreground
  - query: propagationPolicy=Orphan
  - query: propagationPolicy=Other
  - query: propagationPolicy=
  - query: orphanDependents=true
  - query: orphanDependents=maybe
  - query: gracePeriodSeconds=-1
  - query: gracePeriodSeconds=x
  - query: uid=other
  - query: resourceVersion=1
  - query: dryRun=Some
  - query: labelSelector=a%3Db
- {name: the body wins over the query, delete: '$(maps)/a?propagationPolicy=Orphan', body: {dryRun: [All]}}
- {name: options in YAML, delete: $(maps)/a, type: application/yaml, text: 'dryRun: [All]'}
- {name: options in an unknown type, delete: $(maps)/a, type: text/plain, text: 'dryRun: [All]'}
- {name: malformed options, delete: $(maps)/a, text: '{'}
- {name: an unknown dry run, delete: $(maps)/a, body: {dryRun: [Some, Other]}, compare: [message]}
- {name: another uid, delete: $(maps)/a, body: {preconditions: {uid: other}}, compare: [details]}
- {name: both preconditions hold, delete: $(maps)/a, body: {preconditions: {uid: $(a.metadata.uid), resourceVersion: $(a.metadata.resourceVersion)}}}
- {name: a missing object, delete: $(maps)/a, compare: [message, details]}
- {name: a finalizer holds, delete: $(maps)/held}
- {name: a second delete, delete: $(maps)/held}
- {name: a third delete orphans, delete: '$(maps)/held?propagationPolicy=Orphan'}
- {name: the name is still taken, post: $(maps), body: {metadata: {name: held}}, compare: [message]}
- name: a terminating object is patched with $(text)
  patch: $(maps)/held?dryRun=All
  type: merge
  text: $(text)
  each:
  - text: '{"data":{"a":"b"}}'
  - text: '{"metadata":{"finalizers":["example.com/b"]}}'
  - text: '{"metadata":{"deletionTimestamp":null}}'
  - text: '{"metadata":{"deletionGracePeriodSeconds":5}}'
  - text: '{"metadata":{"deletionGracePeriodSeconds":null}}'
  - text: '{"metadata":{"finalizers":null}}'
- {name: the last finalizer goes, patch: $(maps)/held, type: merge, body: {metadata: {finalizers: null}}}
- {name: it is gone, get: $(maps)/held}

- name: delete a collection with $(query)
  delete: $(maps)?dryRun=All&$(query)
  each:
  - query: labelSelector=group%3Dtwo
  - query: labelSelector=group%3Dnone
  - query: labelSelector=%3D
  - query: fieldSelector=metadata.name%3Db
  - query: fieldSelector=data%3Db
  - query: labelSelector=group%3Dtwo&propagationPolicy=Orphan
  - query: propagationPolicy=Other
  - query: resourceVersionMatch=Exact
  - query: limit=x
  - query: continue=x
  - query: uid=other
- {name: delete a page of a collection, delete: '$(maps)?limit=1', select: [items]}
- {name: one is gone, get: $(maps), select: [items.*.metadata.name]}
- {name: delete a collection, delete: '$(maps)?labelSelector=group%3Dtwo'}
- {name: what is left, get: $(maps)}
- {name: a collection of all namespaces, delete: '/api/v1/configmaps?dryRun=All'}
- {name: the collection of namespaces, delete: '/api/v1/namespaces?dryRun=All'}
- {name: a collection in a missing namespace, delete: /api/v1/namespaces/$(ns)-missing/configmaps}

- name: pod $(name)
  post: $(pods)
  body: {metadata: {name: $(name)}, spec: {nodeName: $(node), containers: [{name: a, image: a}]}}
  compare: [code]
  each: [{name: bound, node: nowhere}, {name: ended, node: nowhere}, {name: pending, node: ''}]
- {name: a pod ends, patch: $(pods)/ended/status, type: merge, body: {status: {phase: Succeeded}}, compare: [code]}
- name: delete the pod $(name) with $(query)
  delete: $(pods)/$(name)?$(query)
  select: [kind, metadata.deletionGracePeriodSeconds, metadata.finalizers, metadata.generation]
  each:
  - {name: pending, query: dryRun=All}
  - {name: pending, query: gracePeriodSeconds=9}
  - {name: ended, query: gracePeriodSeconds=9}
  - {name: bound, query: dryRun=All}
  - {name: bound, query: dryRun=All&gracePeriodSeconds=0}
  - {name: bound, query: dryRun=All&gracePeriodSeconds=-5}
  - {name: bound, query: dryRun=All&orphanDependents=false}
  - {name: bound, query: dryRun=All&propagationPolicy=Foreground}
  - {name: bound, query: gracePeriodSeconds=900}
  - {name: bound, query: pretty=false}
  - {name: bound, query: gracePeriodSeconds=1000}
  - {name: bound, query: propagationPolicy=Orphan}
  - {name: bound, query: gracePeriodSeconds=600}
  - {name: bound, query: gracePeriodSeconds=0}
  - {name: bound, query: gracePeriodSeconds=1}

- {name: a namespace, post: /api/v1/namespaces, body: {metadata: {name: $(ns)-b}}, save: namespace}
- {name: delete a namespace in a dry run, delete: '/api/v1/namespaces/$(ns)-b?dryRun=All&propagationPolicy=Foreground'}
- {name: delete a namespace of another uid, delete: /api/v1/namespaces/$(ns)-b, body: {preconditions: {uid: other}}}
- {name: delete a namespace, delete: /api/v1/namespaces/$(ns)-b}
- {name: delete the namespace again, delete: /api/v1/namespaces/$(ns)-b}
- {name: create in a terminating namespace, post: '/api/v1/namespaces/$(ns)-b/configmaps?dryRun=All', body: {metadata: {name: a}}, until: 403, compare: [message, details]}
- {name: finalize with a wrong name, put: /api/v1/namespaces/$(ns)-b/finalize, body: {metadata: {name: $(ns)-b}, spec: {finalizers: [kubernetes, plain]}}}
- {name: finalize, put: /api/v1/namespaces/$(ns)-b/finalize, body: {metadata: {name: $(ns)-b}, spec: {finalizers: []}}, select: [spec, status]}
- {name: the namespace is gone, get: /api/v1/namespaces/$(ns)-b}
- name: delete the namespace $(name)
  delete: /api/v1/namespaces/$(name)?dryRun=All
  compare: [message]
  each: [{name: default}, {name: kube-system}, {name: kube-public}]
