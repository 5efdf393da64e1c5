parts:
- &first {apiVersion: v1, kind: ConfigMap, name: first, uid: $uid(ConfigMap/first), blockOwnerDeletion: {$often: true}}
- &second {apiVersion: v1, kind: Secret, name: second, uid: $uid(Secret/second), blockOwnerDeletion: {$maybe: true}}
- &options {propagationPolicy: {$one: [Background, Foreground, Orphan]}}
- &hold {$maybe: [example.com/hold]}
first:
- {quiet: 2, create: [{kind: ConfigMap, metadata: {name: first, finalizers: *hold}}, {kind: Secret, metadata: {name: second}}]}
- create: [{kind: ConfigMap, metadata: {name: child, finalizers: *hold, ownerReferences: [*first, {$often: *second}]}}]
- create:
  - kind: ServiceAccount
    metadata:
      name: grandchild
      finalizers: *hold
      ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: child, uid: $uid(ConfigMap/child), blockOwnerDeletion: {$often: true}}]
changes:
- {target: ConfigMap/first, delete: *options}
- {target: Secret/second, delete: *options}
- {target: ConfigMap/child, delete: *options}
- {target: ConfigMap/child, patch: {metadata: {ownerReferences: null}}}
- {target: {$one: [ConfigMap/first, ConfigMap/child]}, patch: {metadata: {$deleteFromPrimitiveList/finalizers: [example.com/hold]}}}
- {target: ServiceAccount/grandchild, patch: {metadata: {finalizers: null}}}
last:
- $maybe: {target: Namespace/$case, delete: {}, quiet: 15}
