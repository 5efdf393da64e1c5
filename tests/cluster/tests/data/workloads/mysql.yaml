# A replicated MySQL: the first pod takes writes, the others follow it. An init container finds out which this is. Stand-in images.
apiVersion: v1
kind: ConfigMap
metadata: {name: mysql, labels: {app: mysql}}
data: {leader: "mysql-0.mysql:8080"}
---
apiVersion: v1
kind: Service
metadata: {name: mysql, labels: {app: mysql}}
spec:
  clusterIP: None
  selector: {app: mysql}
  ports: [{name: mysql, port: 8080}]
---
apiVersion: v1
kind: Service
metadata: {name: mysql-read, labels: {app: mysql}}
spec:
  selector: {app: mysql}
  ports: [{name: mysql, port: 3306, targetPort: 8080}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: mysql}
spec:
  selector: {matchLabels: {app: mysql}}
  serviceName: mysql
  replicas: 2
  template:
    metadata: {labels: {app: mysql}}
    spec:
      terminationGracePeriodSeconds: 1
      initContainers:
        - name: init-mysql
          image: machines/web:1
          command: [sh, -c, 'case $(hostname) in *-0) : >/conf/leader ;; *) cat /config/leader >/conf/leader ;; esac']
          volumeMounts: [{name: conf, mountPath: /conf}, {name: config-map, mountPath: /config}]
      containers:
        - name: mysql
          image: machines/web:1
          command: [sh, -c, 'LEADER=$(cat /conf/leader) exec httpd -f -p 8080 -h /www']
          env: [{name: DATA, value: /var/lib/mysql}]
          readinessProbe: {httpGet: {path: /, port: 8080}, periodSeconds: 1}
          volumeMounts: [{name: data, mountPath: /var/lib/mysql}, {name: conf, mountPath: /conf}]
      volumes:
        - {name: conf, emptyDir: {}}
        - {name: config-map, configMap: {name: mysql}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Mi}}
