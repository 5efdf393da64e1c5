# A plain object of each kind, then the modes in which other rules hold.
---
seed: basic
object: {apiVersion: v1, kind: Pod, spec: {automountServiceAccountToken: false, containers: [{name: a, image: 'web:1'}],
    initContainers: [{name: i, image: 'web:1'}], volumes: [{name: b}, {name: a}, {name: claim, persistentVolumeClaim: {
          claimName: a}}]}}
skip: ^spec\.ephemeralContainers\.|^status\.ephemeralContainerStatuses\.
---
seed: basic
object: {apiVersion: v1, kind: ConfigMap, data: {a: b}}
---
seed: basic
object: {apiVersion: v1, kind: Endpoints, subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{port: 80}]}]}
---
seed: basic
object: {apiVersion: v1, kind: Event, involvedObject: {kind: Pod, name: web, namespace: $(ns)}, reason: Seen}
---
seed: basic
object: {apiVersion: v1, kind: LimitRange, spec: {limits: [{max: {cpu: '64'}, type: Pod}]}}
---
seed: basic
object: {apiVersion: v1, kind: Namespace}
---
seed: basic
object: {apiVersion: v1, kind: Node, spec: {unschedulable: true}}
---
seed: basic
object: {apiVersion: v1, kind: PersistentVolume, spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {
      path: /srv/one}}}
---
seed: basic
object: {apiVersion: v1, kind: PersistentVolumeClaim, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}},
    storageClassName: none}}
---
seed: basic
object: {apiVersion: v1, kind: PodTemplate, template: {spec: {containers: [{image: 'web:1', name: web}]}}}
---
seed: basic
object: {apiVersion: v1, kind: ReplicationController, spec: {replicas: 0, template: {metadata: {labels: {app: one}}, spec: {
        containers: [{image: 'web:1', name: web}]}}}}
---
seed: basic
object: {apiVersion: v1, kind: ResourceQuota, spec: {hard: {pods: '1000'}}}
---
seed: basic
object: {apiVersion: v1, kind: Secret, stringData: {a: b}}
---
seed: basic
object: {apiVersion: v1, kind: Service, spec: {ports: [{port: 80}], selector: {app: one}}}
---
seed: basic
object: {apiVersion: v1, kind: ServiceAccount}
---
seed: basic
object: {apiVersion: admissionregistration.k8s.io/v1, kind: MutatingAdmissionPolicy, spec: {matchConstraints: {resourceRules: [
        {apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [pods]}]}, mutations: [{applyConfiguration: {
          expression: 'Object{}'}, patchType: ApplyConfiguration}], reinvocationPolicy: Never}}
---
seed: basic
object: {apiVersion: admissionregistration.k8s.io/v1, kind: MutatingAdmissionPolicyBinding, spec: {policyName: one}}
---
seed: basic
object: {apiVersion: admissionregistration.k8s.io/v1, kind: MutatingWebhookConfiguration, webhooks: [{admissionReviewVersions: [
        v1], clientConfig: {service: {name: a, namespace: a}}, failurePolicy: Ignore, name: a.example.com, rules: [
        {apiGroups: [none.example.com], apiVersions: [v1], operations: [CREATE], resources: [a]}], sideEffects: None}]}
---
seed: basic
object: {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, spec: {matchConstraints: {resourceRules: [
        {apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [pods]}]}, validations: [{expression: 'true'}]}}
---
seed: basic
object: {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, spec: {policyName: one, validationActions: [
      Audit]}}
---
seed: basic
object: {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration, webhooks: [{admissionReviewVersions: [
        v1], clientConfig: {service: {name: a, namespace: a}}, failurePolicy: Ignore, name: a.example.com, rules: [
        {apiGroups: [none.example.com], apiVersions: [v1], operations: [CREATE], resources: [a]}], sideEffects: None}]}
---
seed: basic
object: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: ships.seeds.example.org},
  spec: {group: seeds.example.org, names: {kind: Ship, listKind: ShipList, plural: ships, singular: ship}, scope: Namespaced,
    versions: [{name: v1, schema: {openAPIV3Schema: {type: object}}, served: true, storage: true}]}}
controllers: true
until: {status.conditions.type=Established.status: 'True'}
---
seed: basic
object: {apiVersion: apiregistration.k8s.io/v1, kind: APIService, metadata: {name: v1.one.example.org}, spec: {group: one.example.org,
    groupPriorityMinimum: 100, version: v1, versionPriority: 10}}
until: {status.conditions.type=Available.status: 'True'}
---
seed: basic
object: {apiVersion: apps/v1, kind: ControllerRevision, data: {a: b}, revision: 1}
---
seed: basic
object: {apiVersion: apps/v1, kind: DaemonSet, spec: {selector: {matchLabels: {app: one-a-node}}, template: {metadata: {
        labels: {app: one-a-node}}, spec: {containers: [{image: 'web:1', name: web}], nodeSelector: {none: such}}}}}
---
seed: basic
object: {apiVersion: apps/v1, kind: Deployment, spec: {replicas: 0, selector: {matchLabels: {app: one-deployed}}, template: {
      metadata: {labels: {app: one-deployed}}, spec: {containers: [{image: 'web:1', name: web}], volumes: [{name: b},
          {name: a}, {name: claim, persistentVolumeClaim: {claimName: a}}]}}}}
deep: true
skip: \.(ephemeralContainers|initContainers\.\w+)\.
---
seed: basic
object: {apiVersion: apps/v1, kind: ReplicaSet, spec: {replicas: 0, selector: {matchLabels: {app: one-replicated}}, template: {
      metadata: {labels: {app: one-replicated}}, spec: {containers: [{image: 'web:1', name: web}]}}}}
---
seed: basic
object: {apiVersion: apps/v1, kind: StatefulSet, spec: {replicas: 0, selector: {matchLabels: {app: one-with-state}}, serviceName: one,
    template: {metadata: {labels: {app: one-with-state}}, spec: {containers: [{image: 'web:1', name: web}]}}}}
---
seed: v1
object: {apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1,
      kind: Deployment, name: one}, targetCPUUtilizationPercentage: 80}}
---
seed: basic
object: {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, spec: {maxReplicas: 3, metrics: [{resource: {name: cpu,
          target: {averageUtilization: 80, type: Utilization}}, type: Resource}], scaleTargetRef: {apiVersion: apps/v1,
      kind: Deployment, name: one}}}
---
seed: basic
object: {apiVersion: batch/v1, kind: CronJob, spec: {jobTemplate: {spec: {template: {spec: {containers: [{image: 'work:1',
                name: work}], restartPolicy: Never}}}}, schedule: 0 0 1 1 *, suspend: true}}
---
seed: basic
object: {apiVersion: batch/v1, kind: Job, spec: {suspend: true, template: {spec: {containers: [{image: 'work:1', name: work}],
        restartPolicy: Never}}}}
---
seed: basic
object: {apiVersion: certificates.k8s.io/v1, kind: CertificateSigningRequest, spec: {request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlIS01IRUNBUUF3RHpFTk1Bc0dBMVVFQXd3RWFtRnVaVEJaTUJNR0J5cUdTTTQ5QWdFR0NDcUdTTTQ5QXdFSApBMElBQkRra0wyS3B2ajVqSzJNMUtUWGJYWG5mc3FBQnNGc1paakVDb3dGSXY0emh1WHVZay93Z0EyR0dPYThmCk1FRFg5MFRudnZsWTE5bkRqZXowUUJBUllDNmdBREFLQmdncWhrak9QUVFEQWdOSkFEQkdBaUVBbDU2VHpuY1AKb3RsNG5uSTFKTzNCallTQlFnNExSR2pFQnVRTjBDaVlKS1lDSVFDNVNhVzZETkY2Y2Mwdzl5Z0RXd09CYVJrYgpwbUZjVTBzV0pkcWhHdGp4Y1E9PQotLS0tLUVORCBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0K,
    signerName: example.org/one, usages: [client auth]}}
---
seed: basic
object: {apiVersion: coordination.k8s.io/v1, kind: Lease, spec: {holderIdentity: me, leaseDurationSeconds: 10}}
---
seed: basic
object: {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4, endpoints: [{addresses: [192.0.2.1]}],
  ports: [{name: web, port: 80, protocol: TCP}]}
---
seed: events-group
object: {apiVersion: events.k8s.io/v1, kind: Event, action: Looking, eventTime: '2026-01-01T00:00:00.000000Z', reason: Seen,
  regarding: {kind: Pod, name: web, namespace: $(ns)}, reportingController: example.org/one, reportingInstance: one-1,
  type: Normal}
---
seed: basic
object: {apiVersion: flowcontrol.apiserver.k8s.io/v1, kind: FlowSchema, spec: {matchingPrecedence: 100, priorityLevelConfiguration: {
      name: one}}}
until: {status.conditions.type=Dangling.status: 'True'}
---
seed: basic
object: {apiVersion: flowcontrol.apiserver.k8s.io/v1, kind: PriorityLevelConfiguration, spec: {limited: {limitResponse: {
        type: Reject}}, type: Limited}}
---
seed: basic
object: {apiVersion: networking.k8s.io/v1, kind: Ingress, spec: {defaultBackend: {service: {name: one, port: {number: 80}}}}}
---
seed: basic
object: {apiVersion: networking.k8s.io/v1, kind: IngressClass, spec: {controller: example.org/one}}
---
seed: basic
object: {apiVersion: networking.k8s.io/v1, kind: IPAddress, metadata: {name: 192.0.2.1}, spec: {parentRef: {name: one, namespace: default,
      resource: services}}}
---
seed: basic
object: {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, spec: {podSelector: {matchLabels: {app: one}}}}
---
# Of IPv6, so that the Services of other suites get none of its addresses.
seed: basic
object: {apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, spec: {cidrs: ['2001:db8:1::/112']}}
---
seed: basic
object: {apiVersion: node.k8s.io/v1, kind: RuntimeClass, handler: one}
---
seed: basic
object: {apiVersion: policy/v1, kind: PodDisruptionBudget, spec: {minAvailable: 1, selector: {matchLabels: {app: one}}}}
---
seed: basic
object: {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, rules: [{apiGroups: [''], resources: [pods], verbs: [
        get]}]}
---
seed: basic
object: {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, roleRef: {apiGroup: rbac.authorization.k8s.io,
    kind: ClusterRole, name: 'example:one'}, subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: jane}]}
---
seed: basic
object: {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, rules: [{apiGroups: [''], resources: [pods], verbs: [get]}]}
---
seed: basic
object: {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role,
    name: 'example:one'}, subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: jane}]}
---
seed: basic
object: {apiVersion: resource.k8s.io/v1, kind: DeviceClass, spec: {selectors: [{cel: {expression: 'true'}}]}}
---
seed: basic
object: {apiVersion: resource.k8s.io/v1, kind: ResourceClaim, spec: {devices: {requests: [{exactly: {deviceClassName: one},
          name: card}]}}}
---
seed: basic
object: {apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, spec: {spec: {devices: {requests: [{exactly: {deviceClassName: one},
            name: card}]}}}}
---
seed: basic
object: {apiVersion: resource.k8s.io/v1, kind: ResourceSlice, spec: {devices: [{name: card}], driver: example.org, nodeName: n1,
    pool: {generation: 1, name: one, resourceSliceCount: 1}}}
---
seed: basic
object: {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, value: 10}
---
seed: basic
object: {apiVersion: storage.k8s.io/v1, kind: CSIDriver, spec: {attachRequired: false}}
---
seed: basic
object: {apiVersion: storage.k8s.io/v1, kind: CSINode, spec: {drivers: [{name: example.org, nodeID: one}]}}
---
seed: basic
object: {apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, capacity: 1Gi, storageClassName: one}
---
seed: basic
object: {apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: example.org/one}
---
seed: basic
object: {apiVersion: storage.k8s.io/v1, kind: VolumeAttachment, spec: {attacher: example.org, nodeName: n1, source: {persistentVolumeName: one}}}
---
seed: basic
object: {apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, driverName: example.org, parameters: {a: b}}
---
seed: basic-node-port
object: {apiVersion: v1, kind: Service, spec: {ports: [{port: 80}], selector: {app: one}, type: NodePort}}
only: ^spec
---
seed: basic-load-balancer
object: {apiVersion: v1, kind: Service, spec: {ports: [{port: 80}], selector: {app: one}, type: LoadBalancer, externalTrafficPolicy: Local}}
only: ^(spec|status)
status: {}
---
seed: basic-without-address
object: {apiVersion: v1, kind: Service, spec: {ports: [{port: 80}], selector: {app: one}, clusterIP: None}}
only: ^spec
---
seed: basic-external-name
object: {apiVersion: v1, kind: Service, spec: {ports: [{port: 80}], type: ExternalName, externalName: a.example.com}}
only: ^spec
---
seed: basic-indexed
object: {apiVersion: batch/v1, kind: Job, spec: {suspend: false, template: {spec: {containers: [{image: 'work:1', name: work}],
        restartPolicy: Never}}, completionMode: Indexed, completions: 3, parallelism: 2, backoffLimitPerIndex: 1}}
skip: ^spec\.template\.
only: ^(spec|status)
status: {}
---
seed: basic-host-network
object: {apiVersion: v1, kind: Pod, spec: {automountServiceAccountToken: false, containers: [{name: a, image: 'web:1'}],
    hostNetwork: true}}
only: ^spec\.(containers\.ports|host[A-Zn]|dnsPolicy|securityContext\.sysctls|setHostnameAsFQDN)
verbs: [create]
---
seed: basic-windows
object: {apiVersion: v1, kind: Pod, spec: {automountServiceAccountToken: false, containers: [{name: a, image: 'web:1'}],
    os: {name: windows}}}
only: ^spec\.((containers\.)?securityContext(\.\w+|\.windowsOptions\.\w+)?|host[A-Z]\w+|shareProcessNamespace|resources)$
verbs: [create]
---
seed: basic-token
object: {apiVersion: v1, kind: Pod, spec: {containers: [{name: a, image: 'web:1'}]}}
only: ^spec\.serviceAccount
verbs: [create]
---
seed: basic-ipv6
object: {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv6, endpoints: [{addresses: ['2001:db8::1']}],
  ports: [{name: web, port: 80, protocol: TCP}]}
only: ^endpoints.addresses
---
seed: basic-fqdn
object: {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: FQDN, endpoints: [{addresses: [a.example.com]}],
  ports: [{name: web, port: 80, protocol: TCP}]}
only: ^endpoints.addresses
---
seed: basic-csi
object: {apiVersion: v1, kind: PersistentVolume, spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, csi: {driver: a.example.com,
      volumeHandle: a}}}
only: ^spec\.(csi|volumeAttributesClassName|nodeAffinity$|persistentVolumeReclaimPolicy)
---
seed: basic-bound
object: {apiVersion: v1, kind: PersistentVolumeClaim, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}},
    storageClassName: none, volumeName: a}}
only: ^spec
verbs: [update]
status: {phase: Bound, capacity: {storage: 1Gi}}
---
seed: basic-queue
object: {apiVersion: flowcontrol.apiserver.k8s.io/v1, kind: PriorityLevelConfiguration, spec: {limited: {limitResponse: {
        type: Queue, queuing: {}}}, type: Limited}}
only: queuing
