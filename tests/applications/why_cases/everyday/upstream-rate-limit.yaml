source: model-written, without knowledge of the rules
cause: An internal API limits the rate of requests, so most pages fail. The client logs in logfmt.
first_line: ['\b429\b|too many requests|rate.?limit|limiting requests']
target: $URL/
files:
  app.js: |
    require("http").createServer(async (request, response) => {
      if (request.url == "/health") return response.end("ok")
      try {
        const [reply] = await require("events").once(require("http").get("http://api:8000/"), "response")
        reply.resume()
        if (reply.statusCode != 200) throw new Error(`GET http://api:8000/: ${reply.statusCode} ${reply.statusMessage}`)
        response.end("ok")
      } catch (error) {
        console.log(`ts=${new Date().toISOString()} level=error msg="cannot load prices" err="${error.message}"`)
        response.writeHead(500).end("Internal Server Error")
      }
    }).listen(8000)
  site.conf: |
    limit_req_zone $binary_remote_addr zone=clients:1m rate=1r/m;
    server {
      listen 8000;
      limit_req zone=clients;
      limit_req_status 429;
      root /usr/share/nginx/html;
    }
steps:
- |
  deploy api nginx:1 "$NGINX, $TCP_PROBE"
  serve api
  deploy web node:1 "$NODE, $HTTP_PROBE"
  publish
condition: |
  answers 500 $URL/ && logged web 'Too Many'
settle: 15
recheck: true
