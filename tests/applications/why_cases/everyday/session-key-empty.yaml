source: model-written, without knowledge of the rules
cause: The chart rendered an empty SECRET_KEY, so Flask cannot create sessions.
first_line: ['secret.?key']
target: ''
files:
  app.py: |
    import flask, os
    app = flask.Flask(__name__)
    app.add_url_rule("/health", "health", lambda: "ok")
    app.secret_key = os.environ["SECRET_KEY"]
    @app.get("/")
    def index() -> object:
        flask.session["cart"] = []
        return "ok"
steps:
- |
  deploy web python:1 "$GUNICORN, $HTTP_PROBE, env: [{name: SECRET_KEY, value: ''}]"
  publish
condition: |
  answers 500 $URL/ && logged web 'no secret key'
settle: 15
recheck: true
