source: model-written, without knowledge of the rules
# Every path needs a password, and browsers first ask without one.
healthy: true
target: $URL/
files:
  site.conf: |
    server {
      listen 8000;
      auth_basic staff;
      auth_basic_user_file /app/users;
      root /usr/share/nginx/html;
    }
  users: |
    ann:{PLAIN}example
steps:
- |
  deploy web nginx:1 "$NGINX, $TCP_PROBE"
  publish
condition: |
  answers 401 $URL/ && answers 200 $URL/ -u ann:example
settle: 15
recheck: true
