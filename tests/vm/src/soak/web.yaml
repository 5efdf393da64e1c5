apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      # As process 1, httpd ignores SIGTERM: it serves for this long while the nodes take it out of the Service.
      terminationGracePeriodSeconds: 20
      containers:
      - name: web
        image: vm/busybox:1
        imagePullPolicy: Never
        # Makes the scheduler spread the pods.
        resources: {requests: {cpu: 100m}}
        command: [/bin/httpd, -f, -p, '8080', -h, /www]
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 5, timeoutSeconds: 5}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080}]
