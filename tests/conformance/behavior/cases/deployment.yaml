parts:
- &web Deployment/web
- &strategy
  $one:
  - {type: Recreate, rollingUpdate: null}
  - {type: RollingUpdate, rollingUpdate: {$one: [{maxSurge: 0, maxUnavailable: 1}, {maxSurge: 50%, maxUnavailable: 0}, {maxSurge: 1, maxUnavailable: 50%}]}}
first:
- create:
  - kind: Deployment
    metadata: {name: web, annotations: {$maybe: {kubernetes.io/change-cause: first}}}
    spec:
      replicas: 2
      strategy: *strategy
      selector: {matchLabels: {app: web}}
      template:
        metadata: {labels: {app: web, version: a}, resourceVersion: {$maybe: "7"}, name: {$maybe: pasted}}
        spec: {terminationGracePeriodSeconds: 5, containers: [{name: main, image: "probe:1"}]}
changes:
- {target: *web, patch: {spec: {replicas: {$one: [0, 1, 3]}}}}
- {target: Deployment/web/scale, patch: {spec: {replicas: {$one: [1, 4]}}}}
- {target: *web, patch: {spec: {template: {metadata: {labels: {version: b}}, spec: {readinessGates: null}}}}}
- - {target: *web, patch: {spec: {template: {metadata: {labels: {version: c}}, spec: {readinessGates: null}}}}}
  - {target: *web, patch: {spec: {template: {metadata: {labels: {version: a}}}}}}
- {target: *web, patch: {spec: {template: {metadata: {labels: {version: stuck}}, spec: {readinessGates: [{conditionType: never}]}}}}}
- - {target: *web, patch: {spec: {paused: true}}}
  - $maybe: {target: *web, patch: {spec: {paused: false}}}
- {target: *web, patch: {spec: {strategy: *strategy}}}
- {target: *web, patch: {spec: {revisionHistoryLimit: {$one: [0, 1]}}}}
- {target: *web, patch: {spec: {minReadySeconds: 1}}}
- {target: *web, patch: {metadata: {annotations: {kubernetes.io/change-cause: second, example.com/note: ""}}}}
- {target: Pod/*, delete: {}}
- {target: Pod/*, patch: {metadata: {labels: {app: released}}}}
last:
- $maybe: {target: *web, patch: {spec: {progressDeadlineSeconds: 3}}, age: 5}
- {target: *web, patch: {metadata: {finalizers: {$maybe: [example.com/hold]}}}, delete: {propagationPolicy: {$one: [Background, Foreground, Orphan]}}}
