values:
  # Gets warnings, and has all that Pods derive defaults from.
  spec:
    serviceAccountName: default
    hostNetwork: true
    nodeSelector: {beta.kubernetes.io/os: linux}
    containers: [{name: web, image: web, ports: [{containerPort: 80}], resources: {limits: {memory: 64Mi, cpu: 100u}}}]
  selected: {matchLabels: {app: a}}
  labelled: {labels: {app: a}}
steps:
- name: create $(plural)
  each: &sets [{plural: deployments}, {plural: replicasets}, {plural: daemonsets}, {plural: statefulsets}]
  post: /apis/apps/v1/namespaces/$(ns)/$(plural)
  body: {metadata: {name: a}, spec: {selector: $(selected), template: {metadata: $(labelled), spec: $(spec)}}}
- name: $(plural) with a dot in the name
  each: *sets
  post: /apis/apps/v1/namespaces/$(ns)/$(plural)?dryRun=All
  body: {metadata: {name: a.b}, spec: {selector: $(selected), template: {metadata: $(labelled), spec: $(spec)}}}
- name: label $(plural)
  each: *sets
  patch: /apis/apps/v1/namespaces/$(ns)/$(plural)/a
  type: merge
  body: {metadata: {labels: {a: b}}}
- name: annotate $(plural)
  each: *sets
  patch: /apis/apps/v1/namespaces/$(ns)/$(plural)/a
  type: merge
  body: {metadata: {annotations: {a: b}}}
- name: change $(plural) beside the template
  each: *sets
  patch: /apis/apps/v1/namespaces/$(ns)/$(plural)/a
  type: merge
  body: {spec: {minReadySeconds: 1}}
- name: lower the limit of $(plural) and leave the network of the node
  each: *sets
  patch: /apis/apps/v1/namespaces/$(ns)/$(plural)/a
  type: strategic
  body: {spec: {template: {spec: {hostNetwork: null, containers: [{name: web, resources: {limits: {memory: 32Mi}}}]}}}}
- name: write the defaults of Pods into $(plural)
  each: *sets
  patch: /apis/apps/v1/namespaces/$(ns)/$(plural)/a
  type: strategic
  body: {spec: {template: {spec: {containers: [{name: web, resources: {requests: {memory: 32Mi}}}]}}}}
- name: lower the limit of $(plural) below the request
  each: *sets
  patch: /apis/apps/v1/namespaces/$(ns)/$(plural)/a
  type: strategic
  body: {spec: {template: {spec: {containers: [{name: web, resources: {limits: {memory: 16Mi}}}]}}}}
- name: label $(plural) through the status
  each: *sets
  patch: /apis/apps/v1/namespaces/$(ns)/$(plural)/a/status
  type: merge
  body: {metadata: {labels: {c: d}, annotations: {c: d}}}
- name: the old name of the service account brings it back
  patch: /apis/apps/v1/namespaces/$(ns)/deployments/a
  type: merge
  body: {spec: {template: {spec: {serviceAccountName: null}}}}
- name: annotations of init containers
  patch: /apis/apps/v1/namespaces/$(ns)/deployments/a
  type: merge
  body: {spec: {template: {metadata: {annotations: {pod.beta.kubernetes.io/init-containers: '[]', a: b}}}}}
- name: a StatefulSet with fractions of bytes and without a limit of its history
  post: /apis/apps/v1/namespaces/$(ns)/statefulsets
  body:
    metadata: {name: b}
    spec:
      revisionHistoryLimit: -1
      selector: $(selected)
      template: {metadata: $(labelled), spec: {containers: [{name: web, image: web}]}}
      volumeClaimTemplates:
      - metadata: {name: data}
        spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1500m}}, dataSource: {apiGroup: '', kind: PersistentVolumeClaim, name: a}}
- name: label that StatefulSet
  patch: /apis/apps/v1/namespaces/$(ns)/statefulsets/b
  type: merge
  body: {metadata: {labels: {a: b}}}
- name: create a ReplicationController
  post: /api/v1/namespaces/$(ns)/replicationcontrollers
  body: {metadata: {name: a.b}, spec: {template: {metadata: $(labelled), spec: $(spec)}}}
- name: scale a ReplicationController
  patch: /api/v1/namespaces/$(ns)/replicationcontrollers/a.b
  type: merge
  body: {spec: {replicas: 0}}
- name: create a PodTemplate
  post: /api/v1/namespaces/$(ns)/podtemplates
  body: {metadata: {name: a.b}, template: {spec: $(spec)}}
- name: create a Job
  post: /apis/batch/v1/namespaces/$(ns)/jobs
  body: {metadata: {name: a.b}, spec: {suspend: true, template: {spec: $(spec)}}}
  merge: {spec: {template: {spec: {restartPolicy: Never}}}}
- name: lower the limit of a suspended Job
  patch: /apis/batch/v1/namespaces/$(ns)/jobs/a.b
  type: strategic
  body: {spec: {template: {spec: {containers: [{name: web, resources: {limits: {memory: 32Mi}}}]}}}}
- name: create a CronJob
  post: /apis/batch/v1/namespaces/$(ns)/cronjobs
  body: {metadata: {name: a.b}, spec: {schedule: '@daily', jobTemplate: {spec: {completionMode: Indexed, completions: 100001, parallelism: 10001, template: {spec: $(spec)}}}}}
  merge: {spec: {jobTemplate: {spec: {template: {spec: {restartPolicy: Never}}}}}}
- name: pull policy of $(image)
  each:
  - {image: 'web:latest@sha256:0000000000000000000000000000000000000000000000000000000000000000'}
  - {image: 'web@sha256:0000000000000000000000000000000000000000000000000000000000000000'}
  - {image: 'web:latest@sha256:00'}
  - {image: 'localhost:5000/a__b/c--d'}
  - {image: 'Example/web'}
  - {image: 'example/Web'}
  - {image: '[::1]:5000/web'}
  - {image: 'web_'}
  post: /api/v1/namespaces/$(ns)/podtemplates?dryRun=All
  body: {metadata: {name: b}, template: {spec: {containers: [{name: web, image: $(image)}], volumes: [{name: a, image: {reference: $(image)}}]}}}
- name: a Pod gets the defaults that templates lack
  post: /api/v1/namespaces/$(ns)/pods?dryRun=All
  body: {metadata: {name: a}, spec: $(spec)}
  merge: {spec: {automountServiceAccountToken: false, terminationGracePeriodSeconds: -5}}
- name: resources of a whole pod with $(case)
  each:
  - {case: limits, whole: {limits: {cpu: '2', memory: 1Gi}}}
  - {case: a request, whole: {requests: {cpu: '1'}}}
  post: /api/v1/namespaces/$(ns)/pods?dryRun=All
  body:
    metadata: {name: a}
    spec:
      automountServiceAccountToken: false
      resources: $(whole)
      initContainers: [{name: side, image: web, restartPolicy: Always, resources: {requests: {cpu: 100m}}}]
      containers: [{name: web, image: web, resources: {limits: {cpu: 500m, hugepages-2Mi: 4Mi}}}]
- name: an autoscaler with all kinds of metrics
  post: /apis/autoscaling/v2/namespaces/$(ns)/horizontalpodautoscalers
  body:
    metadata: {name: a, annotations: {autoscaling.alpha.kubernetes.io/metrics: '[]'}}
    spec:
      maxReplicas: 3
      scaleTargetRef: &target {apiVersion: apps/v1, kind: Deployment, name: a}
      behavior: {scaleUp: {tolerance: 50m}}
      metrics:
      - {type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}
      - {type: Resource, resource: {name: memory, target: {type: AverageValue, averageValue: 1Gi}}}
      - {type: ContainerResource, containerResource: {name: cpu, container: web, target: {type: Utilization, averageUtilization: 60}}}
      - {type: Pods, pods: {metric: {name: a, selector: $(selected)}, target: {type: AverageValue, averageValue: '5'}}}
      - {type: Object, object: {describedObject: *target, metric: {name: a}, target: {type: AverageValue, averageValue: '5'}}}
      - {type: Object, object: {describedObject: *target, metric: {name: b}, target: {type: Value, value: '5'}}}
      - {type: External, external: {metric: {name: a, selector: $(selected)}, target: {type: Value, value: '5'}}}
- name: its status
  patch: /apis/autoscaling/v2/namespaces/$(ns)/horizontalpodautoscalers/a/status
  type: merge
  body:
    status:
      desiredReplicas: 2
      conditions: [{type: AbleToScale, status: 'True', reason: Ready, message: a < b, lastTransitionTime: '2020-01-01T00:00:00Z'}]
      currentMetrics:
      - {type: Resource, resource: {name: cpu, current: {averageUtilization: 40, averageValue: 40m}}}
      - {type: ContainerResource, containerResource: {name: cpu, container: web, current: {averageValue: 40m}}}
      - {type: Pods, pods: {metric: {name: a}, current: {averageValue: '4'}}}
      - {type: Object, object: {describedObject: *target, metric: {name: a}, current: {value: '4'}}}
      - {type: External, external: {metric: {name: a}, current: {value: '4', averageValue: '2'}}}
- name: the autoscaler in v1
  get: /apis/autoscaling/v1/namespaces/$(ns)/horizontalpodautoscalers/a
  save: first
- name: write it back in v1
  put: /apis/autoscaling/v1/namespaces/$(ns)/horizontalpodautoscalers/a
  body: $(first)
  merge: {spec: {targetCPUUtilizationPercentage: 70}}
- name: patch its status in v1
  patch: /apis/autoscaling/v1/namespaces/$(ns)/horizontalpodautoscalers/a/status
  type: merge
  body: {status: {currentReplicas: 2}}
- name: the autoscaler in v2 again
  get: /apis/autoscaling/v2/namespaces/$(ns)/horizontalpodautoscalers/a
- name: replace it in v1 with a malformed annotation
  put: /apis/autoscaling/v1/namespaces/$(ns)/horizontalpodautoscalers/a
  body: {metadata: {name: a, annotations: {autoscaling.alpha.kubernetes.io/metrics: '[1'}}, spec: {maxReplicas: 3, scaleTargetRef: *target}}
- name: the replaced autoscaler in v2
  get: /apis/autoscaling/v2/namespaces/$(ns)/horizontalpodautoscalers/a
