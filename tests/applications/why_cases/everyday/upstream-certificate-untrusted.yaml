source: model-written, without knowledge of the rules
cause: An internal API has a self-signed certificate. The client logs JSON with numeric levels.
first_line: ['self.?signed|untrusted|not trust|certificate.*verif|verif.*certificate']
target: $URL/
files:
  app.js: |
    require("http").createServer(async (request, response) => {
      if (request.url == "/health") return response.end("ok")
      try {
        const [reply] = await require("events").once(require("https").get("https://api:8443/"), "response")
        reply.pipe(response)
      } catch (error) {
        const err = {message: error.message, stack: error.stack, code: error.code}
        console.log(JSON.stringify({level: 50, time: Date.now(), pid: process.pid, err, msg: "request errored"}))
        response.writeHead(500).end("Internal Server Error")
      }
    }).listen(8000)
  api.js: |
    const pem = require("fs").readFileSync("/data/tls.pem")
    require("https").createServer({key: pem, cert: pem}, (_, response) => response.end("ok")).listen(8443)
steps:
- |
  certificate api
  DATA='secret: {secretName: tls}' deploy api node:1 "command: [node, api.js], ${TCP_PROBE/8000/8443}"
  serve api 8443
  deploy web node:1 "$NODE, $HTTP_PROBE"
  publish
condition: |
  answers 500 $URL/ && logged web 'SELF_SIGNED'
settle: 15
recheck: true
