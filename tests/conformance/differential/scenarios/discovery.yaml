# Legacy and aggregated discovery, /version, the health endpoints, and what the server writes into the status of FlowSchemas.
steps:
- name: version
  get: /version
  select: [major, minor, emulationMajor, emulationMinor]
- {name: core versions, get: /api, ignore: [serverAddressByClientCIDRs.*.serverAddress]}
- name: resources of $(path)
  get: /$(path)
  each:
  - path: api/v1
  - path: apis/apiregistration.k8s.io/v1
  - path: apis/apps/v1
  - path: apis/events.k8s.io/v1
  - path: apis/authentication.k8s.io/v1
  - path: apis/authorization.k8s.io/v1
  - path: apis/autoscaling/v2
  - path: apis/autoscaling/v1
  - path: apis/batch/v1
  - path: apis/certificates.k8s.io/v1beta1
  - path: apis/networking.k8s.io/v1
  - path: apis/policy/v1
  - path: apis/rbac.authorization.k8s.io/v1
  - path: apis/storage.k8s.io/v1
  - path: apis/admissionregistration.k8s.io/v1
  - path: apis/apiextensions.k8s.io/v1
  - path: apis/scheduling.k8s.io/v1
  - path: apis/coordination.k8s.io/v1
  - path: apis/node.k8s.io/v1
  - path: apis/discovery.k8s.io/v1
  - path: apis/resource.k8s.io/v1
  - path: apis/flowcontrol.apiserver.k8s.io/v1
  - path: apis/storagemigration.k8s.io/v1beta1
- name: resources of apis/certificates.k8s.io/v1
  get: /apis/certificates.k8s.io/v1
  select: [resources.0, resources.1, resources.2]
- name: group $(group)
  get: /apis/$(group)
  each: &groups
  - group: apiregistration.k8s.io
  - group: apps
  - group: events.k8s.io
  - group: authentication.k8s.io
  - group: authorization.k8s.io
  - group: autoscaling
  - group: batch
  - group: certificates.k8s.io
  - group: networking.k8s.io
  - group: policy
  - group: rbac.authorization.k8s.io
  - group: storage.k8s.io
  - group: admissionregistration.k8s.io
  - group: apiextensions.k8s.io
  - group: scheduling.k8s.io
  - group: coordination.k8s.io
  - group: node.k8s.io
  - group: discovery.k8s.io
  - group: resource.k8s.io
  - group: flowcontrol.apiserver.k8s.io
  - group: storagemigration.k8s.io
- {name: listed group $(group), get: /apis, select: [[groups, name=$(group)]], each: *groups}
- name: aggregated group $(group)
  get: /apis
  headers: &aggregated {Accept: 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList'}
  select: [kind, apiVersion, metadata, [items, metadata.name=$(group)]]
  each: *groups
- {name: aggregated core group, get: /api, headers: *aggregated, compare: [Content-Type]}
- name: protobuf at $(path)
  get: $(path)
  headers: {Accept: application/vnd.kubernetes.protobuf}
  compare: [Content-Type]
  each: [{path: /api}, {path: /apis}, {path: /apis/apps}, {path: /apis/apps/v1}]
- name: unknown $(path)
  get: $(path)
  compare: [code]
  each: [{path: /api/v2}, {path: /apis/none}, {path: /apis/apps/v2}, {path: /openapi/v3/apis/none/v1}, {path: /readyz/none}]
- name: health at $(path)
  get: $(path)
  compare: [text, Content-Type]
  each:
  - path: /healthz
  - path: /livez
  - path: /readyz?exclude=etcd
  - path: /healthz/etcd
  - path: /livez/ping?verbose
  - path: /readyz/shutdown
- name: create a FlowSchema without its level
  post: /apis/flowcontrol.apiserver.k8s.io/v1/flowschemas
  body: {metadata: {name: $(ns)}, spec: {priorityLevelConfiguration: {name: $(ns)}}}
  compare: [code]
- name: it is dangling
  get: /apis/flowcontrol.apiserver.k8s.io/v1/flowschemas/$(ns)
  until: {status.conditions.type=Dangling.status: 'True'}
  select: status
- name: create the level
  post: /apis/flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations
  body: {metadata: {name: $(ns)}, spec: {type: Limited, limited: {nominalConcurrencyShares: 1, limitResponse: {type: Reject}}}}
  compare: [code]
- name: it has its level
  get: /apis/flowcontrol.apiserver.k8s.io/v1/flowschemas/$(ns)
  until: {status.conditions.type=Dangling.status: 'False'}
  select: status
