source: model-written, without knowledge of the rules
# gunicorn replaces its worker after a few requests.
healthy: true
target: $URL/
files:
  app.py: |
    import flask
    app = flask.Flask(__name__)
    app.add_url_rule("/health", "health", lambda: "ok")
    @app.get("/")
    def index() -> object:
        return "ok"
steps:
- |
  deploy web python:1 "$GUNICORN, $HTTP_PROBE, args: [--preload, --max-requests, '5']"
  publish
condition: |
  answers 200 $URL/ && logged web Autorestarting
settle: 15
recheck: true
