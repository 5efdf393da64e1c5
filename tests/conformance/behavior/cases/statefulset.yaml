parts: [&db StatefulSet/db, &retention {whenDeleted: {$one: [Retain, Delete]}, whenScaled: {$one: [Retain, Delete]}}]
first:
- create:
  - kind: StatefulSet
    metadata: {name: db}
    spec:
      replicas: 2
      serviceName: {$often: db}
      podManagementPolicy: {$one: [OrderedReady, Parallel]}
      selector: {matchLabels: {app: db}}
      # The claims never bind, so their pods stay pending.
      $merge:
      - $maybe:
          podManagementPolicy: Parallel
          volumeClaimTemplates: [{metadata: {name: data}, spec: {storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}]
      template:
        metadata: {labels: {app: db, version: a}}
        spec: {terminationGracePeriodSeconds: 5, containers: [{name: main, image: "probe:1"}]}
changes:
- {target: *db, patch: {spec: {replicas: {$one: [0, 1, 3]}}}}
- {target: *db, patch: {spec: {template: {metadata: {labels: {version: b}}, spec: {readinessGates: null}}}}}
- {target: *db, patch: {spec: {template: {metadata: {labels: {version: a}}, spec: {readinessGates: null}}}}}
- {target: *db, patch: {spec: {template: {metadata: {labels: {version: stuck}}, spec: {readinessGates: [{conditionType: never}]}}}}}
- {target: *db, patch: {spec: {updateStrategy: {$one: [{type: OnDelete, rollingUpdate: null}, {rollingUpdate: {partition: {$one: [1, 5]}}}]}}}}
- {target: *db, patch: {spec: {ordinals: {start: 1}}}}
- {target: *db, patch: {spec: {revisionHistoryLimit: 0, minReadySeconds: {$maybe: 1}}}}
- {target: *db, patch: {spec: {persistentVolumeClaimRetentionPolicy: *retention}}}
- {target: Pod/*, delete: {}}
- {target: Pod/*, patch: {metadata: {labels: {statefulset.kubernetes.io/pod-name: null}}}}
last:
- $one:
  - {target: *db, delete: {propagationPolicy: {$one: [Background, Foreground, Orphan]}}}
  - [{target: *db, patch: {metadata: {finalizers: [example.com/hold]}}, delete: {}}, {target: Pod/*, delete: {}}]
