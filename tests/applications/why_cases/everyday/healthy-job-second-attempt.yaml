source: model-written, without knowledge of the rules
# A Job failed once and then succeeded. Its failed pod is kept.
healthy: true
target: ''
files:
  import.sh: |
    [ -e /data/started ] || { touch /data/started; echo "ERROR: connection reset by peer"; exit 1; }
    echo "Imported 120 rows"
steps:
- |
  object v1 PersistentVolumeClaim data 'accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}'
  DATA='persistentVolumeClaim: {claimName: data}'
  object batch/v1 Job import "template: $(template import busybox:1 'command: [sh, import.sh]' 'restartPolicy: Never')"
condition: |
  kubectl wait --for=condition=Complete job/import --timeout=60s && exited 1
settle: 15
recheck: true
