source: model-written
cause: The program leaks connections until PostgreSQL refuses new ones.
first_line: ['too many clients|max_connections']
target: deployment/web
files:
  app.py: |
    import flask, psycopg2
    app, pool = flask.Flask("shop"), []
    @app.get("/")
    def index() -> str:
        pool.append(psycopg2.connect("host=db user=postgres"))
        return "ok"
steps:
- |
  database '-c, max_connections=5'
  deploy web python:1 "$GUNICORN, $TCP_PROBE"
  serve web
condition: |
  answers 500 "$(service_url)" && logged web 'too many clients'
settle: 30
recheck: true
