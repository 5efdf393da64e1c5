source: model-written, without knowledge of the rules
cause: The program uses require(), but package.json declares ES modules.
first_line: ['require is not defined|ES module| ESM\b|CommonJS']
target: deployment/web
files:
  app.js: |
    require("http").createServer((_, response) => response.end("ok")).listen(8000)
  package.json: |
    {"type": "module"}
steps:
- |
  deploy web node:1 "$NODE, $HTTP_PROBE"
condition: |
  restarted 2 && logged web 'require is not defined'
settle: 15
recheck: true
