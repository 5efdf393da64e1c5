seed: recreate
object: {apiVersion: apps/v1, kind: Deployment, spec: {strategy: {type: Recreate}, selector: {matchExpressions: [{key: app, operator: Exists}]},
    template: {metadata: {labels: {app: a}}, spec: {containers: [{image: 'web:1', name: web}]}}}}
only: ^(spec\.(strategy|selector)|status)
status: {replicas: 3, updatedReplicas: 2, readyReplicas: 2, availableReplicas: 1, collisionCount: 2}
cases:
  no surge and none unavailable: {spec: {strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0%, maxUnavailable: 0}}}}
  signed percentage: {spec: {strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: +5%, maxUnavailable: '5'}}}}
  deadline before readiness: {spec: {minReadySeconds: 20, progressDeadlineSeconds: 20}}
---
seed: claims
object: {apiVersion: apps/v1, kind: StatefulSet, spec: {selector: {matchLabels: {app: a}}, serviceName: a,
    template: {metadata: {labels: {app: a}}, spec: {containers: [{image: 'web:1', name: web, volumeMounts: [{name: data, mountPath: /data}]}]}},
    volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]}}
only: ^(spec\.volumeClaimTemplates|status)
status: {replicas: 3, updatedReplicas: 2, readyReplicas: 2, availableReplicas: 1, collisionCount: 2}
cases:
  rolling update on delete: {spec: {updateStrategy: {type: OnDelete, rollingUpdate: {partition: -1}}}}
  host name of the template: {spec: {template: {spec: {hostname: Not_valid, subdomain: Not_valid}}}}
---
seed: surge
object: {apiVersion: apps/v1, kind: DaemonSet, spec: {updateStrategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}},
    selector: {matchLabels: {app: a}}, template: {metadata: {labels: {app: a}}, spec: {containers: [{image: 'web:1', name: web}]}}}}
only: ^spec\.updateStrategy
cases:
  generation of the template: {metadata: {annotations: {deprecated.daemonset.template.generation: '7'}}}
  negative generation of the template: {metadata: {annotations: {deprecated.daemonset.template.generation: '-7'}}}
---
seed: policies
object: {apiVersion: batch/v1, kind: Job, spec: {completionMode: Indexed, completions: 5, parallelism: 5,
    podFailurePolicy: {rules: [{action: FailJob, onExitCodes: {operator: In, values: [1]}}]}, successPolicy: {rules: [{succeededIndexes: 0-2}]},
    template: {spec: {containers: [{image: 'work:1', name: work}], restartPolicy: Never}}}}
only: ^spec\.(podFailurePolicy|successPolicy|podReplacementPolicy)
cases:
  grows in tandem: {spec: {completions: 7, parallelism: 7}}
  very large: {spec: {completions: 100001, parallelism: 10001}}
  manual selector: {spec: {manualSelector: true, selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}}}}
  manual selector without one: {spec: {manualSelector: true, selector: null}}
