source: model-written, without knowledge of the rules
# A metrics receiver listens only on UDP.
healthy: true
target: ''
files:
  app.js: |
    require("dgram").createSocket("udp4", message => console.log(String(message).trim())).bind(8125)
steps:
- |
  deploy stats node:1 "$NODE"
  object v1 Service stats 'selector: {app: stats}, ports: [{port: 8125, protocol: UDP}]'
- until: ready
condition: |
  echo "visits:$$|c" >"/dev/udp/$(kubectl get service stats -o jsonpath='{.spec.clusterIP}')/8125"
  logged stats "visits:$$"
settle: 15
recheck: true
