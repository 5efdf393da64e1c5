source: model-written
cause: Every visit got a 500. Since then, only successful probes have been logged. Any report of a problem is right.
first_line: ['.']
target: $URL/
steps:
- until: ready
- |
  stay expose pod/web --port 8080
  stay expose service/web --host $NAMESPACE.localhost --wait=false
condition: |
  answers 500 $URL/
settle: 45
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  containers:
  - name: web
    image: busybox:1
    readinessProbe: {httpGet: {path: /health, port: 8080}, periodSeconds: 3, timeoutSeconds: 10}
    command:
    - sh
    - -c
    - |
      cat >/tmp/serve <<'X'
      read method path rest; while read line && [ ${#line} -gt 1 ]; do :; done; [ -n "$path" ] || exit
      [ $path = /health ] && code=200 || code=500
      printf "HTTP/1.1 $code X\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"; echo "client - - \"GET $path HTTP/1.1\" $code 0" >/proc/1/fd/1
      X
      nc -ll -p 8080 -e sh /tmp/serve & wait
