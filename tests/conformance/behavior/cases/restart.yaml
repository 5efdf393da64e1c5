# The kubelet restarts while a pod is initializing, running or partly finished. With `machine`, all containers die too.
parts:
- &main {name: main, image: "probe:1"}
- &finished {$often: {name: finished, image: "probe:1", command: ["true"]}}
- &blocked {$maybe: {name: blocked, image: "probe:1", envFrom: [{configMapRef: {name: absent}}]}}
first:
- create:
  - kind: Pod
    metadata: {name: main, finalizers: [example.com/hold]}
    spec:
      terminationGracePeriodSeconds: 5
      initContainers: {$maybe: [{name: init, image: "probe:1", command: {$often: ["true"]}, env: [{name: ON_TERM, value: "143"}]}]}
      $merge:
      - $one:
        - {restartPolicy: OnFailure, containers: [*main, *finished, *blocked]}
        - {restartPolicy: Never, containers: [*main, *finished]}
last:
- {restart: {$one: [kubelet, machine]}, quiet: 20}
- {delete: {}}
