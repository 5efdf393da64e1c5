source: model-written, without knowledge of the rules
cause: The database was left read-only after maintenance. Reads work, and every order fails.
first_line: ['read.?only']
target: $URL/
files:
  app.py: |
    import flask, psycopg2
    app = flask.Flask(__name__)
    app.add_url_rule("/health", "health", lambda: "ok")
    app.add_url_rule("/", "home", lambda: "Shop")
    @app.post("/orders")
    def index() -> object:
        with psycopg2.connect("host=db user=postgres") as db:
            db.cursor().execute("insert into orders values (1)")
        return "ok"
steps:
- |
  database
  sql 'create table orders (id int); alter database postgres set default_transaction_read_only = on'
  deploy web python:1 "$GUNICORN, $HTTP_PROBE"
  publish
condition: |
  answers 200 $URL/ && answers 500 $URL/orders -d item=1 && logged web 'read-only'
settle: 15
recheck: true
