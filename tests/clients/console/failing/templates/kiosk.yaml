apiVersion: v1
kind: ConfigMap
metadata: {name: kiosk}
data:
  theme: plain
  default.conf: |
    server {
      listen 80;
      location = /ready { return 200; }
      location / {
        if (-f /tmp/broken) { return 500; }
        return 200;
      }
    }
---
apiVersion: v1
kind: Secret
metadata: {name: kiosk}
stringData: {login: never-on-screen}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: kiosk}
spec:
  selector:
    matchLabels: {app: kiosk}
  template:
    metadata:
      labels: {app: kiosk}
    spec:
      containers:
        - name: web
          image: nginx:1
          env:
            - {name: MODE, value: production}
            - name: THEME
              valueFrom:
                configMapKeyRef: {name: kiosk, key: theme}
            - name: LOGIN
              valueFrom:
                secretKeyRef: {name: kiosk, key: login}
          readinessProbe:
            httpGet: {path: /ready, port: 80}
            periodSeconds: 2
            timeoutSeconds: 10
          volumeMounts:
            - {name: config, mountPath: /etc/nginx/conf.d}
      volumes:
        - name: config
          configMap: {name: kiosk}
---
apiVersion: v1
kind: Service
metadata: {name: kiosk}
spec:
  selector: {app: kiosk}
  ports:
    - port: 80
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: kiosk}
spec:
  rules:
    - host: kiosk.localhost
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: kiosk
                port: {number: 80}
