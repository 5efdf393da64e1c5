source: model-written
cause: The published port speaks HTTPS, and the gateway sends plain HTTP. Every request gets a 502.
first_line: ['TLS|plain HTTP|speaks HTTPS|502']
target: $URL/
files:
  app.js: |
    const pem = require("fs").readFileSync("/data/tls.pem")
    require("https").createServer({key: pem, cert: pem}, (_, response) => response.end("ok")).listen(8443)
steps:
- |
  certificate web
  DATA='secret: {secretName: tls}' deploy web node:1 "$NODE, ports: [{name: https, containerPort: 8443}],
    readinessProbe: {httpGet: {port: 8443, scheme: HTTPS}, timeoutSeconds: 5}"
  publish 8443
condition: |
  answers 502 $URL/
settle: 30
recheck: true
