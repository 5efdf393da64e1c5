# A guestbook: one store that takes messages, two that show them, three web servers in front.
# The images are stand-ins: small web servers that keep what they are sent, or pass it on to LEADER.
apiVersion: v1
kind: Service
metadata: {name: redis-leader, labels: {app: redis, role: leader}}
spec:
  selector: {app: redis, role: leader}
  ports: [{port: 6379, targetPort: 8080}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: redis-leader, labels: {app: redis, role: leader}}
spec:
  selector: {matchLabels: {app: redis, role: leader}}
  template:
    metadata: {labels: {app: redis, role: leader}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: leader
          image: machines/web:1
          resources: {requests: {cpu: 100m, memory: 20Mi}}
          ports: [{containerPort: 8080}]
---
apiVersion: v1
kind: Service
metadata: {name: redis-follower, labels: {app: redis, role: follower}}
spec:
  selector: {app: redis, role: follower}
  ports: [{port: 6379, targetPort: 8080}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: redis-follower, labels: {app: redis, role: follower}}
spec:
  replicas: 2
  selector: {matchLabels: {app: redis, role: follower}}
  template:
    metadata: {labels: {app: redis, role: follower}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: follower
          image: machines/web:1
          env: [{name: LEADER, value: "redis-leader:6379"}]
          resources: {requests: {cpu: 100m, memory: 20Mi}}
---
apiVersion: v1
kind: Service
metadata: {name: frontend, labels: {app: guestbook, tier: frontend}}
spec:
  type: NodePort
  selector: {app: guestbook, tier: frontend}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: frontend}
spec:
  replicas: 3
  selector: {matchLabels: {app: guestbook, tier: frontend}}
  template:
    metadata: {labels: {app: guestbook, tier: frontend}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: php-redis
          image: machines/web:1
          env: [{name: LEADER, value: "redis-follower:6379"}]
          readinessProbe: {httpGet: {path: /, port: 8080}, periodSeconds: 1}
          resources: {requests: {cpu: 100m, memory: 20Mi}}
