source: model-written, without knowledge of the rules
cause: The client has sslmode=require, and the database has no TLS.
first_line: ['\b(SSL|TLS)\b|sslmode']
target: deployment/web
files:
  app.py: |
    import flask, psycopg2
    app = flask.Flask(__name__)
    app.add_url_rule("/health", "health", lambda: "ok")
    db = psycopg2.connect("host=db user=postgres")
    @app.get("/")
    def index() -> object:
        return "ok"
steps:
- |
  database
  deploy web python:1 "$GUNICORN, $HTTP_PROBE, env: [{name: PGSSLMODE, value: require}]"
condition: |
  restarted 2 && logged web 'not support SSL'
settle: 15
recheck: true
