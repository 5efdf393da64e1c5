# Objects that do not work, each for one reason.
apiVersion: v1
kind: Pod
metadata: {name: large}
spec:
  containers: [{name: c, image: "web:1", resources: {requests: {cpu: "9000"}}}]
---
apiVersion: v1
kind: Pod
metadata: {name: picky}
spec:
  nodeSelector: {disk: ssd}
  containers: [{name: c, image: "web:1"}]
---
apiVersion: v1
kind: Pod
metadata: {name: intolerant}
spec:
  nodeSelector: {kubernetes.io/hostname: n1}
  containers: [{name: c, image: "web:1"}]
---
apiVersion: v1
kind: Pod
metadata: {name: crashing}
spec:
  containers: [{name: c, image: "web:1", command: ["false"]}]
---
apiVersion: v1
kind: Pod
metadata: {name: unconfigured}
spec:
  containers: [{name: c, image: "web:1", envFrom: [{configMapRef: {name: settings}}]}]
---
apiVersion: v1
kind: Pod
metadata: {name: keyless}
spec:
  containers: [{name: c, image: "web:1", envFrom: [{secretRef: {name: login}}]}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {storageClassName: fast, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: stateful}
spec:
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
  containers: [{name: c, image: "web:1"}]
---
apiVersion: v1
kind: Service
metadata: {name: lonely}
spec: {selector: {role: none}, ports: [{port: 80}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: scaled}
spec:
  selector: {matchLabels: {app: scaled}}
  template:
    metadata: {labels: {app: scaled}}
    spec: {containers: [{name: c, image: "web:1"}]}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: scaled}
spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: scaled}, maxReplicas: 3}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: anonymous}
spec:
  selector: {matchLabels: {app: anonymous}}
  template:
    metadata: {labels: {app: anonymous}}
    spec: {serviceAccountName: robot, containers: [{name: c, image: "web:1"}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: quota}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: c, image: "web:1"}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: requests}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: c, image: "web:1"}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: bounds}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: c, image: "web:1", resources: {limits: {memory: 128Mi}}}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: secure}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {hostPID: true, containers: [{name: c, image: "web:1"}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: reviewed}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: c, image: "web:1"}]}
