source: model-written, without knowledge of the rules
# The application's job is to log the errors of other programs.
healthy: true
target: deployment/web
files:
  app.js: |
    require("http").createServer(async (request, response) => {
      if (request.url == "/health") return response.end("ok")
      try {
        for await (const report of request) console.log(JSON.stringify({level: "info", msg: "report stored", report: String(report)}))
        response.writeHead(202).end()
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
  answers 202 $URL/reports -d 'Error: connect ECONNREFUSED db:5432'
settle: 15
recheck: true
