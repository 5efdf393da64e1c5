# A node that works.
node:
  Node/n1:
    metadata: {labels: {kubernetes.io/hostname: n1, kubernetes.io/arch: amd64}}
    status:
      conditions: [{type: Ready, status: "True", reason: KubeletReady, message: kubelet is posting ready status}]
      allocatable: {cpu: "2", memory: 4Gi, pods: "110"}
# Two more.
nodes:
  Node/n2:
    metadata: {labels: {kubernetes.io/hostname: n2}}
    status: {conditions: [{type: Ready, status: "True"}], allocatable: {cpu: "4", memory: 8Gi, pods: "110"}}
  Node/n3:
    metadata: {labels: {kubernetes.io/hostname: n3}}
    status: {conditions: [{type: Ready, status: "True"}], allocatable: {cpu: "1", memory: 8Gi, pods: "110"}}
# A Deployment whose pod has a node, and is not ready.
deployment:
  Deployment/web:
    spec:
      replicas: 1
      selector: {matchLabels: {app: web}}
      template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: "web:1"}]}}
    status:
      observedGeneration: 1
      replicas: 1
      updatedReplicas: 1
      unavailableReplicas: 1
      conditions: [{type: Available, status: "False", reason: MinimumReplicasUnavailable}]
  ReplicaSet/web-6d4b75cb6d:
    owner: Deployment/web
    metadata: {annotations: {deployment.kubernetes.io/revision: "1"}}
    spec: {replicas: 1, template: {spec: {containers: [{name: web, image: "web:1"}]}}}
    status: {replicas: 1}
  Pod/web-6d4b75cb6d-x7k2p:
    owner: ReplicaSet/web-6d4b75cb6d
    metadata: {labels: {app: web, pod-template-hash: 6d4b75cb6d}}
    spec: {nodeName: n1, restartPolicy: Always, containers: [{name: web, image: "web:1"}]}
    status: {phase: Running, conditions: [{type: Ready, status: "False", reason: ContainersNotReady}]}
# The same, with a Service, and all of it works.
service:
  Service/web:
    spec: {type: ClusterIP, clusterIP: 10.96.0.12, selector: {app: web}, ports: [{port: 80, targetPort: 8080, protocol: TCP}]}
  EndpointSlice/web-4d2fs:
    metadata: {labels: {kubernetes.io/service-name: web}}
    addressType: IPv4
    endpoints: [{addresses: [10.1.0.7], conditions: {ready: true}}]
    ports: [{port: 8080, protocol: TCP}]
  Pod/web-1:
    metadata: {labels: {app: web}}
    spec: {nodeName: n1, containers: [{name: web, image: "web:1", ports: [{containerPort: 8080, protocol: TCP}]}]}
    status: {phase: Running, podIP: 10.1.0.7, conditions: [{type: Ready, status: "True"}]}
# A pod of another node, which may ask.
client:
  Pod/client:
    metadata: {labels: {app: client}}
    spec: {nodeName: n2, containers: [{name: client}]}
    status: {phase: Running, podIP: 10.1.1.3, conditions: [{type: Ready, status: "True"}]}
# A ready pod with a ConfigMap volume.
app:
  ConfigMap/app: {data: {app.conf: "workers 2"}}
  Pod/app:
    metadata: {labels: {app: app}}
    spec:
      nodeName: n1
      containers: [{name: app, volumeMounts: [{name: config, mountPath: /etc/app}]}]
      volumes: [{name: config, configMap: {name: app, defaultMode: 256}}]
    status:
      phase: Running
      conditions: [{type: Ready, status: "True"}]
      containerStatuses: [{name: app, ready: true, state: {running: {startedAt: "2026-01-05T10:00:00Z"}}}]
# That pod has been crashing for ten minutes.
crashing:
  Pod/app:
    status:
      startTime: "2026-01-05T11:00:00Z"
      conditions: [{type: Ready, status: "False", lastTransitionTime: "2026-01-05T11:50:00Z"}]
      containerStatuses:
      - {name: app, restartCount: 3, state: {waiting: {reason: CrashLoopBackOff}}, lastState: {terminated: {exitCode: 1}}}
# That pod has a probe and a Service.
served:
  Pod/app:
    spec: {containers: [{name: app, readinessProbe: {httpGet: {path: /health, port: 8000}}}]}
    status: {podIP: 10.1.0.9}
  Service/app: {spec: {clusterIP: 10.96.0.9, selector: {app: app}, ports: [{port: 8000}]}}
  EndpointSlice/app:
    metadata: {labels: {kubernetes.io/service-name: app}}
    endpoints: [{addresses: [10.1.0.9]}]
