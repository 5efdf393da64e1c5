source: model-written, without knowledge of the rules
cause: nginx serves an empty volume instead of the directory with the site.
first_line: ['directory index|index\.html|no index|(/data|directory|root).*empty']
target: $URL/
files:
  site.conf: |
    server {
      listen 8000;
      root /data;
    }
  index.html: |
    <h1>Shop</h1>
steps:
- |
  deploy web nginx:1 "$NGINX, $TCP_PROBE"
  publish
condition: |
  answers 403 $URL/ && logged web 'directory index'
settle: 15
recheck: true
