source: model-written
# Healthy: every request succeeds. An optional trace exporter finds no collector on its default address.
healthy: true
target: deployment/web
files:
  app.js: |
    require("http").createServer((_, response) => response.end("ok")).listen(8000)
    setInterval(() => require("net").connect(4318, "127.0.0.1").on("error", e => console.warn("WARN traces dropped:", e.message)), 5000)
steps:
- |
  deploy web node:1 "$NODE, $TCP_PROBE"
  serve web
condition: |
  answers 200 "$(service_url)" && logged web dropped
settle: 30
recheck: true
