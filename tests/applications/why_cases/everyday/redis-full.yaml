source: model-written, without knowledge of the rules
cause: Redis has reached maxmemory and evicts nothing, so sessions cannot be stored.
first_line: ['maxmemory|noeviction|(redis|cache).*(is full|out of memory)']
target: $URL/
files:
  app.js: |
    require("http").createServer(async (request, response) => {
      if (request.url == "/health") return response.end("ok")
      try {
        const redis = require("net").connect(6379, "cache")
        redis.write("SET session 1\r\n")
        const reply = String(await require("events").once(redis, "data"))
        redis.end()
        if (reply[0] == "-") throw new Error(reply.slice(1).trim())
        response.end("ok")
      } catch (error) {
        console.error(error)
        response.writeHead(500).end("Internal Server Error")
      }
    }).listen(8000)
steps:
- |
  deploy cache redis:1 "args: [--maxmemory, 2mb, --dir, /data], ${TCP_PROBE/8000/6379}"
  serve cache 6379
  kubectl exec deployment/cache -- redis-cli setrange catalog 3000000 x
  deploy web node:1 "$NODE, $HTTP_PROBE"
  publish
condition: |
  answers 500 $URL/ && logged web 'maxmemory'
settle: 15
recheck: true
