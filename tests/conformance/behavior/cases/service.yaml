observe: [connections]
parts:
- &web Service/web
- &spec
  hostname: {$maybe: member}
  subdomain: web
  terminationGracePeriodSeconds: 5
  restartPolicy: Never
  containers:
  - name: main
    image: "probe:1"
    env: [{name: NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
    ports: {$often: [{name: http, containerPort: 8081}]}
    readinessProbe: {httpGet: {port: 8080, path: etc/group}, periodSeconds: 1, failureThreshold: 1, timeoutSeconds: 10}
first:
- create:
  - {kind: Pod, metadata: {name: one, labels: {app: web, role: primary}}, spec: *spec}
  - {kind: Pod, metadata: {name: two, labels: {app: web}}, spec: *spec}
- create:
  - kind: Service
    metadata: {name: web, labels: {$maybe: {tier: front}}}
    spec: {clusterIP: {$seldom: None}, selector: {app: web}, ports: [{name: main, port: 80, targetPort: 8080}]}
changes:
- {target: *web, patch: {spec: {selector: {role: {$one: [primary, absent]}}}}}
- - {target: *web, patch: {spec: {selector: null}}}
  - {target: *web, patch: {spec: {selector: {app: web}}}}
- {target: *web, patch: {spec: {ports: [{port: 80, targetPort: http, appProtocol: {$maybe: http}}]}}}
- {target: *web, patch: {spec: {ports: [{name: second, port: 81, targetPort: 8081}]}}}
- {target: *web, patch: {spec: {publishNotReadyAddresses: true}}}
- {target: *web, patch: {spec: {type: NodePort, externalTrafficPolicy: {$maybe: Local}}}}
- {target: *web, patch: {spec: {$one: [{sessionAffinity: ClientIP}, {internalTrafficPolicy: Local}, {trafficDistribution: PreferSameNode}]}}}
- {target: *web, patch: {metadata: {labels: {tier: {$one: [null, back]}}}}}
- {target: Pod/one, exec: rm /etc/group}
- {target: Pod/two, $merge: [{$one: [{delete: {}}, {patch: {metadata: {labels: {app: other}}}}]}]}
- {target: EndpointSlice/*, delete: {}, quiet: 10}
last:
- {target: *web, patch: {metadata: {finalizers: {$often: [example.com/hold]}}}, delete: {}}
- {target: Pod/one, delete: {}}
