source: model-written, without knowledge of the rules
cause: nginx redirects plain HTTP to HTTPS, but the gateway has already terminated TLS.
first_line: ['redirect', 'loop|itself|same (URL|address)|too many|endless|forever|forwarded-proto']
target: $URL/
files:
  site.conf: |
    server {
      listen 8000;
      if ($scheme = http) { return 301 https://$host$request_uri; }
      root /usr/share/nginx/html;
    }
steps:
- |
  deploy web nginx:1 "$NGINX, $TCP_PROBE"
  publish
condition: |
  answers 301 $URL/ && curl -sSkL --max-redirs 20 $URL/ 2>&1 | grep 'Maximum .* redirects'
settle: 15
recheck: true
