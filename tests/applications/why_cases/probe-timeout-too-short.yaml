source: model-written
cause: The health endpoint takes three seconds, and timeoutSeconds defaults to one.
first_line: ['timeout|timed out|times out|within 1|deadline']
target: deployment/web
files:
  app.js: |
    require("http").createServer((_, response) => setTimeout(() => response.end("ok"), 3000)).listen(8000)
steps:
- |
  deploy web node:1 "$NODE, readinessProbe: {httpGet: {path: /health, port: 8000}, periodSeconds: 5}"
  object v1 Service web 'selector: {app: web}, ports: [{port: 8000}]'
condition: |
  events | grep -E 'probe failed.*([Tt]ime|deadline|within)'
settle: 30
recheck: true
