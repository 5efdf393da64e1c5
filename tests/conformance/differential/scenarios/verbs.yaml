# Every verb on every kind: which exist, what they answer with, and who owns the fields.
values:
  template: &template {metadata: {labels: {a: b}}, spec: {containers: [{name: a, image: a}]}}
  once: &once {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}
steps:
- name: apply $(kind)
  patch: $(path)/$(ns)?fieldManager=one
  type: apply
  body: $(object)
  merge: {apiVersion: $(version), kind: $(kind), metadata: {name: $(ns)}}
  select: [kind, apiVersion, metadata]
  compare: [managedFields]
  each: &kinds
  - {kind: ConfigMap, version: v1, path: /api/v1/namespaces/$(ns)/configmaps, object: {data: {a: b}}}
  - {kind: Secret, version: v1, path: /api/v1/namespaces/$(ns)/secrets, object: {data: {a: YQ==}}}
  - {kind: ServiceAccount, version: v1, path: /api/v1/namespaces/$(ns)/serviceaccounts, object: {secrets: [{name: a}]}}
  - {kind: Pod, version: v1, path: /api/v1/namespaces/$(ns)/pods, object: *once}
  - {kind: PodTemplate, version: v1, path: /api/v1/namespaces/$(ns)/podtemplates, object: {template: *template}}
  - {kind: ReplicationController, version: v1, path: /api/v1/namespaces/$(ns)/replicationcontrollers, object: {spec: {template: *template}}}
  - {kind: Service, version: v1, path: /api/v1/namespaces/$(ns)/services, object: {spec: {clusterIP: None, ports: [{port: 80}]}}}
  - {kind: LimitRange, version: v1, path: /api/v1/namespaces/$(ns)/limitranges, object: {spec: {limits: [{type: PersistentVolumeClaim, max: {storage: 1Ti}}]}}}
  - {kind: ResourceQuota, version: v1, path: /api/v1/namespaces/$(ns)/resourcequotas, object: {spec: {hard: {count/widgets.example.com: 1}}}}
  - {kind: PersistentVolumeClaim, version: v1, path: /api/v1/namespaces/$(ns)/persistentvolumeclaims, object: {spec: {accessModes: [ReadWriteOnce], storageClassName: '', resources: {requests: {storage: 1Gi}}}}}
  - {kind: PersistentVolume, version: v1, path: /api/v1/persistentvolumes, object: {spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /a}}}}
  - {kind: Node, version: v1, path: /api/v1/nodes, object: {spec: {taints: [{key: a, effect: NoSchedule}]}}}
  - {kind: Event, version: v1, path: /api/v1/namespaces/$(ns)/events, object: {involvedObject: {name: a, namespace: $(ns)}, reason: A}}
  - {kind: Deployment, version: apps/v1, path: /apis/apps/v1/namespaces/$(ns)/deployments, object: {spec: {selector: {matchLabels: {a: b}}, template: *template}}}
  - {kind: ReplicaSet, version: apps/v1, path: /apis/apps/v1/namespaces/$(ns)/replicasets, object: {spec: {selector: {matchLabels: {a: b}}, template: *template}}}
  - {kind: StatefulSet, version: apps/v1, path: /apis/apps/v1/namespaces/$(ns)/statefulsets, object: {spec: {selector: {matchLabels: {a: b}}, template: *template}}}
  - {kind: DaemonSet, version: apps/v1, path: /apis/apps/v1/namespaces/$(ns)/daemonsets, object: {spec: {selector: {matchLabels: {a: b}}, template: *template}}}
  - {kind: ControllerRevision, version: apps/v1, path: /apis/apps/v1/namespaces/$(ns)/controllerrevisions, object: {revision: 1, data: {}}}
  - {kind: Job, version: batch/v1, path: /apis/batch/v1/namespaces/$(ns)/jobs, object: {spec: {template: *once}}}
  - {kind: CronJob, version: batch/v1, path: /apis/batch/v1/namespaces/$(ns)/cronjobs, object: {spec: {schedule: '@daily', jobTemplate: {spec: {template: *once}}}}}
  - {kind: HorizontalPodAutoscaler, version: autoscaling/v2, path: /apis/autoscaling/v2/namespaces/$(ns)/horizontalpodautoscalers, object: {spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}}}}
  - {kind: PodDisruptionBudget, version: policy/v1, path: /apis/policy/v1/namespaces/$(ns)/poddisruptionbudgets, object: {spec: {selector: {matchLabels: {a: b}}}}}
  - {kind: Lease, version: coordination.k8s.io/v1, path: /apis/coordination.k8s.io/v1/namespaces/$(ns)/leases, object: {spec: {holderIdentity: a}}}
  - {kind: EndpointSlice, version: discovery.k8s.io/v1, path: /apis/discovery.k8s.io/v1/namespaces/$(ns)/endpointslices, object: {addressType: IPv4, endpoints: [{addresses: [10.1.1.1]}]}}
  - {kind: Ingress, version: networking.k8s.io/v1, path: /apis/networking.k8s.io/v1/namespaces/$(ns)/ingresses, object: {spec: {ingressClassName: a, rules: [{host: a.example.com}]}}}
  - {kind: IngressClass, version: networking.k8s.io/v1, path: /apis/networking.k8s.io/v1/ingressclasses, object: {spec: {controller: example.com/a}}}
  - {kind: NetworkPolicy, version: networking.k8s.io/v1, path: /apis/networking.k8s.io/v1/namespaces/$(ns)/networkpolicies, object: {spec: {podSelector: {}}}}
  - {kind: RuntimeClass, version: node.k8s.io/v1, path: /apis/node.k8s.io/v1/runtimeclasses, object: {handler: a}}
  - {kind: PriorityClass, version: scheduling.k8s.io/v1, path: /apis/scheduling.k8s.io/v1/priorityclasses, object: {value: 1}}
  - {kind: Role, version: rbac.authorization.k8s.io/v1, path: /apis/rbac.authorization.k8s.io/v1/namespaces/$(ns)/roles, object: {rules: [{apiGroups: [''], resources: [pods], verbs: [get]}]}}
  - {kind: ClusterRole, version: rbac.authorization.k8s.io/v1, path: /apis/rbac.authorization.k8s.io/v1/clusterroles, object: {rules: [{nonResourceURLs: [/a], verbs: [get]}]}}
  - {kind: RoleBinding, version: rbac.authorization.k8s.io/v1, path: /apis/rbac.authorization.k8s.io/v1/namespaces/$(ns)/rolebindings, object: {roleRef: {kind: Role, name: a}}}
  - {kind: ClusterRoleBinding, version: rbac.authorization.k8s.io/v1, path: /apis/rbac.authorization.k8s.io/v1/clusterrolebindings, object: {roleRef: {kind: ClusterRole, name: a}}}
  - {kind: StorageClass, version: storage.k8s.io/v1, path: /apis/storage.k8s.io/v1/storageclasses, object: {provisioner: example.com/a}}
  - {kind: CSIDriver, version: storage.k8s.io/v1, path: /apis/storage.k8s.io/v1/csidrivers, object: {spec: {}}}
  - {kind: CSINode, version: storage.k8s.io/v1, path: /apis/storage.k8s.io/v1/csinodes, object: {spec: {drivers: [{name: a, nodeID: a}]}}}
  - {kind: CSIStorageCapacity, version: storage.k8s.io/v1, path: /apis/storage.k8s.io/v1/namespaces/$(ns)/csistoragecapacities, object: {storageClassName: a}}
  - {kind: VolumeAttachment, version: storage.k8s.io/v1, path: /apis/storage.k8s.io/v1/volumeattachments, object: {spec: {attacher: a, nodeName: a, source: {persistentVolumeName: a}}}}
  - {kind: VolumeAttributesClass, version: storage.k8s.io/v1, path: /apis/storage.k8s.io/v1/volumeattributesclasses, object: {driverName: a, parameters: {a: b}}}
  - {kind: DeviceClass, version: resource.k8s.io/v1, path: /apis/resource.k8s.io/v1/deviceclasses, object: {spec: {}}}
  - {kind: ResourceClaim, version: resource.k8s.io/v1, path: /apis/resource.k8s.io/v1/namespaces/$(ns)/resourceclaims, object: {spec: {devices: {}}}}
  - {kind: ResourceClaimTemplate, version: resource.k8s.io/v1, path: /apis/resource.k8s.io/v1/namespaces/$(ns)/resourceclaimtemplates, object: {spec: {spec: {devices: {}}}}}
  - {kind: ValidatingWebhookConfiguration, version: admissionregistration.k8s.io/v1, path: /apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations, object: {webhooks: []}}
  - {kind: MutatingWebhookConfiguration, version: admissionregistration.k8s.io/v1, path: /apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations, object: {webhooks: []}}
  - {kind: PriorityLevelConfiguration, version: flowcontrol.apiserver.k8s.io/v1, path: /apis/flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations, object: {spec: {type: Limited, limited: {nominalConcurrencyShares: 0, limitResponse: {type: Reject}}}}}
- name: create $(kind)
  post: $(path)?fieldManager=one&dryRun=All
  body: $(object)
  merge: {metadata: {name: $(ns)-b}}
  select: [metadata.managedFields]
  compare: [managedFields]
  each: *kinds
- {name: replace a missing $(kind), put: '$(path)/$(ns)-b?dryRun=All', body: $(object), merge: {metadata: {name: $(ns)-b}}, compare: [code], each: *kinds}
- {name: replace $(kind) without a version, put: '$(path)/$(ns)?dryRun=All', body: $(object), merge: {metadata: {name: $(ns)}}, compare: [code], each: *kinds}
- name: patch the metadata of $(kind) through its status
  patch: $(path)/$(ns)/status?dryRun=All
  type: merge
  body: {metadata: {labels: {c: d}, annotations: {e: f}}}
  select: [metadata]
  each: *kinds
- {name: delete $(kind) in the foreground, delete: '$(path)/$(ns)?dryRun=All&propagationPolicy=Foreground', select: [kind, metadata], each: *kinds}
- {name: delete all of $(kind), delete: '$(path)?dryRun=All&fieldSelector=metadata.name%3D$(ns)', select: [kind, items.*.metadata], each: *kinds}
- {name: delete $(kind), delete: $(path)/$(ns), select: [kind, details, metadata], each: *kinds}
