# JSON, merge and strategic merge patches, well-formed or not.
values:
  map: /api/v1/namespaces/$(ns)/configmaps/a
  web: /apis/apps/v1/namespaces/$(ns)/deployments/web
  service: /api/v1/namespaces/$(ns)/services/dns
steps:
- name: a ConfigMap
  post: /api/v1/namespaces/$(ns)/configmaps
  body:
    metadata: {name: a, labels: {a: '1', b: '2'}, finalizers: [example.com/a, example.com/b, example.com/c]}
    data: {k: v, l: w}
  save: created
- name: a Deployment
  post: /apis/apps/v1/namespaces/$(ns)/deployments
  compare: [code]
  body:
    metadata: {name: web}
    spec:
      selector: {matchLabels: {app: web}}
      template:
        metadata: {labels: {app: web}}
        spec:
          containers:
          - {name: a, image: 'a:1', args: [x, z], env: [{name: A, value: '1'}, {name: B, value: '2'}], ports: [{containerPort: 80}]}
          - {name: b, image: 'b:1'}
          - {name: c, image: 'c:1'}
          volumes: [{name: v, emptyDir: {}}]
          tolerations: [{key: a, operator: Exists}]
- name: a Service
  post: /api/v1/namespaces/$(ns)/services
  compare: [code]
  body: {metadata: {name: dns}, spec: {ports: [{name: udp, port: 53, protocol: UDP}, {name: tcp, port: 53, protocol: TCP}]}}
- name: a PodDisruptionBudget
  post: /apis/policy/v1/namespaces/$(ns)/poddisruptionbudgets
  compare: [code]
  body: {metadata: {name: a}, spec: {minAvailable: 1, selector: {matchLabels: {a: '1'}}}}

- name: JSON patch $(op)
  patch: $(map)?dryRun=All
  type: json
  text: '[$(op)]'
  each:
  - op: ''
  - op: '{"op":"add","path":"/data/n","value":"x"}'
  - op: '{"op":"add","path":"/data/k","value":"x"}'
  - op: '{"op":"add","path":"/data/n"}'
  - op: '{"op":"add","path":"/data/n","value":null}'
  - op: '{"op":"add","path":"/data/n","value":1}'
  - op: '{"op":"add","path":"/data/n/m","value":"x"}'
  - op: '{"op":"add","path":"/data/k/m","value":"x"}'
  - op: '{"op":"add","path":"/metadata/annotations/a","value":"x"}'
  - op: '{"op":"add","path":"/metadata/labels/example.com~1a","value":"x"}'
  - op: '{"op":"add","path":"/metadata/finalizers/-","value":"example.com/d"}'
  - op: '{"op":"add","path":"/metadata/finalizers/0","value":"example.com/d"}'
  - op: '{"op":"add","path":"/metadata/finalizers/3","value":"example.com/d"}'
  - op: '{"op":"add","path":"/metadata/finalizers/4","value":"example.com/d"}'
  - op: '{"op":"add","path":"/metadata/finalizers/-1","value":"example.com/d"}'
  - op: '{"op":"add","path":"/metadata/finalizers/-4","value":"example.com/d"}'
  - op: '{"op":"add","path":"/metadata/finalizers/-5","value":"example.com/d"}'
  - op: '{"op":"add","path":"/metadata/finalizers/x","value":"example.com/d"}'
  - op: '{"op":"add","path":"/unknown","value":1}'
  - op: '{"op":"add","path":"data/n","value":"x"}'
  - op: '{"op":"add","value":"x"}'
  - op: '{"op":"add","path":"/data/n","value":"x","comment":"y"}'
  - op: '{"op":"add","path":"/data/n","value":"x","value":"y"}'
  - op: '{"op":"remove","path":"/data/k"}'
  - op: '{"op":"remove","path":"/data"}'
  - op: '{"op":"remove","path":"/data/n"}'
  - op: '{"op":"remove","path":"/metadata/finalizers/1"}'
  - op: '{"op":"remove","path":"/metadata/finalizers/-1"}'
  - op: '{"op":"remove","path":"/metadata/finalizers/-"}'
  - op: '{"op":"remove","path":"/metadata/finalizers/3"}'
  - op: '{"op":"remove","path":"/metadata/name"}'
  - op: '{"op":"remove","path":"/metadata/namespace"}'
  - op: '{"op":"remove","path":"/metadata/uid"}'
  - op: '{"op":"remove","path":"/metadata/resourceVersion"}'
  - op: '{"op":"remove","path":"/metadata"}'
  - op: '{"op":"remove","path":"/kind"}'
  - op: '{"op":"remove","path":"/apiVersion"}'
  - op: '{"op":"remove","path":""}'
  - op: '{"op":"replace","path":"/data/k","value":"x"}'
  - op: '{"op":"replace","path":"/data/n","value":"x"}'
  - op: '{"op":"replace","path":"/data/k"}'
  - op: '{"op":"replace","path":"/metadata/annotations","value":{"a":"b"}}'
  - op: '{"op":"replace","path":"/metadata/annotations/a","value":"b"}'
  - op: '{"op":"replace","path":"/metadata/finalizers/3","value":"example.com/d"}'
  - op: '{"op":"replace","path":"/kind","value":"Secret"}'
  - op: '{"op":"replace","path":"","value":{"metadata":{"name":"a"}}}'
  - op: '{"op":"replace","path":"","value":7}'
  - op: '{"op":"move","from":"/data/k","path":"/data/n"}'
  - op: '{"op":"move","from":"/data/n","path":"/data/m"}'
  - op: '{"op":"move","from":"/metadata/finalizers/0","path":"/metadata/finalizers/2"}'
  - op: '{"op":"move","from":"/metadata/finalizers/0","path":"/metadata/finalizers/-"}'
  - op: '{"op":"move","path":"/data/n"}'
  - op: '{"op":"copy","from":"/data","path":"/metadata/annotations"}'
  - op: '{"op":"copy","from":"/data/n","path":"/data/m"}'
  - op: '{"op":"copy","from":"/data/n/o","path":"/data/m"}'
  - op: '{"op":"test","path":"/data/k","value":"v"}'
  - op: '{"op":"test","path":"/data/k","value":"x"}'
  - op: '{"op":"test","path":"/data","value":{"l":"w","k":"v"}}'
  - op: '{"op":"test","path":"/data/n","value":null}'
  - op: '{"op":"test","path":"/data/n"}'
  - op: '{"op":"test","path":"/data/n","value":"x"}'
  - op: '{"op":"test","path":"/nothing/n","value":null}'
  - op: '{"op":"remove","path":"/data/k"},{"op":"test","path":"/data/k","value":"v"}'
  - op: '{"op":"burn","path":"/data/k"}'
  - op: '{"op":"Add","path":"/data/k","value":"x"}'
  - op: '{"op":7,"path":"/data/k"}'
  - op: '{"op":"remove","path":7}'
  - op: '{"path":"/data/k"}'
  - op: '{}'
  - op: '7'
  - op: 'null'

- name: JSON patch of $(text)
  patch: $(map)?dryRun=All
  type: json
  text: $(text)
  each: &malformed
  - text: ''
  - text: 'null'
  - text: '{}'
  - text: '[]'
  - text: '7'
  - text: '"a"'
  - text: '{"data":'
  - text: '{} {}'
  - text: 'data: {k: x}'
- {name: merge patch of $(text), patch: '$(map)?dryRun=All', type: merge, text: $(text), each: *malformed}
- {name: strategic patch of $(text), patch: '$(map)?dryRun=All', type: strategic, text: $(text), each: *malformed}

- name: merge patch $(text)
  patch: $(map)?dryRun=All
  type: merge
  text: $(text)
  each: &objects
  - text: '{"data":{"k":"x","n":"y"}}'
  - text: '{"data":{"k":null,"n":null}}'
  - text: '{"data":null}'
  - text: '{"data":{}}'
  - text: '{"data":[]}'
  - text: '{"data":{"k":1}}'
  - text: '{"data":{"k":{"a":"b"}}}'
  - text: '{"data":{"k":"x","k":"y"}}'
  - text: '{"Data":{"k":"x"}}'
  - text: '{"binaryData":{"b":"YQ==","c":null}}'
  - text: '{"binaryData":{"b":"!"}}'
  - text: '{"immutable":"true"}'
  - text: '{"unknown":1,"metadata":{"unknown":{"a":1}}}'
  - text: '{"unknown":null}'
  - text: '{"kind":"Secret"}'
  - text: '{"kind":"Nothing"}'
  - text: '{"kind":""}'
  - text: '{"kind":null,"apiVersion":null}'
  - text: '{"kind":7}'
  - text: '{"apiVersion":"v2"}'
  - text: '{"apiVersion":"apps/v1","kind":"Deployment","data":{"k":"x"}}'
  - text: '{"metadata":null}'
  - text: '{"metadata":{"name":"b"}}'
  - text: '{"metadata":{"name":null}}'
  - text: '{"metadata":{"namespace":"default"}}'
  - text: '{"metadata":{"namespace":null}}'
  - text: '{"metadata":{"generateName":"b-"}}'
  - text: '{"metadata":{"uid":"other"}}'
  - text: '{"metadata":{"uid":null}}'
  - text: '{"metadata":{"resourceVersion":"1"}}'
  - text: '{"metadata":{"resourceVersion":"0"}}'
  - text: '{"metadata":{"resourceVersion":"x"}}'
  - text: '{"metadata":{"resourceVersion":1}}'
  - text: '{"metadata":{"resourceVersion":null}}'
  - text: '{"metadata":{"generation":7}}'
  - text: '{"metadata":{"creationTimestamp":"2020-01-01T00:00:00Z"}}'
  - text: '{"metadata":{"creationTimestamp":null}}'
  - text: '{"metadata":{"creationTimestamp":"yesterday"}}'
  - text: '{"metadata":{"deletionTimestamp":"2020-01-01T00:00:00Z"}}'
  - text: '{"metadata":{"deletionGracePeriodSeconds":3}}'
  - text: '{"metadata":{"labels":"loose"}}'
  - text: '{"metadata":{"labels":{"a":null,"c":"3"}}}'
  - text: '{"metadata":{"labels":{"a b":"c"}}}'
  - text: '{"metadata":{"finalizers":["example.com/d","example.com/b"]}}'
  - text: '{"metadata":{"finalizers":[]}}'
  - text: '{"metadata":{"finalizers":null}}'
  - text: '{"metadata":{"finalizers":[null]}}'
  - text: '{"metadata":{"ownerReferences":[{"apiVersion":"v1","kind":"A","name":"a","uid":"1"},{"apiVersion":"v1","kind":"A","name":"a","uid":"1"}]}}'
  - text: '{"$patch":"replace","metadata":{"name":"a"}}'
  - text: '{"$patch":"delete"}'
  - text: '{"$unknown":1}'
  - text: '{"data":{"$patch":"replace","n":"x"}}'
  - text: '{"data":{"$patch":"delete"}}'
  - text: '{"data":{"$patch":"merge","n":"x"}}'
  - text: '{"data":{"$patch":"burn"}}'
  - text: '{"data":{"$retainKeys":["k"]}}'
  - text: '{"data":{"$retainKeys":["k"],"n":"x"}}'
  - text: '{"data":{"$retainKeys":"k"}}'
  - text: '{"metadata":{"annotations":{"$patch":"replace","n":"x"}}}'
  - text: '{"metadata":{"annotations":{"$patch":"delete"}}}'
  - text: '{"metadata":{"$deleteFromPrimitiveList/finalizers":["example.com/b","example.com/x"]}}'
  - text: '{"metadata":{"$deleteFromPrimitiveList/finalizers":"example.com/b"}}'
  - text: '{"metadata":{"$deleteFromPrimitiveList/finalizers":null}}'
  - text: '{"metadata":{"$deleteFromPrimitiveList/ownerReferences":["a"]}}'
  - text: '{"metadata":{"$deleteFromPrimitiveList":["a"]}}'
  - text: '{"metadata":{"$setElementOrder/finalizers":["example.com/c","example.com/a"]}}'
  - text: '{"metadata":{"$setElementOrder/finalizers":["example.com/a","example.com/d"],"finalizers":["example.com/d"]}}'
  - text: '{"metadata":{"$setElementOrder/finalizers":["example.com/a"],"finalizers":["example.com/d"]}}'
  - text: '{"metadata":{"$setElementOrder/finalizers":[]}}'
  - text: '{"metadata":{"$setElementOrder/finalizers":"a"}}'
  - text: '{"metadata":{"$setElementOrder":[]}}'
- {name: strategic patch $(text), patch: '$(map)?dryRun=All', type: strategic, text: $(text), each: *objects}
- name: a map cannot be restored from text
  patch: $(map)?dryRun=All
  type: strategic
  body: {metadata: {labels: loose}}
  compare: [message]

- name: strategic patch of containers $(patch)
  patch: $(web)?dryRun=All
  type: strategic
  text: '{"spec":{"template":{"spec":{$(patch)}}}}'
  select: [spec.template.spec.containers, spec.template.spec.initContainers, spec.template.spec.volumes, spec.template.spec.tolerations]
  each:
  - patch: '"containers":[{"name":"b","image":"b:2"}]'
  - patch: '"containers":[{"name":"d","image":"d:1"}]'
  - patch: '"containers":[{"name":"c"},{"name":"d","image":"d:1"},{"name":"a"}]'
  - patch: '"containers":[{"name":"b","image":"b:2"},{"name":"b","args":["x"]}]'
  - patch: '"containers":[{"name":"d","image":"d:1"},{"name":"d","args":["x"]}]'
  - patch: '"containers":[{"name":"d","image":"d:1","args":null}]'
  - patch: '"containers":[]'
  - patch: '"containers":[{"image":"b:2"}]'
  - patch: '"containers":[{"name":null}]'
  - patch: '"containers":["a"]'
  - patch: '"containers":[[]]'
  - patch: '"containers":{"name":"a"}'
  - patch: '"containers":[{"name":"b","$patch":"delete"}]'
  - patch: '"containers":[{"name":"x","$patch":"delete"}]'
  - patch: '"containers":[{"$patch":"delete"}]'
  - patch: '"containers":[{"name":"a","$patch":"delete"},{"name":"a","image":"a:2"}]'
  - patch: '"containers":[{"$patch":"replace"},{"name":"d","image":"d:1"}]'
  - patch: '"containers":[{"name":"a","image":"a:2","$patch":"replace"},{"name":"d","image":"d:1"}]'
  - patch: '"containers":[{"name":"a","$patch":"merge"}]'
  - patch: '"containers":[{"name":"a","$patch":"burn"}]'
  - patch: '"containers":[{"name":"a","args":["y"]}]'
  - patch: '"containers":[{"name":"a","args":[]}]'
  - patch: '"containers":[{"name":"a","$deleteFromPrimitiveList/args":["x"]}]'
  - patch: '"containers":[{"name":"a","$setElementOrder/args":["z","x"]}]'
  - patch: '"containers":[{"name":"a","env":[{"name":"C","value":"3"}]}]'
  - patch: '"containers":[{"name":"a","env":[{"name":"A","value":null}]}]'
  - patch: '"containers":[{"name":"a","env":[{"name":"A","$patch":"delete"}]}]'
  - patch: '"containers":[{"name":"a","env":[{"$patch":"replace"}]}]'
  - patch: '"containers":[{"name":"a","env":null}]'
  - patch: '"containers":[{"name":"b","env":[{"name":"A","$patch":"delete"}]}]'
  - patch: '"containers":[{"name":"b","env":[{"value":"1"}]}]'
  - patch: '"containers":[{"name":"b","env":[{"$patch":"replace"},{"name":"A"}]}]'
  - patch: '"containers":[{"name":"a","ports":[{"containerPort":81}]}]'
  - patch: '"containers":[{"name":"a","ports":[{"containerPort":80,"protocol":"UDP"}]}]'
  - patch: '"containers":[{"name":"a","ports":[{"containerPort":"80"}]}]'
  - patch: '"containers":[{"name":"a","resources":{"limits":{"cpu":0.5,"memory":null}}}]'
  - patch: '"containers":[{"name":"a","resources":{"limits":{"cpu":"much"}}}]'
  - patch: '"containers":[{"name":"a","unknown":1}]'
  - patch: '"$setElementOrder/containers":[{"name":"c"},{"name":"b"},{"name":"a"}]'
  - patch: '"$setElementOrder/containers":[{"name":"c"},{"name":"a"}]'
  - patch: '"$setElementOrder/containers":[{"name":"x"},{"name":"b"}]'
  - patch: '"$setElementOrder/containers":[{"name":"a"},{"name":"d"},{"name":"c"}],"containers":[{"name":"d","image":"d:1"},{"name":"b","$patch":"delete"}]'
  - patch: '"$setElementOrder/containers":[{"name":"a"},{"name":"b"}],"containers":[{"name":"b"},{"name":"a"}]'
  - patch: '"$setElementOrder/initContainers":[{"name":"i"}],"initContainers":[{"name":"i","image":"i:1"}]'
  - patch: '"$setElementOrder/initContainers":[{"name":"i"}]'
  - patch: '"initContainers":[{"image":"i:1"}]'
  - patch: '"volumes":[{"name":"v","hostPath":{"path":"/a","type":"Directory"},"$retainKeys":["name","hostPath"]}]'
  - patch: '"volumes":[{"name":"v","hostPath":{"path":"/a","type":"Directory"},"emptyDir":null}]'
  - patch: '"volumes":[{"name":"v","hostPath":{"path":"/a"},"$retainKeys":["name"]}]'
  - patch: '"volumes":[{"name":"w","emptyDir":{},"$retainKeys":["name","emptyDir"]}]'
  - patch: '"tolerations":[{"key":"b","operator":"Exists"}]'
  - patch: '"tolerations":[{"$patch":"replace"},{"key":"b","operator":"Exists"}]'
- name: strategic patch of a strategy $(patch)
  patch: $(web)?dryRun=All
  type: strategic
  text: '{"spec":{"strategy":$(patch)}}'
  select: [spec.strategy]
  each:
  - patch: '{"type":"Recreate"}'
  - patch: '{"type":"Recreate","$retainKeys":["type"]}'
  - patch: '{"type":"Recreate","rollingUpdate":null}'
  - patch: '{"type":"Recreate","$patch":"replace"}'
  - patch: '{"rollingUpdate":{"maxSurge":2}}'
  - patch: '{"rollingUpdate":{"maxSurge":true}}'
  - patch: 'null'
- name: strategic patch of ports $(patch)
  patch: $(service)?dryRun=All
  type: strategic
  text: '{"spec":{"ports":$(patch)}}'
  select: [spec.ports]
  each:
  - patch: '[{"port":53,"targetPort":54}]'
  - patch: '[{"port":53,"protocol":"TCP","targetPort":54}]'
  - patch: '[{"port":80,"name":"web"}]'
  - patch: '[{"port":53,"$patch":"delete"},{"port":80}]'
- name: the selector of a budget is replaced
  patch: /apis/policy/v1/namespaces/$(ns)/poddisruptionbudgets/a?dryRun=All
  type: strategic
  body: {spec: {selector: {matchLabels: {b: '2'}}}}
  select: [spec]

- name: $(type) patch with $(validation) of $(text)
  patch: $(map)?dryRun=All&fieldValidation=$(validation)
  type: $(type)
  text: $(text)
  each:
  - {type: merge, validation: Strict, text: '{"unknown":1}'}
  - {type: merge, validation: Strict, text: '{"data":{"k":"x","k":"y"}}'}
  - {type: merge, validation: Ignore, text: '{"unknown":1,"unknown":2}'}
  - {type: strategic, validation: Strict, text: '{"unknown":1,"other":2}'}
  - {type: strategic, validation: Strict, text: '{"data":{"k":"x","k":"y"}}'}
  - {type: strategic, validation: Ignore, text: '{"unknown":1,"unknown":2}'}
  - {type: json, validation: Strict, text: '[{"op":"add","path":"/unknown","value":1}]'}
  - {type: json, validation: Strict, text: '[{"op":"add","path":"/data/k","value":"x","comment":"y"}]'}
  - {type: json, validation: Ignore, text: '[{"op":"add","path":"/unknown","value":1,"comment":"y"}]'}
- name: a patch with $(query)
  patch: $(map)?$(query)
  type: merge
  body: {}
  each:
  - query: force=true
  - query: force=false
  - query: dryRun=Some
  - query: dryRun=
  - query: dryRun=All&dryRun=All
  - query: fieldValidation=strict
  - query: fieldValidation=
  - query: fieldManager=%01
  - query: dryRun=x&fieldValidation=y&force=1
- name: a patch of type $(type)
  patch: $(map)
  type: $(type)
  body: {}
  each:
  - type: application/json
  - type: application/yaml
  - type: text/plain
  - type: application/apply-patch+json
  - type: application/apply-patch+cbor
  - type: application/merge-patch+json; charset=utf-8
  - type: Application/Merge-Patch+JSON
- name: a $(type) patch of a missing object
  patch: /api/v1/namespaces/$(ns)/configmaps/missing
  type: $(type)
  text: $(text)
  compare: [message, details]
  each: [{type: merge, text: '{}'}, {type: strategic, text: '{'}, {type: json, text: '[]'}]
- name: a patch at the present version
  patch: $(map)?fieldManager=patcher
  type: merge
  body: {metadata: {resourceVersion: $(created.metadata.resourceVersion)}, data: {k: x, l: null}}
  compare: [managedFields]
- name: a patch at an old version
  patch: $(map)
  type: merge
  body: {metadata: {resourceVersion: $(created.metadata.resourceVersion)}}
  compare: [message, details]
