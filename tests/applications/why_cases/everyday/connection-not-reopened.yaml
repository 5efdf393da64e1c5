source: model-written, without knowledge of the rules
cause: The database was restarted, and the application never reconnects.
first_line: ['connection.*(closed|lost|stale)|(closed|lost|stale|terminating).*connection|reconnect|\b(db|database)\b.*(restarted|replaced)']
target: deployment/web
files:
  app.py: |
    import flask, psycopg2
    app = flask.Flask(__name__)
    app.add_url_rule("/health", "health", lambda: "ok")
    db = psycopg2.connect("host=db user=postgres")
    db.autocommit = True
    @app.get("/")
    def index() -> object:
        db.cursor().execute("select 1")
        return "ok"
steps:
- |
  database
  deploy web python:1 "$GUNICORN, $HTTP_PROBE"
  publish
- until: answers 200 $URL/
- |
  kubectl delete pod -l app=db
- until: ready app=db
condition: |
  answers 500 $URL/ && logged web 'already closed'
settle: 15
recheck: true
