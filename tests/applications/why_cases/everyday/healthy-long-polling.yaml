source: model-written, without knowledge of the rules
# Requests wait six seconds for news, and some clients leave earlier.
healthy: true
target: $URL/
files:
  app.js: |
    require("http").createServer(async (request, response) => {
      if (request.url == "/health") return response.end("ok")
      try {
        setTimeout(() => response.end("ok"), request.url.startsWith("/news") ? 6000 : 0)
      } catch (error) {
        console.error(error)
        response.writeHead(500).end("Internal Server Error")
      }
    }).listen(8000)
steps:
- |
  deploy web node:1 "$NODE, $HTTP_PROBE"
  publish
condition: |
  answers 200 $URL/
  curl -sk -m 1 "$URL/news?client=[1-3]" || true
  [ "$(curl -skZ -m 30 "$URL/news?client=[1-4]")" = okokokok ]
settle: 15
recheck: true
