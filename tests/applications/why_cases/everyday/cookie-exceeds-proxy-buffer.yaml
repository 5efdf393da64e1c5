source: model-written, without knowledge of the rules
cause: The API's cookies exceed nginx's proxy_buffer_size.
first_line: ['too (big|large).*header|header.*too (big|large)|buffer.size']
target: $URL/
files:
  app.js: |
    require("http").createServer(async (request, response) => {
      if (request.url == "/health") return response.end("ok")
      try {
        response.setHeader("Set-Cookie", ["id", "access"].map(name => `${name}=${"x".repeat(3000)}`)).end("ok")
      } catch (error) {
        console.error(error)
        response.writeHead(500).end("Internal Server Error")
      }
    }).listen(8000)
  site.conf: |
    server {
      listen 8000;
      location / { proxy_pass http://api:8000; proxy_buffer_size 4k; }
    }
steps:
- |
  deploy api node:1 "$NODE, $HTTP_PROBE"
  serve api
  deploy web nginx:1 "$NGINX, $TCP_PROBE"
  publish
condition: |
  answers 502 $URL/ && logged web 'too big header'
settle: 15
recheck: true
