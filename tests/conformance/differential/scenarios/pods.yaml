# Pods and pod templates: what no change of a single field reaches.
values:
  pod: {metadata: {name: a}, spec: {automountServiceAccountToken: false, containers: [{name: a, image: 'web:1'}]}}
steps:
- name: pod with $(case)
  post: /api/v1/namespaces/$(ns)/pods?dryRun=All
  body: $(pod)
  merge: $(change)
  each: &specs
  - {case: variables twice, change: {spec: {containers: [{name: a, image: 'web:1', env: [{name: A, value: a}, {name: A, value: '$(A):b'},
      {name: A, value: '$(A)'}, {name: A, value: c}, {name: A, valueFrom: {fieldRef: {fieldPath: "metadata.name"}}}]}]}}}
  - {case: pull secrets and aliases twice, change: {spec: {imagePullSecrets: [{name: a}, {name: a}, {}], hostAliases: [{ip: 192.0.2.1},
      {ip: 192.0.2.1}, {ip: '2001:DB8::1'}], dnsConfig: {nameservers: ['2001:db8:0::1']}}}}
  - {case: fractions of bytes, change: {spec: {containers: [{name: a, image: 'web:1', resources: {requests: {memory: 500m,
      ephemeral-storage: '1.5'}, limits: {memory: 0.1Gi, ephemeral-storage: '2'}}}], volumes: [{name: v,
      ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1500m}}}}}}]}}}
  - {case: deprecated labels, change: {spec: {nodeSelector: {beta.kubernetes.io/os: linux, node-role.kubernetes.io/master: ''},
      topologySpreadConstraints: [{maxSkew: 1, topologyKey: failure-domain.beta.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule}],
      affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: beta.kubernetes.io/arch, operator: Exists}]}]}, preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, preference: {matchExpressions: [{key: beta.kubernetes.io/instance-type, operator: In, values: ['a b']}]}}]}}}}}
  - {case: terms without selector,
      change: {spec: {affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone}]},
      podAntiAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, podAffinityTerm: {topologyKey: zone}}]}}}}}
  - {case: ports twice, change: {spec: {initContainers: [{name: i, image: 'web:1', ports: [{name: http, containerPort: 80}]}],
      containers: [{name: a, image: 'web:1', ports: [{name: http, containerPort: 80}, {containerPort: 80, hostPort: 80},
      {containerPort: 80, hostPort: 80, hostIP: 192.0.2.1}, {containerPort: 81, hostIP: nowhere}]}]}}}
  - {case: overlapping files, change: {spec: {volumes: [{name: a, configMap: {name: m, items: [{key: a, path: a}, {key: b, path: a/b},
      {key: c, path: ab}]}}, {name: b, secret: {secretName: s, items: [{key: a, path: a/}, {key: b, path: a}]}}, {name: c,
      downwardAPI: {items: [{path: a/b, fieldRef: {fieldPath: metadata.name}}, {path: a, fieldRef: {fieldPath: metadata.uid}}]}}]}}}
  - {case: overlapping projections, change: {spec: {volumes: [{name: a, projected: {sources: [{}, {serviceAccountToken: {path: a}},
      {configMap: {name: m, items: [{key: a, path: a/b}]}}, {secret: {name: s, items: [{key: a, path: a/b/c}]}}]}}]}}}
  - {case: negative grace period, change: {spec: {terminationGracePeriodSeconds: -5}}}
  - {case: host ports twice, change: {spec: {initContainers: [{name: i, image: 'web:1', ports: [{containerPort: 1, hostPort: 1}]},
      {name: j, image: j, ports: [{containerPort: 1, hostPort: 1}, {containerPort: 2, hostPort: 1}]}], containers: [{name: a,
      image: 'web:1', ports: [{name: a, containerPort: 1, hostPort: 1}, {name: a, containerPort: 2}]}, {name: b, image: 'web:1',
      ports: [{containerPort: 2, hostPort: 1}]}]}}}
  - {case: host network, change: {spec: {hostNetwork: true, initContainers: [{name: i, image: 'web:1', ports: [{containerPort: 1,
      hostPort: 2}]}], containers: [{name: a, image: 'web:1', ports: [{containerPort: 3}, {containerPort: 4, hostPort: 5}]}]}}}
  - {case: names twice, change: {spec: {initContainers: [{name: a, image: 'web:1'}, {name: i, image: 'web:1'}, {name: i, image: 'web:1'}],
      containers: [{name: a, image: 'web:1'}, {name: a, image: 'web:1'}], schedulingGates: [{name: a}, {name: a}]}}}
  - {case: blank image, change: {spec: {containers: [{name: a, image: ' '}], volumes: [{name: v, image: {}}]}}}
  - {case: gates on a node, change: {spec: {nodeName: n1, schedulingGates: [{name: a}]}}}
  - {case: downward fields, change: {spec: {containers: [{name: a, image: 'web:1', env: [{name: A,
      valueFrom: {fieldRef: {fieldPath: "metadata.labels['A.b/c']"}}}, {name: A,
      valueFrom: {fieldRef: {fieldPath: "metadata.annotations['A.b/c']"}}}, {name: A,
      valueFrom: {fieldRef: {fieldPath: "metadata.name['a']"}}}, {name: A, valueFrom: {fieldRef: {fieldPath: "status.phase"}}}, {name: A,
      valueFrom: {fieldRef: {fieldPath: "metadata.labels"}}}, {name: A, valueFrom: {fieldRef: {fieldPath: "spec.host"}}}, {name: A,
      valueFrom: {fieldRef: {fieldPath: "spec.other"}}}]}]}}}
  - {case: divisors, change: {spec: {containers: [{name: a, image: 'web:1', env: [{name: A,
      valueFrom: {resourceFieldRef: {resource: limits.cpu, divisor: 1000m}}}, {name: A,
      valueFrom: {resourceFieldRef: {resource: limits.cpu, divisor: 1k}}}, {name: A,
      valueFrom: {resourceFieldRef: {resource: requests.memory, divisor: 1024Ki}}}, {name: A,
      valueFrom: {resourceFieldRef: {resource: requests.memory, divisor: 1m}}}, {name: A,
      valueFrom: {resourceFieldRef: {resource: limits.ephemeral-storage, divisor: '2'}}}, {name: A,
      valueFrom: {resourceFieldRef: {resource: limits.hugepages-2Mi, divisor: 2Mi}}}]}]}}}
  - {case: sources of variables, change: {spec: {containers: [{name: a, image: 'web:1', env: [{name: A, value: a, valueFrom: {}},
      {name: B, value: a, valueFrom: {secretKeyRef: {name: a, key: a}}}, {name: C, valueFrom: {secretKeyRef: {name: a, key: a},
      configMapKeyRef: {key: a}}}], envFrom: [{configMapRef: {name: a-}}, {configMapRef: {name: a}, secretRef: {name: A}}]}]}}}
  - {case: files of variables, change: {spec: {volumes: [{name: e, emptyDir: {}}, {name: h, hostPath: {path: /a}}], containers: [{name: a,
      image: 'web:1', env: [{name: A, valueFrom: {fileKeyRef: {volumeName: e, path: /a, key: A}}}, {name: A,
      valueFrom: {fileKeyRef: {volumeName: h, path: ../a, key: A}}}, {name: A, valueFrom: {fileKeyRef: {volumeName: none, path: a,
      key: A}}}]}]}}}
  - {case: mounts and devices, change: {spec: {volumes: [{name: e, emptyDir: {}}, {name: c, persistentVolumeClaim: {claimName: c}},
      {name: wrong, secret: {}}], containers: [{name: a, image: 'web:1', volumeMounts: [{name: c, mountPath: /a}, {name: e, mountPath: /a,
      subPath: a, subPathExpr: ../b}, {name: wrong, mountPath: /b}], volumeDevices: [{name: c, devicePath: /a}, {name: c, devicePath: /a},
      {name: e, devicePath: /a/../b}]}]}}}
  - {case: recursive read-only, change: {spec: {volumes: [{name: e, emptyDir: {}}], containers: [{name: a, image: 'web:1',
      volumeMounts: [{name: e, mountPath: /a, readOnly: true, recursiveReadOnly: Enabled, mountPropagation: HostToContainer}]}]}}}
  - {case: privileged propagation, change: {spec: {volumes: [{name: e, emptyDir: {}}], containers: [{name: a, image: 'web:1',
      securityContext: {privileged: true}, volumeMounts: [{name: e, mountPath: /a, mountPropagation: Bidirectional}]}]}}}
  - {case: claims of ephemeral volumes, change: {spec: {volumes: [{name: v,
      ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}}}, {name: w,
      persistentVolumeClaim: {claimName: a-v}}]}}}
  - {case: handlers, change: {spec: {terminationGracePeriodSeconds: 5, containers: [{name: a, image: 'web:1',
      lifecycle: {postStart: {exec: {}, sleep: {seconds: 1}}, preStop: {sleep: {seconds: 6}}}, livenessProbe: {tcpSocket: {port: 1},
      grpc: {port: 0}, successThreshold: 2}, readinessProbe: {grpc: {port: 1}, terminationGracePeriodSeconds: 1}}]}}}
  - {case: sidecar, change: {spec: {initContainers: [{name: i, image: 'web:1', restartPolicy: Always, startupProbe: {exec: {}},
      lifecycle: {preStop: {sleep: {seconds: 30}}}}]}}}
  - {case: restart rules, change: {spec: {restartPolicy: Never, initContainers: [{name: i, image: 'web:1', restartPolicyRules: [{}],
      resizePolicy: [{resourceName: cpu, restartPolicy: RestartContainer}]}], containers: [{name: a, image: 'web:1',
      restartPolicyRules: [{action: Restart, exitCodes: {}}, {}], resizePolicy: [{resourceName: cpu, restartPolicy: NotRequired},
      {resourceName: cpu}]}]}}}
  - {case: extended resources, change: {spec: {containers: [{name: a, image: 'web:1', resources: {requests: {example.com/a: '1',
      example.com/b: '1', kubernetes.io/c: 500m}, limits: {example.com/a: '2', example.com/d: 500m, requests.example.com/e: '1',
      pods: '1'}}}]}}}
  - {case: huge pages, change: {spec: {containers: [{name: a, image: 'web:1', resources: {limits: {hugepages-2Mi: 3Mi,
      hugepages-x: '1'}}}, {name: b, image: 'web:1', resources: {requests: {hugepages-2Mi: 2Mi}, limits: {cpu: '1',
      hugepages-2Mi: 4Mi}}}]}}}
  - {case: request of zero, change: {spec: {containers: [{name: a, image: 'web:1', resources: {requests: {cpu: '0'}, limits: {cpu: '1',
      memory: 1Gi}}}]}}}
  - {case: pod-level resources, change: {spec: {resources: {limits: {cpu: '2', memory: 2Gi}}, containers: [{name: a, image: 'web:1',
      resources: {requests: {cpu: '1'}, limits: {hugepages-2Mi: 2Mi}}}]}}}
  - {case: pod-level resources too small, change: {spec: {resources: {requests: {cpu: '2'}, limits: {memory: 1Gi, hugepages-2Mi: 2Mi,
      ephemeral-storage: 1Gi}}, initContainers: [{name: i, image: 'web:1', restartPolicy: Always, resources: {requests: {cpu: '1'}}},
      {name: j, image: j, resources: {requests: {cpu: 1500m}}}], containers: [{name: a, image: 'web:1', resources: {limits: {memory: 2Gi,
      hugepages-2Mi: 4Mi}}}]}}}
  - {case: resource claims, change: {spec: {resourceClaims: [{name: a, resourceClaimName: a}, {name: b, resourceClaimName: a,
      resourceClaimTemplateName: a}, {name: a}], containers: [{name: a, image: 'web:1', resources: {claims: [{name: a}, {name: a,
      request: x}, {name: b, request: x}, {name: b, request: z}, {name: b, request: x}, {name: b}, {name: c}]}}]}}}
  - {case: spread twice, change: {spec: {topologySpreadConstraints: [{maxSkew: 1, topologyKey: 'a b', whenUnsatisfiable: ScheduleAnyway,
      minDomains: 2}, {maxSkew: 1, topologyKey: 'a b', whenUnsatisfiable: ScheduleAnyway, matchLabelKeys: [a]}]}}}
  - {case: node terms,
      change: {spec: {affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: Gt, values: ['-1']}, {key: a, operator: Exists, values: [a]}, {key: a, operator: Lt}], matchFields: [{key: metadata.name, operator: In, values: [A, b]}]}]}}}}}}
  - {case: tolerations, change: {spec: {tolerations: [{operator: Exists, value: a}, {key: a, operator: Gt, value: '1'}, {key: a,
      value: 'a b', effect: NoSchedule, tolerationSeconds: 1}]}}}
  - {case: toleration of everything, change: {spec: {tolerations: [{operator: Exists}]}}}
  - {case: no name servers, change: {spec: {dnsPolicy: None, dnsConfig: {searches: [A]}}}}
  - {case: namespaces of the host, change: {spec: {hostUsers: false, hostNetwork: true, hostPID: true, hostIPC: true,
      shareProcessNamespace: true, hostnameOverride: a, securityContext: {sysctls: [{name: net/core/somaxconn}, {name: kernel.sem},
      {name: kernel.sem}, {name: kernel.shmx}, {name: fs.mqueue.a}]}, volumes: [{name: c, persistentVolumeClaim: {claimName: c}}],
      containers: [{name: a, image: 'web:1', volumeDevices: [{name: c, devicePath: /a}], securityContext: {procMount: Unmasked}}]}}}
  - {case: escalation, change: {spec: {containers: [{name: a, image: 'web:1', securityContext: {allowPrivilegeEscalation: false,
      capabilities: {add: [CAP_SYS_ADMIN]}}}]}}}
  - {case: profiles, change: {spec: {securityContext: {seccompProfile: {type: Localhost, localhostProfile: /a/../b},
      appArmorProfile: {type: Localhost, localhostProfile: ' a'}}, containers: [{name: a, image: 'web:1',
      securityContext: {seccompProfile: {type: Unconfined, localhostProfile: a}, appArmorProfile: {type: RuntimeDefault,
      localhostProfile: a}}}]}}}
  - {case: windows, change: {spec: {os: {name: windows}, hostPID: true, hostUsers: true, shareProcessNamespace: false, resources: {},
      securityContext: {runAsUser: 1, fsGroup: 1, supplementalGroups: [1], seLinuxOptions: {}, sysctls: [{name: a}]},
      containers: [{name: a, image: 'web:1', securityContext: {privileged: false, capabilities: {}, procMount: Default, runAsGroup: 1,
      runAsNonRoot: true}}]}}}
  - {case: windows options on linux, change: {spec: {os: {name: linux}, securityContext: {windowsOptions: {}}, containers: [{name: a,
      image: 'web:1', securityContext: {windowsOptions: {}}}]}}}
  - {case: host processes, change: {spec: {securityContext: {windowsOptions: {hostProcess: true}}, containers: [{name: a, image: 'web:1'},
      {name: b, image: 'web:1', securityContext: {windowsOptions: {hostProcess: false}}}]}}}
  - {case: windows users, change: {spec: {containers: [{name: a, image: 'web:1',
      securityContext: {windowsOptions: {runAsUserName: 'NT AUTHORITY\a b'}}}, {name: b, image: 'web:1',
      securityContext: {windowsOptions: {runAsUserName: 'a\b\c'}}}, {name: c, image: 'web:1',
      securityContext: {windowsOptions: {runAsUserName: '.a\b'}}}, {name: d, image: 'web:1',
      securityContext: {windowsOptions: {runAsUserName: 'a\'}}}, {name: e, image: 'web:1',
      securityContext: {windowsOptions: {runAsUserName: '. .'}}}, {name: f, image: 'web:1',
      securityContext: {windowsOptions: {runAsUserName: 'a@b'}}}]}}}
  - {case: removed annotations, change: {metadata: {annotations: {scheduler.alpha.kubernetes.io/critical-pod: '',
      security.alpha.kubernetes.io/sysctls: a, seccomp.security.alpha.kubernetes.io/pod: docker/default,
      container.seccomp.security.alpha.kubernetes.io/a: localhost/a, container.apparmor.security.beta.kubernetes.io/a: unconfined,
      pod.beta.kubernetes.io/init-containers: a}}}}
  - {case: wrong annotations, change: {metadata: {annotations: {controller.kubernetes.io/pod-deletion-cost: '+1',
      seccomp.security.alpha.kubernetes.io/pod: other, container.seccomp.security.alpha.kubernetes.io/a: localhost/../a,
      container.apparmor.security.beta.kubernetes.io/none: other, kubernetes.io/config.mirror: a,
      scheduler.alpha.kubernetes.io/tolerations: '[{"operator": "Equal"}]'}}}}
  - {case: tolerations that are no JSON, change: {metadata: {annotations: {scheduler.alpha.kubernetes.io/tolerations: a,
      controller.kubernetes.io/pod-deletion-cost: '-1'}}}}
  - {case: annotations against fields, change: {metadata: {annotations: {seccomp.security.alpha.kubernetes.io/pod: unconfined,
      container.seccomp.security.alpha.kubernetes.io/a: localhost/a, container.apparmor.security.beta.kubernetes.io/a: localhost/a}},
      spec: {securityContext: {seccompProfile: {type: RuntimeDefault}}, containers: [{name: a, image: 'web:1',
      securityContext: {seccompProfile: {type: Localhost, localhostProfile: b}, appArmorProfile: {type: Unconfined}}}]}}}
  - {case: annotations like fields, change: {metadata: {annotations: {seccomp.security.alpha.kubernetes.io/pod: runtime/default,
      container.apparmor.security.beta.kubernetes.io/a: runtime/default}},
      spec: {securityContext: {seccompProfile: {type: RuntimeDefault}, appArmorProfile: {type: RuntimeDefault}}}}}
  - {case: mirror with claims, change: {metadata: {annotations: {kubernetes.io/config.mirror: a}}, spec: {nodeName: n1,
      resourceClaims: [{name: a, resourceClaimName: a}]}}}
  - {case: label keys, change: {metadata: {labels: {hash: '1', tenant: a}}, spec: {topologySpreadConstraints: [{maxSkew: 1,
      topologyKey: zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {}, matchLabelKeys: [hash]}],
      affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone, labelSelector: {},
      matchLabelKeys: [hash, absent], mismatchLabelKeys: [tenant]}]}}}}}
  - {case: label keys in the selector, change: {metadata: {labels: {hash: '1'}},
      spec: {affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone,
      labelSelector: {matchLabels: {hash: '1'}}, matchLabelKeys: [hash, a], mismatchLabelKeys: [a]}]}}}}}
  - {case: name with a dot, change: {metadata: {name: a.b}}}
  - {case: long name, change: {metadata: {name: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa}}}
- name: template with $(case)
  post: /api/v1/namespaces/$(ns)/podtemplates?dryRun=All
  body: {metadata: {name: a}, template: $(pod)}
  merge: {template: $(change)}
  each: *specs

- name: create plain
  post: /api/v1/namespaces/$(ns)/pods
  body: $(pod)
  merge: {metadata: {name: plain}, spec: {activeDeadlineSeconds: 100, tolerations: [{key: a, effect: NoExecute, tolerationSeconds: 5}],
      initContainers: [{name: i, image: 'web:1'}], containers: [{name: a, image: 'web:1', env: [{name: A}, {name: A}]}]}}
  compare: [code]
- name: plain with $(case)
  patch: /api/v1/namespaces/$(ns)/pods/plain?dryRun=All
  type: strategic
  body: $(change)
  each:
  - {case: other images, change: {spec: {containers: [{name: a, image: 'web:2'}], initContainers: [{name: i, image: 'web:2'}]}}}
  - {case: a padded image, change: {spec: {containers: [{name: a, image: ' web:2'}]}}}
  - {case: another container, change: {spec: {containers: [{name: b, image: 'web:1'}], hostname: a}}}
  - {case: a shorter deadline, change: {spec: {activeDeadlineSeconds: 50}}}
  - {case: a longer deadline, change: {spec: {activeDeadlineSeconds: 200, hostname: a}}}
  - {case: no deadline, change: {spec: {activeDeadlineSeconds: null, hostname: a}}}
  - {case: other seconds of a toleration, change: {spec: {tolerations: [{key: a, effect: NoExecute, tolerationSeconds: 9}, {key: b}]}}}
  - {case: another toleration, change: {spec: {tolerations: [{key: b}]}}}
  - {case: a gate, change: {spec: {schedulingGates: [{name: a}]}}}
  - {case: a selector, change: {spec: {nodeSelector: {a: b}}}}
  - {case: a wrong cost, change: {metadata: {annotations: {controller.kubernetes.io/pod-deletion-cost: a}}}}
  - {case: a profile, change: {metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/a: unconfined}}}}

- name: create gated
  post: /api/v1/namespaces/$(ns)/pods
  body: $(pod)
  merge: {metadata: {name: gated}, spec: {schedulingGates: [{name: a}, {name: b}], nodeSelector: {disk: ssd},
      affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: a,
      operator: Exists}]}]}}}}}
  compare: [code]
- name: gated with $(case)
  patch: /api/v1/namespaces/$(ns)/pods/gated?dryRun=All
  type: merge
  body: $(change)
  each:
  - {case: fewer gates and nodes, change: {spec: {schedulingGates: [{name: b}], nodeSelector: {zone: a},
      affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: a,
      operator: Exists}, {key: b, operator: Exists}]}]}}}}}}
  - {case: other nodes, change: {spec: {nodeSelector: {disk: hdd},
      affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: b,
      operator: Exists}]}]}}}}}}
  - {case: more terms,
      change: {spec: {affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: Exists}]}, {matchExpressions: [{key: b, operator: Exists}]}]}}}}}}
  - {case: no affinity, change: {spec: {affinity: null}}}
  - {case: another gate, change: {spec: {schedulingGates: [{name: a}, {name: c}]}}}

- name: plain/ephemeralcontainers with $(case)
  patch: /api/v1/namespaces/$(ns)/pods/plain/ephemeralcontainers?dryRun=All
  type: merge
  body: $(change)
  each:
  - {case: a debugger, change: {metadata: {labels: {a: b}}, spec: {hostname: a, ephemeralContainers: [{name: e, image: 'debug:1',
      targetContainerName: a}]}}}
  - {case: a server, change: {spec: {ephemeralContainers: [{name: e, image: 'debug:1', ports: [{containerPort: 80}],
      resources: {limits: {cpu: '1'}}, lifecycle: {}, livenessProbe: {}, restartPolicy: a, resizePolicy: [{}]}]}}}
  - {case: wrong names, change: {spec: {ephemeralContainers: [{name: a, image: ' a', targetContainerName: e}, {name: E}]}}}
  - {case: wrong mounts, change: {spec: {ephemeralContainers: [{name: e, image: 'debug:1', volumeMounts: [{name: v, mountPath: /a,
      subPath: a}]}]}}}
  - {case: wrong privileges, change: {spec: {ephemeralContainers: [{name: e, image: 'debug:1', securityContext: {procMount: Unmasked,
      runAsUser: -1, seccompProfile: {type: Localhost}}}]}}}

- name: add a debugger
  patch: /api/v1/namespaces/$(ns)/pods/plain/ephemeralcontainers
  type: merge
  body: {spec: {ephemeralContainers: [{name: e, image: 'debug:1'}]}}
- name: plain/ephemeralcontainers with $(case)
  patch: /api/v1/namespaces/$(ns)/pods/plain/ephemeralcontainers?dryRun=All
  type: merge
  body: $(change)
  each:
  - {case: a changed debugger, change: {spec: {ephemeralContainers: [{name: e, image: 'debug:2'}]}}}
  - {case: no debugger, change: {spec: {ephemeralContainers: null}}}

- name: create a node
  post: /api/v1/nodes
  body: {metadata: {name: $(ns)}, status: {capacity: {cpu: '2', memory: 1Gi},
    declaredFeatures: [InPlacePodLevelResourcesVerticalScaling, InPlacePodVerticalScalingInitContainers]}}
  compare: [code]
- name: create bound
  post: /api/v1/namespaces/$(ns)/pods
  body: $(pod)
  merge: {metadata: {name: bound}, spec: {nodeName: $(ns), restartPolicy: OnFailure, resourceClaims: [{name: c,
      resourceClaimTemplateName: c}], initContainers: [{name: i, image: 'web:1', resources: {requests: {cpu: 100m, memory: 64Mi}}}],
      containers: [{name: a, image: 'web:1', resources: {requests: {cpu: 100m, memory: 64Mi}}}, {name: b, image: 'web:1'}]}}
  compare: [code]
- name: bound/resize with $(case)
  patch: /api/v1/namespaces/$(ns)/pods/bound/resize?dryRun=All
  type: strategic
  body: $(change)
  each:
  - {case: more, change: {spec: {containers: [{name: a, image: other, resources: {requests: {cpu: 200m}}}]}}}
  - {case: more for an init container, change: {spec: {initContainers: [{name: i, resources: {requests: {cpu: 200m}}}]}}}
  - {case: more than the node has, change: {spec: {containers: [{name: a, resources: {requests: {cpu: '3', memory: 2Gi}}}]}}}
  - {case: a limit below the request, change: {spec: {containers: [{name: a, resources: {limits: {cpu: 50m}}}]}}}
  - {case: no request, change: {spec: {containers: [{name: a, resources: {requests: {memory: null}}}]}}}
  - {case: storage, change: {spec: {containers: [{name: a, resources: {requests: {ephemeral-storage: 1Gi}}}]}}}
  - {case: storage for an init container, change: {spec: {initContainers: [{name: i, resources: {requests: {ephemeral-storage: 1Gi}}}]}}}
  - {case: a policy, change: {spec: {containers: [{name: a, resizePolicy: [{resourceName: cpu, restartPolicy: RestartContainer}]}]}}}
  - {case: another container, change: {spec: {containers: [{name: c, image: c}]}}}
  - {case: pod-level requests, change: {spec: {resources: {requests: {cpu: '1'}}}}}
  - {case: another class, change: {spec: {resources: {requests: {cpu: '1', memory: 128Mi}, limits: {cpu: '1', memory: 128Mi}}}}}

- name: create whole
  post: /api/v1/namespaces/$(ns)/pods
  body: $(pod)
  merge: {metadata: {name: whole}, spec: {resources: {requests: {cpu: '1', memory: 1Gi}}}}
  compare: [code]
- name: whole/resize with $(case)
  patch: /api/v1/namespaces/$(ns)/pods/whole/resize?dryRun=All
  type: strategic
  body: $(change)
  each:
  - {case: less, change: {spec: {resources: {requests: {cpu: 500m}}}}}
  - {case: no request, change: {spec: {resources: {requests: {cpu: null}}}}}
  - {case: nothing, change: {spec: {resources: null}}}
  - {case: huge pages, change: {spec: {resources: {limits: {hugepages-2Mi: 2Mi}}}}}

- name: create mirror
  post: /api/v1/namespaces/$(ns)/pods
  body: $(pod)
  merge: {metadata: {name: mirror, annotations: {kubernetes.io/config.mirror: a}}, spec: {nodeName: none, containers: [{name: a,
      image: 'web:1', resources: {requests: {cpu: 100m, memory: 64Mi}}}]}}
  compare: [code]
- name: mirror/resize with $(case)
  patch: /api/v1/namespaces/$(ns)/pods/mirror/resize?dryRun=All
  type: strategic
  body: $(change)
  each:
  - {case: more, change: {spec: {containers: [{name: a, resources: {requests: {cpu: 200m}}}]}}}

- name: mirror/ephemeralcontainers with $(case)
  patch: /api/v1/namespaces/$(ns)/pods/mirror/ephemeralcontainers?dryRun=All
  type: strategic
  body: $(change)
  each:
  - {case: a debugger, change: {spec: {ephemeralContainers: [{name: e, image: 'debug:1'}]}}}

- name: create lost
  post: /api/v1/namespaces/$(ns)/pods
  body: $(pod)
  merge: {metadata: {name: lost}, spec: {nodeName: none, containers: [{name: a, image: 'web:1', resources: {requests: {cpu: 100m,
      memory: 64Mi}}}]}}
  compare: [code]
- name: lost/resize with $(case)
  patch: /api/v1/namespaces/$(ns)/pods/lost/resize?dryRun=All
  type: strategic
  body: $(change)
  each:
  - {case: more, change: {spec: {containers: [{name: a, resources: {requests: {cpu: 200m}}}]}}}

- name: report
  patch: /api/v1/namespaces/$(ns)/pods/bound/status
  type: merge
  body:
    status:
      observedGeneration: 1
      conditions: [{type: Ready, status: 'False', observedGeneration: 1}]
      initContainerStatuses: [{name: i, state: {terminated: {exitCode: 0}}}]
      containerStatuses: [{name: a, state: {terminated: {exitCode: 0}}}, {name: b, state: {terminated: {exitCode: 1}}}]
- name: bound/status with $(case)
  patch: /api/v1/namespaces/$(ns)/pods/bound/status?dryRun=All
  type: merge
  body: $(change)
  each:
  - {case: fields left out, change: {status: {observedGeneration: null, qosClass: null, conditions: [{type: Ready, status: 'True'}]}}}
  - {case: a restart after a failure, change: {status: {containerStatuses: [{name: b, state: {running: {}}}]}}}
  - {case: a restart after a success, change: {status: {containerStatuses: [{name: a, state: {running: {}}}],
      initContainerStatuses: [{name: i, state: {waiting: {}}}]}}}
  - {case: another class and a nomination, change: {status: {qosClass: Guaranteed, nominatedNodeName: a}}}
  - {case: both families, change: {status: {podIPs: [{ip: '2001:DB8::1'}, {ip: 192.0.2.1}], hostIP: 192.0.2.2, hostIPs: [{ip: 192.0.2.2},
      {ip: '2001:db8:0::2'}]}}}
  - {case: another first address, change: {status: {podIP: 192.0.2.1, podIPs: [{ip: 192.0.2.2}, {ip: '2001:db8::1'}]}}}
  - {case: one family twice, change: {status: {podIPs: [{ip: 192.0.2.1}, {ip: 192.0.2.2}], hostIPs: [{ip: 192.0.2.1}]}}}
  - {case: claims, change: {status: {resourceClaimStatuses: [{name: c, resourceClaimName: a}, {name: c}, {name: d}]}}}
  - {case: devices, change: {status: {containerStatuses: [{name: b, allocatedResourcesStatus: [{name: 'claim:c',
      resources: [{resourceID: a, health: Healthy}, {resourceID: a, message: ''}]}, {name: cpu}]}]}}}

- name: create running
  post: /api/v1/namespaces/$(ns)/pods
  body: $(pod)
  merge: {metadata: {name: running}, spec: {containers: [{name: a, image: 'web:1', resources: {requests: {cpu: 100m, memory: 64Mi}}}]}}
  compare: [code]
- name: report of a node that cannot resize
  patch: /api/v1/namespaces/$(ns)/pods/running/status
  type: merge
  body: {status: {containerStatuses: [{name: a, state: {running: {}}}]}}
  compare: [code]
- name: running/resize with $(case)
  patch: /api/v1/namespaces/$(ns)/pods/running/resize?dryRun=All
  type: strategic
  body: $(change)
  each:
  - {case: more, change: {spec: {containers: [{name: a, resources: {requests: {cpu: 200m}}}]}}}

- name: create a runtime class
  post: /apis/node.k8s.io/v1/runtimeclasses
  body: {metadata: {name: $(ns)}, handler: a, overhead: {podFixed: {memory: 1500m}}, scheduling: {nodeSelector: {a: b},
      tolerations: [{key: a, operator: Exists}]}}
  compare: [code]
- name: pod of a runtime class
  post: /api/v1/namespaces/$(ns)/pods?dryRun=All
  body: $(pod)
  merge: {spec: {runtimeClassName: $(ns), tolerations: [{key: a, value: b}, {key: b}]}}
  until: 201
