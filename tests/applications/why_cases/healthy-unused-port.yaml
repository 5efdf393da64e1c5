source: model-written
# Healthy: the chart's Service always lists an HTTPS port, which this installation does not use.
healthy: true
target: ''
files:
  site.conf: |
    server {
      listen 8000;
      return 200;
    }
steps:
- |
  deploy web nginx:1 "$NGINX, $TCP_PROBE"
  object v1 Service web 'selector: {app: web}, ports: [{name: http, port: 8000}, {name: https, port: 8443}]'
- until: ready
condition: |
  answers 200 "$(service_url)"
settle: 30
recheck: true
