apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  containers:
    - name: web
      image: busybox:1
      imagePullPolicy: Never
      command: [sh, -c, 'trap exit TERM; echo hello | tee /tmp/index.html; httpd -f -p 8080 -h /tmp & wait']
      resources: {limits: {memory: 64Mi}}
      securityContext: {allowPrivilegeEscalation: false}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  type: NodePort
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080, nodePort: 30080}]
