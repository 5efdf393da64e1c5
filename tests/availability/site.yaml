# The guide scales `web` to three replicas. `solo` keeps one. `ledger` syncs each record to its volume before it responds.
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: nginx
        image: nginx:1
        ports: [{containerPort: 80}]
        readinessProbe: {httpGet: {port: 80}, periodSeconds: 2, timeoutSeconds: 10}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: solo}
spec:
  selector: {matchLabels: {app: solo}}
  template:
    metadata: {labels: {app: solo}}
    spec:
      containers:
      - name: nginx
        image: nginx:1
        ports: [{containerPort: 80}]
        readinessProbe: {httpGet: {port: 80}, periodSeconds: 2, timeoutSeconds: 10}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: ledger}
spec:
  selector: {matchLabels: {app: ledger}}
  template:
    metadata: {labels: {app: ledger}}
    spec:
      containers:
      - name: ledger
        image: busybox:1
        command:
        - sh
        - -ec
        - |
          mkdir -p /www/cgi-bin
          ln -s /data/records /www/records
          cat >/www/cgi-bin/add <<"END"
          #!/bin/sh -e
          echo "$QUERY_STRING" >>/data/records
          dd if=/dev/null of=/data/records conv=notrunc,fsync 2>/dev/null
          printf "Content-Length: 7\r\n\r\nstored\n"
          END
          chmod +x /www/cgi-bin/add
          trap exit TERM
          httpd -f -h /www &
          wait
        ports: [{containerPort: 80}]
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 100Mi}}}
---
apiVersion: v1
kind: Service
metadata: {name: ledger}
spec: {selector: {app: ledger}, ports: [{port: 80}]}
