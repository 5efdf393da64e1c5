# Server-side apply, and the owners of fields after every kind of write.
# Entries are ordered by their times, which have seconds.
defaults: {compare: [managedFields], sort: [metadata.managedFields]}
values:
  maps: /api/v1/namespaces/$(ns)/configmaps
  web: /apis/apps/v1/namespaces/$(ns)/deployments/web
  service: /api/v1/namespaces/$(ns)/services/web
steps:
- name: apply creates
  patch: $(maps)/a?fieldManager=one
  type: apply
  body: &map {apiVersion: v1, kind: ConfigMap, metadata: {name: a, labels: {a: '1'}}, data: {k: v, l: w}}
  save: applied
- {name: apply again, patch: '$(maps)/a?fieldManager=one', type: apply, body: *map}
- {name: a second manager shares, patch: '$(maps)/a?fieldManager=two', type: apply, body: *map, merge: {data: {l: null, m: x}}}
- name: a conflict
  patch: $(maps)/a?fieldManager=two
  type: apply
  body: *map
  merge: {data: {l: other}}
  compare: [message, details]
- name: conflicts with two managers
  patch: $(maps)/a?fieldManager=zed
  type: apply
  body: *map
  merge: {data: {k: other, m: other}}
  compare: [message, details]
- {name: force, patch: '$(maps)/a?fieldManager=two&force=true', type: apply, body: *map, merge: {data: {l: other}}}
- {name: shared fields stay, patch: '$(maps)/a?fieldManager=one', type: apply, body: *map, merge: {data: null, metadata: {labels: null}}}
- {name: the last owner removes, patch: '$(maps)/a?fieldManager=two', type: apply, body: *map, merge: {data: {k: null}, metadata: {labels: null}}}
- {name: an update takes over, patch: '$(maps)/a?fieldManager=updater', type: merge, body: {data: {l: mine, o: p}}}
- name: a conflict with an update
  patch: $(maps)/a?fieldManager=two
  type: apply
  body: *map
  compare: [message]
- name: apply of $(text)
  patch: $(maps)/a?fieldManager=zed&dryRun=All
  type: apply
  text: $(text)
  each:
  - text: ''
  - text: 'null'
  - text: '[]'
  - text: 'a'
  - text: '{'
  - text: '{}'
  - text: '{kind: ConfigMap, metadata: {name: a}}'
  - text: '{apiVersion: v1, metadata: {name: a}}'
  - text: '{apiVersion: v1, kind: Secret, metadata: {name: a}}'
  - text: '{apiVersion: v2, kind: ConfigMap, metadata: {name: a}}'
  - text: '{apiVersion: v1, kind: ConfigMap}'
  - text: "{apiVersion: v1, kind: ConfigMap}\n---\n{a: b}"
- name: apply with $(text)
  patch: $(maps)/a?fieldManager=zed&dryRun=All
  type: apply
  text: '{apiVersion: v1, kind: ConfigMap, $(text)}'
  each: &fields
  - text: 'data: {q: r}'
  - text: 'data: {}'
  - text: 'data: null'
  - text: 'data: {q: null}'
  - text: 'data: {l: null}'
  - text: 'data: {q: 1}'
  - text: 'data: {q: yes}'
  - text: 'data: []'
  - text: 'data: {q: r, q: s}'
  - text: 'immutable: false'
  - text: 'unknown: 1'
  - text: 'metadata: {name: other}'
  - text: 'metadata: {name: a, namespace: default}'
  - text: 'metadata: {name: a, uid: other}'
  - text: 'metadata: {name: a, resourceVersion: "1"}'
  - text: 'metadata: {name: a, creationTimestamp: null}'
  - text: 'metadata: {name: a, generation: 3}'
  - text: 'metadata: {name: a, labels: {}, annotations: null}'
  - text: 'metadata: {name: a, labels: {"a b": c}}'
  - text: 'metadata: {name: a, finalizers: [example.com/a]}'
  - text: 'metadata: {name: a, finalizers: []}'
  - text: 'metadata: {name: a, finalizers: [example.com/a, example.com/a]}'
  - text: 'metadata: {name: a, ownerReferences: [{apiVersion: v1, kind: A, name: a, uid: "1"}]}'
  - text: 'metadata: {name: a, ownerReferences: [{apiVersion: v1, kind: A, name: a}]}'
  - text: 'metadata: {name: a, managedFields: []}'
  - text: 'metadata: {name: a, managedFields: null}'
  - text: 'metadata: {name: a, managedFields: [{manager: a}]}'
- name: apply of a new object with $(text)
  patch: $(maps)/new?fieldManager=zed&dryRun=All
  type: apply
  text: '{apiVersion: v1, kind: ConfigMap, $(text)}'
  each:
  - text: 'data: {q: r}'
  - text: 'metadata: {generateName: a-}'
  - text: 'metadata: {name: other}'
  - text: 'metadata: {name: new}'
  - text: 'metadata: {name: new, uid: other}'
  - text: 'metadata: {name: new, creationTimestamp: null}, data: {}'
  - text: 'metadata: {name: new}, unknown: 1'
- name: apply of a new object with a resourceVersion
  patch: $(maps)/versioned?fieldManager=zed
  type: apply
  body: *map
  merge: {metadata: {name: versioned, resourceVersion: '1'}}
- name: apply with the query $(query)
  patch: $(maps)/a?dryRun=All&$(query)
  type: apply
  text: '{apiVersion: v1, kind: ConfigMap, data: {q: r, q: s}}'
  each:
  - query: force=true
  - query: fieldManager=zed&fieldValidation=Strict
  - query: fieldManager=zed&fieldValidation=Ignore
  - query: fieldManager=zed&fieldValidation=Ignore&force=maybe
- name: apply in a missing namespace
  patch: /api/v1/namespaces/$(ns)-missing/configmaps/a?fieldManager=one
  type: apply
  body: *map
  compare: [message]

- name: managedFields set to $(value)
  patch: $(maps)/a?fieldManager=zed&dryRun=All
  type: merge
  text: '{"data":{"z":"z"},"metadata":{"managedFields":$(value)}}'
  each: &entries
  - value: 'null'
  - value: '[]'
  - value: '[{}]'
  - value: '[{},{}]'
  - value: '[{"manager":"a"}]'
  - value: '[{"manager":"a","operation":"Apply","apiVersion":"v1","fieldsType":"FieldsV1","fieldsV1":{"f:data":{"f:l":{}}}}]'
  - value: '[{"manager":"a","operation":"Burn","apiVersion":"v1","fieldsType":"FieldsV1","fieldsV1":{"f:data":{"f:l":{}}}}]'
- name: create with managedFields $(value)
  post: $(maps)?fieldManager=zed&dryRun=All
  text: '{"data":{"l":"z"},"metadata":{"name":"new","managedFields":$(value)}}'
  each: *entries
- {name: reset, patch: '$(maps)/a', type: merge, body: {metadata: {managedFields: [{}]}}}
- {name: an update after a reset, patch: '$(maps)/a?fieldManager=updater', type: merge, body: {data: {s: t}}}
- {name: a conflict after a reset, patch: '$(maps)/a?fieldManager=one', type: apply, body: *map, compare: [message]}
- {name: apply after a reset, patch: '$(maps)/a?fieldManager=one&force=true', type: apply, body: *map}
- name: the manager of the user agent $(agent)
  post: $(maps)?dryRun=All
  headers: {User-Agent: $(agent)}
  body: {metadata: {name: new}, data: {a: b}}
  each: [{agent: tool/1.2 (linux)}, {agent: two words}, {agent: /1}]
- {name: a create without fields, post: '$(maps)?fieldManager=one', body: {metadata: {name: bare}}}
- {name: an update of it, patch: '$(maps)/bare?fieldManager=one', type: merge, body: {data: {a: b}}}

- name: client-side apply
  post: $(maps)?fieldManager=kubectl-client-side-apply
  body:
    metadata:
      name: client
      annotations: {kubectl.kubernetes.io/last-applied-configuration: '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"client"},"data":{"a":"1","b":"2"}}'}
    data: {a: '1', b: changed, c: '3'}
- name: $(manager) applies $(data) after client-side apply
  patch: $(maps)/client?fieldManager=$(manager)&dryRun=All
  type: apply
  text: '{apiVersion: v1, kind: ConfigMap, metadata: {name: client}, data: $(data)}'
  compare: [managedFields, message]
  each:
  - {manager: kubectl, data: '{a: new}'}
  - {manager: kubectl, data: '{a: "<new>", d: é}'}
  - {manager: kubectl, data: '{a: new, b: new}'}
  - {manager: kubectl, data: '{c: new}'}
  - {manager: helm, data: '{a: new}'}
  - {manager: helm, data: '{a: "1"}'}

- name: apply a Deployment
  patch: $(web)?fieldManager=one
  type: apply
  body: &web
    apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web, creationTimestamp: null}
    spec:
      replicas: 2
      strategy: {}
      selector: {matchLabels: {app: web}}
      template:
        metadata: {labels: {app: web}}
        spec:
          containers:
          - {name: a, image: 'a:1', args: [x], env: [{name: A, value: '1'}], ports: [{containerPort: 80}], resources: {limits: {cpu: 0.5}}}
          - {name: b, image: 'b:1', resources: {}}
          volumes: [{name: v, emptyDir: {}}]
    status: {}
- {name: apply the Deployment again, patch: '$(web)?fieldManager=one', type: apply, body: *web}
- name: a second manager applies $(spec)
  patch: $(web)?fieldManager=two&dryRun=All
  type: apply
  text: '{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: $(spec)}'
  each:
  - spec: '{replicas: 2}'
  - spec: '{replicas: 3}'
  - spec: '{replicas: null}'
  - spec: '{replicas: "2"}'
  - spec: '{replicas: 2.0}'
  - spec: '{paused: false, minReadySeconds: 0}'
  - spec: '{revisionHistoryLimit: 3}'
  - spec: '{strategy: {type: Recreate}}'
  - spec: '{selector: {matchLabels: {other: web}}}'
  - spec: '{template: {spec: {containers: [{name: c, image: "c:1"}]}}}'
  - spec: '{template: {spec: {containers: [{name: b}, {name: a}]}}}'
  - spec: '{template: {spec: {containers: [{name: a, image: "a:2"}]}}}'
  - spec: '{template: {spec: {containers: [{name: a, args: [x, z]}]}}}'
  - spec: '{template: {spec: {containers: [{name: a, env: [{name: B, value: "2"}]}]}}}'
  - spec: '{template: {spec: {containers: [{name: a, env: [{name: B}, {name: B}]}]}}}'
  - spec: '{template: {spec: {containers: [{name: a, ports: [{containerPort: 80, protocol: UDP}]}]}}}'
  - spec: '{template: {spec: {containers: [{name: a, ports: [{containerPort: 80, name: web}]}]}}}'
  - spec: '{template: {spec: {containers: [{name: a, resources: {limits: {cpu: 500m}}}]}}}'
  - spec: '{template: {spec: {containers: [{name: a, resources: {limits: {cpu: 0.5}}}]}}}'
  - spec: '{template: {spec: {containers: [{image: "a:2"}]}}}'
  - spec: '{template: {spec: {containers: []}}}'
  - spec: '{template: {spec: {nodeSelector: {a: b}, tolerations: [{operator: Exists}]}}}'
  - spec: '{template: {spec: {volumes: [{name: v, hostPath: {path: /a}}]}}}'
- name: a sidecar of a second manager
  patch: $(web)?fieldManager=two
  type: apply
  body: {apiVersion: apps/v1, kind: Deployment, spec: {template: {spec: {containers: [{name: s, image: 's:1'}]}}}}
- name: the first manager drops a container
  patch: $(web)?fieldManager=one
  type: apply
  body: *web
  merge: {spec: {template: {spec: {containers: [{name: a, image: 'a:1'}], volumes: null}}}}
- {name: scale by an update, patch: '$(web)/scale?fieldManager=scaler', type: merge, body: {spec: {replicas: 5}}}
- {name: the owners after scale, get: $(web), select: [metadata.managedFields]}
- {name: a conflict with scale, patch: '$(web)?fieldManager=one', type: apply, body: *web, compare: [message]}
- name: apply to scale conflicts
  patch: $(web)/scale?fieldManager=zed
  type: apply
  body: &scale {apiVersion: autoscaling/v1, kind: Scale, metadata: {name: web}, spec: {replicas: 6}}
  compare: [message]
- {name: apply to scale, patch: '$(web)/scale?fieldManager=zed&force=true', type: apply, body: *scale}
- {name: the owners after apply to scale, get: $(web), select: [metadata.managedFields]}
- {name: apply of a Deployment to scale, patch: '$(web)/scale?fieldManager=zed', type: apply, body: *web}
- {name: apply to the scale of a missing object, patch: '$(web)-missing/scale?fieldManager=zed', type: apply, body: *scale}
- name: apply to status
  patch: $(web)/status?fieldManager=one
  type: apply
  body: &status
    apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web, labels: {a: b}, annotations: {c: d}}
    spec: {paused: true}
    status: {replicas: 1, conditions: [{type: A, status: 'True'}]}
- name: a second manager of the status
  patch: $(web)/status?fieldManager=two
  type: apply
  body: {apiVersion: apps/v1, kind: Deployment, status: {conditions: [{type: B, status: 'False'}]}}
- name: a conflict in the status
  patch: $(web)/status?fieldManager=two
  type: apply
  body: {apiVersion: apps/v1, kind: Deployment, status: {replicas: 2}}
  compare: [message]
- {name: apply of a status to the object, patch: '$(web)?fieldManager=zed', type: apply, body: {apiVersion: apps/v1, kind: Deployment, status: {replicas: 2}}}
- {name: apply to the status of a missing object, patch: '$(web)-missing/status?fieldManager=one', type: apply, body: *status}
- {name: an update of the status, patch: '$(web)/status?fieldManager=updater', type: merge, body: {status: {replicas: 3}, spec: {paused: true}}}

- name: apply a Service
  patch: $(service)?fieldManager=one
  type: apply
  body: &service {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {a: b}, ports: [{name: a, port: 53}, {name: b, port: 53, protocol: UDP}]}}
- {name: an atomic map conflicts, patch: '$(service)?fieldManager=two', type: apply, body: *service, merge: {spec: {selector: {c: d}}}, compare: [message]}
- {name: a port is changed, patch: '$(service)?fieldManager=one', type: apply, body: *service, merge: {spec: {ports: [{name: a, port: 54}]}}}
- name: apply a Secret with stringData
  patch: /api/v1/namespaces/$(ns)/secrets/a?fieldManager=one
  type: apply
  body: &secret {apiVersion: v1, kind: Secret, metadata: {name: a}, stringData: {a: b}}
- {name: apply other stringData, patch: '/api/v1/namespaces/$(ns)/secrets/a?fieldManager=one', type: apply, body: *secret, merge: {stringData: {a: null, c: d}}}
- name: apply an autoscaler in v1
  patch: /apis/autoscaling/v1/namespaces/$(ns)/horizontalpodautoscalers/a?fieldManager=one
  type: apply
  body: &autoscaler {apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, metadata: {name: a}, spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}}
  select: [metadata.managedFields]
- name: a conflict in v2
  patch: /apis/autoscaling/v2/namespaces/$(ns)/horizontalpodautoscalers/a?fieldManager=two
  type: apply
  body: *autoscaler
  merge: {apiVersion: autoscaling/v2, spec: {maxReplicas: 4}}
  compare: [message]
