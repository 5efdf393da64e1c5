source: model-written, without knowledge of the rules
cause: Photos exceed nginx's default client_max_body_size.
first_line: ['too (large|big)|body.size|size limit']
target: $URL/photos
files:
  site.conf: |
    server {
      listen 8000;
      location / { return 200; }
    }
steps:
- |
  deploy web nginx:1 "$NGINX, $TCP_PROBE"
  publish
  head -c 1500000 /dev/zero >"$TMPDIR/$NAMESPACE.jpg"
condition: |
  answers '413|502' $URL/photos --data-binary "@$TMPDIR/$NAMESPACE.jpg" && logged web 'too large'
settle: 15
recheck: true
