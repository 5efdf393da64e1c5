- case: no node has enough CPU left
  why: Deployment/web
  with: [node, nodes, deployment]
  objects:
    Pod/web-6d4b75cb6d-x7k2p:
      spec: {nodeName: "", containers: [{name: web, image: "web:1", resources: {requests: {cpu: 1500m}}}]}
      status: {phase: Pending, conditions: [{type: PodScheduled, status: "False", reason: Unschedulable}]}
    Pod/a: {spec: {nodeName: n1, containers: [{name: a, resources: {requests: {cpu: "1"}}}]}, status: {phase: Running}}
    Pod/b: {spec: {nodeName: n2, containers: [{name: b, resources: {requests: {cpu: "3"}}}]}, status: {phase: Running}}

- case: no node is large enough
  why: Pod/big
  with: [node, nodes]
  objects:
    Pod/big:
      spec: {containers: [{name: big, resources: {requests: {memory: 64Gi}}}]}
      status: {phase: Pending}

- case: no node has a GPU
  why: Pod/learn
  with: [node]
  objects:
    Pod/learn:
      spec: {containers: [{name: learn, resources: {limits: {nvidia.com/gpu: "1"}, requests: {nvidia.com/gpu: "1"}}}]}
      status: {phase: Pending}

- case: no node has the label of the nodeSelector
  why: Pod/tool
  with: [node, nodes]
  objects:
    Pod/tool: {spec: {nodeSelector: {disk: ssd}, containers: [{name: tool}]}, status: {phase: Pending}}

- case: a taint is not tolerated
  why: Pod/tool
  objects:
    Node/gpu1:
      spec: {taints: [{key: dedicated, value: learning, effect: NoSchedule}]}
      status: {conditions: [{type: Ready, status: "True"}], allocatable: {cpu: "8", memory: 8Gi, pods: "110"}}
    Pod/tool: {spec: {containers: [{name: tool}]}, status: {phase: Pending}}

- case: the only node is cordoned
  why: Pod/tool
  with: [node]
  objects:
    Node/n1: {spec: {unschedulable: true, taints: [{key: node.kubernetes.io/unschedulable, effect: NoSchedule}]}}
    Pod/tool: {spec: {containers: [{name: tool}]}, status: {phase: Pending}}

- case: a host port is taken
  why: Pod/second
  with: [node]
  objects:
    Pod/first:
      spec: {nodeName: n1, containers: [{name: a, ports: [{containerPort: 80, hostPort: 80, protocol: TCP}]}]}
      status: {phase: Running}
    Pod/second:
      spec: {containers: [{name: a, ports: [{containerPort: 80, hostPort: 80, protocol: TCP}]}]}
      status: {phase: Pending}

- case: anti-affinity keeps a second replica from the only node
  why: Pod/db-1
  with: [node]
  objects:
    Pod/db-0:
      metadata: {labels: {app: db}}
      spec: {nodeName: n1, containers: [{name: db}]}
      status: {phase: Running}
    Pod/db-1:
      metadata: {labels: {app: db}}
      spec:
        containers: [{name: db}]
        affinity:
          podAntiAffinity:
            requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: db}}}
      status: {phase: Pending}

- case: the volume is on a node without room
  why: Pod/db-0
  with: [node, nodes]
  objects:
    StorageClass/standard: {provisioner: forestay.dev/local-folder, volumeBindingMode: WaitForFirstConsumer}
    PersistentVolume/pv1:
      spec:
        capacity: {storage: 1Gi}
        claimRef: {namespace: shop, name: data-db-0, uid: persistentvolumeclaim-data-db-0}
        nodeAffinity:
          required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [n3]}]}]}
      status: {phase: Bound}
    PersistentVolumeClaim/data-db-0:
      metadata: {annotations: {pv.kubernetes.io/bind-completed: "yes"}}
      spec: {volumeName: pv1, storageClassName: standard, resources: {requests: {storage: 1Gi}}}
      status: {phase: Bound}
    Pod/db-0:
      spec:
        volumes: [{name: data, persistentVolumeClaim: {claimName: data-db-0}}]
        containers: [{name: db, resources: {requests: {cpu: "2"}}}]
      status: {phase: Pending}

- case: the cluster has no nodes
  why: Pod/tool
  objects:
    Pod/tool: {spec: {containers: [{name: tool}]}, status: {phase: Pending}}

- case: all nodes are silent
  why: Pod/tool
  objects:
    Node/n1:
      spec: {taints: [{key: node.kubernetes.io/unreachable, effect: NoSchedule}]}
      status:
        allocatable: {cpu: "2", memory: 4Gi, pods: "110"}
        conditions:
        - type: Ready
          status: Unknown
          message: Kubelet stopped posting node status.
          lastTransitionTime: "2026-01-05T11:00:00Z"
    Pod/tool: {spec: {containers: [{name: tool}]}, status: {phase: Pending}}

- case: a scheduling gate holds a pod back
  why: Pod/tool
  with: [node]
  objects:
    Pod/tool:
      spec: {schedulingGates: [{name: example.com/quota}], containers: [{name: tool}]}
      status: {phase: Pending}

- case: a pod names a scheduler that does not run
  why: Pod/tool
  with: [node]
  objects:
    Pod/tool: {spec: {schedulerName: batch, containers: [{name: tool}]}, status: {phase: Pending}}

- case: a pod fits, and the scheduler does nothing
  why: Pod/tool
  with: [node]
  objects:
    Pod/tool: {spec: {containers: [{name: tool}]}, status: {phase: Pending}}

- case: a DaemonSet's pod does not fit its node
  why: DaemonSet/agent
  with: [node, nodes]
  objects:
    DaemonSet/agent:
      spec: {template: {spec: {containers: [{name: agent}]}}}
      status: {desiredNumberScheduled: 3, currentNumberScheduled: 3, numberReady: 2, updatedNumberScheduled: 3}
    Pod/agent-x7k2p:
      owner: DaemonSet/agent
      spec:
        containers: [{name: agent, resources: {requests: {cpu: 500m}}}]
        affinity:
          nodeAffinity:
            requiredDuringSchedulingIgnoredDuringExecution:
              nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [n3]}]}]
      status: {phase: Pending}
    Pod/full: {spec: {nodeName: n3, containers: [{name: a, resources: {requests: {cpu: "1"}}}]}, status: {phase: Running}}
