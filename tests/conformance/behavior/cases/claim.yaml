parts:
- &claim PersistentVolumeClaim/data
- &volume PersistentVolume/$case.a
first:
- create:
  - kind: PersistentVolume
    metadata: {name: $case.a}
    spec:
      storageClassName: $case
      capacity: {storage: 2Mi}
      accessModes: {$one: [[ReadWriteOnce], [ReadWriteMany, ReadWriteOnce, ReadWriteOnce]]}
      claimRef: {$maybe: {namespace: $case, name: {$one: [data, other]}}}
      hostPath: {path: /run/host}
- create:
  - kind: PersistentVolumeClaim
    metadata: {name: data}
    spec:
      storageClassName: $case
      volumeName: {$maybe: $case.a}
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: {$one: [1Mi, 2Mi, 2Mi, 3Mi]}}}
- $often:
    create:
    - kind: Pod
      metadata: {name: user}
      spec:
        restartPolicy: Never
        containers: [{name: main, image: "probe:1", volumeMounts: [{name: data, mountPath: /data}]}]
        volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
- $often: {target: *volume, patch: {spec: {claimRef: null}}, quiet: 12}
- $often: {target: *volume, patch: {spec: {capacity: {storage: 4Mi}}}, quiet: 12}
changes:
- {target: *claim, patch: {metadata: {finalizers: {$maybe: [example.com/hold]}}}, delete: {}}
- {target: *volume, delete: {}}
- {target: Pod/user, delete: {}}
- {target: Pod/user, exec: cat /data/a/b; echo 0 >/tmp/exit}
