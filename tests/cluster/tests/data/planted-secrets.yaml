# A secret wherever users keep one. It is a plain word, which no filter could tell by its looks.
{apiVersion: v1, kind: Secret, metadata: {name: web}, stringData: {name: hush}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: web}, data: {name: hush}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, annotations: {name: hush}}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}, annotations: {hush: hush}}
    spec:
      containers:
      - name: web
        image: web:1
        command: [serve, hush]
        args: [--password=hush]
        env: [{name: PASSWORD, value: hush}]
        envFrom: [{secretRef: {name: web}}, {configMapRef: {name: web}}]
        lifecycle: {preStop: {exec: {command: [logout, hush]}}}
        livenessProbe:
          initialDelaySeconds: 3600
          httpGet: {port: 80, path: "/?key=hush", httpHeaders: [{name: Authorization, value: hush}]}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: share}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteMany]
  mountOptions: [password=hush]
  csi: {driver: smb.example.com, volumeHandle: hush, volumeAttributes: {name: hush}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: unused}
webhooks:
- {name: unused.example.com, clientConfig: {url: "https://127.0.0.1/hush"}, sideEffects: None, admissionReviewVersions: [v1]}
---
apiVersion: v1
kind: Event
metadata: {name: probe}
involvedObject: {kind: Pod, namespace: default, name: web}
reason: Unhealthy
message: "Liveness probe failed: wrong password hush"
---
apiVersion: v1
kind: Event
metadata: {name: operator}
involvedObject: {kind: Pod, namespace: default, name: web}
reportingComponent: database-operator
reason: Created
message: Created a user who logs in with hush
---
apiVersion: v1
kind: Pod
metadata: {name: private}
spec: {containers: [{name: web, image: "me:hush@registry.test/web:1"}]}
