# Volumes, claims and devices in the states that the basic seeds do not reach.
seed: bound
object:
  apiVersion: v1
  kind: PersistentVolumeClaim
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}, volumeName: a, volumeAttributesClassName: fast,
         storageClassName: slow}
status: {phase: Bound, capacity: {storage: 1Gi}, currentVolumeAttributesClassName: fast}
only: '^spec\.(volume|storageClassName)'
verbs: [update]
cases:
  above its capacity: {spec: {resources: {requests: {storage: 1500Mi}}}}
  at its capacity: {spec: {resources: {requests: {storage: 1Gi}}}}
  a fraction of a byte: {spec: {resources: {requests: {storage: 1500000000500m}}}}
---
seed: annotated
object:
  apiVersion: v1
  kind: PersistentVolumeClaim
  metadata: {annotations: {volume.beta.kubernetes.io/storage-class: slow}}
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}
only: '^$'
cases:
  class moves: {metadata: {annotations: {volume.beta.kubernetes.io/storage-class: null}}, spec: {storageClassName: slow}}
  class in both: {spec: {storageClassName: slow}}
  another class: {spec: {storageClassName: fast}}
  annotation goes: {metadata: {annotations: {volume.beta.kubernetes.io/storage-class: null}}}
  snapshot: {spec: {dataSource: {apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: a}}}
  populator as dataSource: {spec: {dataSource: {apiGroup: example.org, kind: Seed, name: a}}}
  populator as dataSourceRef: {spec: {dataSourceRef: {apiGroup: example.org, kind: Seed, name: a}}}
---
seed: csi
object:
  apiVersion: v1
  kind: PersistentVolume
  spec:
    accessModes: [ReadWriteOnce]
    capacity: {storage: 1Gi}
    csi: {driver: example.org, volumeHandle: a}
    volumeAttributesClassName: fast
    nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: beta.kubernetes.io/os, operator: In, values: [linux]}]}]}}
only: '^spec\.volumeAttributesClassName'
cases:
  label is renamed:
    spec: {nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: In, values: [linux]}]}]}}}
  another label:
    spec: {nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/arch, operator: In, values: [linux]}]}]}}}
  secret for expansion: {spec: {csi: {controllerExpandSecretRef: {name: a, namespace: b}}}}
  mount options: {metadata: {annotations: {volume.beta.kubernetes.io/mount-options: ro, volume.beta.kubernetes.io/storage-class: a}}}
  root is recycled: {spec: {csi: null, volumeAttributesClassName: null, hostPath: {path: /.}, persistentVolumeReclaimPolicy: Recycle}}
  three sources: {spec: {hostPath: {path: /a}, cephfs: {}}}
---
seed: topologies
object: {apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: example.org/disks}
only: '^$'
verbs: [create]
cases:
  deprecated label: {allowedTopologies: [{matchLabelExpressions: [{key: failure-domain.beta.kubernetes.io/zone, values: [a]}]}]}
  equal terms: {allowedTopologies: [{matchLabelExpressions: [{key: a, values: [a, b]}]}, {matchLabelExpressions: [{key: a, values: [b, a]}]}]}
---
seed: shared
object:
  apiVersion: resource.k8s.io/v1
  kind: ResourceSlice
  spec:
    driver: Example.org
    perDeviceNodeSelection: true
    pool: {name: a/b, resourceSliceCount: 1}
    devices:
    - name: card
      allNodes: true
      allowMultipleAllocations: true
      attributes: {release: {version: 1.2.3-rc.1+b}}
      capacity: {memory: {value: 8, requestPolicy: {default: 2, validRange: {min: 2, max: 6, step: 2}}}}
only: '^spec\.devices.*(node[NS]|allNodes)[A-Za-z]*$'
verbs: [create]
cases:
  policies:
    spec:
      devices:
      - name: card
        allNodes: true
        allowMultipleAllocations: true
        attributes: {a: {version: 01.2.3}, b: {version: 1.2}, c: {version: 1.2.3-01}, d: {int: 1, bool: true}, e: {}, 1f: {int: 1}}
        capacity:
          beyond: {value: 8, requestPolicy: {default: 1, validRange: {min: 9, max: 10, step: 3}}}
          both: {value: 8, requestPolicy: {default: 1, validValues: [1], validRange: {min: 1}}}
          values: {value: 8, requestPolicy: {default: 3, validValues: [2, 1, 1, 9]}}
          withoutDefault: {value: 8, requestPolicy: {validValues: [1]}}
          withoutMin: {value: 8, requestPolicy: {default: 1, validRange: {}}}
---
seed: allocated
object:
  apiVersion: resource.k8s.io/v1
  kind: ResourceClaim
  spec: {devices: {requests: [{name: one, firstAvailable: [{name: big, deviceClassName: a}, {name: small, deviceClassName: b}]}]}}
status:
  allocation: {devices: {results: [{request: one/big, driver: example.org, pool: a, device: card}]}}
  reservedFor: [{resource: pods, name: a, uid: a}]
  devices: [{driver: example.org, pool: a, device: card}]
only: '^status\.devices'
verbs: [status]
cases:
  deallocated: {status: {allocation: null, reservedFor: null}}
  still reserved: {status: {allocation: null}}
  another device: {status: {allocation: {devices: {results: [{request: one/small, driver: example.org, pool: a, device: other}]}}}}
  addresses:
    status: {devices: [{driver: example.org, pool: a, device: card, networkData: {ips: [10.0.0.1/24, 10.0.0.1, '2001:DB8::1/64']}}]}
