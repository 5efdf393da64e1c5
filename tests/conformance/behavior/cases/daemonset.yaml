parts: [&agent DaemonSet/agent]
first:
- create:
  - kind: DaemonSet
    metadata: {name: agent, annotations: {$maybe: {kubernetes.io/change-cause: first}}}
    spec:
      selector: {matchLabels: {app: agent}}
      template:
        metadata: {labels: {app: agent, version: a}}
        spec:
          nodeSelector: {kubernetes.io/hostname: node-1}
          tolerations: {$maybe: [{key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 60}]}
          terminationGracePeriodSeconds: 5
          containers: [{name: main, image: "probe:1"}]
changes:
- {target: *agent, patch: {spec: {template: {metadata: {labels: {version: b}}, spec: {readinessGates: null, nodeSelector: {pool: null}}}}}}
- {target: *agent, patch: {spec: {template: {metadata: {labels: {version: a}}, spec: {readinessGates: null, nodeSelector: {pool: null}}}}}}
- {target: *agent, patch: {spec: {template: {metadata: {labels: {version: stuck}}, spec: {readinessGates: [{conditionType: never}]}}}}}
- {target: *agent, patch: {spec: {template: {metadata: {labels: {version: nowhere}}, spec: {nodeSelector: {pool: absent}}}}}}
- {target: *agent, patch: {spec: {updateStrategy: {$one: [{type: OnDelete}, {rollingUpdate: {maxSurge: 10%, maxUnavailable: 0}}]}}}}
- {target: *agent, patch: {spec: {revisionHistoryLimit: {$one: [0, 1]}, minReadySeconds: {$maybe: 1}}}}
- {target: Pod/*, delete: {}}
- {target: Pod/*, patch: {metadata: {labels: {app: released}}}}
last:
- {target: *agent, patch: {metadata: {finalizers: {$maybe: [example.com/hold]}}}, delete: {propagationPolicy: {$one: [Background, Foreground, Orphan]}}}
