# StorageVersionMigrations: what may become of their conditions, their table, and their verbs.
values:
  at: /apis/storagemigration.k8s.io/v1beta1/storageversionmigrations
  time: '2020-01-01T00:00:00Z'
steps:
- name: create $(name)
  post: $(at)?fieldManager=one
  body: {metadata: {name: $(ns)-$(name)}, spec: {resource: {group: $(group), resource: things}}}
  compare: [managedFields]
  each: [{name: a, group: ''}, {name: b, group: example.com}]
- {name: table of a new one, get: $(at)/$(ns)-a, headers: &table {Accept: 'application/json;as=Table;v=v1;g=meta.k8s.io'}, ignore: &text [columnDefinitions.*.description, metadata]}
- name: $(name) is running, $(succeeded) succeeded, $(failed) failed
  patch: $(at)/$(ns)-$(name)/status?fieldManager=two
  type: merge
  body:
    metadata: {labels: {a: b}}
    status:
      conditions:
      - {type: Running, status: 'True', reason: A, message: '', lastTransitionTime: $(time)}
      - {type: Succeeded, status: $(succeeded), reason: A, message: '', lastTransitionTime: $(time)}
      - {type: Failed, status: $(failed), reason: A, message: '', lastTransitionTime: $(time)}
  compare: [managedFields]
  each:
  - {name: a, succeeded: 'True', failed: 'True'}
  - {name: a, succeeded: 'True', failed: 'False'}
  - {name: a, succeeded: 'False', failed: 'False'}
  - {name: b, succeeded: Unknown, failed: 'True'}
  - {name: b, succeeded: 'True', failed: 'False'}
- {name: table of $(name), get: $(at)/$(ns)-$(name), headers: *table, ignore: *text, each: [{name: a}, {name: b}]}
- name: replace $(name) without a version
  put: $(at)/$(ns)-$(name)
  body: {metadata: {name: $(ns)-$(name)}, spec: {resource: {resource: things}}}
  each: [{name: a}, {name: missing}]
- name: apply
  patch: $(at)/$(ns)-c?fieldManager=one
  type: apply
  body: {apiVersion: storagemigration.k8s.io/v1beta1, kind: StorageVersionMigration, metadata: {name: $(ns)-c}, spec: {resource: {resource: things}}}
  compare: [managedFields]
- {name: watch, get: '$(at)?watch=true&fieldSelector=metadata.name%3D$(ns)-c', events: 1}
- {name: delete, delete: $(at)/$(ns)-a}
