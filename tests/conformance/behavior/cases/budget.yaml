# Replicas under a disruption budget and a quota.
parts:
- &budget PodDisruptionBudget/web
- &limit {$one: [{minAvailable: {$one: [0, 1, 51%]}, maxUnavailable: null}, {maxUnavailable: {$one: [0, 1, 10%]}, minAvailable: null}]}
- &spec {terminationGracePeriodSeconds: 5, containers: [{name: main, image: "probe:1"}]}
first:
- create:
  - {kind: LimitRange, metadata: {name: defaults}, spec: {limits: [{type: Container, defaultRequest: {memory: 8Mi}}]}}
  - {kind: ResourceQuota, metadata: {name: quota}, spec: {hard: {pods: "9", memory: 1Gi}, scopes: {$maybe: [{$one: [NotTerminating, Terminating]}]}}}
- create:
  - {kind: ReplicaSet, metadata: {name: web}, spec: {replicas: 2, selector: {matchLabels: {app: web}}, template: {metadata: {labels: {app: web}}, spec: *spec}}}
- create:
  - {kind: PodDisruptionBudget, metadata: {name: web}, spec: {selector: {$one: [{}, {matchLabels: {app: web}}]}, $merge: [*limit]}}
changes:
- {target: *budget, patch: {spec: *limit}}
- {target: *budget, patch: {spec: {selector: {matchLabels: {app: other}}}}}
- {target: Pod/*, evict: true}
- {target: Pod/*, patch: {metadata: {labels: {app: other}}}}
- {target: ReplicaSet/web, patch: {spec: {replicas: {$one: [0, 1, 3]}}}}
- {target: {$one: [ResourceQuota/quota, *budget]}, patch: {metadata: {finalizers: [example.com/hold]}}, delete: {}}
- {target: ResourceQuota/quota, patch: {spec: {hard: {memory: null, count/pods: "9"}}}}
last:
# Kubernetes does not update a budget when a scale changes without a change of pods.
- {target: *budget, patch: {spec: {minAvailable: 1, maxUnavailable: null}}}
- $maybe: {target: ReplicaSet/web, patch: {metadata: {finalizers: [example.com/hold]}}, delete: {}}
- {target: ResourceQuota/quota, patch: {spec: {hard: {pods: "1"}}}}
- {target: ReplicaSet/web, patch: {spec: {replicas: 4}}}
