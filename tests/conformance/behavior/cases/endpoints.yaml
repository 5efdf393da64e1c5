# A Service with manual Endpoints. Nothing connects to their addresses.
parts:
- &subsets
  $some:
  - {addresses: [{ip: 192.0.2.20, hostname: {$maybe: old}}, {$maybe: {ip: 192.0.2.20}}], ports: [{name: sql, port: 5432}]}
  - {notReadyAddresses: [{ip: 192.0.2.21, nodeName: {$maybe: node-1}}], ports: [{name: sql, port: {$one: [5432, 5433]}}]}
  - {addresses: [{ip: "2001:db8::20"}], ports: {$often: [{name: sql, port: 5432}]}}
first:
- create:
  - {kind: Service, metadata: {name: db}, spec: {clusterIP: {$maybe: None}, ports: [{name: sql, port: 5432}]}}
  - {kind: Endpoints, metadata: {name: db}, subsets: *subsets}
changes:
- {target: Endpoints/db, patch: {subsets: *subsets}}
- {target: Endpoints/db, patch: {subsets: null}}
- {target: Endpoints/db, patch: {metadata: {labels: {tier: data}, annotations: {note: a, kubectl.kubernetes.io/last-applied-configuration: "{}"}}}}
- {target: Endpoints/db, patch: {metadata: {labels: {endpointslice.kubernetes.io/skip-mirror: {$one: ["true", "false"]}}}}}
- - {target: Service/db, patch: {spec: {selector: {app: db}}}}
  - {target: Service/db, patch: {spec: {selector: null}}}
- {target: Service/db, patch: {metadata: {labels: {team: a}}}}
last:
- {target: {$one: [Service/db, Endpoints/db]}, patch: {metadata: {finalizers: {$maybe: [example.com/hold]}}}, delete: {}}
