source: model-written
cause: The release needs a table that no migration has created. Every request gets a 500.
first_line: ['relation|orders|UndefinedTable']
target: deployment/web
files:
  app.py: |
    import flask, psycopg2
    app = flask.Flask("shop")
    @app.get("/")
    def index() -> str:
        psycopg2.connect("host=db user=postgres").cursor().execute("select * from orders")
        return "ok"
steps:
- |
  database
  deploy web python:1 "$GUNICORN, $TCP_PROBE"
  publish
condition: |
  answers 500 $URL/ && logged web 'UndefinedTable'
settle: 30
recheck: true
