# One pod with probes, hooks and volumes. A finalizer keeps its last status.
observe: [/data/config/a, /data/optional/a, /data/labels/all, /data/fixed]
parts: [&quiet [{name: QUIET, value: "1"}]]
first:
- quiet: 10
  create:
  - {kind: ConfigMap, metadata: {name: config}, data: {a: one}}
  - kind: Pod
    metadata: {name: main, finalizers: [example.com/hold]}
    spec:
      restartPolicy: {$one: [Always, OnFailure, Never]}
      terminationGracePeriodSeconds: 4
      readinessGates: {$maybe: [{conditionType: gate}]}
      initContainers:
      - $maybe: {name: init, image: "probe:1", command: ["true"]}
      - $maybe: {name: sidecar, image: "probe:1", restartPolicy: Always, env: *quiet}
      containers:
      - name: main
        image: "probe:1"
        env: [{name: ON_TERM, value: {$one: ["0", "7", ignore]}}, {name: WORD, value: startup}]
        lifecycle: {postStart: {$maybe: {exec: {command: [note, postStart]}}}, preStop: {$often: {exec: {command: [note, preStop]}}}}
        startupProbe: {$maybe: {exec: {command: [note, $(WORD), "2"]}, initialDelaySeconds: 5, periodSeconds: 1, timeoutSeconds: 10}}
        livenessProbe: {httpGet: {port: 8080, path: /etc/group}, initialDelaySeconds: 3, periodSeconds: 1, timeoutSeconds: 10}
        volumeMounts:
        - {name: config, mountPath: /data/config}
        - {name: config, mountPath: /data/fixed, subPath: a}
        - {name: optional, mountPath: /data/optional}
        - {name: labels, mountPath: /data/labels}
      - $maybe: {name: second, image: "probe:1", env: *quiet}
      volumes:
      - {name: config, configMap: {name: config}}
      - {name: optional, secret: {secretName: optional, optional: true}}
      - {name: labels, downwardAPI: {items: [{path: all, fieldRef: {fieldPath: metadata.labels}}]}}
changes:
- {target: ConfigMap/config, $merge: [{$one: [{patch: {data: {a: two}}}, {delete: {}}]}], quiet: 12}
- - {create: [{kind: Secret, metadata: {name: optional}, stringData: {a: late}}], quiet: 12}
  - $maybe: {target: Secret/optional, delete: {}, quiet: 12}
- {patch: {metadata: {labels: {a: b}}}, quiet: 12}
- {target: Pod/main/status, patch: {status: {conditions: [{type: gate, status: "True"}]}}}
- {patch: {spec: {activeDeadlineSeconds: 9000}}}
- $one:
  - {exec: {$one: [echo 0 >/tmp/exit, echo 3 >/tmp/exit, rm /etc/group]}, quiet: 15}
  - {patch: {spec: {containers: [{name: main, image: "probe:2"}]}}, quiet: 15}
- {target: Pod/main/ephemeralcontainers, patch: {spec: {ephemeralContainers: [{name: debug, image: "probe:1", command: ["false"]}]}}}
last:
- {$merge: [{$one: [{delete: {}}, {evict: true}, {patch: {spec: {activeDeadlineSeconds: 1}}}]}], quiet: 12}
