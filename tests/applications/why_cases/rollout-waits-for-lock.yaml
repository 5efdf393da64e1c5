source: model-written
cause: In a rolling update, the old pod holds the lock on the shared claim. Compare helm/charts#20526.
first_line: ['old pod|other pod|previous pod|Recreate|same (claim|volume)|is locked']
target: deployment/web
files:
  app.py: |
    import http.server, sqlite3
    db = sqlite3.connect("/data/app.db", timeout=1)
    db.execute("begin exclusive")
    http.server.test(http.server.SimpleHTTPRequestHandler)
steps:
- |
  object v1 PersistentVolumeClaim data 'accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}'
  DATA='persistentVolumeClaim: {claimName: data}'
  deploy web python:1 "command: [python3, app.py], $TCP_PROBE"
- until: ready
- |
  kubectl set env deployment/web VERSION=2
condition: |
  restarted 2 && logged web 'locked'
settle: 30
recheck: true
