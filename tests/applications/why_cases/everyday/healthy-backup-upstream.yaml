source: model-written, without knowledge of the rules
# nginx prefers an optional local cache, and falls back to its backup server.
healthy: true
target: $URL/
files:
  site.conf: |
    upstream pages { server 127.0.0.1:6081; server 127.0.0.1:8001 backup; }
    server { listen 127.0.0.1:8001; return 200; }
    server { listen 8000; location / { proxy_pass http://pages; } }
steps:
- |
  deploy web nginx:1 "$NGINX, $TCP_PROBE"
  publish
condition: |
  answers 200 $URL/ && logged web refused
settle: 15
recheck: true
