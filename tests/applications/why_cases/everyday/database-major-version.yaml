source: model-written, without knowledge of the rules
cause: The data directory is marked as that of an older major version of PostgreSQL.
first_line: ['incompatible|not compatible|version 13|(older|major) version']
target: deployment/db
files: {}
steps:
- |
  object v1 PersistentVolumeClaim data 'accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}'
  DATA='persistentVolumeClaim: {claimName: data}'
  database
  kubectl exec deployment/db -- sh -c 'echo 13 >/data/pg/PG_VERSION'
  kubectl delete pod -l app=db
condition: |
  restarted 2 && logged db 'incompatible'
settle: 15
recheck: true
