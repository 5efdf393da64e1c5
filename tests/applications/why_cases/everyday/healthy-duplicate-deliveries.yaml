source: model-written, without knowledge of the rules
# A unique key rejects webhooks that are delivered again. PostgreSQL logs each as an error.
healthy: true
target: ''
files:
  app.py: |
    import flask, contextlib, psycopg2
    app = flask.Flask(__name__)
    app.add_url_rule("/health", "health", lambda: "ok")
    @app.post("/")
    def index() -> object:
        with contextlib.suppress(psycopg2.IntegrityError), psycopg2.connect("host=db user=postgres") as db:
            db.cursor().execute("insert into deliveries values (%s)", [flask.request.form["id"]])
        return "ok"
steps:
- |
  database
  sql 'create table deliveries (id int primary key)'
  deploy web python:1 "$GUNICORN, $HTTP_PROBE"
  publish
condition: |
  answers 200 $URL/ -d id=1 && logged db 'duplicate key'
settle: 15
recheck: true
