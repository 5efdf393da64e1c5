source: model-written
# Healthy: a staging namespace was scaled to zero on purpose, and its CronJob is suspended.
healthy: true
target: ''
files: {}
steps:
- |
  deploy web busybox:1 'command: [httpd, -f, -p, "8000"]'
  serve web
  kubectl scale deployment/web --replicas=0
  pod=$(template report busybox:1 'command: ["true"]' 'restartPolicy: Never')
  object batch/v1 CronJob report "schedule: '* * * * *', suspend: true, jobTemplate: {spec: {template: $pod}}"
condition: |
  [ -z "$(kubectl get pods -o name)" ]
settle: 30
recheck: true
