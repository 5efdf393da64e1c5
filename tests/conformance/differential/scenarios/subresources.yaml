# Status, scale, binding, eviction, token, the reviews, and connections to pods that run nowhere.
values:
  pods: /api/v1/namespaces/$(ns)/pods
  apps: /apis/apps/v1/namespaces/$(ns)
  web: /apis/apps/v1/namespaces/$(ns)/deployments/web
  budgets: /apis/policy/v1/namespaces/$(ns)/poddisruptionbudgets
  reviews: /apis/authorization.k8s.io/v1
steps:
- name: create $(path)
  post: $(path)
  compare: [code]
  body:
    metadata: {name: web, labels: {a: b}}
    spec: {selector: $(selector), template: {metadata: {labels: {app: web}}, spec: {containers: [{name: a, image: a}]}}}
  each: &scaled
  - {path: $(apps)/deployments, selector: {matchLabels: {app: web}, matchExpressions: [{key: tier, operator: NotIn, values: [b, a]}]}}
  - {path: $(apps)/replicasets, selector: {matchLabels: {app: web}}}
  - {path: $(apps)/statefulsets, selector: {matchLabels: {app: web}}}
  - {path: /api/v1/namespaces/$(ns)/replicationcontrollers, selector: {app: web}}
- {name: read the scale of $(path), get: $(path)/web/scale, each: *scaled}
- {name: replace the scale of $(path), put: $(path)/web/scale, body: {metadata: {name: web}, spec: {replicas: 3}}, each: *scaled}
- {name: a negative scale of $(path), put: $(path)/web/scale, body: {metadata: {name: web}, spec: {replicas: -1}}, compare: [message], each: *scaled}
- {name: the scale of a missing $(path), get: $(path)/missing/scale, compare: [message], each: *scaled}
- {name: the scaled $(path), get: $(path)/web, select: [metadata, spec.replicas], each: *scaled}
- name: replace a scale with $(text)
  put: $(web)/scale?dryRun=All
  text: $(text)
  each:
  - text: '{"metadata":{"name":"web"}}'
  - text: '{"spec":{"replicas":1}}'
  - text: '{"metadata":{"name":"other"}}'
  - text: '{"metadata":{"name":"web","namespace":"default"}}'
  - text: '{"metadata":{"name":"web","resourceVersion":"1"}}'
  - text: '{"metadata":{"name":"web","uid":"other"}}'
  - text: '{"metadata":{"name":"web","labels":{"c":"d"}},"status":{"replicas":9}}'
  - text: '{"metadata":{"name":"web","labels":{"c d":"e"}}}'
  - text: '{"metadata":{"name":"web"},"unknown":1}'
  - text: '{"apiVersion":"autoscaling/v1","kind":"Scale","metadata":{"name":"web"}}'
  - text: '{"apiVersion":"apps/v1","kind":"Scale","metadata":{"name":"web"}}'
  - text: '{"apiVersion":"apps/v1","kind":"Deployment","metadata":{"name":"web"}}'
- name: $(type) patch of a scale $(text)
  patch: $(web)/scale?dryRun=All
  type: $(type)
  text: $(text)
  each:
  - {type: strategic, text: '{"kind":"Deployment","metadata":{"name":"web"},"spec":{"replicas":2}}'}
  - {type: strategic, text: '{"kind":"Deployment","apiVersion":"apps/v1","spec":{"replicas":2}}'}
  - {type: merge, text: '{"kind":"Deployment","spec":{"replicas":2}}'}
  - {type: merge, text: '{"spec":{"replicas":0}}'}
  - {type: merge, text: '{"spec":{"replicas":null}}'}
  - {type: merge, text: '{"spec":{"replicas":-1}}'}
  - {type: merge, text: '{"spec":{"replicas":"2"}}'}
  - {type: merge, text: '{"spec":{"paused":true}}'}
  - {type: merge, text: '{"metadata":{"name":"other"}}'}
  - {type: merge, text: '{"metadata":{"resourceVersion":"1"}}'}
  - {type: json, text: '[{"op":"replace","path":"/spec/replicas","value":4}]'}
- name: patch a status with $(text)
  patch: $(web)/status?dryRun=All
  type: merge
  text: $(text)
  select: [metadata, spec.replicas, status]
  each:
  - text: '{"status":{"replicas":2},"spec":{"replicas":9}}'
  - text: '{"status":{"replicas":-1}}'
  - text: '{"status":null}'
  - text: '{"metadata":{"labels":{"c":"d"},"annotations":{"e":"f"}}}'
  - text: '{"metadata":{"finalizers":["example.com/a"]}}'
  - text: '{"metadata":{"resourceVersion":"1"}}'
- {name: read a status, get: $(web)/status, select: [kind, metadata, status]}
- {name: replace a status alone, put: '$(web)/status?dryRun=All', body: {metadata: {name: web}, status: {replicas: 1}}, select: [metadata, spec.replicas, status]}
- {name: replace a status without a name, put: $(web)/status, body: {status: {replicas: 1}}, compare: [message]}
- {name: replace the status of a missing object, put: $(web)-missing/status, body: {metadata: {name: web-missing}}}
- {name: the object keeps its status, patch: '$(web)?dryRun=All', type: merge, body: {status: {replicas: 7}}, select: [metadata, status]}

- name: pod $(name)
  post: $(pods)
  body: {metadata: {name: $(name), labels: {app: $(name)}}, spec: $(spec)}
  compare: [code]
  each:
  - {name: a, spec: &one {containers: [{name: a, image: a}]}}
  - {name: b, spec: *one}
  - {name: c, spec: *one}
  - {name: two, spec: {containers: [{name: a, image: a}, {name: b, image: b}], initContainers: [{name: i, image: i}]}}
  - {name: gated, spec: {containers: [{name: a, image: a}], schedulingGates: [{name: a}]}}
- name: log $(path)
  get: $(pods)/$(path)
  compare: [message]
  each:
  - path: a/log
  - path: missing/log
  - path: a/log?container=x
  - path: two/log
  - path: two/log?container=i
  - path: a/log?tailLines=-1
  - path: a/log?limitBytes=0
  - path: a/log?sinceSeconds=0
  - path: a/log?sinceSeconds=1&sinceTime=2020-01-01T00:00:00Z
  - path: a/log?follow=maybe
  - path: a/log?stream=Stdout
- {name: log $(path), get: $(pods)/$(path), each: [{path: 'a/log?tailLines=x'}, {path: 'a/log?sinceTime=x'}]}
- name: connect to $(path)
  post: $(pods)/$(path)
  compare: [message]
  each: &connections
  - path: a/exec?command=ls&stdout=true
  - path: a/exec
  - path: a/exec?command=ls&stdout=true&container=x
  - path: a/exec?command=ls&stdout=true&dryRun=All
  - path: two/exec?command=ls&stdout=true
  - path: missing/exec?command=ls&stdout=true
  - path: a/attach?stdout=true
  - path: missing/attach?stdout=true
  - path: a/portforward?ports=80
  - path: two/portforward?ports=80
  - path: missing/portforward
  - path: missing/proxy/
- {name: get $(path), get: $(pods)/$(path), compare: [message], each: *connections}
- name: proxy to $(path)
  get: /api/v1/$(path)/proxy/
  each:
  - path: namespaces/$(ns)/pods/a
  - path: namespaces/$(ns)/pods/a:b:c:d
  - path: namespaces/$(ns)/services/missing
  - path: nodes/$(ns)-missing

- name: bind with $(text)
  post: $(pods)/a/binding?dryRun=All
  text: $(text)
  each:
  - text: '{"metadata":{"name":"a"},"target":{"name":"n"}}'
  - text: '{"apiVersion":"v1","kind":"Binding","metadata":{"name":"a"},"target":{"kind":"Node","name":"n"}}'
  - text: '{"target":{"name":"n"}}'
  - text: '{"metadata":{"name":"b"},"target":{"name":"n"}}'
  - text: '{"metadata":{"name":"a","namespace":"default"},"target":{"name":"n"}}'
  - text: '{"metadata":{"name":"a","uid":"other"},"target":{"name":"n"}}'
  - text: '{"metadata":{"name":"a","resourceVersion":"1"},"target":{"name":"n"}}'
  - text: '{"metadata":{"name":"a"}}'
  - text: '{"metadata":{"name":"a"},"target":{"kind":"Pod","name":"n"}}'
- {name: bind, post: $(pods)/a/binding, body: {metadata: {name: a, annotations: {a: b}, labels: {c: d}}, target: {name: nowhere}}}
- {name: the bound pod, get: $(pods)/a, select: [metadata, spec.nodeName, status.conditions]}
- name: bind the pod $(name)
  post: $(pods)/$(name)/binding
  body: {metadata: {name: $(name)}, target: {name: nowhere}}
  compare: [message]
  each: [{name: a}, {name: gated}, {name: missing}, {name: c}]
- {name: bind through the collection, post: /api/v1/namespaces/$(ns)/bindings, body: {metadata: {name: b}, target: {name: nowhere}}}
- {name: the log of a pod on a missing node, get: $(pods)/a/log}

- name: evict with $(text)
  post: $(pods)/a/eviction?dryRun=All
  text: $(text)
  each:
  - text: '{"metadata":{"name":"a"}}'
  - text: '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"a"}}'
  - text: '{"apiVersion":"policy/v1beta1","kind":"Eviction","metadata":{"name":"a"}}'
  - text: '{"apiVersion":"v1","kind":"Eviction","metadata":{"name":"a"}}'
  - text: '{}'
  - text: '{"metadata":{"name":"b"}}'
  - text: '{"metadata":{"name":"a"},"deleteOptions":{"preconditions":{"uid":"other"}}}'
  - text: '{"metadata":{"name":"a"},"deleteOptions":{"propagationPolicy":"Other"}}'
  - text: '{"metadata":{"name":"a"},"deleteOptions":{"ignoreStoreReadErrorWithClusterBreakingPotential":true}}'
- {name: evict a missing pod, post: $(pods)/missing/eviction, body: {metadata: {name: missing}}, compare: [message]}
- name: the pod $(name) runs
  patch: $(pods)/$(name)/status
  type: merge
  body: {status: {phase: Running, conditions: [{type: Ready, status: 'True'}]}}
  compare: [code]
  each: [{name: a}, {name: b}, {name: c}]
- {name: a budget, post: $(budgets), body: {metadata: {name: a}, spec: {minAvailable: 1, selector: {}}}, compare: [code]}
- {name: evict before the budget is counted, post: $(pods)/a/eviction, body: {metadata: {name: a}}, compare: [message, details, Retry-After]}
- name: the budget allows one
  patch: $(budgets)/a/status
  type: merge
  body: {status: {observedGeneration: 1, disruptionsAllowed: 1, currentHealthy: 2, desiredHealthy: 1, expectedPods: 2}}
  compare: [code]
- {name: evict, post: $(pods)/a/eviction, body: {metadata: {name: a}, deleteOptions: {gracePeriodSeconds: 700}}}
- {name: the evicted pod, get: $(pods)/a, select: [metadata.deletionGracePeriodSeconds, status.conditions]}
- {name: the used budget, get: $(budgets)/a, select: [status]}
- {name: evict beyond the budget, post: $(pods)/b/eviction, body: {metadata: {name: b}}, compare: [message, details, Retry-After]}
- {name: evict a terminating pod, post: $(pods)/a/eviction, body: {metadata: {name: a}}}
- {name: evict a pending pod, post: $(pods)/two/eviction, body: {metadata: {name: two}}}
- {name: a second budget, post: $(budgets), body: {metadata: {name: b}, spec: {minAvailable: 1, selector: {}}}, compare: [code]}
- {name: evict with two budgets, post: $(pods)/c/eviction, body: {metadata: {name: c}}, compare: [message]}

- name: a token with $(text)
  post: /api/v1/namespaces/$(ns)/serviceaccounts/default/token
  text: $(text)
  ignore: [status.expirationTimestamp, status.token, spec.audiences]
  each:
  - text: '{}'
  - text: '{"spec":{"audiences":["a"],"expirationSeconds":600}}'
  - text: '{"spec":{"expirationSeconds":599}}'
  - text: '{"spec":{"expirationSeconds":4294967297}}'
  - text: '{"metadata":{"name":"other"}}'
  - text: '{"metadata":{"namespace":"other"}}'
  - text: '{"metadata":{"uid":"other"}}'
  - text: '{"spec":{"boundObjectRef":{"apiVersion":"v1","kind":"Pod","name":"b"}}}'
  - text: '{"spec":{"boundObjectRef":{"apiVersion":"v1","kind":"Pod","name":"b","uid":"other"}}}'
  - text: '{"spec":{"boundObjectRef":{"kind":"Pod","name":"b"}}}'
  - text: '{"spec":{"boundObjectRef":{"apiVersion":"v1","kind":"Secret","name":"missing"}}}'
  - text: '{"spec":{"boundObjectRef":{"apiVersion":"v1","kind":"ConfigMap","name":"a"}}}'
- {name: a token of a missing account, post: /api/v1/namespaces/$(ns)/serviceaccounts/missing/token, body: {}, compare: [message]}
- {name: a token, post: /api/v1/namespaces/$(ns)/serviceaccounts/default/token, body: {spec: {audiences: [a]}}, save: token, compare: [code]}
- name: review a token for $(case)
  post: /apis/authentication.k8s.io/v1/tokenreviews
  body: {spec: {token: $(sent), audiences: $(audiences)}}
  ignore: [spec.token, status.error, status.user.extra]
  each:
  - {case: its audience, sent: $(token.status.token), audiences: [b, a]}
  - {case: another audience, sent: $(token.status.token), audiences: [b]}
  - {case: nobody, sent: wrong, audiences: []}
  - {case: nothing, sent: '', audiences: []}
- {name: who am I, post: /apis/authentication.k8s.io/v1/selfsubjectreviews, body: {}, as: ann, groups: [a]}
- name: review access with $(text)
  post: $(reviews)/subjectaccessreviews
  text: $(text)
  ignore: [status.reason]
  each: &access
  - text: '{"spec":{"user":"ann","resourceAttributes":{"verb":"get","resource":"pods"}}}'
  - text: '{"spec":{"user":"ann","resourceAttributes":{"verb":"get","resource":"pods","namespace":"$(ns)"}}}'
  - text: '{"spec":{"groups":["system:masters"],"resourceAttributes":{"namespace":"$(ns)"}}}'
  - text: '{"spec":{"groups":["system:authenticated"],"nonResourceAttributes":{"verb":"get","path":"/version"}}}'
  - text: '{"spec":{"user":"ann","resourceAttributes":{},"nonResourceAttributes":{}}}'
  - text: '{"spec":{"resourceAttributes":{"namespace":"$(ns)"}}}'
  - text: '{"spec":{"user":"ann"}}'
  - text: '{"metadata":{"name":"a"},"spec":{"user":"ann","resourceAttributes":{"namespace":"$(ns)"}}}'
  - text: '{"spec":{"user":"ann","resourceAttributes":{"namespace":"$(ns)","fieldSelector":{}}}}'
  - text: '{"spec":{"user":"ann","resourceAttributes":{"namespace":"$(ns)","labelSelector":{"rawSelector":"a","requirements":[{"key":"a","operator":"In"}]}}}}'
  - text: '{"spec":{"user":"ann","resourceAttributes":{"namespace":"$(ns)"}},"status":{"allowed":true}}'
- {name: review local access with $(text), post: $(reviews)/namespaces/$(ns)/localsubjectaccessreviews, text: $(text), ignore: [status.reason], each: *access}
- {name: review own access with $(text), post: $(reviews)/selfsubjectaccessreviews, text: $(text), as: ann, ignore: [status.reason], each: *access}
- {name: review rules without a namespace, post: $(reviews)/selfsubjectrulesreviews, body: {}, as: ann}
- {name: review rules, post: $(reviews)/selfsubjectrulesreviews, body: {spec: {namespace: $(ns)}}, as: ann, select: [spec, status.incomplete]}
