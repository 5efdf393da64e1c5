source: model-written, without knowledge of the rules
# The program logs a traceback for an optional module at startup, and then nothing.
healthy: true
target: deployment/web
files:
  app.py: |
    import flask
    app = flask.Flask(__name__)
    app.add_url_rule("/health", "health", lambda: "ok")
    try:
        import ujson as json
    except ImportError:
        app.logger.warning("Using the standard JSON module", exc_info=True)
        import json
    @app.get("/")
    def index() -> object:
        return json.dumps([])
steps:
- |
  deploy web python:1 "command: [gunicorn, -b, '0.0.0.0:8000', 'app:app'], $HTTP_PROBE"
  publish
condition: |
  answers 200 $URL/ && logged web Traceback
settle: 15
recheck: true
