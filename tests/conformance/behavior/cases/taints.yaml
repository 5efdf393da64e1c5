# A pod on a Node without a kubelet. The sequence ends before the Node's startup grace period does.
parts:
- &node Node/$case.a
- &pod
  nodeName: $case.a
  containers: [{name: main, image: "probe:1"}]
  tolerations:
    $some:
    - {key: a, operator: Exists, effect: NoExecute, tolerationSeconds: {$one: [-1, 0, 2, 9000]}}
    - {key: a, value: {$one: ["", x]}}
    - {key: b, operator: Exists, effect: {$one: [NoSchedule, NoExecute]}}
    - $maybe: {operator: Exists}
first:
- create: [{kind: Node, metadata: {name: $case.a}}, {kind: Pod, metadata: {name: early}, spec: *pod}]
last:
- {target: *node, patch: {spec: {taints: {$some: [{key: a, value: {$maybe: x}, effect: NoExecute}, {key: b, effect: NoExecute}]}}}, age: 3}
- {create: [{kind: Pod, metadata: {name: late}, spec: *pod}], age: 3}
- {target: *node, patch: {spec: {taints: null}}}
