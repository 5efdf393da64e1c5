# A pod waits for changes of another pod, or of itself.
parts:
- &containers [{name: main, image: "probe:1"}]
- &term {topologyKey: {$one: [kubernetes.io/hostname, kubernetes.io/hostname, absent]}, labelSelector: {$one: [{}, {matchLabels: {role: {$one: [a, b]}}}]}}
- &required {requiredDuringSchedulingIgnoredDuringExecution: [*term]}
first:
- create:
  - {kind: Pod, metadata: {name: other, labels: {role: a}}, spec: {restartPolicy: Never, containers: *containers, affinity: {$maybe: {podAntiAffinity: *required}}}}
- create:
  - kind: Pod
    metadata: {name: main, labels: {$maybe: {role: b}}, finalizers: [example.com/hold]}
    spec:
      containers: *containers
      $merge:
      - $one:
        - {affinity: {podAffinity: *required}, schedulingGates: {$maybe: [{name: wait}]}}
        - {affinity: {podAntiAffinity: *required}, schedulingGates: {$maybe: [{name: wait}]}}
        - topologySpreadConstraints: [{maxSkew: 1, minDomains: 2, whenUnsatisfiable: DoNotSchedule, $merge: [*term]}]
        - {nodeName: node-1, $merge: [{$one: [{nodeSelector: {pool: absent}}, {os: {name: windows}}]}]}
changes:
- {target: Pod/other, patch: {metadata: {labels: {role: b}}}, quiet: 12}
- {target: Pod/other, $merge: [{$one: [{delete: {}}, {exec: echo 0 >/tmp/exit}]}], quiet: 12}
- {target: Pod/main, patch: {spec: {schedulingGates: null}}}
last:
# Kubernetes collects unscheduled pods every 20 seconds.
- {target: Pod/main, delete: {}, quiet: 25}
