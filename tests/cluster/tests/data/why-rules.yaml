# What is in force before the objects of why-faults.yaml are created, and a Deployment that works.
apiVersion: v1
kind: Namespace
metadata: {name: quota}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: small, namespace: quota}
spec: {hard: {pods: "1"}}
---
apiVersion: v1
kind: Namespace
metadata: {name: requests}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: compute, namespace: requests}
spec: {hard: {requests.cpu: "1"}}
---
apiVersion: v1
kind: Namespace
metadata: {name: bounds}
---
apiVersion: v1
kind: LimitRange
metadata: {name: bounds, namespace: bounds}
spec: {limits: [{type: Container, max: {memory: 64Mi}}]}
---
apiVersion: v1
kind: Namespace
metadata: {name: secure, labels: {pod-security.kubernetes.io/enforce: baseline}}
---
apiVersion: v1
kind: Namespace
metadata: {name: reviewed}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: policy}
webhooks:
- name: pods.policy.example
  admissionReviewVersions: [v1]
  sideEffects: None
  clientConfig: {service: {namespace: reviewed, name: policy}}
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: reviewed}}
  rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: rollout}
spec:
  progressDeadlineSeconds: 1
  selector: {matchLabels: {app: rollout}}
  template:
    metadata: {labels: {app: rollout}}
    spec: {containers: [{name: c, image: "web:1"}]}
