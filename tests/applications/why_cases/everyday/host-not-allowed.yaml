source: model-written, without knowledge of the rules
cause: ALLOWED_HOSTS lacks the published name, so every visit gets a 400.
first_line: ['allowed.hosts|host.* not (trusted|allowed)|(untrusted|invalid) host|host header']
target: $URL/
files:
  app.py: |
    import flask, os, werkzeug
    app = flask.Flask(__name__)
    app.add_url_rule("/health", "health", lambda: "ok")
    @app.get("/")
    def index() -> object:
        try:
            return werkzeug.wsgi.get_host(flask.request.environ, os.environ["ALLOWED_HOSTS"].split(","))
        except werkzeug.exceptions.SecurityError as error:
            app.logger.error("%s", error)
            raise
steps:
- |
  deploy web python:1 "$GUNICORN, $HTTP_PROBE, env: [{name: ALLOWED_HOSTS, value: shop.example.com}]"
  publish
condition: |
  answers 400 $URL/ && logged web 'not trusted'
settle: 15
recheck: true
