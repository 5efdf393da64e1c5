source: model-written, without knowledge of the rules
cause: The application's role has no privileges on a new table.
first_line: ['permission|privilege|grant', 'table|invoices|role']
target: deployment/web
files:
  app.py: |
    import flask, psycopg2
    app = flask.Flask(__name__)
    app.add_url_rule("/health", "health", lambda: "ok")
    @app.get("/")
    def index() -> object:
        psycopg2.connect("host=db user=shop dbname=postgres").cursor().execute("select * from invoices")
        return "ok"
steps:
- |
  database
  sql 'create table invoices (id int); create role shop login'
  deploy web python:1 "$GUNICORN, $HTTP_PROBE"
  publish
condition: |
  answers 500 $URL/ && logged web 'permission denied'
settle: 15
recheck: true
