# The rules of metadata that all kinds share, on ConfigMaps.
steps:
- name: store
  post: /api/v1/namespaces/$(ns)/configmaps
  body: {metadata: {name: a, generateName: a-}}
  save: stored
- name: create with $(metadata)
  post: /api/v1/namespaces/$(ns)/configmaps?dryRun=All
  body: {metadata: {name: b}}
  merge: {metadata: $(metadata)}
  each: &changes
  - metadata: {generateName: b-}
  - metadata: {generateName: null}
  - metadata: {generateName: B-b}
  - metadata: {generateName: b.}
  - metadata: {generateName: b_-}
  - metadata: {generateName: b/b-}
  - metadata: {generation: -1}
  - metadata: {generation: 7}
  - metadata: {selfLink: /a}
  - metadata: {creationTimestamp: '2020-01-01T00:00:00Z'}
  - metadata: {deletionTimestamp: '2020-01-01T00:00:00Z'}
  - metadata: {deletionGracePeriodSeconds: 5}
  - metadata: {labels: {a: Bad Value}}
  - metadata: {labels: {a/b/c: a, /a: a}}
  - metadata: {labels: {a: ''}}
  - metadata: {annotations: {Example.com/A: any text}}
  - metadata: {annotations: {a b: a}}
  - metadata: {finalizers: [example.com/a, example.com/a]}
  - metadata: {finalizers: [Bad Name]}
  - metadata: {finalizers: [example.com/Bad Name]}
  - metadata: {finalizers: [kubernetes, orphan]}
  - metadata: {finalizers: [orphan, foregroundDeletion]}
  - metadata: {ownerReferences: [{}]}
  - metadata: {ownerReferences: [{apiVersion: apps/, kind: A, name: a, uid: '1'}]}
  - metadata: {ownerReferences: [{apiVersion: a/b/c, kind: A, name: a, uid: '1'}]}
  - metadata: {ownerReferences: [{apiVersion: v1, kind: Event, name: a, uid: '1'}]}
  - metadata:
      ownerReferences:
      - {apiVersion: v1, kind: Pod, name: a, uid: '1', controller: true}
      - {apiVersion: v1, kind: Pod, name: b, uid: '2', controller: true}
- name: update with $(metadata)
  put: /api/v1/namespaces/$(ns)/configmaps/a?dryRun=All
  body: $(stored)
  merge: {metadata: $(metadata)}
  each: *changes
- name: store with a finalizer
  post: /api/v1/namespaces/$(ns)/configmaps
  body: {metadata: {name: held, finalizers: [example.com/a]}}
- name: delete
  delete: /api/v1/namespaces/$(ns)/configmaps/held
- name: while it is deleted, patch $(metadata)
  patch: /api/v1/namespaces/$(ns)/configmaps/held?dryRun=All
  type: merge
  body: {metadata: $(metadata)}
  each:
  - metadata: {deletionTimestamp: null}
  - metadata: {deletionTimestamp: '2020-01-01T00:00:00Z'}
  - metadata: {deletionGracePeriodSeconds: null}
  - metadata: {deletionGracePeriodSeconds: 5}
  - metadata: {finalizers: [example.com/a, example.com/b]}
  - metadata: {labels: {a: b}}
- name: a node registers with $(status)
  post: /api/v1/nodes?dryRun=All
  body: {metadata: {name: $(ns)}, status: $(status)}
  each:
  - status: {nodeInfo: {swap: {capacity: 0}}}
  - status: {declaredFeatures: [a]}
  - status: {config: {error: a}}
- name: an event about a node in $(namespace)
  post: /api/v1/namespaces/$(namespace)/events?dryRun=All
  body: {metadata: {name: a}, involvedObject: {kind: Node, name: a}}
  each: [{namespace: default}, {namespace: kube-system}]
