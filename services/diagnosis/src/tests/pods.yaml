- case: a container uses more memory than its limit
  why: Deployment/web
  with: [node, deployment]
  objects:
    Pod/web-6d4b75cb6d-x7k2p:
      spec: {containers: [{name: web, image: "web:1", resources: {limits: {memory: 64Mi}}}]}
      status:
        containerStatuses:
        - name: web
          restartCount: 7
          state: {waiting: {reason: CrashLoopBackOff, message: "back-off 5m0s restarting failed container=web pod=web-6d4b75cb6d-x7k2p_shop(pod-web)"}}
          lastState: {terminated: {exitCode: 137, reason: OOMKilled, startedAt: "2026-01-05T11:55:00Z", finishedAt: "2026-01-05T11:55:12Z"}}

- case: a program ends with an error
  why: Pod/web-6d4b75cb6d-x7k2p
  with: [node, deployment]
  logs:
    web-6d4b75cb6d-x7k2p/web: |
      starting web 1.0
      Error: connect to db:5432: no such host
  objects:
    Pod/web-6d4b75cb6d-x7k2p:
      status:
        containerStatuses:
        - name: web
          restartCount: 3
          state: {waiting: {reason: CrashLoopBackOff, message: "back-off 40s restarting failed container=web"}}
          lastState: {terminated: {exitCode: 1, reason: Error, startedAt: "2026-01-05T11:59:00Z", finishedAt: "2026-01-05T11:59:02Z"}}

- case: the end of one container restarts all
  why: Pod/tool
  with: [node]
  logs: {tool/tool: "no input"}
  objects:
    Pod/tool:
      spec: {nodeName: n1, initContainers: [{name: setup, image: "tool:1"}], containers: [{name: tool, image: "tool:1"}]}
      status:
        phase: Running
        initContainerStatuses:
        - {name: setup, state: {waiting: {reason: RestartingAllContainers}}}
        containerStatuses:
        - name: tool
          restartCount: 3
          state: {waiting: {reason: CrashLoopBackOff}}
          lastState: {terminated: {exitCode: 42, reason: Error, startedAt: "2026-01-05T11:59:00Z", finishedAt: "2026-01-05T11:59:02Z"}}

- case: a program ends by itself without an error
  why: Pod/web-6d4b75cb6d-x7k2p
  with: [node, deployment]
  logs: {web-6d4b75cb6d-x7k2p/web: ""}
  objects:
    Pod/web-6d4b75cb6d-x7k2p:
      status:
        containerStatuses:
        - name: web
          restartCount: 3
          state: {waiting: {reason: CrashLoopBackOff, message: "back-off 40s restarting failed container=web"}}
          lastState: {terminated: {exitCode: 0, reason: Completed, startedAt: "2026-01-05T11:59:00Z", finishedAt: "2026-01-05T11:59:01Z"}}

- case: the image has no such program
  why: Pod/tool
  with: [node]
  objects:
    Pod/tool:
      spec: {nodeName: n1, containers: [{name: tool, image: "tool:1", command: [serve]}]}
      status:
        phase: Pending
        containerStatuses:
        - name: tool
          state:
            waiting:
              reason: RunContainerError
              message: >-
                failed to create task for container: failed to create shim task: OCI runtime create failed: runc create
                failed: unable to start container process: exec: "serve": executable file not found in $PATH: unknown

- case: the image is for another architecture
  why: Pod/tool
  with: [node]
  logs: {tool/tool: "exec /bin/serve: exec format error"}
  objects:
    Pod/tool:
      spec: {nodeName: n1, containers: [{name: tool, image: "tool:arm"}]}
      status:
        phase: Running
        containerStatuses:
        - name: tool
          restartCount: 2
          state: {waiting: {reason: CrashLoopBackOff, message: "back-off 20s restarting failed container=tool"}}
          lastState: {terminated: {exitCode: 255, reason: Error}}

- case: the registry has no such image
  why: Deployment/web
  with: [node, deployment]
  objects:
    Pod/web-6d4b75cb6d-x7k2p:
      spec: {containers: [{name: web, image: "registry.example/web:2"}]}
      status:
        phase: Pending
        containerStatuses:
        - name: web
          state:
            waiting:
              reason: ImagePullBackOff
              message: >-
                Back-off pulling image "registry.example/web:2": Failed to pull image "registry.example/web:2": manifest for
                registry.example/web:2 not found: manifest unknown: manifest unknown

- case: an image is private
  why: Pod/web-6d4b75cb6d-x7k2p
  with: [node, deployment]
  objects:
    Pod/web-6d4b75cb6d-x7k2p:
      spec: {serviceAccountName: default, containers: [{name: web, image: "ghcr.io/shop/web:1"}]}
      status:
        phase: Pending
        containerStatuses:
        - name: web
          state:
            waiting:
              reason: ErrImagePull
              message: 'Failed to pull image "ghcr.io/shop/web:1": Head "https://ghcr.io/v2/shop/web/manifests/1": unauthorized'

- case: the node cannot reach the registry
  why: Pod/tool
  with: [node]
  objects:
    Pod/tool:
      spec: {nodeName: n1, containers: [{name: tool, image: "tool:1"}]}
      status:
        phase: Pending
        containerStatuses:
        - name: tool
          state:
            waiting:
              reason: ErrImagePull
              message: >-
                Failed to pull image "tool:1": Get "https://registry-1.docker.io/v2/": net/http: request canceled while
                waiting for connection (Client.Timeout exceeded while awaiting headers)

- case: a ConfigMap does not exist
  why: Deployment/web
  with: [node, deployment]
  objects:
    Pod/web-6d4b75cb6d-x7k2p:
      spec:
        containers:
        - name: web
          image: web:1
          env: [{name: MODE, valueFrom: {configMapKeyRef: {name: settings, key: mode}}}]
      status:
        phase: Pending
        containerStatuses:
        - {name: web, state: {waiting: {reason: CreateContainerConfigError, message: 'configmap "settings" not found'}}}

- case: a Secret lacks a key
  why: Pod/tool
  with: [node]
  objects:
    Secret/login: {data: {user: YWRtaW4=}}
    Pod/tool:
      spec:
        nodeName: n1
        containers:
        - name: tool
          image: tool:1
          env: [{name: PASSWORD, valueFrom: {secretKeyRef: {name: login, key: password}}}]
      status:
        phase: Pending
        containerStatuses:
        - name: tool
          state: {waiting: {reason: CreateContainerConfigError, message: "couldn't find key password in Secret shop/login"}}

- case: a missing Secret has just been made
  why: Pod/tool
  with: [node]
  objects:
    Secret/login: {data: {password: YWRtaW4=}}
    Pod/tool:
      spec:
        nodeName: n1
        containers:
        - name: tool
          image: tool:1
          env: [{name: PASSWORD, valueFrom: {secretKeyRef: {name: login, key: password}}}]
      status:
        phase: Pending
        containerStatuses:
        - name: tool
          state: {waiting: {reason: CreateContainerConfigError, message: 'secret "login" not found'}}
    Event/e:
      about: Pod/tool
      reason: Failed
      message: 'Error: secret "login" not found'
      metadata: {annotations: {forestay.dev/cause: MissingReference/secret/login}}

- case: a volume needs a Secret that does not exist
  why: Pod/tool
  with: [node]
  objects:
    Pod/tool:
      spec:
        nodeName: n1
        volumes: [{name: keys, secret: {secretName: tool-keys}}]
        containers: [{name: tool, image: "tool:1"}]
      status: {phase: Pending, containerStatuses: [{name: tool, state: {waiting: {reason: ContainerCreating}}}]}
    Event/tool.1:
      about: Pod/tool
      reason: FailedMount
      message: 'MountVolume.SetUp failed for volume "keys" : secret "tool-keys" not found'

- case: an image would run as root
  why: Pod/tool
  with: [node]
  objects:
    Pod/tool:
      spec: {nodeName: n1, containers: [{name: tool, image: "tool:1", securityContext: {runAsNonRoot: true}}]}
      status:
        phase: Pending
        containerStatuses:
        - name: tool
          state:
            waiting:
              reason: CreateContainerConfigError
              message: 'container has runAsNonRoot and image will run as root (pod: "tool_shop(pod-tool)", container: tool)'
    Event/e:
      about: Pod/tool
      reason: Failed
      message: 'Error: container has runAsNonRoot and image will run as root (pod: "tool_shop(pod-tool)", container: tool)'
      metadata: {annotations: {forestay.dev/cause: MayRunAsRoot}}

- case: a readiness probe asks the wrong port
  why: Deployment/web
  with: [node, deployment]
  objects:
    Pod/web-6d4b75cb6d-x7k2p:
      spec:
        containers:
        - name: web
          image: web:1
          ports: [{containerPort: 8080}]
          readinessProbe: {httpGet: {path: /ready, port: 80}, periodSeconds: 10}
      status:
        containerStatuses: [{name: web, started: true, state: {running: {startedAt: "2026-01-05T11:50:00Z"}}}]
    Event/web.1:
      about: Pod/web-6d4b75cb6d-x7k2p
      reason: Unhealthy
      message: 'Readiness probe failed: Get "http://10.1.0.7:80/ready": Connection refused (os error 111)'

- case: a liveness probe restarts a slow program
  why: Pod/tool
  with: [node]
  objects:
    Pod/tool:
      spec:
        nodeName: n1
        containers:
        - {name: tool, image: "tool:1", livenessProbe: {httpGet: {path: /, port: 8080}, timeoutSeconds: 1}}
      status:
        phase: Running
        containerStatuses:
        - name: tool
          restartCount: 4
          state: {waiting: {reason: CrashLoopBackOff, message: "back-off 1m20s restarting failed container=tool"}}
          lastState: {terminated: {exitCode: 137, reason: Error, startedAt: "2026-01-05T11:57:00Z", finishedAt: "2026-01-05T11:58:30Z"}}
    Event/tool.1:
      about: Pod/tool
      type: Normal
      reason: Killing
      metadata: {annotations: {forestay.dev/cause: KilledByProbe/Liveness}}
      lastTimestamp: "2026-01-05T11:58:00Z"
      message: Container tool failed liveness probe, will be restarted
    Event/tool.2:
      about: Pod/tool
      reason: Unhealthy
      lastTimestamp: "2026-01-05T11:58:00Z"
      metadata: {annotations: {forestay.dev/cause: ProbeFailed/Liveness/Timeout}}
      message: 'Liveness probe failed: no answer within 1s'

- case: an init container fails
  why: Pod/tool
  with: [node]
  logs: {tool/migrate: "relation \"orders\" does not exist\nmigration failed"}
  objects:
    Pod/tool:
      spec: {nodeName: n1, initContainers: [{name: migrate, image: "tool:1"}], containers: [{name: tool, image: "tool:1"}]}
      status:
        phase: Pending
        initContainerStatuses:
        - name: migrate
          restartCount: 1
          state: {waiting: {reason: CrashLoopBackOff, message: "back-off 10s restarting failed container=migrate"}}
          lastState: {terminated: {exitCode: 3, reason: Error}}
        containerStatuses: [{name: tool, state: {waiting: {reason: PodInitializing}}}]

- case: a pod was evicted for lack of memory
  why: Pod/tool
  with: [node]
  objects:
    Pod/tool:
      spec: {nodeName: n1, containers: [{name: tool, image: "tool:1"}]}
      status:
        phase: Failed
        reason: Evicted
        conditions: [{type: DisruptionTarget, status: "True", reason: TerminationByKubelet}]
        message: >-
          The node was low on resource: memory. Threshold quantity: 100Mi, available: 52Mi. Container tool was using 900Mi,
          request is 0, has larger consumption of memory.
    Event/e:
      about: Pod/tool
      reason: Evicted
      metadata: {annotations: {forestay.dev/cause: NodeShortOf/memory}}

- case: a readiness gate is not true
  why: Pod/tool
  with: [node]
  objects:
    Pod/tool:
      spec:
        nodeName: n1
        readinessGates: [{conditionType: example.com/balanced}]
        containers: [{name: tool, image: "tool:1"}]
      status:
        phase: Running
        conditions: [{type: Ready, status: "False", reason: ReadinessGatesNotReady}]
        containerStatuses: [{name: tool, ready: true, started: true, state: {running: {startedAt: "2026-01-05T11:50:00Z"}}}]

- case: a pod runs again after a failure
  why: Pod/tool
  with: [node]
  logs: {tool/tool: "thread 'main' panicked at src/main.rs:5:\nno configuration"}
  objects:
    Pod/tool:
      spec: {nodeName: n1, containers: [{name: tool, image: "tool:1"}]}
      status:
        phase: Running
        conditions: [{type: Ready, status: "True"}]
        containerStatuses:
        - name: tool
          ready: true
          restartCount: 1
          state: {running: {startedAt: "2026-01-05T11:58:00Z"}}
          lastState: {terminated: {exitCode: 101, reason: Error, startedAt: "2026-01-05T11:30:00Z", finishedAt: "2026-01-05T11:57:50Z"}}

- case: a pod runs again after a power cut
  why: Pod/tool
  with: [node]
  objects:
    Pod/tool:
      spec: {nodeName: n1, containers: [{name: tool, image: "tool:1"}]}
      status:
        phase: Running
        conditions:
        - {type: Ready, status: "True"}
        - {type: PodReadyToStartContainers, status: "True", lastTransitionTime: "2026-01-05T11:57:59Z"}
        containerStatuses:
        - name: tool
          ready: true
          restartCount: 1
          state: {running: {startedAt: "2026-01-05T11:58:00Z"}}
          lastState: {terminated: {exitCode: 255, reason: Error, startedAt: "2026-01-05T11:30:00Z", finishedAt: "2026-01-05T11:57:50Z"}}

- case: a pod is just starting
  why: Pod/tool
  with: [node]
  objects:
    Pod/tool:
      metadata: {creationTimestamp: "2026-01-05T11:59:50Z"}
      spec: {nodeName: n1, containers: [{name: tool, image: "tool:1"}]}
      status: {phase: Pending, containerStatuses: [{name: tool, state: {waiting: {reason: ContainerCreating}}}]}

- case: a pod does not end, since its node is silent
  why: Pod/tool
  objects:
    Node/n1:
      status:
        conditions:
        - type: Ready
          status: Unknown
          reason: NodeStatusUnknown
          message: Kubelet stopped posting node status.
          lastTransitionTime: "2026-01-05T11:48:00Z"
    Pod/tool:
      metadata: {deletionTimestamp: "2026-01-05T11:53:30Z", deletionGracePeriodSeconds: 30}
      spec: {nodeName: n1, containers: [{name: tool, image: "tool:1"}]}
      status: {phase: Running}

- case: nothing is wrong
  why: Pod/web-1
  with: [node, service]
