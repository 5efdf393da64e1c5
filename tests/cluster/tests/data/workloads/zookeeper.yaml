# A ZooKeeper of three, each on a node of its own, of which one may be away. Stand-in images.
apiVersion: v1
kind: Service
metadata: {name: zk-hs, labels: {app: zk}}
spec:
  clusterIP: None
  selector: {app: zk}
  ports: [{port: 2888, name: server}, {port: 3888, name: leader-election}]
---
apiVersion: v1
kind: Service
metadata: {name: zk-cs, labels: {app: zk}}
spec:
  selector: {app: zk}
  ports: [{port: 2181, targetPort: 8080, name: client}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: zk-pdb}
spec:
  selector: {matchLabels: {app: zk}}
  maxUnavailable: 1
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: zk}
spec:
  selector: {matchLabels: {app: zk}}
  serviceName: zk-hs
  replicas: 3
  updateStrategy: {type: RollingUpdate}
  podManagementPolicy: OrderedReady
  template:
    metadata: {labels: {app: zk}}
    spec:
      terminationGracePeriodSeconds: 1
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - labelSelector: {matchExpressions: [{key: app, operator: In, values: [zk]}]}
              topologyKey: kubernetes.io/hostname
      containers:
        - name: kubernetes-zookeeper
          image: machines/web:1
          env: [{name: DATA, value: /var/lib/zookeeper}]
          resources: {requests: {memory: 20Mi, cpu: 100m}}
          ports: [{containerPort: 8080, name: client}]
          readinessProbe: {exec: {command: [sh, -c, "wget -q -O /dev/null http://127.0.0.1:8080/"]}, periodSeconds: 1}
          volumeMounts: [{name: datadir, mountPath: /var/lib/zookeeper}]
      securityContext: {runAsUser: 0, fsGroup: 1000}
  volumeClaimTemplates:
    - metadata: {name: datadir}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Mi}}
