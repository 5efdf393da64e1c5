# Valid objects, to which properties.py adds fields.
PodTemplate:
  template:
    metadata: {labels: {app: web}}
    spec:
      securityContext: {}
      volumes: [{name: data, emptyDir: {}}, {name: settings, configMap: {name: settings}}]
      containers:
        - name: web
          image: web:1
          args: [""]
          env: [{name: MODE}]
          ports: [{name: http, containerPort: 80}]
          resources: {requests: {cpu: 10m, memory: "0"}}
          readinessProbe: {httpGet: {port: http}}
          volumeMounts: [{name: data, mountPath: /data}]
Deployment:
  spec:
    replicas: 0
    selector: {matchLabels: {app: web}}
    strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 50%}}
    template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: "web:1"}]}}
CronJob:
  spec:
    schedule: 0 0 1 1 *
    jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: web, image: "web:1"}]}}}}
Service:
  spec: {clusterIP: None, selector: {app: web}, ports: [{port: 80, targetPort: http}]}
Secret:
  data: {empty: "", binary: AP8=}
Lease:
  spec: {}
