# The columns and cells of every kind.
alone: true
values:
  core: /api/v1/namespaces/$(ns)
  apps: /apis/apps/v1/namespaces/$(ns)
  batch: /apis/batch/v1/namespaces/$(ns)
  network: /apis/networking.k8s.io/v1
  storage: /apis/storage.k8s.io/v1
  admission: /apis/admissionregistration.k8s.io/v1
  rbac: /apis/rbac.authorization.k8s.io/v1
  flow: /apis/flowcontrol.apiserver.k8s.io/v1
  devices: /apis/resource.k8s.io/v1
steps:
- name: create $(at)/$(name)
  post: $(at)
  body: $(object)
  merge: {metadata: {name: $(name)}}
  compare: [code]
  each: &with-status
  - at: $(core)/pods
    name: running
    object:
      spec:
        nodeName: n1
        readinessGates: [{conditionType: a/b}, {conditionType: a/c}]
        initContainers: [{name: i, image: i, restartPolicy: Always}]
        containers: &containers [{name: a, image: 'a:1'}, {name: b, image: 'b:1'}]
    status:
      phase: Running
      podIPs: [{ip: 10.1.0.1}]
      podIP: 10.1.0.1
      conditions: [{type: a/b, status: 'True'}]
      initContainerStatuses: [{name: i, started: true, ready: true, restartCount: 1, state: {running: {}}}]
      containerStatuses:
      - {name: a, ready: true, restartCount: 2, state: {running: {}}}
      - {name: b, state: {waiting: {reason: CrashLoopBackOff}}}
  - at: $(core)/pods
    name: initializing
    object: &pod {spec: {restartPolicy: Never, initContainers: [{name: i, image: i}, {name: j, image: j}], containers: *containers}}
    status:
      nominatedNodeName: n1
      initContainerStatuses: [{name: i, state: {terminated: {exitCode: 0}}}, {name: j, restartCount: 1, state: {running: {}}}]
  - at: $(core)/pods
    name: killed
    object: *pod
    status: {initContainerStatuses: [{name: i, state: {terminated: {exitCode: 137, signal: 9}}}]}
  - at: $(core)/pods
    name: failed
    object: *pod
    status:
      phase: Failed
      containerStatuses:
      - &completed {name: a, state: {terminated: {exitCode: 0, reason: Completed}}}
      - {name: b, state: {terminated: {exitCode: 1, reason: Error}}}
  - {at: $(core)/pods, name: half, object: *pod, status: {containerStatuses: [*completed, {name: b, ready: true, state: {running: {}}}]}}
  - {at: $(core)/pods, name: succeeded, object: *pod, status: {phase: Succeeded, containerStatuses: [*completed]}}
  - {at: $(core)/pods, name: evicted, object: *pod, status: {phase: Failed, reason: Evicted}}
  - at: /api/v1/nodes
    name: n1
    object: {metadata: {labels: {node-role.kubernetes.io/b: '', kubernetes.io/role: a}}, spec: {unschedulable: true}}
    status:
      conditions: [{type: Ready, status: 'True'}]
      addresses: [{type: ExternalIP, address: 192.0.2.1}, {type: InternalIP, address: 10.0.0.1}]
      nodeInfo: {kubeletVersion: v1, osImage: Debian, kernelVersion: '6.1', architecture: arm64, containerRuntimeVersion: 'docker://28'}
  - at: $(core)/services
    name: balanced
    object: {spec: {type: LoadBalancer, externalIPs: [192.0.2.1], selector: {b: c, a: b}, ports: [{port: 80}]}}
    status: &balancer {loadBalancer: {ingress: [{hostname: b.example.com}, {ip: 192.0.2.3}, {ip: 192.0.2.2}, {hostname: b.example.com}]}}
  - at: $(network)/namespaces/$(ns)/ingresses
    name: hosts
    object: {spec: {ingressClassName: a, tls: [{hosts: [a]}], rules: [{host: a}, {}, {host: b}, {host: c}, {host: d}]}}
    status: *balancer
  - at: $(core)/replicationcontrollers
    name: a
    object: {spec: {replicas: 3, template: &template {metadata: {labels: {a: b, c: d}}, spec: {nodeSelector: {e: f}, containers: *containers}}}}
    status: &replicas {replicas: 2, readyReplicas: 1}
  - at: $(apps)/replicasets
    name: a
    object: &workload
      spec:
        selector: &selector {matchLabels: {c: d}, matchExpressions: [{key: a, operator: In, values: [c, b]}, {key: z, operator: DoesNotExist}]}
        template: *template
    status: *replicas
  - {at: $(apps)/deployments, name: a, object: *workload, status: {replicas: 4, updatedReplicas: 3, readyReplicas: 2, availableReplicas: 1}}
  - {at: $(apps)/statefulsets, name: a, object: *workload, status: *replicas}
  - at: $(apps)/daemonsets
    name: a
    object: *workload
    status: {desiredNumberScheduled: 5, currentNumberScheduled: 4, numberReady: 3, updatedNumberScheduled: 2, numberAvailable: 1}
  - at: $(batch)/jobs
    name: complete
    object:
      spec: &job {parallelism: 2, template: {spec: {restartPolicy: Never, containers: *containers}}}
    status:
      succeeded: 1
      startTime: '2020-01-01T00:00:00Z'
      completionTime: '2020-01-01T03:30:00Z'
      conditions: [{type: SuccessCriteriaMet, status: 'True'}, {type: Complete, status: 'True'}]
  - {at: $(batch)/jobs, name: suspended, object: {spec: {<<: *job, completions: 3}}, status: {conditions: [{type: Suspended, status: 'True'}]}}
  - at: $(batch)/cronjobs
    name: a
    object: {spec: {schedule: '@daily', timeZone: Europe/Berlin, suspend: true, jobTemplate: {spec: *job}}}
    status: {active: [{name: a}]}
  - at: /apis/autoscaling/v2/namespaces/$(ns)/horizontalpodautoscalers
    name: resources
    object:
      spec:
        <<: &scaled {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}, maxReplicas: 5}
        metrics:
        - {type: Resource, resource: {name: memory, target: &average {type: AverageValue, averageValue: 1Gi}}}
        - {type: ContainerResource, containerResource: {name: cpu, container: a, target: {type: Utilization, averageUtilization: 50}}}
        - {type: Pods, pods: {metric: {name: a}, target: *average}}
    status: {currentReplicas: 2, currentMetrics: [{type: Resource, resource: {name: memory, current: {averageValue: 5Mi}}}]}
  - at: /apis/autoscaling/v2/namespaces/$(ns)/horizontalpodautoscalers
    name: others
    object:
      spec:
        <<: *scaled
        metrics:
        - {type: External, external: {metric: {name: a}, target: {type: Value, value: 10}}}
        - {type: Object, object: {describedObject: {kind: Service, name: a}, metric: {name: a}, target: *average}}
    status: {currentMetrics: [{type: External, external: {metric: {name: a}, current: {value: 500m}}}]}
  - at: /apis/policy/v1/namespaces/$(ns)/poddisruptionbudgets
    name: a
    object: {spec: {maxUnavailable: 10%}}
    status: {disruptionsAllowed: 2}
  - at: /api/v1/persistentvolumes
    name: a
    object:
      spec:
        capacity: {storage: 1024Mi}
        accessModes: [ReadWriteMany, ReadWriteOnce]
        storageClassName: a
        claimRef: {namespace: a, name: b}
        csi: {driver: a, volumeHandle: a}
        volumeAttributesClassName: a
    status: {phase: Failed, reason: Lost}
  - at: $(core)/persistentvolumeclaims
    name: a
    object: {spec: {accessModes: [ReadWriteOncePod], volumeName: a, storageClassName: a, resources: {requests: {storage: 1Gi}}}}
    status: {phase: Bound, accessModes: [ReadOnlyMany], capacity: {storage: 2Gi}}
  - at: $(storage)/volumeattachments
    name: a
    object: {spec: {attacher: a, nodeName: n1, source: {persistentVolumeName: a}}}
    status: {attached: true}
  - at: $(core)/resourcequotas
    name: a
    object: {spec: {hard: {}}}
    status: {hard: {limits.cpu: 2, requests.cpu: 1, limitsx/a: 1}, used: {limits.cpu: 500m}}
  - at: $(devices)/namespaces/$(ns)/resourceclaims
    name: a
    object: {spec: {}}
    status: {allocation: {}}
- name: status of $(at)/$(name)
  patch: $(at)/$(name)/status
  type: merge
  body: {status: $(status)}
  compare: [code]
  each: *with-status
- name: table of $(at)/$(name)
  <<: &table
    get: $(at)/$(name)?includeObject=None
    headers: {Accept: 'application/json;as=Table;v=v1;g=meta.k8s.io'}
    ignore: [columnDefinitions.*.description]
  each: *with-status
- name: create $(at)/$(name)
  post: $(at)
  body: $(object)
  merge: {metadata: {name: $(name)}}
  compare: [code]
  each: &without-status
  - {at: /api/v1/namespaces, name: a, object: {}}
  - {at: /api/v1/nodes, name: n2, object: {}}
  - {at: $(core)/configmaps, name: a, object: {data: {a: b}, binaryData: {b: YQ==}}}
  - {at: $(core)/secrets, name: a, object: {stringData: {a: b}}}
  - {at: $(core)/serviceaccounts, name: a, object: {secrets: [{name: a}]}}
  - {at: $(core)/podtemplates, name: a, object: {template: *template}}
  - {at: $(core)/services, name: headless, object: {spec: {clusterIP: None}}}
  - {at: $(core)/services, name: pending, object: {spec: {type: LoadBalancer, ports: [{name: a, port: 1}, {name: b, port: 2, protocol: UDP}]}}}
  - {at: $(core)/services, name: external, object: {spec: {type: ExternalName, externalName: example.com}}}
  - {at: $(core)/endpoints, name: none, object: {}}
  - {at: $(core)/endpoints, name: unready, object: {subsets: [{notReadyAddresses: [{ip: 10.1.0.1}]}]}}
  - at: $(core)/endpoints
    name: many
    object: {subsets: [{addresses: [{ip: 10.1.0.1}, {ip: 'fd01::1'}], ports: [{name: a, port: 1}, {name: b, port: 2}]}]}
  - {at: /apis/discovery.k8s.io/v1/namespaces/$(ns)/endpointslices, name: none, object: {addressType: IPv4, ports: [{}]}}
  - at: /apis/discovery.k8s.io/v1/namespaces/$(ns)/endpointslices
    name: many
    object: {addressType: IPv4, ports: [{port: 1}, {name: a}], endpoints: [{addresses: [10.1.0.1, 10.1.0.2, 10.1.0.3, 10.1.0.4]}]}
  - at: $(core)/events
    name: a
    object:
      {type: Warning, reason: A, message: ' b ', involvedObject: {kind: Pod, namespace: $(ns), name: a, fieldPath: c}, source: {component: d, host: e}}
  - {at: $(apps)/controllerrevisions, name: a, object: {revision: 2, data: {}, metadata: {ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: a, uid: a, controller: true}]}}}
  - {at: /apis/autoscaling/v1/namespaces/$(ns)/horizontalpodautoscalers, name: first, object: {spec: *scaled}}
  - {at: $(network)/namespaces/$(ns)/ingresses, name: any, object: {spec: {defaultBackend: {service: {name: a, port: {number: 1}}}}}}
  - at: $(network)/ingressclasses
    name: a
    object:
      metadata: {annotations: {ingressclass.kubernetes.io/is-default-class: 'true'}}
      spec: {controller: example.com/a, parameters: {apiGroup: example.com, kind: A, name: b}}
  - {at: $(network)/namespaces/$(ns)/networkpolicies, name: all, object: {}}
  - {at: $(network)/namespaces/$(ns)/networkpolicies, name: some, object: {spec: {podSelector: *selector}}}
  - {at: $(network)/servicecidrs, name: a, object: {spec: {cidrs: [10.200.0.0/24, 'fd02::/112']}}}
  - {at: $(network)/ipaddresses, name: 10.201.0.1, object: {spec: {parentRef: {group: example.com, resource: gateways, namespace: a, name: b}}}}
  - at: $(storage)/storageclasses
    name: a
    object: {metadata: {annotations: {storageclass.kubernetes.io/is-default-class: 'true'}}, provisioner: a, allowVolumeExpansion: true}
  - {at: $(storage)/csidrivers, name: a, object: {spec: {podInfoOnMount: true, tokenRequests: [{audience: a}, {audience: b}]}}}
  - {at: $(storage)/csinodes, name: n1, object: {spec: {drivers: [{name: a, nodeID: a}]}}}
  - {at: $(storage)/namespaces/$(ns)/csistoragecapacities, name: a, object: {storageClassName: a}}
  - {at: $(storage)/volumeattributesclasses, name: a, object: {driverName: a, parameters: {a: b}}}
  - {at: /apis/scheduling.k8s.io/v1/priorityclasses, name: a, object: {value: 5}}
  - {at: /apis/node.k8s.io/v1/runtimeclasses, name: a, object: {handler: b}}
  - {at: /apis/coordination.k8s.io/v1/namespaces/$(ns)/leases, name: a, object: {spec: {holderIdentity: b}}}
  - {at: $(core)/limitranges, name: a, object: {}}
  - {at: $(rbac)/namespaces/$(ns)/roles, name: a, object: {}}
  - {at: $(rbac)/clusterroles, name: a, object: {}}
  - at: $(rbac)/namespaces/$(ns)/rolebindings
    name: a
    object: &binding
      roleRef: {kind: ClusterRole, name: a}
      subjects: [{kind: User, name: a}, {kind: User, name: b}, {kind: Group, name: c}, {kind: ServiceAccount, namespace: d, name: e}]
  - {at: $(rbac)/clusterrolebindings, name: a, object: *binding}
  - at: /apis/certificates.k8s.io/v1/certificatesigningrequests
    name: a
    object:
      spec:
        signerName: example.com/a
        usages: [client auth]
        expirationSeconds: 90000
        request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHTE1EOENBUUF3RERFS01BZ0dBMVVFQXd3QllUQXFNQVVHQXl0bGNBTWhBSU5rVjhEWFM4WTBwMXVKUzNLawpGcTNpaEFxQmw0cVZoSFJpVm5mbkp6T3lvQUF3QlFZREsyVndBMEVBZ1JoSHBmQXIvVk5NVG9QeVpmL2lFSHNECm9hRWltd3dUTXBvYjliMnVPT2Mxa2FsRHY5ME5IYzkrSGF5S2Y5V0JHL3BjYTJjK2VjcngvL3FQZWtLUENnPT0KLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg==
  - {at: $(admission)/validatingwebhookconfigurations, name: a, object: {}}
  - {at: $(admission)/mutatingwebhookconfigurations, name: a, object: {}}
  - at: $(admission)/validatingadmissionpolicies
    name: a
    object:
      spec:
        paramKind: {apiVersion: v1, kind: ConfigMap}
        matchConstraints: &nothing {resourceRules: [{operations: [CREATE], apiGroups: [a], apiVersions: [a], resources: [a]}]}
        validations: [{expression: 'true'}]
  - at: $(admission)/mutatingadmissionpolicies
    name: a
    object:
      spec:
        matchConstraints: *nothing
        reinvocationPolicy: Never
        mutations: [{patchType: ApplyConfiguration, applyConfiguration: {expression: 'Object{}'}}]
  - at: $(admission)/validatingadmissionpolicybindings
    name: a
    object: {spec: {policyName: a, validationActions: [Deny], paramRef: {name: b, parameterNotFoundAction: Allow}}}
  - {at: $(admission)/mutatingadmissionpolicybindings, name: a, object: {spec: {policyName: a}}}
  - {at: $(flow)/prioritylevelconfigurations, name: a, object: {spec: {type: Limited, limited: {limitResponse: {type: Queue, queuing: {}}}}}}
  - {at: $(devices)/deviceclasses, name: a, object: {}}
  - {at: $(devices)/namespaces/$(ns)/resourceclaims, name: b, object: {}}
  - {at: $(devices)/namespaces/$(ns)/resourceclaimtemplates, name: a, object: {}}
  - {at: $(devices)/resourceslices, name: a, object: {spec: {driver: a, nodeName: n1, pool: {name: b, resourceSliceCount: 1}}}}
  - at: /apis/apiextensions.k8s.io/v1/customresourcedefinitions
    name: widgets.example.com
    object:
      spec:
        group: example.com
        names: {plural: widgets, kind: Widget}
        scope: Cluster
        versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
- name: table of $(at)/$(name)
  <<: *table
  each: *without-status
- name: the server has completed $(at)/$(name)
  get: $(at)/$(name)
  until: $(until)
  compare: [code]
  each: &built-in
  - {at: $(flow)/flowschemas, name: catch-all, until: {status.conditions.type=Dangling.status: 'False'}}
  - {at: $(flow)/prioritylevelconfigurations, name: exempt, until: 200}
  - {at: /apis/apiregistration.k8s.io/v1/apiservices, name: v1.apps, until: {status.conditions.type=Available.status: 'True'}}
  - {at: /apis/events.k8s.io/v1/namespaces/$(ns)/events, name: a, until: 200}
  - {at: /apis/autoscaling/v1/namespaces/$(ns)/horizontalpodautoscalers, name: resources, until: 200}
  - {at: $(apps)/deployments, name: a/scale, until: 200}
  - {at: $(apps)/deployments, name: a/status, until: 200}
- name: table of $(at)/$(name)
  <<: *table
  each: *built-in
