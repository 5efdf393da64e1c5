# What no single field of a basic seed reaches, for the kinds of configuration, nodes and access. The keys protect nothing.
---
seed: tls
object:
  apiVersion: v1
  kind: Secret
  type: kubernetes.io/tls
  data:
    tls.crt: &certificate LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCk1JSUJiakNDQVJPZ0F3SUJBZ0lVZUREdVFtM0lOUFFGd01yUHJzVStwbExBMnNnd0NnWUlLb1pJemowRUF3SXcKRERFS01BZ0dBMVVFQXd3QllUQWVGdzB5TmpFeU1qWXlNek13TkRsYUZ3MHlOakV5TWpjeU16TXdORGxhTUF3eApDakFJQmdOVkJBTU1BV0V3V1RBVEJnY3Foa2pPUFFJQkJnZ3Foa2pPUFFNQkJ3TkNBQVNodzhBNkF4T1dOdzBFClVHeVN2OG9YdkxibVdmM2loWkphZm1JQWc2M0F6YXhKRlhrNnZtRmx4YVFMY1lBZTQ1R3lrRE5OU0Q1R0NHelIKT3ZhVVpWR0ZvMU13VVRBZEJnTlZIUTRFRmdRVWIzU0RmVzhWNzRHOHZvdnZraHpqZ2NZWUNPc3dId1lEVlIwagpCQmd3Rm9BVWIzU0RmVzhWNzRHOHZvdnZraHpqZ2NZWUNPc3dEd1lEVlIwVEFRSC9CQVV3QXdFQi96QUtCZ2dxCmhrak9QUVFEQWdOSkFEQkdBaUVBZ2V5V1daRUJDOW9YVDdIUFk2cGtpVWFMbTdpV2pRV3dRejB3MmNQcHdyb0MKSVFEN0FyaHhqQkpSN2Rua2pZY1k2VnFDNWQ3ZTVuUFphejFmemh2QnVpTnBHZz09Ci0tLS0tRU5EIENFUlRJRklDQVRFLS0tLS0K
    tls.key: &key LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0tCk1JR0hBZ0VBTUJNR0J5cUdTTTQ5QWdFR0NDcUdTTTQ5QXdFSEJHMHdhd0lCQVFRZ1BHNVJtaDlYMThtNDF0YzkKb3p1dy9kMU1TT3hqWGFrbnpDRG5TSUFqOVZpaFJBTkNBQVNodzhBNkF4T1dOdzBFVUd5U3Y4b1h2TGJtV2YzaQpoWkphZm1JQWc2M0F6YXhKRlhrNnZtRmx4YVFMY1lBZTQ1R3lrRE5OU0Q1R0NHelJPdmFVWlZHRgotLS0tLUVORCBQUklWQVRFIEtFWS0tLS0tCg==
only: ^(type|immutable)
cases:
  another key: {data: {tls.key: LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0tCk1JR0hBZ0VBTUJNR0J5cUdTTTQ5QWdFR0NDcUdTTTQ5QXdFSEJHMHdhd0lCQVFRZ0kxcWFFQVpuSjhsMUtPVVMKc1VoL09lcmJaZzRMSjJ5cVY2bzJ5VWpoVmpLaFJBTkNBQVNpZlBqTnpFajdPdiszajJCa1dlNzBnWGU5bzdoZAo0Yjc2UStDRzI3emdQTERvUzU0WFRXYmxaL3ZwWTFaVGlzZnVQWWRpK0FWcGRBcW4xV2NnT2MzUQotLS0tLUVORCBQUklWQVRFIEtFWS0tLS0tCg==}}
  another kind of key: {data: {tls.key: LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0tCk1DNENBUUF3QlFZREsyVndCQ0lFSUg3bHYxK084NUxHTmJKczNTTXZmOHE1SGlmUHhvTXNqRVd2aEZGclN6YnYKLS0tLS1FTkQgUFJJVkFURSBLRVktLS0tLQo=}}
  switched: {data: {tls.crt: *key, tls.key: *certificate}}
  two certificates: {data: {tls.key: *certificate}}
  no PEM: {data: {tls.crt: YQ==}}
  empty key: {data: {tls.key: ''}}
  no key: {data: {tls.key: null}}
---
seed: immutable
object: {apiVersion: v1, kind: Secret, immutable: true, stringData: {a: b}}
only: ^(type|immutable|data)
values:
  type: [kubernetes.io/service-account-token, kubernetes.io/dockercfg, kubernetes.io/dockerconfigjson, kubernetes.io/basic-auth,
    kubernetes.io/ssh-auth, kubernetes.io/tls, bootstrap.kubernetes.io/token]
cases:
  registry without JSON: {type: kubernetes.io/dockerconfigjson, stringData: {.dockerconfigjson: a}}
  registry: {type: kubernetes.io/dockerconfigjson, stringData: {.dockerconfigjson: '{}'}}
  password alone: {type: kubernetes.io/basic-auth, stringData: {password: ''}}
---
seed: immutable
object: {apiVersion: v1, kind: ConfigMap, immutable: true, data: {a: b}}
only: .
values: {data: [{.: a}, {..a: a}, {.a: a}]}
cases:
  a key twice: {binaryData: {a: YQ==}}
---
seed: annotated
object: {apiVersion: v1, kind: ServiceAccount}
only: ^$
cases:
  mountable secrets: {metadata: {annotations: {kubernetes.io/enforce-mountable-secrets: 'true'}}}
---
seed: addressed
object: {apiVersion: v1, kind: Node, spec: {podCIDR: 192.0.2.0/24, providerID: a}}
status: {capacity: {cpu: '1'}}
only: ^(spec\.(podCIDR|providerID)|status.declaredFeatures)
values:
  podCIDR: [198.51.100.0/24, 192.0.2.1/24, 192.0.02.0/24, '2001:db8:0::/64']
  podCIDRs: [[192.0.2.0/24, '2001:db8::/64'], ['2001:db8::/64', 192.0.2.0/24], [192.0.2.0/24, 198.51.100.0/24]]
  declaredFeatures: [[A, B/c], [B, A], [A/1]]
cases:
  taints: {metadata: {annotations: {scheduler.alpha.kubernetes.io/taints: '[{"key": "a", "effect": "NoSchedule"}]'}}}
  taints without effect: {metadata: {annotations: {scheduler.alpha.kubernetes.io/taints: '[{"key": "a"}]'}}}
  taints without JSON: {metadata: {annotations: {scheduler.alpha.kubernetes.io/taints: a}}}
  avoided without JSON: {metadata: {annotations: {scheduler.alpha.kubernetes.io/preferAvoidPods: a}}}
  avoided without signature: {metadata: {annotations: {scheduler.alpha.kubernetes.io/preferAvoidPods: '{"preferAvoidPods": [{}]}'}}}
  half a device: {status: {capacity: {example.com/a: 500m, pods: 1500m}}}
---
seed: scoped
object: {apiVersion: v1, kind: ResourceQuota, spec: {hard: {pods: '1000'}, scopes: [Terminating]}}
only: ^spec\.(scopes|hard)$
values:
  scopes: [[Terminating, NotTerminating], [VolumeAttributesClass]]
  hard: [{pods: 500m}, {count/pods: 500m}, {example.com/a: 500m}, {requests.example.com/a: 500m}, {configmaps: '1'},
    {cpu: '2', limits.cpu: '1'}, {requests.memory: 2Gi, limits.memory: 1Gi}]
cases:
  opposite selector: {spec: {scopeSelector: {matchExpressions: [{scopeName: NotTerminating, operator: Exists}]}}}
---
seed: of-containers
object: {apiVersion: v1, kind: LimitRange, spec: {limits: [{type: Container, min: {cpu: 100m}, max: {cpu: '2'}}]}}
only: ^spec\.limits\.
verbs: [create]
values:
  type: [PersistentVolumeClaim, example.com/a]
  max: [{requests.example.com/a: '1'}, {pods: '1'}]
  maxLimitRequestRatio: [{cpu: '30'}]
---
seed: deprecated
object: {apiVersion: node.k8s.io/v1, kind: RuntimeClass, handler: a, scheduling: {nodeSelector: {beta.kubernetes.io/os: linux}}}
only: ^$
---
seed: of-accounts
object:
  apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  roleRef: {kind: Role, name: a}
  subjects: [{kind: ServiceAccount, name: a}]
only: ^subjects\.
verbs: [create]
