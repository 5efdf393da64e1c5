# A PostgreSQL primary and a standby on different nodes. Patroni keeps its leader lock in the Endpoints object `db`.
# For tests only: the passwords are in this file.
apiVersion: v1
kind: ConfigMap
metadata:
  name: patroni
data:
  patroni.yaml: |
    scope: db
    kubernetes:
      labels: {app: patroni}
      use_endpoints: true
    bootstrap:
      dcs:
        synchronous_mode: true
        synchronous_mode_strict: true
        # Longer timeouts than the defaults, because emulated machines can stall for seconds.
        ttl: 60
        retry_timeout: 25
        postgresql:
          use_pg_rewind: true
          parameters:
            # Patroni does not promote a standby that the primary has dropped.
            wal_sender_timeout: 10min
      initdb:
        - wal-segsize: "1"
    restapi:
      listen: 0.0.0.0:8008
    postgresql:
      listen: 0.0.0.0:5432
      data_dir: /data/postgresql
      use_unix_socket: true
      basebackup: {checkpoint: fast}
      parameters: {unix_socket_directories: /tmp, shared_buffers: 16MB, jit: "off"}
      pg_hba:
        - local all all trust
        - host all,replication all all scram-sha-256
      authentication:
        superuser: {username: postgres, password: example}
        replication: {username: standby, password: example}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: patroni
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: patroni
rules:
  - {apiGroups: [""], resources: [endpoints], verbs: [get, list, watch, create, patch, delete]}
  - {apiGroups: [""], resources: [pods], verbs: [get, list, watch, patch]}
  - {apiGroups: [""], resources: [services], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: patroni
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: patroni}
subjects:
  - {kind: ServiceAccount, name: patroni}
---
# This Service has no selector, because Patroni points it to the primary.
apiVersion: v1
kind: Service
metadata:
  name: db
spec:
  ports:
    - port: 5432
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: db
spec:
  replicas: 2
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: patroni}
  template:
    metadata:
      labels: {app: patroni, cluster-name: db}
    spec:
      serviceAccountName: patroni
      securityContext: {fsGroup: 999, fsGroupChangePolicy: OnRootMismatch}
      terminationGracePeriodSeconds: 5
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: patroni}}}
      containers:
        - name: patroni
          image: example/patroni:1
          imagePullPolicy: Never
          command: [patroni, /config/patroni.yaml]
          env:
            - {name: PATRONI_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: PATRONI_KUBERNETES_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: PATRONI_KUBERNETES_POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: PATRONI_POSTGRESQL_CONNECT_ADDRESS, value: "$(PATRONI_KUBERNETES_POD_IP):5432"}
            - {name: PATRONI_RESTAPI_CONNECT_ADDRESS, value: "$(PATRONI_KUBERNETES_POD_IP):8008"}
          readinessProbe:
            httpGet: {path: /readiness, port: 8008}
            timeoutSeconds: 5
          volumeMounts:
            - {name: config, mountPath: /config}
            - {name: data, mountPath: /data}
      volumes:
        - {name: config, configMap: {name: patroni}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 256Mi}
