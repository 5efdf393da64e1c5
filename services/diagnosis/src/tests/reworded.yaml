# No component writes these messages: nothing can depend on their wording.

- case: a LimitRange forbids the pods
  why: Job/j
  with: [node]
  objects:
    Job/j: {spec: {template: {spec: {containers: [{name: c, resources: {limits: {memory: 2Gi}}}]}}}}
    Event/e: {about: Job/j, reason: FailedCreate, message: 'xx'}
    LimitRange/bounds: {spec: {limits: [{type: Container, min: {cpu: 100m}, max: {memory: 1Gi}, maxLimitRequestRatio: {cpu: "2"}}]}}

- case: the defaults of a LimitRange exceed a quota
  why: Job/j
  with: [node]
  objects:
    Job/j: {spec: {template: {spec: {containers: [{name: c}]}}}}
    Event/e: {about: Job/j, reason: FailedCreate, message: 'xx', metadata: {annotations: {forestay.dev/cause: WriteDenied/Forbidden/Quota/small}}}
    LimitRange/bounds: {spec: {limits: [{type: Container, defaultRequest: {cpu: 600m}}]}}
    ResourceQuota/small: {spec: {hard: {cpu: "1"}}, status: {used: {cpu: 600m}}}

- case: a PriorityClass does not exist
  why: Job/j
  with: [node]
  objects:
    Job/j: {spec: {template: {spec: {priorityClassName: high}}}}
    Event/e: {about: Job/j, reason: FailedCreate, message: 'xx'}

- case: a webhook denies the pods
  why: Job/j
  with: [node]
  objects:
    Job/j: {spec: {template: {spec: {containers: [{name: c}]}}}}
    Event/e: {about: Job/j, reason: FailedCreate, message: 'xx', metadata: {annotations: {forestay.dev/cause: WriteDenied/Forbidden/Webhook/pods.policy.example}}}
    MutatingWebhookConfiguration/policy: {webhooks: [{name: pods.policy.example}]}

- case: a webhook does not answer
  why: Job/j
  with: [node]
  objects:
    Job/j: {spec: {template: {spec: {containers: [{name: c}]}}}}
    Event/e: {about: Job/j, reason: FailedCreate, message: 'xx', metadata: {annotations: {forestay.dev/cause: WriteDenied/InternalError/Webhook/pods.policy.example}}}
    MutatingWebhookConfiguration/policy: {webhooks: [{name: pods.policy.example}]}

- case: a policy denies the pods
  why: Job/j
  with: [node]
  objects:
    Job/j: {spec: {template: {spec: {containers: [{name: c}]}}}}
    Event/e: {about: Job/j, reason: FailedCreate, message: 'xx', metadata: {annotations: {forestay.dev/cause: WriteDenied/Invalid/Policy/labels}}}

- case: no object explains a refusal
  why: Job/j
  with: [node]
  objects:
    Job/j: {spec: {template: {spec: {containers: [{name: c}]}}}}
    Event/e: {about: Job/j, reason: FailedCreate, message: 'xx'}

- case: a claim exceeds a quota
  why: StatefulSet/db
  with: [node]
  objects:
    StatefulSet/db: {spec: {template: {spec: {containers: [{name: c}]}}, volumeClaimTemplates: [{spec: {resources: {requests: {storage: 2Gi}}}}]}}
    ResourceQuota/small: {spec: {hard: {requests.storage: 1Gi}}}
    Event/e: {about: StatefulSet/db, reason: FailedCreate, message: 'xx', metadata: {annotations: {forestay.dev/cause: WriteDenied/Forbidden/Quota/small}}}

- case: a ReplicaSet exceeds a quota
  why: Deployment/web
  with: [deployment]
  objects:
    Deployment/web: {status: {conditions: [{type: Progressing, status: "False", reason: ReplicaSetCreateError, message: xx}]}}
    ResourceQuota/small: {spec: {hard: {count/replicasets.apps: "0"}}}

- case: a probe gets an HTTP error
  why: Pod/p
  with: [node]
  objects:
    Pod/p:
      spec: {nodeName: n1, containers: [{name: c, readinessProbe: {httpGet: {port: 80}}, livenessProbe: {tcpSocket: {port: 81}}}]}
      status: {containerStatuses: [{name: c, state: {running: {}}}]}
    Event/e: {about: Pod/p, reason: Unhealthy, message: 'xx', metadata: {annotations: {forestay.dev/cause: ProbeFailed/Readiness/503}}}

- case: the Event of a probe has no cause
  why: Pod/p
  with: [node]
  objects:
    Pod/p:
      spec: {nodeName: n1, containers: [{name: c, readinessProbe: {httpGet: {port: 80}}, livenessProbe: {tcpSocket: {port: 81}}}]}
      status: {containerStatuses: [{name: c, state: {running: {}}}]}
    Event/e: {about: Pod/p, reason: Unhealthy, message: 'xx'}

- case: a node under pressure rejects a pod
  why: Pod/p
  with: [node]
  objects:
    Pod/p:
      spec: {nodeName: n1, containers: [{name: c}]}
      status: {phase: Failed, reason: Evicted, message: 'xx'}
    Event/e:
      about: Pod/p
      reason: Evicted
      metadata: {annotations: {forestay.dev/cause: NodeConditions/DiskPressure}}

- case: an emptyDir is over its limit
  why: Pod/p
  with: [node]
  objects:
    Pod/p:
      spec: {nodeName: n1, volumes: [{name: tmp, emptyDir: {sizeLimit: 1Mi}}]}
      status: {phase: Failed, reason: Evicted, message: 'xx'}
    Event/e:
      about: Pod/p
      reason: Evicted
      metadata: {annotations: {forestay.dev/cause: VolumeOverLimit/tmp}}

- case: a pod is over its limit of storage
  why: Pod/p
  with: [node]
  objects:
    Pod/p:
      spec: {nodeName: n1, containers: [{name: c, resources: {limits: {ephemeral-storage: 1Mi}}}]}
      status: {phase: Failed, reason: Evicted, message: 'xx'}

- case: a volume is attached elsewhere
  why: Pod/p1
  with: [node]
  objects:
    Pod/p1: {spec: {nodeName: n1, volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]}}
    Pod/p2: {spec: {nodeName: n2, volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]}}
    PersistentVolumeClaim/data:
      metadata: {annotations: {pv.kubernetes.io/bind-completed: "yes"}}
      spec: {volumeName: pv1, accessModes: [ReadWriteOnce]}
      status: {phase: Bound}
    Event/e: {about: Pod/p1, reason: FailedAttachVolume, message: 'xx'}

- case: an autoscaler has no target
  why: HorizontalPodAutoscaler/web
  with: [node]
  objects:
    HorizontalPodAutoscaler/web:
      spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}
      status: {conditions: [{type: AbleToScale, status: "False", reason: FailedGetScale, message: xx}]}

- case: an autoscaler has no ready pods
  why: HorizontalPodAutoscaler/web
  with: [deployment]
  objects:
    HorizontalPodAutoscaler/web:
      spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}
      status: {conditions: [{type: ScalingActive, status: "False", reason: FailedGetResourceMetric, message: xx}]}

- case: an eviction without an Event is quoted
  why: Pod/p
  with: [node]
  objects:
    Pod/p:
      spec: {nodeName: n1, containers: [{name: c}]}
      status: {phase: Failed, reason: Evicted, message: 'xx DiskPressure memory'}
