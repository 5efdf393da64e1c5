- case: a StorageClass does not exist
  why: PersistentVolumeClaim/data
  objects:
    StorageClass/standard: {provisioner: forestay.dev/local-folder, volumeBindingMode: WaitForFirstConsumer}
    PersistentVolumeClaim/data: {spec: {storageClassName: fast, resources: {requests: {storage: 1Gi}}}, status: {phase: Pending}}

- case: a claim waits for its first pod
  why: PersistentVolumeClaim/data
  objects:
    StorageClass/standard: {provisioner: forestay.dev/local-folder, volumeBindingMode: WaitForFirstConsumer}
    PersistentVolumeClaim/data: {spec: {storageClassName: standard, resources: {requests: {storage: 1Gi}}}, status: {phase: Pending}}

- case: the free volume is too small
  why: Pod/db
  with: [node]
  objects:
    PersistentVolume/small: {spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce]}, status: {phase: Available}}
    PersistentVolumeClaim/data:
      spec: {storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 5Gi}}}
      status: {phase: Pending}
    Pod/db:
      spec: {volumes: [{name: data, persistentVolumeClaim: {claimName: data}}], containers: [{name: db}]}
      status: {phase: Pending}

- case: an external provisioner does nothing
  why: PersistentVolumeClaim/data
  objects:
    StorageClass/ceph: {provisioner: rbd.csi.ceph.com, volumeBindingMode: Immediate}
    PersistentVolumeClaim/data: {spec: {storageClassName: ceph, resources: {requests: {storage: 1Gi}}}, status: {phase: Pending}}
    Event/data.1:
      about: PersistentVolumeClaim/data
      type: Normal
      reason: ExternalProvisioning
      message: >-
        Waiting for a volume to be created either by the external provisioner 'rbd.csi.ceph.com' or manually by the system
        administrator. If volume creation is delayed, please verify that the provisioner is running and correctly registered.

- case: a pod names a claim that does not exist
  why: Pod/db
  with: [node]
  objects:
    Pod/db:
      spec: {volumes: [{name: data, persistentVolumeClaim: {claimName: data}}], containers: [{name: db}]}
      status: {phase: Pending}

- case: the node with the volume has left the cluster
  why: Pod/db
  with: [node]
  objects:
    PersistentVolume/pv1:
      metadata:
        labels: {forestay.dev/node: n9}
        annotations: {pv.kubernetes.io/provisioned-by: forestay.dev/local-folder}
      spec:
        capacity: {storage: 1Gi}
        nodeAffinity:
          required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [n9]}]}]}
      status: {phase: Bound}
    PersistentVolumeClaim/data:
      metadata: {annotations: {pv.kubernetes.io/bind-completed: "yes"}}
      spec: {volumeName: pv1, resources: {requests: {storage: 1Gi}}}
      status: {phase: Bound}
    Pod/db:
      spec: {volumes: [{name: data, persistentVolumeClaim: {claimName: data}}], containers: [{name: db}]}
      status: {phase: Pending}

- case: a silent node has the files of a claim
  why: Node/n9
  with: [node]
  objects:
    Node/n9:
      status: {conditions: [{type: Ready, status: Unknown, lastTransitionTime: "2026-01-05T11:20:00Z"}]}
    PersistentVolume/pv1:
      metadata:
        labels: {forestay.dev/node: n9}
        annotations: {pv.kubernetes.io/provisioned-by: forestay.dev/local-folder}
      spec: {claimRef: {namespace: shop, name: data}}
      status: {phase: Bound}

- case: a CSI driver is not registered on the node
  why: Pod/db
  with: [node]
  objects:
    Pod/db:
      spec: {nodeName: n1, volumes: [{name: data, csi: {driver: rbd.csi.ceph.com}}], containers: [{name: db}]}
      status: {phase: Pending, containerStatuses: [{name: db, state: {waiting: {reason: ContainerCreating}}}]}
    Event/db.1:
      about: Pod/db
      reason: FailedMount
      message: 'MountVolume.SetUp failed for volume "data" : driver name rbd.csi.ceph.com not found in the list of registered CSI drivers'

- case: a deleted claim is still in use
  why: PersistentVolumeClaim/data
  objects:
    PersistentVolumeClaim/data:
      metadata: {deletionTimestamp: "2026-01-05T11:30:00Z", finalizers: [kubernetes.io/pvc-protection]}
      status: {phase: Bound}
    Pod/db:
      spec: {nodeName: n1, volumes: [{name: data, persistentVolumeClaim: {claimName: data}}], containers: [{name: db}]}
      status: {phase: Running}

- case: a volume is released and keeps its data
  why: PersistentVolume/pv1
  objects:
    PersistentVolume/pv1: {spec: {claimRef: {namespace: shop, name: old}}, status: {phase: Released}}
