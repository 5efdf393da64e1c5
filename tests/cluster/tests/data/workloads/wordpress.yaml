# WordPress with MySQL: a Secret, two claims of the default StorageClass, two Deployments that are recreated. Stand-in images.
apiVersion: v1
kind: Secret
metadata: {name: mysql-pass}
stringData: {password: not-a-secret}
---
apiVersion: v1
kind: Service
metadata: {name: wordpress-mysql, labels: {app: wordpress}}
spec:
  clusterIP: None
  selector: {app: wordpress, tier: mysql}
  ports: [{port: 8080}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: mysql-pv-claim, labels: {app: wordpress}}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 20Mi}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: wordpress-mysql, labels: {app: wordpress}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: wordpress, tier: mysql}}
  template:
    metadata: {labels: {app: wordpress, tier: mysql}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: mysql
          image: machines/web:1
          env:
            - {name: DATA, value: /var/lib/mysql}
            - name: MYSQL_ROOT_PASSWORD
              valueFrom: {secretKeyRef: {name: mysql-pass, key: password}}
          ports: [{containerPort: 8080, name: mysql}]
          volumeMounts: [{name: mysql-persistent-storage, mountPath: /var/lib/mysql}]
      volumes:
        - name: mysql-persistent-storage
          persistentVolumeClaim: {claimName: mysql-pv-claim}
---
apiVersion: v1
kind: Service
metadata: {name: wordpress, labels: {app: wordpress}}
spec:
  type: LoadBalancer
  selector: {app: wordpress, tier: frontend}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: wp-pv-claim, labels: {app: wordpress}}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 20Mi}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: wordpress, labels: {app: wordpress}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: wordpress, tier: frontend}}
  template:
    metadata: {labels: {app: wordpress, tier: frontend}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: wordpress
          image: machines/web:1
          env: [{name: LEADER, value: "wordpress-mysql:8080"}]
          ports: [{containerPort: 8080, name: wordpress}]
          volumeMounts: [{name: wordpress-persistent-storage, mountPath: /var/www/html}]
      volumes:
        - name: wordpress-persistent-storage
          persistentVolumeClaim: {claimName: wp-pv-claim}
