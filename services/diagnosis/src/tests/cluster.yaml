- case: the container runtime of a node is down
  why: Node/n1
  objects:
    Node/n1:
      status:
        conditions:
        - type: Ready
          status: "False"
          reason: KubeletNotReady
          message: "the runtime does not answer: /var/run/docker.sock: No such file or directory: is dockerd running?"

- case: a node is silent
  why: Node/n1
  objects:
    Node/n1:
      status:
        conditions:
        - type: Ready
          status: Unknown
          reason: NodeStatusUnknown
          message: Kubelet stopped posting node status.
          lastTransitionTime: "2026-01-05T11:20:00Z"

- case: a node is short of disk space
  why: Node/n1
  with: [node]
  objects:
    Node/n1:
      status:
        conditions:
        - {type: Ready, status: "True"}
        - {type: DiskPressure, status: "True", reason: KubeletHasDiskPressure, message: kubelet has disk pressure}

- case: the kernel of a node lacks a feature
  why: Node/n1
  objects:
    Node/n1:
      status:
        conditions:
        - {type: Ready, status: "True"}
        - type: KernelLacksVxlan
          status: "True"
          reason: KernelLacks
          message: >-
            pods need it to reach nodes in other subnets: load the module vxlan, or keep all nodes in one subnet

- case: a budget keeps a node from being drained
  why: Node/n1
  with: [node]
  objects:
    Node/n1: {spec: {unschedulable: true}}
    Pod/db-0:
      owner: StatefulSet/db
      metadata: {labels: {app: db}}
      spec: {nodeName: n1, containers: [{name: db}]}
      status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
    PodDisruptionBudget/db:
      spec: {minAvailable: 1, selector: {matchLabels: {app: db}}}
      status: {disruptionsAllowed: 0, currentHealthy: 1, desiredHealthy: 1, expectedPods: 1}

- case: a budget waits for a pod that is not ready
  why: PodDisruptionBudget/db
  with: [node]
  objects:
    Pod/db-0:
      metadata: {labels: {app: db}}
      spec: {nodeName: n1, containers: [{name: db, image: "db:1"}]}
      status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
    Pod/db-1:
      metadata: {labels: {app: db}}
      spec: {nodeName: n1, containers: [{name: db, image: "db:1"}]}
      status:
        phase: Pending
        containerStatuses: [{name: db, state: {waiting: {reason: ErrImagePull, message: "toomanyrequests: You have reached your pull rate limit"}}}]
    PodDisruptionBudget/db:
      spec: {maxUnavailable: 1, selector: {matchLabels: {app: db}}}
      status: {disruptionsAllowed: 0, currentHealthy: 1, desiredHealthy: 1, expectedPods: 2}

- case: a namespace waits for an object whose controller is uninstalled
  why: Namespace/shop
  with: [node]
  objects:
    Namespace/shop:
      metadata: {deletionTimestamp: "2026-01-05T11:00:00Z"}
      spec: {finalizers: [kubernetes]}
      status:
        phase: Terminating
        conditions:
        - type: NamespaceContentRemaining
          status: "True"
          reason: SomeResourcesRemain
          message: "Some resources are remaining: buckets.example.com has 1 resource instances"
        - type: NamespaceFinalizersRemaining
          status: "True"
          reason: SomeFinalizersRemain
          message: "Some content in the namespace has finalizers remaining: storage.acme.io/bucket in 1 resource instances"
    Bucket/photos:
      metadata: {deletionTimestamp: "2026-01-05T11:00:10Z", finalizers: [storage.acme.io/bucket]}

- case: a custom resource reports a problem
  why: Bucket/photos
  objects:
    Bucket/photos:
      status: {conditions: [{type: Ready, status: "False", reason: QuotaReached, message: the account has 100 buckets.}]}

- case: a quota is full
  why: ResourceQuota/small
  objects:
    ResourceQuota/small: {spec: {hard: {pods: "10", requests.cpu: "4"}}, status: {used: {pods: "10", requests.cpu: "1"}}}

- case: an object does not exist
  why: Deployment/none
